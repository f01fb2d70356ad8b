#include "settings/sync_commits.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <csignal>

#include "base/files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// In most synchronous modes, even the first commit after a promotion must wait for a standby. But
// if synchronous_standby_names was empty before, commits begin to wait only some time after it is
// set (see wait_until_they_count()). So on a standby the parameter already names a server that does
// not exist. At the promotion only the name changes, which takes effect immediately.
SyncNames SyncCommits::names_of_standby() const {
  SyncNames names;
  const bool will_wait = dynamic_.quorum_mode || dynamic_.synchronous_mode_strict ||
                         dynamic_.synchronous_node_count > 1 || standby_needs_names_;
  if (dynamic_.synchronous_mode && will_wait) names.count = 1;
  return names;
}

Async<void> SyncCommits::set(SyncNames names,
                             std::optional<Following> following,
                             TimePoint deadline) {
  const auto text = to_text(names);
  const bool standby = postmaster_.is_standby();
  bool waited_already = configuration_.sync_names().count > 0 && commits_wait_;
  if (waited_already && !standby) {
    const auto unchanged = co_await in_force(deadline);
    waited_already = unchanged.has_value() && *unchanged;
  }
  configuration_.use_sync_names(std::move(names));
  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "PostgreSQL is not running");
  // A standby whose disk hangs must not keep the lock for the time of a whole promotion.
  const auto soon = std::min<TimePoint>(deadline, clock_.now() + 10s);
  auto written = co_await configuration_.write_beside(std::move(following), soon);
  if (written.has_error()) co_return written;
  const auto loaded = co_await configuration_.load_files(file->pid, soon);
  if (loaded.has_error()) co_return loaded;
  if (standby && waited_already && !text.empty()) co_return Result<void>{};
  may_still_wait_ = text.empty();
  commits_wait_ = waited_already && !text.empty();
  if (text.empty()) co_return Result<void>{};
  auto counts = co_await wait_until_they_count(text, waited_already, deadline);
  commits_wait_ = commits_wait_ || counts.has_value();
  // A standby that accepts no connections can be promoted only if it was started with names.
  if (standby && counts.has_error()) standby_needs_names_ = true;
  if (counts.has_error() || standby) co_return counts;
  standby_needs_names_ = false;
  ++changes_;
  co_return co_await write_some_wal(deadline);
}

// The time orders the commands, also those of an earlier agent whose backend was frozen.
Async<void> SyncCommits::set_gate(bool open, TimePoint deadline) {
  const auto command = fmt::format(
      "SET spilo.gate = '{} {}'", open ? "open" : "closed", clock_.now().time_since_epoch() / 1ns);
  const auto done = co_await session_.ask(command, deadline);
  if (done.has_error()) co_return done.error();
  co_return Result<void>{};
}

// Whether the server uses the names that were set last. A person may have changed them since, and
// then commits may have stopped waiting.
Async<bool> SyncCommits::in_force(TimePoint deadline) {
  const auto names = sql_literal(to_text(configuration_.sync_names()));
  const auto same = co_await session_.ask(
      "SELECT current_setting('synchronous_standby_names') = " + names, deadline);
  if (same.has_error()) co_return same.error();
  co_return same->is_true(0, 0);
}

bool SyncCommits::needs_look(bool primary) const {
  const bool must_wait =
      dynamic_.synchronous_mode && configuration_.sync_names().count > 0 && !commits_wait_;
  return !looking_ && (primary ? may_still_wait_ : must_wait);
}

Async<void> SyncCommits::look(TimePoint deadline) {
  looking_ = true;
  const auto names = configuration_.sync_names();
  auto counts = co_await wait_until_they_count(to_text(names), false, deadline);
  looking_ = false;
  if (configuration_.sync_names() != names) co_return Result<void>{};
  if (counts.has_value() && names.count > 0) commits_wait_ = true;
  if (counts.has_value() || clock_.now() >= deadline) may_still_wait_ = false;
  co_return counts;
}

namespace {

// Returns process ids: the checkpointer, if it sleeps; the WAL senders that can release a commit,
// with 0 for each one that does not sleep; the clients whose commits wait.
constexpr const char* processes = R"(
SELECT (SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'
    AND wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')),
  (SELECT string_agg(CASE WHEN a.wait_event LIKE 'WalSender%' THEN a.pid ELSE 0 END::text, ' ')
    FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid)
    WHERE r.state = 'streaming' AND r.sync_priority > 0),
  (SELECT string_agg(pid::text, ' ') FROM pg_stat_activity
    WHERE wait_event = 'SyncRep' AND backend_type = 'client backend')
WHERE current_setting('synchronous_standby_names') = $1)";

