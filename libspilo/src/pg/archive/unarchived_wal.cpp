#include "archive/unarchived_wal.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <string_view>

#include "archive/unneeded_wal.hpp"
#include "base/files.hpp"
#include "pg/base/command.hpp"
#include "slots/slot_files.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// If the command fails, runs it once more: the archive might have been unavailable only for a
// moment.
Async<ProgramEnd> run_twice(Clock& clock, Command command, TimePoint limit) {
  for (bool again = true;; again = false) {
    const auto due = std::min(limit, clock.now() + 5min);
    auto outcome = co_await run_program(clock, command, due);
    if (outcome.has_error() || outcome->ok() || !again) co_return outcome;
    const bool go_on = co_await sleep_until(clock, clock.now() + 1s);
    if (!go_on) co_return outcome;
  }
}

// Returns the identifier of the cluster that has written this WAL segment.
std::string system_id_in(const std::string& segment) {
  std::uint64_t id = 0;
  std::ifstream(segment, std::ios::binary).seekg(24).read(reinterpret_cast<char*>(&id), sizeof(id));
  return std::to_string(id);
}

// Removes the status files of archived copies, and the directories if that leaves them empty. A person
// may have put other files there.
void remove_emptied_wal_directory(const std::string& directory) {
  const auto wal = directory + "/pg_wal/";
  const auto statuses = wal + "archive_status/";
  for (const auto& name : names_in(statuses))
    if (name.ends_with(".done") && !exists(wal + name.substr(0, name.rfind('.'))))
      ::unlink((statuses + name).c_str());
  for (const auto& path : {statuses, wal, directory}) ::rmdir(path.c_str());
}

}  // namespace

std::vector<std::string> waiting_files(const std::string& directory, const std::string& foreign) {
  constexpr std::string_view ready = ".ready";
  const auto wal = directory + "/pg_wal";
  std::vector<std::string> out;
  for (const auto& name : names_in(wal + "/archive_status")) {
    if (!name.ends_with(ready)) continue;
    auto file = name.substr(0, name.size() - ready.size());
    // Skip status files without a WAL file. A crash can leave such files for WAL that was archived
    // and removed long before.
    if (!exists(wal + "/" + file)) continue;
    const bool differs = !foreign.empty() && file.size() == foreign.size() &&
                         file.starts_with(foreign.substr(0, 8)) && file >= foreign;
    if (!differs) out.push_back(std::move(file));
  }
  std::ranges::sort(out);
  return out;
}

// Archives the WAL that a former primary had not archived yet. No other server does that: the next
// primary considers all WAL that it received by streaming as archived. So call this before the
// files are removed.
//
// Do not archive the segment in which the next timeline begins, or later ones. A replica that
// restores from the archive would replay them if the archive does not have the next timeline's
// segment yet. After that it could not follow the new primary any more.
Async<void> UnarchivedWal::archive(TimePoint limit, std::string foreign) {
  const auto& data_dir = places_.data_dir();
  auto files = waiting_files(data_dir, foreign);
  if (files.empty()) co_return Result<void>{};
  say_(fmt::format("archiving {} WAL files that are not in the archive yet", files.size()));
  const auto archived = co_await archive_from(data_dir, std::move(files), limit);
  if (archived.has_value() || archived.error().is(errc::unsupported)) co_return archived;
  if (co_await is_cancelled()) co_return archived;
  files = waiting_files(data_dir, foreign);
  say_(fmt::format("keeping {} files that the archive does not take", files.size()));
  const auto kept = co_await keep(std::move(files), std::max<TimePoint>(limit, clock_.now() + 30s));
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "archiving");
  const auto why = archived.error().text();
  if (kept.has_error())
    co_return Error(errc::command_failed,
                    fmt::format("{}. The files can't be kept: {}", why, kept.error().text()));
  co_return Error(errc::unavailable,
                  fmt::format("{}. The files are kept in {} until the archive takes them",
                              why,
                              places_.unarchived_dir()));
}

// Only a running primary archives, and only a checkpoint removes WAL. Both need a recovery first.
boost::asio::awaitable<void> UnarchivedWal::make_room(std::optional<Lsn> parted) {
  const auto data_dir = places_.data_dir();
  const auto wal = data_dir + "/pg_wal";
  const auto control = read_control_file(data_dir);
  if (control.has_error() || control->was_in_recovery() || exists(data_dir + "/backup_label"))
    co_return;
  std::error_code unknown;
  const std::uint64_t size = control->wal_segment_size;
  if (std::filesystem::space(wal, unknown).available >= 3 * size) co_return;
  const auto mode = co_await configuration_.in_files("archive_mode");
  if (mode.has_error() || *mode == "off") co_return;

  const auto end = std::min(control->redo, parted.value_or(control->redo));
  const auto foreign = segment_name(control->timeline, end, size);
  auto files = waiting_files(data_dir, foreign);
  if (!files.empty()) {
    say_(fmt::format("the disk is full: archiving {} WAL files", files.size()));
    const auto archived = co_await archive_from(data_dir, std::move(files), clock_.now() + 1min);
    if (co_await is_cancelled()) co_return;
    if (archived.has_error()) log_.warning("the disk is full: {}", archived.error().text());
  }
  const auto first = segment_with(with_saved_slots(data_dir, end), size);
  if (const int removed = remove_segments_before(wal, first, true); removed > 0)
    log_.warning("the disk is full: removed {} WAL segments that the archive has", removed);
}

