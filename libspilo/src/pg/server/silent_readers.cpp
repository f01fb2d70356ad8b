#include "server/silent_readers.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <map>
#include <sstream>
#include <utility>

#include "base/background.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "guard/end_server.hpp"
#include "pg/base/command.hpp"
#include "pg/datadir/control_file.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A reader that has received nothing for this long is silent.
constexpr Duration patience = 2s;

// For each TCP connection: how many of the sent bytes the other end has not confirmed. The key is
// the inode of the socket.
std::map<std::string, std::string> unconfirmed_bytes() {
  std::map<std::string, std::string> out;
  for (const auto* table : {"/proc/self/net/tcp", "/proc/self/net/tcp6"}) {
    const auto text = read_file(table);
    if (text.has_error()) continue;
    std::istringstream lines(*text);
    // A line is "0: LOCAL REMOTE STATE SENT:RECEIVED TIMER:WHEN RETRANSMITS USER TIMEOUT INODE …".
    for (std::string line; std::getline(lines, line);) {
      char sent[16];
      char inode[32];
      if (std::sscanf(
              line.c_str(), "%*s %*s %*s %*s %15[0-9A-F]:%*s %*s %*s %*s %*s %31s", sent, inode) ==
          2)
        out[inode] = sent;
    }
  }
  return out;
}

// How many bytes the client of this process has not confirmed. Empty: the process has no TCP
// connection, or has ended.
std::string unconfirmed_by_client_of(pid_t process,
                                     const std::map<std::string, std::string>& sockets) {
  const auto directory = fmt::format("/proc/{}/fd", process);
  for (const auto& name : names_in(directory)) {
    std::error_code problem;
    const auto target = std::filesystem::read_symlink(directory + "/" + name, problem).string();
    constexpr std::string_view mark = "socket:[";
    if (problem || !target.starts_with(mark)) continue;
    const auto found = sockets.find(target.substr(mark.size(), target.size() - mark.size() - 1));
    if (found != sockets.end()) return found->second;
  }
  return {};
}

}  // namespace

Async<void> SilentReaders::prepare(Stop stop, TimePoint deadline) {
  readers_.clear();
  any_may_end_ = stop.needs == nullptr;
  starts_again_ = stop.starts_again;
  stopping_ = false;
  if (clock_.now() >= deadline) co_return Error(errc::timed_out, "the lease ends soon");
  const auto rows = co_await session_.ask(
      "SELECT r.pid, coalesce(nullif(r.application_name, ''), s.slot_name), s.slot_type = "
      "'logical' OR (pg_is_in_recovery() AND r.flush_lsn > r.sent_lsn) "
      "FROM pg_stat_replication r LEFT JOIN pg_replication_slots s ON s.active_pid = r.pid",
      deadline);
  if (rows.has_error()) co_return rows.error();
  for (std::size_t row = 0; row < rows->size(); ++row) {
    Reader reader;
    reader.walsender = first_number<pid_t>(rows->text(row, 0));
    reader.name = rows->text(row, 1);
    reader.may_never_finish = rows->is_true(row, 2);
    reader.is_needed =
        !any_may_end_ && !reader.may_never_finish && stop.needs->contains(NodeName(reader.name));
    reader.active = clock_.now();
    readers_.push_back(std::move(reader));
  }
  while (look(false) && clock_.now() < deadline) {
    const bool go_on = co_await sleep_until(clock_, clock_.now() + 20ms);
    if (!go_on) co_return Error(errc::cancelled, "stop PostgreSQL");
  }
  co_return Result<void>{};
}

void SilentReaders::free_checkpoint(const json::Value& awaited) {
  const auto* walsenders = awaited.as_object();
  if (walsenders == nullptr) return;
  for (const auto& [slot, pid] : *walsenders) {
    log_.warning(
        "ending the replication connection that uses the slot {}: a checkpoint waits for it, "
        "because the slot keeps more WAL than max_slot_wal_keep_size",
        slot);
    postmaster_.signal(static_cast<pid_t>(pid.as_int().value_or(0)), SIGTERM);
  }
}

boost::asio::awaitable<bool> SilentReaders::wait_for_end(pid_t postmaster,
                                                         TimePoint deadline,
                                                         Background* observer) {
  if (!std::exchange(stopping_, true)) {
    // The routers' drain can have taken seconds since the last look.
    for (auto& reader : readers_)
      if (reader.may_never_finish ? reader.has_read : !reader.told_to_end)
        reader.active = clock_.now();
    if (std::ranges::any_of(readers_, &Reader::may_never_finish)) look(false);
  }

  for (;;) {
    const auto next = readers_.empty() ? deadline : std::min(deadline, clock_.now() + 100ms);
    const pid_t awaited = readers_.empty() ? postmaster : readers_.front().walsender;
    const bool gone = co_await pg::wait_for_end(clock_, awaited, next);
    if (gone && awaited != postmaster) {
      readers_.erase(readers_.begin());
      if (readers_.empty()) observer->changed();
      continue;
    }
    const bool ended = co_await pg::wait_for_end(clock_, postmaster, clock_.now());
    if (ended || clock_.now() >= deadline) co_return ended;
    const bool called_off = co_await is_cancelled();
    if (called_off) co_return false;
    const auto control = read_control_file(places_.data_dir());
    look(control.has_value() && control->clean());
  }
}

bool SilentReaders::look(bool shut_down) {
  std::erase_if(readers_, [](const Reader& reader) { return !guard::can_act(reader.walsender); });
  if (readers_.empty()) return false;
  const auto now = clock_.now();
  const auto sockets = unconfirmed_bytes();
  bool uncertain = false;
  for (auto& reader : readers_) {
    auto bytes = unconfirmed_by_client_of(reader.walsender, sockets);
    if (reader.may_never_finish) {
      // The numbers have a fixed length. The queue of a stalled reader grows until it is full.
      const bool drains =
          bytes.find_first_not_of('0') == std::string::npos || bytes < reader.unconfirmed;
      if (drains && !std::exchange(reader.has_read, true)) reader.active = now;
      uncertain = uncertain || (!reader.has_read && now < reader.active + patience);
      reader.unconfirmed = std::move(bytes);
      continue;
    }
    const bool known = !reader.unconfirmed.empty();
    // Until the shutdown checkpoint, PostgreSQL only waits until a reader has received all bytes.
    // After that it also waits for the reader's answer. So a reader that has all bytes can still
    // delay the shutdown.
    const bool has_all = !shut_down && bytes.find_first_not_of('0') == std::string::npos;
    const bool receives = known && bytes != reader.unconfirmed && !(shut_down && starts_again_);
    if (!known || has_all || receives || bytes.empty()) reader.active = now;
    uncertain = uncertain || !(has_all || receives || bytes.empty());
    reader.unconfirmed = std::move(bytes);
  }
  const auto silent = [now](const Reader& reader) { return now >= reader.active + patience; };
  const bool may_end = any_may_end_ || std::ranges::any_of(readers_, [&](const Reader& reader) {
                         return reader.is_needed && !silent(reader);
                       });
  for (auto& reader : readers_) {
    if (!silent(reader) || !(reader.may_never_finish ? stopping_ : may_end)) continue;
    if (!std::exchange(reader.told_to_end, true))
      log_.warning("ending the replication connection of {}, which delays the stop of PostgreSQL",
                   reader.name);
    // The first SIGTERM lets the walsender tell the reader that the connection ends. If that
    // blocks, the next SIGTERM ends the walsender. PostgreSQL does not treat this as a crash.
    postmaster_.signal(reader.walsender, SIGTERM);
  }
  return may_end && uncertain;
}

}  // namespace spilo::pg
