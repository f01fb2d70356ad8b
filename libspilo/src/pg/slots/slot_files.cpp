#include "slots/slot_files.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "base/answer_due.hpp"
#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "base/versions.hpp"
#include "os/file_descriptor.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

std::string bytes_of(std::string_view hex) {
  const auto digit = [](char c) { return c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10; };
  std::string out;
  for (std::size_t i = 0; i + 1 < hex.size(); i += 2)
    out += static_cast<char>(digit(hex[i]) * 16 + digit(hex[i + 1]));
  return out;
}

// The file `state` of a slot (ReplicationSlotOnDisk in slot.c) has had this layout since PostgreSQL
// 9.4: 16 bytes, the name (64 bytes), the database (0: a physical slot), the persistency, two
// transaction ids, and the position at which the reader resumes.
template <class T>
T in_state(std::string_view state, std::size_t at) {
  T value{};
  if (state.size() >= at + sizeof value) std::memcpy(&value, state.data() + at, sizeof value);
  return value;
}
constexpr std::size_t database_at = 80, xmins_at = 88, restart_at = 96, invalidated_at = 104;
bool is_logical(std::string_view state) {
  return in_state<std::uint32_t>(state, database_at) != 0;
}
Lsn restart_of(std::string_view state) {
  return Lsn{in_state<std::uint64_t>(state, restart_at)};
}

// Since PostgreSQL 17 (version 5 of the file), a slot that was once copied by sync_replication_slots
// keeps the flag `synced`. On a standby only PostgreSQL can advance or drop such a slot.
constexpr std::size_t checksum_at = 4, version_at = 8, synced_at = 193;
bool is_synced(std::string_view state) {
  return in_state<std::uint32_t>(state, version_at) == 5 && in_state<char>(state, synced_at) != 0;
}
template <class T>
void change_state(std::string& state, std::size_t at, T value) {
  if (state.size() < at + sizeof value) return;
  std::memcpy(state.data() + at, &value, sizeof value);
  const auto sum = crc32c(std::string_view(state).substr(version_at));
  std::memcpy(state.data() + checksum_at, &sum, sizeof sum);
}
void clear_synced_flag(std::string& state) {
  if (is_synced(state)) change_state<char>(state, synced_at, 0);
}

// Since PostgreSQL 19, logical slots also work with wal_level=replica.
bool allows_logical_slots(const std::string* wal_level, const Places& places) {
  return wal_level == nullptr || *wal_level == "logical" || major_of_data(places.data_dir()) >= 19;
}

std::string state_path(const std::string& data_dir, const std::string& slot) {
  return fmt::format("{}/pg_replslot/{}/state", data_dir, slot);
}

std::string missing_wal(const std::string& slot, Lsn from) {
  return fmt::format(
      "slot {} needs WAL from {} on, which this replica no longer has", slot, to_text(from));
}

// PostgreSQL does not start if the directory of a slot has no file `state`. So first rename the
// directory to NAME.tmp. If the removal is then interrupted, PostgreSQL removes the rest when it
// starts.
void remove_slot(const std::string& place) {
  const auto removing = place + ".tmp";
  std::error_code ignored;
  std::filesystem::remove_all(removing, ignored);
  if (std::rename(place.c_str(), removing.c_str()) != 0) return;
  sync_directory(parent_of(place));
  std::filesystem::remove_all(removing, ignored);
}

// `files` has a name and a content in each row. There can be thousands, so they are synced together.
Result<void> write_mappings(const std::string& directory, const Rows& files) {
  if (files.empty()) return {};
  for (std::size_t row = 0; row < files.size(); ++row) {
    const auto path = fmt::format("{}/{}", directory, files.text(row, 0));
    const auto content = bytes_of(files.text(row, 1));
    const auto present = read_file(path);
    if (content.empty() || (present.has_value() && present->starts_with(content))) continue;
    // Do not truncate the file: the replay of a running server may be appending to it.
    const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    if (!file || ::write(file.get(), content.data(), content.size()) != std::ssize(content))
      return file_error("write", path);
  }
  const FileDescriptor volume(::open(directory.c_str(), O_RDONLY | O_CLOEXEC));
  if (::syncfs(volume.get()) != 0) return file_error("sync", directory);
  return {};
}

}  // namespace

std::uint32_t database_of(const SlotCopy& copy) {
  return in_state<std::uint32_t>(copy.state, database_at);
}

// PostgreSQL does the same to a slot whose WAL it removes. Before version 16 it notes the position
// instead of the cause.
Result<void> invalidate_logical_slots(const std::string& data_dir) {
  constexpr std::uint32_t wal_removed = 1;
  const auto names = names_in(data_dir + "/pg_replslot");
  if (errno != 0) return file_error("list", data_dir + "/pg_replslot");
  for (const auto& name : names) {
    if (name.contains('.')) continue;  // not the name of a slot
    auto state = read_file(state_path(data_dir, name));
    if (state.has_error()) return state.error();
    if (!is_logical(*state) || restart_of(*state) == Lsn{}) continue;
    if (major_of_data(data_dir) >= 16)
      change_state(*state, invalidated_at, wal_removed);
    else
      change_state(*state, invalidated_at, to_int(restart_of(*state)));
    change_state<std::uint64_t>(*state, xmins_at, 0);
    change_state<std::uint64_t>(*state, restart_at, 0);
    clear_synced_flag(*state);
    if (auto written = write_file(state_path(data_dir, name), *state, 0600); written.has_error())
      return written;
  }
  return {};
}