// PostgreSQL does not sync the files in archive_status, so a power failure loses the newest ones.
// A primary creates them again before it removes a segment, but a standby does not.
Async<void> UnarchivedWal::restore_status_files(LogPosition end, std::uint64_t segment_size) {
  const auto wal = places_.data_dir() + "/pg_wal/";
  const auto timeline = fmt::format("{:08X}", to_int(end.timeline));
  const auto incomplete = timeline + segment_with(end.lsn, segment_size);
  std::vector<std::string> lost;
  for (const auto& name : names_in(wal)) {
    if (name.size() != 24 || !name.starts_with(timeline) || name >= incomplete) continue;
    const auto status = wal + "archive_status/" + name;
    if (!exists(status + ".done") && !exists(status + ".ready")) lost.push_back(status + ".ready");
  }
  if (lost.empty()) co_return Result<void>{};
  const auto mode = co_await configuration_.in_files("archive_mode");
  if (mode.has_error()) co_return mode.error();
  if (*mode == "off") co_return Result<void>{};
  for (const auto& path : lost)
    if (const auto written = write_unsynced(path, ""); written.has_error()) co_return written;
  co_return Result<void>{};
}

Async<void> UnarchivedWal::archive_from(std::string directory,
                                        std::vector<std::string> files,
                                        TimePoint limit) {
  const auto mode = co_await configuration_.in_files("archive_mode");
  if (mode.has_error()) co_return mode.error();
  if (*mode == "off") co_return Result<void>{};
  if (programs_.major() >= 15) {
    const auto library = co_await configuration_.of_primary("archive_library");
    if (library.has_value() && !library->empty())
      co_return Error(errc::unsupported, "only a server can archive by " + *library);
  }
  const auto archiver = co_await configuration_.of_primary("archive_command");
  if (archiver.has_error()) co_return archiver.error();
  // PostgreSQL also keeps its WAL while the command is empty.
  if (archiver->empty()) co_return Error(errc::unavailable, "archive_command is empty");
  // The archive might refuse a file only because it already has it. So try the next file, but give
  // up after three refusals in a row. Kept files are all tried: the same refused ones would come first
  // each time.
  constexpr int refusals_max = 3;
  int refusals = 0;
  std::string refused_file;
  ProgramEnd refusal;
  // PostgreSQL uses relative paths, but some programs accept them only for the data directory.
  const bool kept = directory != places_.data_dir();
  const auto wal = kept ? directory + "/pg_wal/" : std::string("pg_wal/");
  Duration slowest{};
  for (const auto& file : files) {
    // Begin no call that `limit` is likely to end. A killed call can leave an incomplete file in the
    // archive, and the archive may then refuse the complete one.
    const auto began = clock_.now();
    if (began + 2 * slowest >= limit)
      co_return Error(errc::timed_out, fmt::format("{} and what follows it is left", file));
    Command command("/bin/sh");
    command.arg("-c").arg(archive_command_for(*archiver, file, wal + file));
    command.working_directory = places_.data_dir();
    const auto outcome = co_await run_twice(clock_, command, limit);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "archiving");
    if (outcome.has_error()) co_return script_failure(log_, "archive_command for " + file, outcome);
    const auto path = directory + "/pg_wal/archive_status/" + file;
    if (outcome->ok()) {
      refusals = 0;
      slowest = std::max<Duration>(slowest, clock_.now() - began);
      ::rename((path + ".ready").c_str(), (path + ".done").c_str());
      if (kept) ::unlink((wal + file).c_str());
      continue;
    }
    refused_file = file;
    refusal = *outcome;
    if (++refusals == refusals_max && !kept) break;
  }
  if (refused_file.empty()) co_return Result<void>{};
  co_return script_failure(log_, "archive_command for " + refused_file, refusal);
}

