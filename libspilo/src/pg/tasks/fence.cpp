// The fence: makes sure that a standby has no WAL receiver, and starts none.
//
// The startup process starts each receiver, with the primary_conninfo that it has read last. So a
// receiver that is only ended comes back. A reload alone is not enough either: the startup process
// ends the receiver only after it has replayed all WAL. The fence therefore waits until the startup
// process knows the empty value, and then ends the receiver. If that takes too long, it restarts the server.
//
// The winner of an election may first fetch WAL from another standby. The note of the fence stays
// meanwhile, and stays true: that stream has the name agent/NAME, for which no commit waits. So it
// does no harm if the agent dies, or if the source is promoted.
#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "base/warn_of.hpp"
#include "datadir/cluster_memory.hpp"
#include "impl.hpp"
#include "settings/conf_lines.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A session shows the empty value only after the postmaster has read it, too. In this wait event the
// startup process has no stream, and handles its signals before it asks for one.
constexpr const char* fence_question = R"(
SELECT current_setting('primary_conninfo') = '', wait_event = 'RecoveryRetrieveRetryInterval',
  application_name
FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup')";

// Whether this file, or one that it includes, sets an upstream.
bool sets_upstream(const std::string& path) {
  return std::ranges::any_of(read_conf_lines(path).lines, [](const ConfLines::Line& line) {
    return line.name == "primary_conninfo" && !line.value.empty();
  });
}

// Whether the postmaster may be about to start a receiver, or has a child that has no title yet.
bool starts_a_process(pid_t server) {
  if (process_state(server) != 'S') return true;
  return std::ranges::any_of(children_of(server), [](pid_t child) {
    const auto title = read_file(fmt::format("/proc/{}/cmdline", child));
    return title.has_value() && !title->empty() && !title->starts_with("postgres: ");
  });
}

// An application_name that shows whether the startup process has read one version of the files.
std::string new_mark(std::uint64_t grant, TimePoint now) {
  return fmt::format("fenced in term {} at {}", grant, now.time_since_epoch() / 1us);
}

// Waits until the standby has received the WAL up to `end`. It connects only after the replay of its
// own WAL. A promotion would need that time, too, so the replay extends `patience` up to five times.
Async<void> await_fetched_wal(LocalSession* session, Clock* clock, Lsn end, Duration patience) {
  const auto question = fmt::format(
      "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) >= '{}', "
      "EXISTS (SELECT FROM pg_stat_wal_receiver), pg_last_wal_replay_lsn()",
      to_text(end));
  const TimePoint latest = clock->now() + 5 * patience;
  TimePoint limit = clock->now() + patience;
  std::string replayed;
  while (clock->now() < limit) {
    const auto answer = co_await session->ask(question, limit + 1s);
    if (answer.has_error()) co_return answer.error();
    if (answer->is_true(0, 0)) co_return Result<void>{};

    if (!answer->is_true(0, 1) && answer->text(0, 2) != replayed)
      limit = std::min<TimePoint>(latest, clock->now() + patience);
    replayed = answer->text(0, 2);
    if (!co_await sleep_until(*clock, clock->now() + 3ms)) co_return Error(errc::cancelled);
  }
  co_return Error(errc::timed_out, "its WAL up to " + to_text(end) + " did not arrive in time");
}

}  // namespace

Async<void> PgController::Impl::fence(ha::Task task) {
  const auto file = postmaster.live();
  if (!file) co_return Error(errc::unavailable, "fence: PostgreSQL is not running");
  if (!postmaster.runs_as_standby())
    co_return Error(errc::command_failed, "fence: this server is a primary");

  postmaster.adopt(file->pid);
  const auto auto_conf = options.data_dir + "/postgresql.auto.conf";
  if (!observer.conninfo().empty() || sets_upstream(auto_conf)) fenced_server = 0;

  const auto before = followed_now();
  Following alone;
  alone.had_upstream = before && (before->had_upstream || !before->conninfo.empty());

  std::vector<NewFile> note;
  note.push_back(fence_note(options.data_dir, task.fences));
  auto done = co_await writer.write(std::move(note), answer_due(10s));
  if (done.has_value() && task.fetches_until != Lsn{}) {
    say("fetching WAL from " + task.upstream.name.str());
    fenced_server = 0;
    Following source;
    source.conninfo = primary_conninfo(options,
                                       others.params_for(task.upstream, options.replication),
                                       places.passfile(),
                                       programs.major());
    const Duration patience = task.timeout > Duration{} ? task.timeout : 1s;
    auto fetched = co_await configuration.write_beside(source, answer_due(10s));
    if (fetched.has_value()) fetched = co_await announce_files(file->pid);
    if (fetched.has_value())
      fetched = co_await await_fetched_wal(&session, &clock, task.fetches_until, patience);
    if (fetched.has_error() && !fetched.error().is(errc::cancelled))
      log.warning("{} may need a rewind: {}", task.upstream.name.str(), fetched.error().text());
    task.upstream = ha::Upstream();
  }

  say("ending the WAL receiver");
  // A startup process that loses its stream sleeps only after it has asked the archive.
  auto marked = alone;
  if (configuration.restores() && fenced_server != file->pid)
    marked.mark = new_mark(task.fences, clock.now());
  if (done.has_value()) done = co_await configuration.write_beside(marked, answer_due(10s));
  if (done.has_error())
    co_return Error(done.error().code(),
                    fmt::format("fence: {}; check the disk", done.error().detail()));
  if (sets_upstream(auto_conf))
    co_return Error(errc::command_failed,
                    fmt::format("fence: {} or a file that it includes sets primary_conninfo; "
                                "remove this setting",
                                auto_conf));
  if (fenced_server == file->pid) co_return Result<void>{};

  done = co_await end_receiver(file->pid, marked, task.fences);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "fence");
  if (done.has_value()) {
    fenced_server = file->pid;
  } else if (postmaster.runs_as_standby()) {
    log.warning("restarting PostgreSQL to end its WAL receiver: {}", done.error().text());
    done = co_await restart_without_upstream(std::move(task), alone);
  }
  if (done.has_error()) co_return done.error().in("fence");

  observer.forget_upstream();
  co_return done;
}