Lsn with_saved_slots(const std::string& data_dir, Lsn oldest) {
  for (const auto& name : names_in(data_dir + "/pg_replslot")) {
    if (name.contains('.')) continue;  // not the name of a slot
    const auto state = read_file(state_path(data_dir, name));
    if (state.has_error()) return {};
    if (is_logical(*state) && restart_of(*state) != Lsn{})
      oldest = std::min(oldest, restart_of(*state));
  }
  return oldest;
}

Async<std::vector<SlotCopy>> SlotFiles::read(ha::Upstream upstream,
                                             std::vector<std::string> names) const {
  std::vector<SlotCopy> out;
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto params = others_.params_for(upstream, others_.rewind_account());
  auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error().in("logical slots of " + upstream.name.str());
  const auto connection = std::move(*opened);
  std::string problems;
  bool absent = false;  // the leader is about to create a slot, so the next attempt comes soon
  for (const auto& name : names) {
    const auto statement = fmt::format(
        "SELECT encode(pg_read_binary_file('pg_replslot/' || slot_name || '/state'), 'hex'), "
        "confirmed_flush_lsn "
        "FROM pg_replication_slots WHERE slot_name = {} AND slot_type = 'logical'",
        sql_literal(name));
    const auto state = co_await connection->query(statement, deadline);
    if (state.has_error())
      co_return state.error().in(fmt::format("logical slot {} of {}", name, upstream.name.str()));
    if (state->empty()) {
      absent = true;
      problems += fmt::format("; {} has no slot {}", upstream.name.str(), name);
      continue;
    }
    SlotCopy copy;
    copy.name = name;
    copy.state = bytes_of(state->text(0, 0));
    clear_synced_flag(copy.state);
    copy.confirmed = parse_lsn(state->text(0, 1)).value_or(Lsn{});
    const auto from = restart_of(copy.state);
    if (from == Lsn{}) {
      problems += fmt::format("; PostgreSQL has invalidated slot {} on the leader", name);
      continue;
    }
    if (!has_wal(places_.data_dir(), from)) {
      // Skip this slot. Its reader could not continue on this server, and the copy would only keep
      // all new WAL on the disk.
      problems += "; " + missing_wal(name, from);
      continue;
    }
    copy.snapshot_file = fmt::format(
        "pg_logical/snapshots/{:X}-{:X}.snap", to_int(from) >> 32, to_int(from) & 0xFFFF'FFFF);
    const auto snapshot = co_await connection->query(
        fmt::format("SELECT encode(pg_read_binary_file('{}', 0, 100000000, true), 'hex')",
                    copy.snapshot_file),
        deadline);
    if (snapshot.has_error())
      co_return snapshot.error().in(
          fmt::format("logical slot {} of {}", name, upstream.name.str()));
    copy.snapshot = bytes_of(snapshot->text(0, 0));
    if (copy.snapshot.empty()) {
      // The upstream has no snapshot file for this position. If the slot is still at the same
      // position, it needs none. If it has moved on, the file was removed, and the copy is useless.
      // So read the slot again.
      const auto again = co_await connection->query(statement, deadline);
      if (again.has_error() || again->empty() || restart_of(bytes_of(again->text(0, 0))) != from) {
        problems += fmt::format("; the reader of {} went on meanwhile", name);
        continue;
      }
    }
    out.push_back(std::move(copy));
  }
  if (out.empty())
    co_return Error(absent ? errc::unavailable : errc::not_found,
                    "no logical slot can be copied" + problems);
  if (!problems.empty()) log_.warning("not all logical slots can be copied{}", problems);
  co_return out;
}

Async<void> SlotFiles::install(ha::Upstream upstream, std::vector<SlotCopy> copies) const {
  if (copies.empty()) co_return Result<void>{};
  const auto copied = co_await copy_mappings(std::move(upstream));
  if (copied.has_error()) co_return copied;
  co_return write(copies);
}

Async<void> SlotFiles::copy_mappings(ha::Upstream upstream) const {
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto params = others_.params_for(upstream, others_.rewind_account());
  const auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error().in("logical slots of " + upstream.name.str());
  auto files = co_await (*opened)->query(
      "SELECT f, encode(pg_read_binary_file('pg_logical/mappings/' || f, 0, 100000000, true), "
      "'hex') "
      "FROM pg_ls_dir('pg_logical/mappings', true, false) f WHERE f ~ '^map-[0-9A-Fa-f_-]+$'",
      deadline + 10s);
  if (files.has_error()) co_return files.error().in("logical slots of " + upstream.name.str());
  const auto written = std::make_shared<Result<void>>();
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto work = start_disk_work(
      executor,
      [written, directory = places_.data_dir() + "/pg_logical/mappings", rows = std::move(*files)] {
        *written = write_mappings(directory, rows);
      });
  if (!work) co_return Error(errc::unavailable, "no thread is left to write pg_logical/mappings");
  const auto ended = co_await wait_for(work);
  if (ended.has_error()) co_return ended.error();
  co_return *written;
}

Result<void> SlotFiles::write_snapshot(const SlotCopy& copy) const {
  // A restartpoint can remove the WAL that read() has found.
  if (const auto from = restart_of(copy.state); !has_wal(places_.data_dir(), from))
    return Error(errc::not_found, missing_wal(copy.name, from));
  if (copy.snapshot.empty()) return {};
  return write_file(places_.data_dir() + "/" + copy.snapshot_file, copy.snapshot, 0600);
}

// Until a slot's directory is complete, its name ends with .tmp. If the agent is interrupted,
// PostgreSQL removes this directory when it starts.
Result<void> SlotFiles::write(const std::vector<SlotCopy>& copies) const {
  const auto slots = places_.data_dir() + "/pg_replslot";
  Result<void> out;
  for (const auto& copy : copies) {
    if (auto written = write_snapshot(copy); written.has_error()) {
      out = std::move(written);
      continue;
    }
    const auto place = fmt::format("{}/{}", slots, copy.name);
    // Replace an old copy in one step, so that a failure never leaves the replica without the slot.
    if (exists(place)) {
      if (auto written = write_file(place + "/state", copy.state, 0600); written.has_error())
        return written;
      continue;
    }
    const auto building = place + ".tmp";
    std::error_code ignored;
    std::filesystem::remove_all(building, ignored);
    if (::mkdir(building.c_str(), 0700) != 0)
      return Error(errc::command_failed,
                   fmt::format("create {}: {}", building, std::strerror(errno)));
    if (auto written = write_file(building + "/state", copy.state, 0600); written.has_error())
      return written;
    if (::rename(building.c_str(), place.c_str()) != 0)
      return Error(errc::command_failed,
                   fmt::format("rename {}: {}", building, std::strerror(errno)));
    sync_directory(slots);
  }
  return out;
}

std::vector<std::string> SlotFiles::synced_among(std::vector<std::string> names) const {
  std::erase_if(names, [&](const std::string& name) {
    const auto state = read_file(state_path(places_.data_dir(), name));
    return state.has_error() || !is_synced(*state);
  });
  return names;
}

Result<void> SlotFiles::take_over(const std::vector<std::string>& names) const {
  for (const auto& name : synced_among(names)) {
    const auto path = state_path(places_.data_dir(), name);
    auto state = read_file(path);
    if (state.has_error()) return state.error();
    clear_synced_flag(*state);
    if (auto written = write_file(path, *state, 0600); written.has_error()) return written;
  }
  return {};
}

void SlotFiles::remove(const std::vector<SlotCopy>& copies) const {
  for (const auto& copy : copies)
    remove_slot(fmt::format("{}/pg_replslot/{}", places_.data_dir(), copy.name));
}

void SlotFiles::remove_without_logical_wal(const std::vector<LogicalSlot>& permanent) const {
  const auto* level = settings_.fixed_value("wal_level");
  if (allows_logical_slots(level, places_)) return;
  const auto slots = places_.data_dir() + "/pg_replslot";
  for (const auto& name : names_in(slots)) {
    if (std::ranges::contains(permanent, name, &LogicalSlot::name)) continue;
    const auto place = fmt::format("{}/{}", slots, name);
    const auto state = read_file(place + "/state");
    if (state.has_error() || !is_logical(*state)) continue;
    log_.warning(
        "removing logical slot {}: wal_level is {}, and PostgreSQL would not start beside it",
        name,
        *level);
    remove_slot(place);
  }
}

std::vector<Assignment> SlotFiles::raised_parameters() const {
  int count = 0;
  bool logical = false;
  const auto slots = places_.data_dir() + "/pg_replslot";
  for (const auto& name : names_in(slots)) {
    const auto state = read_file(fmt::format("{}/{}/state", slots, name));
    if (state.has_error()) continue;
    ++count;
    logical = logical || is_logical(*state);
  }
  std::vector<Assignment> out;
  const auto raise = [&](const char* name, const std::string& value) {
    log_.warning(
        "PostgreSQL gets {0} = {1}, because it would not start beside its replication slots with "
        "the configured value. Drop slots, or increase {0}",
        name,
        value);
    out.emplace_back(name, value);
  };
  const auto* most = settings_.fixed_value("max_replication_slots");
  if (most != nullptr && std::atoi(most->c_str()) < count)
    raise("max_replication_slots", std::to_string(count));
  const auto* level = settings_.fixed_value("wal_level");
  if (logical && !allows_logical_slots(level, places_)) raise("wal_level", "logical");
  return out;
}

}  // namespace spilo::pg