std::vector<pid_t> process_ids(std::string_view text) {
  std::vector<pid_t> out;
  const char* end = text.data() + text.size();
  for (const char* next = text.data(); next < end; ++next)
    next = std::from_chars(next, end, out.emplace_back()).ptr;
  return out;
}

bool sleeps(pid_t pid) {
  return pid > 0 && process_state(pid) == 'S';
}

}  // namespace

// Waits until all commits wait for the new standbys. Each process of the server reads the
// configuration files by itself. But if commits did not wait for any standby before, they begin to
// wait only when the checkpointer has read the files and has told all other processes. PostgreSQL
// does not report this. The only sign is that the checkpointer and the postmaster sleep again after
// the signal.
//
// If commits have waited already, they go on waiting until a WAL sender releases them. So it is
// enough that each WAL sender has read the new names, which it does before it sleeps again.
//
// If `names` is empty, the commits that wait now are released by the checkpointer. During a fast
// checkpoint, which can take minutes, it does not read the files. So end these waits with a queued
// SIGINT, which the server module tells from a cancel request: the commit succeeds, and its client
// gets a warning. If synchronous mode was switched off, an operator may have set other names. Then
// commits wait for those.
Async<void> SyncCommits::wait_until_they_count(std::string names,
                                               bool waited_already,
                                               TimePoint deadline) {
  constexpr int looks_needed = 3;
  int looks = 0;
  bool has_other_names = false;
  const bool none = names.empty();
  const auto wanted = configuration_.sync_names();
  const auto begun = clock_.now();
  const Duration pause = none ? 50ms : 10ms;
  std::vector<std::string> params;
  params.push_back(std::move(names));
  while (clock_.now() < deadline) {
    if (co_await is_cancelled())
      co_return Error(errc::cancelled, "wait for the parameter to count");
    auto taken = co_await session_.take(deadline);
    if (taken.has_error() && has_other_names && clock_.now() >= deadline) break;
    if (taken.has_error()) co_return taken.error();
    auto connection = std::move(*taken);
    const auto rows =
        co_await connection->query_prepared("sync_names", processes, params, deadline);
    session_.give_back(std::move(connection));
    if (configuration_.sync_names() != wanted)
      co_return Error(errc::cancelled, "other standbys were set");
    bool knows = false;
    if (rows.has_value() && !rows->empty()) {
      const auto checkpointer = process_ids(rows->text(0, 0));
      knows = (!checkpointer.empty() && sleeps(checkpointer.front())) ||
              (waited_already && std::ranges::all_of(process_ids(rows->text(0, 1)), sleeps));
      if (none && !knows && clock_.now() >= begun + 200ms)
        for (const auto client : process_ids(rows->text(0, 2)))
          postmaster_.signal(client, SIGINT, SI_QUEUE);
    }
    if (rows.has_value()) has_other_names = rows->empty();
    const bool others_set = none && rows.has_value() && rows->empty();
    if (others_set && clock_.now() >= begun + 10s) co_return Result<void>{};
    const bool rests = knows && sleeps(postmaster_.pid());
    looks = rests ? looks + 1 : 0;
    if (looks >= looks_needed) co_return Result<void>{};
    // While a slow checkpoint runs, PostgreSQL 13 does not report that the checkpointer sleeps.
    // Request a fast checkpoint, which soon ends the slow one.
    if (!rests && !none && programs_.major() == 13)
      checkpoints_.start("checkpoint for synchronous mode");
    co_await sleep_until(clock_, std::min(deadline, clock_.now() + pause));
  }
  if (has_other_names)
    co_return Error(errc::timed_out,
                    "PostgreSQL keeps another value. Look in pg_file_settings for an error, or for "
                    "a file that overrides the agent's value");
  co_return Error(errc::timed_out, "the checkpointer has not read its configuration again yet");
}

// A waiting commit is released when one of the new standbys answers. A standby that already has all
// WAL answers only now and then. So write some more WAL.
Async<void> SyncCommits::write_some_wal(TimePoint deadline) {
  // Roll back: a demotion would count a commit as data that the other site lacks.
  const auto done = co_await session_.ask("SELECT txid_current(); BEGIN; ROLLBACK", deadline);
  if (done.has_error()) co_return done.error();
  co_return Result<void>{};
}

void SyncCommits::note_start() {
  may_still_wait_ = false;
  commits_wait_ = dynamic_.synchronous_mode && configuration_.sync_names().count > 0;
}

void SyncCommits::note_reload() {
  if (configuration_.sync_names().count == 0) commits_wait_ = false;
}

void SyncCommits::note_drop() {
  if (configuration_.sync_names().count > 0) may_still_wait_ = true;
}

}  // namespace spilo::pg