// Copies the files, because the server overwrites or removes its own ones. From then on, only the
// copy waits for the archive. A running server renames a file before it overwrites it. So a copy is
// good if its source still has its name afterwards.
Async<void> UnarchivedWal::keep(std::vector<std::string> files, TimePoint limit) {
  // While there is a directory inside the data directory, pg_rewind is not used.
  if (!places_.inside().empty())
    co_return Error(errc::unsupported, "there is no place for them beside data_dir");
  const auto& data_dir = places_.data_dir();
  std::uintmax_t bytes = 0;
  std::error_code ignored;
  for (const auto& file : files)
    bytes += std::filesystem::file_size(data_dir + "/pg_wal/" + file, ignored);
  const auto disk = std::filesystem::space(parent_of(places_.unarchived_dir()), ignored);
  if (disk.available / 2 < bytes)  // the server needs room, too
    co_return Error(
        errc::unavailable,
        fmt::format("they have {} MB, and {} MB are free", bytes >> 20, disk.available >> 20));
  Command command("/bin/sh");
  command.arg("-c").arg(
      "from=$1/pg_wal to=$2/pg_wal; shift 2; mkdir -p \"$to/archive_status\" && for file; do "
      "cp --reflink=auto \"$from/$file\" \"$to/$file\" && sync \"$to/$file\" && "
      "test -e \"$from/$file\" && : >\"$to/archive_status/$file.ready\" && "
      "sync \"$to/archive_status\" \"$to\" \"$to/..\" \"$to/../..\" && "
      "mv \"$from/archive_status/$file.ready\" \"$from/archive_status/$file.done\" || exit; done");
  command.arg("sh").arg(data_dir).arg(places_.unarchived_dir());
  for (auto& file : files) command.arg(std::move(file));
  const auto outcome = co_await run_program(clock_, command, limit);
  if (outcome.has_error()) co_return outcome.error();
  if (!outcome->ok()) co_return Error(errc::command_failed, outcome->last_words());
  co_return Result<void>{};
}

bool UnarchivedWal::has_waiting_files() const {
  return !waiting_files(places_.data_dir(), "").empty();
}

void UnarchivedWal::look_at_standby(const NodeView& view) {
  // A standby can also leave its timeline with WAL from the archive, long before it streams.
  const bool standby = view.role == NodeView::Role::replica;
  if (!standby || view.postmaster_pid == looked_at_ || view.history.empty()) return;
  auto files = waiting_files(places_.data_dir(), "");
  const auto is_segment = [](const std::string& file) { return file.size() == 24; };
  // Wait until this server has left the timeline of these segments: see archive().
  const auto present = fmt::format("{:08X}", to_int(view.timeline));
  if (std::ranges::any_of(
          files, [&](const auto& file) { return is_segment(file) && file.starts_with(present); }))
    return;
  looked_at_ = view.postmaster_pid;
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) return;
  // Keep the history files, too. Without one, a restore finds neither its timeline nor a later one.
  std::erase_if(files, [&](const std::string& file) {
    return is_segment(file) && std::ranges::none_of(view.history, [&](const HistoryLine& line) {
             return file.starts_with(fmt::format("{:08X}", to_int(line.timeline))) &&
                    file.substr(8) < segment_with(line.switch_lsn, control->wal_segment_size);
           });
  });
  if (files.empty() || keeps_) return;
  keeps_ = true;
  background_.spawn(keep_of_standby(std::move(files)), "keep the WAL of a former primary");
}

Async<void> UnarchivedWal::keep_of_standby(std::vector<std::string> files) {
  // With `always` the standby archives its files itself.
  const auto mode = co_await configuration_.in_files("archive_mode");
  Result<void> kept;
  if (mode.has_value() && *mode == "on")
    kept = co_await keep(std::move(files), clock_.now() + 10min);
  keeps_ = false;
  if (next_attempt_ != TimePoint::max()) next_attempt_ = TimePoint{};
  if (kept.has_error() && !kept.error().is(errc::cancelled))
    log_.warning("some WAL of this server's time as the primary may be missing in the archive: {}",
                 kept.error().text());
  co_return Result<void>{};
}

void UnarchivedWal::go_on() {
  if (clock_.now() < next_attempt_ || keeps_) return;
  next_attempt_ = clock_.now() + 1min;
  if (waiting_files(places_.unarchived_dir(), "").empty()) return;
  next_attempt_ = TimePoint::max();  // until this attempt has ended
  background_.spawn(archive_kept(), "archive the WAL of a former primary");
}

Async<void> UnarchivedWal::archive_kept() {
  const auto directory = places_.unarchived_dir();
  auto files = waiting_files(directory, "");
  // A new cluster may use this data directory now, and its archive must not get these files.
  const auto control = read_control_file(places_.data_dir());
  if (control.has_value() && std::ranges::any_of(files, [&](const std::string& file) {
        return file.size() == 24 &&
               system_id_in(directory + "/pg_wal/" + file) != control->system_id.str();
      })) {
    next_attempt_ = clock_.now() + 10min;
    log_.warning(
        "{} has WAL of another cluster, or from before a major upgrade. Copy these files to their "
        "archive if it still needs them, and then remove the directory",
        directory);
    co_return Result<void>{};
  }
  const auto archived = co_await archive_from(directory, std::move(files), clock_.now() + 6h);
  next_attempt_ = clock_.now() + 10min;
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "archiving");
  const auto left = waiting_files(directory, "");
  if (left.empty()) {
    remove_emptied_wal_directory(directory);
    log_.info("the archive has taken all files in {}", directory);
  } else if (archived.has_error()) {
    log_.warning(
        "{} files in {} still wait for the archive. An interrupted archive_command may have left "
        "incomplete files in the archive. Remove this directory only if the archive has equal "
        "files: {}",
        left.size(),
        directory,
        archived.error().text());
  }
  co_return archived;
}

}  // namespace spilo::pg