// Lets the server read files that were just written. When this function returns, the startup process
// has its signal. The signal that the postmaster passes on may come later.
Async<void> PgController::Impl::announce_files(pid_t server) {
  const auto loaded = co_await configuration.load_files(server, TimePoint::max());
  if (loaded.has_error()) co_return loaded;
  pending.ask_again();
  if (!postmaster.signal(startup_process_of(server).pid, SIGHUP))
    co_return Error(errc::unavailable, "the server has no startup process");
  co_return loaded;
}

// Ends the receiver of a running server whose files have no upstream. After an error the server may
// still receive WAL.
//
// Usually the startup process has replayed all WAL, ends the receiver itself, and sleeps. If it does not,
// the files get an application_name for a moment. No other setting shows that this process has read them.
// `marked`: the content of the files, which may have such a mark already.
Async<void> PgController::Impl::end_receiver(pid_t server, Following marked, std::uint64_t grant) {
  if (!observer.other_file().empty())
    co_return Error(errc::conflict, "it was started with " + observer.other_file());
  const auto began = clock.now();
  const auto deadline = answer_due(3s);
  auto done = co_await announce_files(server);
  const auto& seen = observer.last();
  if (seen && seen->replays) co_await interrupt_replay_wait(server, deadline);

  auto help_at = clock.now() + 50ms;
  bool has_read = false;
  while (done.has_value()) {
    const auto answer = co_await session.ask(fence_question, deadline);
    const bool emptied = answer.has_value() && !answer->empty() && answer->is_true(0, 0);
    const bool sleeps = emptied && answer->is_true(0, 1);
    has_read = sleeps || (emptied && !marked.mark.empty() && answer->text(0, 2) == marked.mark);
    if (has_read) {
      // The startup process may have asked for a receiver just before it read the files.
      const bool settled = sleeps || !starts_a_process(server);
      const auto receiver = wal_receiver_of(server).pid;
      if (receiver == 0 && settled) break;
      postmaster.signal(receiver, SIGTERM);
    } else if (emptied && clock.now() >= help_at) {
      if (marked.mark.empty()) {
        marked.mark = new_mark(grant, clock.now());
        done = co_await configuration.write_beside(marked, deadline);
        if (done.has_value()) done = co_await announce_files(server);
      } else {
        co_await interrupt_replay_wait(server, deadline);
      }
      help_at = clock.now() + 100ms;
    }
    auto pause = std::clamp<Duration>((clock.now() - began) / 20, 500us, 20ms);
    if (answer.has_error()) pause *= 10;  // the server logs each refused login
    if (!co_await sleep_until(clock, clock.now() + pause)) done = Error(errc::cancelled);
    if (clock.now() < deadline) continue;
    done = Error(errc::timed_out,
                 answer.has_error() ? answer.error().detail()
                 : has_read         ? "the WAL receiver does not end"
                                    : "the server does not use the empty primary_conninfo");
  }

  if (marked.mark.empty()) co_return done;
  marked.mark.clear();
  auto unmarked = co_await configuration.write_beside(marked, answer_due(10s));
  if (unmarked.has_value()) unmarked = co_await announce_files(server);
  warn_of(log, unmarked);
  co_return done;
}

// The startup process reads no files while it waits for a query or for restore_command.
boost::asio::awaitable<void> PgController::Impl::interrupt_replay_wait(pid_t server,
                                                                       TimePoint deadline) {
  end_long_restore(startup_process_of(server).pid, 1s, clock.now());
  auto taken = co_await session.take(deadline);
  if (taken.has_error()) co_return;
  auto connection = std::move(*taken);
  const auto ended = co_await blocked_replay.end_blocking_sessions(connection.get(), deadline);
  if (ended.has_error()) log.debug("fence: {}", ended.error().text());
  session.give_back(std::move(connection));
}

// The stop is immediate, because a shutdown would wait for a process that hangs. All WAL that the
// standby has confirmed stays in its files.
Async<void> PgController::Impl::restart_without_upstream(ha::Task task, Following alone) {
  const auto stopped = co_await stop_server(ha::StopMode::immediate, false, Duration{}, true);
  if (stopped.has_error()) co_return stopped;
  configuration.use_sync_names(sync_commits.names_of_standby());
  std::optional<Following> wanted = std::move(alone);
  const auto started = co_await start_standby(std::move(task), std::move(wanted), true);
  // A server that is still starting is fenced, too.
  if (started.has_error() && started.error().is(errc::timed_out) && postmaster.live())
    co_return Result<void>{};
  co_return started;
}

void PgController::Impl::lift_fence() {
  remove_fence_note(options.data_dir);
  fenced_server = 0;
}

}  // namespace spilo::pg
