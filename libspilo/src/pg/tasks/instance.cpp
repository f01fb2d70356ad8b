#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <csignal>

#include "base/warn_of.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/reset_wal.hpp"
#include "guard/end_server.hpp"
#include "impl.hpp"
#include "server/replay_backlog.hpp"
#include "wal/segment_filler.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;
namespace asio = boost::asio;

Result<pid_t> PgController::Impl::spawn_postmaster(bool as_primary, std::vector<std::string> more) {
  Command command(programs.full_path("postgres"));
  command.is_server = true;
  // The guard finds a server by its working directory. PostgreSQL itself goes there only after it has
  // read its configuration, which can take longer than the lease.
  command.working_directory = places.data_dir();
  command.has_password = !options.replication.password.empty();
  auto raised = configuration.raised_parameters(as_primary);
  for (auto& value : slot_files.raised_parameters()) raised.push_back(std::move(value));
  for (auto& argument : postmaster_arguments(
           configuration.settings(), programs.major(), configuration.place(), raised))
    command.arg(std::move(argument));
  for (auto& argument : more) command.arg(std::move(argument));
  if (!options.krbsrvname.empty()) command.env("PGKRBSRVNAME", options.krbsrvname);
  command.env(given_data_dir_variable, places.given_data_dir());
  postmaster.accept_stale_file(command);
  // Without this parameter PostgreSQL uses a default, which depends on its distribution.
  const auto* sockets = configuration.settings().parameter("unix_socket_directories");
  postmaster.remove_stale_socket_locks(sockets != nullptr ? *sockets : "/var/run/postgresql,/tmp",
                                       options.port);
  const int out = server_log.open();
  auto started = postmaster.start(command, out);
  ::close(out);
  const auto& followed = configuration.following();
  fenced_server = started.has_value() && followed && followed->conninfo.empty() ? *started : 0;
  return started;
}

// Fails if a process of an earlier server remains.
Async<void> PgController::Impl::wait_for_old_server(TimePoint deadline) {
  if (postmaster.live()) co_return Error(errc::command_failed, "PostgreSQL is running already");
  postmaster.ended(postmaster.pid());
  if (!postmaster.left_nothing())
    co_return Error(errc::command_failed,
                    "processes of the old server still run and can't be killed");
  if (const pid_t old = postmaster.pid(); old != 0) {
    // A killed postmaster that has not ended yet might still use the port, so wait for its end.
    const bool ended = co_await wait_for_end(clock, old, deadline);
    if (!ended)
      co_return Error(errc::timed_out,
                      fmt::format("the old postmaster (process {}) was killed and does not end; it "
                                  "may wait for a disk that does not answer",
                                  old));
    postmaster.ended(old);
  }
  co_return Result<void>{};
}

// Brings the configuration, standby.signal, the slots and the marks of timelines into line with the role.
Async<void> PgController::Impl::prepare_start(bool as_primary,
                                              std::optional<Following> wanted,
                                              TimePoint deadline) {
  configuration.put_back_files();
  warn_of(log, tls_files.put_back());
  if (configuration.settings().depends_on_role) apply_settings(role_of(as_primary, wanted));
  auto valid = co_await configuration.validate(wanted);
  if (valid.has_error()) co_return valid.error();
  co_await server_module.prepare(deadline);
  auto signals = standby_signal(options.data_dir, !as_primary);
  // A stop during the replay makes the control file clean, although the replay before the crash may have
  // got further. So note the crash.
  const auto control = read_control_file(options.data_dir);
  if (control.has_value() && control->was_in_recovery() && !control->clean())
    signals.emplace_back().path = places.crash_note();
  const auto signalled = co_await writer.write(std::move(signals), deadline);
  if (signalled.has_error()) co_return signalled.error();
  // If this start was cancelled, the node might no longer have the right to run the server. Check
  // this after each wait.
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");
  if (wanted && !wanted->conninfo.empty())
    slot_files.remove_without_logical_wal(dynamic.logical_slots);
  if (!as_primary) {
    marks.remove_unused();
    const auto completed = co_await marks.complete_newest(deadline, true);
    if (completed.has_error()) co_return completed.error();
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");
  }
  marks.remove_topmost();
  marks.forget_promotion();  // that promotion was the previous server's
  co_return Result<void>{};
}

Async<void> PgController::Impl::start_server(bool as_primary,
                                             std::optional<Following> wanted,
                                             Duration timeout,
                                             std::vector<std::string> more,
                                             bool only_replay) {
  if (data.mixed_files())
    co_return Error(
        errc::command_failed,
        fmt::format("{} says that pg_rewind or a copy was interrupted, so these files "
                    "must not be started: rejoin or reinitialize this member. If you have put "
                    "complete data there since, delete {}that file",
                    exists(places.rewinding_marker()) ? places.rewinding_marker()
                                                      : options.data_dir + "/PG_VERSION",
                    exists(places.rewinding_marker()) ? "" : "the second line of "));

  const auto deadline = clock.now() + (timeout > Duration{} ? timeout : options.pg_ctl_timeout);
  const auto gone = co_await wait_for_old_server(deadline);
  if (gone.has_error()) co_return gone.error();
  // After a change of bin_dir, the version is forgotten as soon as the old server has ended.
  const auto known = co_await ensure_programs();
  if (known.has_error()) co_return known.error();
  say("starting PostgreSQL");
  observer.forget_replay_end();

  const auto prepared = co_await prepare_start(as_primary, wanted, deadline);
  if (prepared.has_error()) co_return prepared.error();
  // The file of a primary has no recovery targets. If a standby had them only from its file,
  // PostgreSQL would report errors in the file at each reload after the promotion.
  if (!as_primary) {
    for (const auto& [name, value] : standby_targets())
      more.insert(more.begin(), fmt::format("--{}={}", name, value));
    for (const auto& [name, value] : configuration.target().for_start())
      more.push_back(fmt::format("--{}={}", name, value));
  } else {
    const auto control = read_control_file(options.data_dir);
    if (control.has_value() && wal_was_reset(*control))
      co_return Error(errc::command_failed, reset_wal_advice);
    // Check the lease as late as possible, because the steps before may have taken a long time.
    const auto allowed = may_write("start PostgreSQL as the primary");
    if (allowed.has_error()) co_return allowed.error();
  }

  const auto pid = spawn_postmaster(as_primary, server_module.added_to(more));
  if (pid.has_error()) co_return pid.error();
  sync_commits.note_start();
  pending.ask_again();
  observer.note_started_as_before(false);

  Launch launch;
  launch.as_primary = as_primary;
  launch.following = std::move(wanted);
  launch.more = std::move(more);
  launch.deadline = deadline;
  auto ready = co_await finish_start(launch, only_replay);
  if (ready.has_value()) configuration.refuse("its changed configuration", "");
  if (ready.has_value() || !refused_start) co_return ready;
  if (const auto other = postmaster.live()) {
    // A person has started PostgreSQL at the same moment. The postmaster of this start then ended,
    // because only one can use the data directory. Its configuration was not refused.
    log.info("PostgreSQL was already started by another program: process {}", other->pid);
    postmaster.adopt(other->pid);
    co_return Result<void>{};
  }

  co_return co_await start_as_before(std::move(launch), ready.error());
}

Async<void> PgController::Impl::finish_start(Launch launch, bool only_replay, Settings* instead) {
  for (;;) {
    auto ready = co_await wait_until_ready(launch.deadline, only_replay);
    if (ready.has_value() || !refused_start || !server_module.choose_other(server_log.words()))
      co_return ready;

    refused_start = false;
    if (launch.as_primary) {
      const auto allowed = may_write("start PostgreSQL as the primary");
      if (allowed.has_error()) co_return allowed;
    }
    if (instead != nullptr) configuration.swap(*instead);
    const auto pid = spawn_postmaster(launch.as_primary, server_module.added_to(launch.more));
    if (instead != nullptr) configuration.swap(*instead);
    if (pid.has_error()) co_return pid.error();
  }
}

// Starts the server with the configuration that it accepted last, because it may have refused to
// start due to a later change. After the start, the server gets the changed files again, so that it
// reports their errors.
Async<void> PgController::Impl::start_as_before(Launch launch, Error refusal) {
  auto before = configuration.accepted_settings();
  if (!before) co_return refusal;
  const auto moved = co_await configuration.set_files_aside();
  if (moved.has_error()) co_return refusal;

  auto possible = co_await configuration.write_beside(launch.following, launch.deadline, &*before);
  if (possible.has_value() && co_await is_cancelled())
    possible = Error(errc::cancelled, "start PostgreSQL");
  if (possible.has_value() && launch.as_primary)
    possible = may_write("start PostgreSQL as the primary");
  configuration.swap(*before);

  auto started = possible.has_value()
                     ? spawn_postmaster(launch.as_primary, server_module.added_to(launch.more))
                     : Result<pid_t>(possible.error());
  configuration.swap(*before);

  Result<void> ready;
  if (started.has_value())
    ready = co_await finish_start(launch, false, &*before);
  else
    ready = started.error();

  const bool runs = postmaster.live().has_value();
  if (runs && ready.has_value()) {
    const auto judged = co_await configuration.judge(false);
    warn_of(log, judged);
  }

  configuration.put_back_files();
  const auto restored = co_await configuration.write_beside(launch.following, TimePoint::max());
  warn_of(log, restored);
  if (!runs) co_return refusal;

  observer.note_started_as_before(true);
  configuration.refuse("its changed configuration",
                       "PostgreSQL refused to start with its changed configuration, and now runs "
                       "with the previous one. " +
                           refusal.detail());
  if (const auto file = postmaster.live()) postmaster.signal(file->pid, SIGHUP);
  co_return ready;
}

Async<void> PgController::Impl::wait_until_ready(TimePoint deadline, bool only_replay) {
  const auto begun = clock.now();
  const auto pid = postmaster.child();
  Duration pause = 1ms;
  refused_start = false;

  bool recovers = false;  // the server has accepted its configuration
  const auto& seen = observer.last();
  for (;;) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");
    if (postmaster.child() != 0) postmaster.ended(postmaster.child());
    if (postmaster.child() == 0) {
      refused_start = !recovers && postmaster.refused();
      const auto control = read_control_file(options.data_dir);
      if (!bootstrapping && control.has_value() && wal_was_reset(*control))
        co_return Error(errc::command_failed, reset_wal_advice);
      const ProgramEnd ended(postmaster.exit_status(), {});
      co_return Error(errc::command_failed,
                      fmt::format("PostgreSQL ended with {} while it was starting; it said: {}",
                                  ended.how(),
                                  server_log.words()));
    }
    const auto file = read_postmaster_file(options.data_dir);
    recovers = recovers || (file && file->pid == pid && !file->status.empty());
    // The data are consistent, but the server accepts no connections: see look_for_wait().
    if (only_replay && seen && seen->postmaster_pid == pid && seen->waits_for_primary &&
        seen->has_started())
      co_return Result<void>{};
    if (file && (file->status == "ready" || file->status == "standby")) {
      const auto attempt = std::min(deadline, clock.now() + 3s);
      auto connection = co_await session.take(attempt);
      if (connection.has_value()) {
        session.give_back(std::move(*connection));
        co_return Result<void>{};
      }
      const auto& error = connection.error();
      if (error.is(errc::denied) || error.is(errc::command_failed)) {
        log.warning("PostgreSQL is up, but the agent can't log in: {}", error.text());
        co_return Result<void>{};
      }
    }
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out,
                      "PostgreSQL does not accept connections yet; it goes on starting");
    co_await sleep_until(clock, clock.now() + pause);
    pause = std::min<Duration>(pause * 2, clock.now() - begun < 5s ? 10ms : 200ms);
  }
}

asio::awaitable<void> PgController::Impl::leave_silent_readers(bool writes, bool starts_again) {
  NodeSet members;
  for (const auto& member : read_cluster_memory(options).members) members.insert(member);
  SilentReaders::Stop stop;
  stop.starts_again = starts_again;
  // `needs`: the members that need the end of the log. In synchronous mode it is not set, because
  // the next leader has every acknowledged commit anyway.
  if (writes && !starts_again && !dynamic.synchronous_mode) stop.needs = &members;
  // On a primary, the queries about its replicas must end one second before the lease expires.
  const auto lease_ends = writes ? may_write_until : TimePoint::max();
  const auto deadline = std::min<TimePoint>(clock.now() + 3s, lease_ends - 1s);
  const auto ready = co_await silent_readers.prepare(stop, deadline);
  if (ready.has_error()) log.debug("the replicas are not known: {}", ready.error().text());
}

// Makes the shutdown short, during which the server serves no clients. `writes`: it is a primary.
asio::awaitable<void> PgController::Impl::checkpoint_before_stop(bool writes) {
  say("CHECKPOINT before the stop");
  // If the disk hangs, a checkpoint does not show it: it may first have to write many other files.
  // But then the WAL of this small transaction is not written either, and observations show that
  // (NodeView::waits_for_disk). PostgreSQL answers without waiting for the disk.
  // The transaction is rolled back: a demotion would count it as a commit that the other site lacks.
  if (writes)
    (void)co_await session.ask("SELECT txid_current(); BEGIN; ROLLBACK", clock.now() + 1s);
  // The agent does not update `synchronous_standby_names` during this checkpoint. If a standby
  // fails meanwhile, commits wait for it, so the time is limited.
  const bool commits = dynamic.synchronous_mode && writes;
  const Duration limit = commits ? options.pg_ctl_timeout : checkpoint_limit;
  const auto repeat = writes ? Checkpoints::Repeat::while_shorter : Checkpoints::Repeat::never;
  auto done = co_await checkpoints.run(clock.now() + limit, programs.major() >= 19, repeat);
  // If the checkpoint has failed, stop the server all the same. The shutdown also writes a
  // checkpoint, and only takes longer.
  warn_of(log, done);
}

Async<void> PgController::Impl::stop_server(ha::StopMode mode,
                                            bool checkpoint_first,
                                            Duration timeout,
                                            bool starts_again,
                                            ha::HoldMode hold_mode) {
  const bool fast = mode == ha::StopMode::fast;
  const bool writes = !postmaster.is_standby();
  if (fast && !options.before_stop.empty() && !bootstrapping && postmaster.live()) {
    // A primary that must stop may have lost the lock, or might lose it soon. So the script
    // before_stop must end within the lease.
    const auto done =
        co_await run_script("before_stop", options.before_stop, options.pg_ctl_timeout, writes);
    if (done.has_error()) log.warning("{}; stopping all the same", done.error().text());
  }
  const auto file = postmaster.live();
  if (!file) {
    postmaster.ended(postmaster.pid());
    // The server is down. But if its data directory was moved away, some of its processes might
    // still run. Kill them.
    if (!postmaster.left_nothing()) co_return postmaster.kill_now();
    co_return Result<void>{};
  }
  postmaster.adopt(file->pid);
  const bool hands_over = fast && checkpoint_first && writes && !starts_again;
  if (hands_over) {
    // Only a crash gives a running postmaster another checkpointer.
    const auto renewed_at = start_of(checkpointer_of(file->pid).pid);
    const bool just_opened = observer.last() && observer.last()->just_opened;
    if (renewed_at - 2s > start_of(file->pid) && (renewed_at > answered_at || just_opened))
      co_await await_return_of_standbys(session, clock);
  }
  if (hands_over) co_await await_replay_of_standbys(session, clock, clock.now() + 5s);
  if (fast && checkpoint_first) co_await checkpoint_before_stop(writes);
  // A demotion would count the filler as commits that the other site lacks, and pg_upgrade as
  // changes that a logical slot has not read.
  const bool fills = hold_mode != ha::HoldMode::none && hold_mode != ha::HoldMode::upgrade;
  if (hands_over && fills && !dynamic.standby_cluster)
    co_await fill_segment(
        session, clock, std::min<TimePoint>(clock.now() + 2s, may_write_until - 1s));
  if (fast) co_await leave_silent_readers(writes, starts_again);

  Hold hold(for_holds, hold_mode, writes);
  const auto drained = co_await work_check.drain(&hold, hold_mode, *file);
  if (drained.has_error()) co_return drained.error();

  say(fast ? "stopping PostgreSQL" : "stopping PostgreSQL at once");
  postmaster.note_stop();
  postmaster.signal(file->pid, fast ? SIGINT : SIGQUIT);
  const auto stopped_at = clock.now();
  background.changed();  // the server accepts no clients any more
  // The time limit for the stop begins here, because the server still served clients during the
  // checkpoint.
  const auto deadline = clock.now() + (timeout > Duration{} ? timeout : options.pg_ctl_timeout);
  bool ended = false;
  if (!fast)
    ended = co_await wait_for_end(clock, file->pid, std::min(deadline, clock.now() + 300ms));

  auto shut_down_at = TimePoint::max();  // when the shutdown checkpoint was first seen
  for (bool ignored = false; fast;) {
    const auto next = std::min<TimePoint>(deadline, clock.now() + 500ms);
    ended = co_await silent_readers.wait_for_end(file->pid, next, &background);
    if (ended) break;
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "stop PostgreSQL");

    // Look twice, because a checkpointer that works can also sleep for a moment.
    if (std::exchange(ignored, postmaster.ignores_stop(*file, answered_at, stopped_at)) &&
        ignored) {
      log.warning("killing PostgreSQL: it does not shut down during its recovery from a crash");
      break;
    }
    if (starts_again && only_read_from()) {
      // After SIGTERM the archiver completes its present file, and begins no other one. So a backlog
      // does not delay the start, and a working archive_command leaves no partial file.
      postmaster.signal(archiver_of(file->pid).pid, SIGTERM);
      shut_down_at = std::min(shut_down_at, clock.now());
      if (clock.now() < std::min<TimePoint>(deadline, shut_down_at + 3s)) continue;

      log.warning(
          "killing PostgreSQL: its shutdown only waits for archive_command or for a replica. "
          "Archiving and replication continue after the next start");
      // The next archiver offers the same file. The archive may refuse that file for ever if the present
      // archive_command completes it meanwhile.
      kill_session(archiver_of(file->pid).pid);
      break;
    }
    if (next < deadline) continue;
    co_return Error(errc::timed_out,
                    fmt::format("PostgreSQL (process {}) is still shutting down after {} s; a "
                                "slow checkpoint, archive_command or replica holds it, or it hangs",
                                file->pid,
                                std::chrono::duration_cast<std::chrono::seconds>(
                                    timeout > Duration{} ? timeout : options.pg_ctl_timeout)
                                    .count()));
  }
  if (!ended) {
    auto killed = postmaster.kill_now();
    if (killed.has_error()) co_return killed.error();
    // The killed postmaster ends within a moment. Wait for that, so that ended() can reap the
    // process.
    co_await wait_for_end(clock, file->pid, clock.now() + 2s);
  }
  postmaster.ended(file->pid);
  if (!postmaster.left_nothing())
    co_return Error(errc::command_failed,
                    "the postmaster ended, but processes of its server can't be killed");
  co_return Result<void>{};
}

// True if the server has written its shutdown checkpoint, and now only waits for archive_command or
// for a replica that still receives WAL.
bool PgController::Impl::only_read_from() {
  const auto control = read_control_file(options.data_dir);
  return control.has_value() && control->clean() && postmaster.live().has_value();
}

Async<void> PgController::Impl::stop_in_order(ha::Task task) {
  Hold hold(for_holds, task.hold, !postmaster.is_standby());
  const auto awaited = co_await hold.prepare(postmaster.live(), task.candidates);
  if (awaited.has_error() && task.hold == ha::HoldMode::no_terminate) ++work_check.stops.called_off;
  if (awaited.has_error()) co_return awaited.error();

  // A stop that fences has no checkpoint, and the rule `lease-expiring` cancels a stop that has one.
  if (task.checkpoint_first && before_planned_stop) {
    const auto prepared = co_await before_planned_stop(task.reason);
    if (prepared.has_error()) co_return prepared.error();
  }

  auto stopped =
      co_await stop_server(task.mode, task.checkpoint_first, task.timeout, false, task.hold);
  if (task.timeout > Duration{}) co_return stopped;
  const auto limit = clock.now() + 1h;
  while (stopped.has_error() && stopped.error().is(errc::timed_out) && only_read_from() &&
         clock.now() < limit) {
    say("waiting until all is archived and sent");
    const auto pid = postmaster.pid();
    const bool ended = co_await wait_for_end(clock, pid, clock.now() + 10s);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "stop PostgreSQL");
    if (!ended) continue;
    postmaster.ended(pid);
    stopped = Result<void>{};
  }
  co_return stopped;
}

Async<bool> PgController::Impl::has_received(Lsn position, TimePoint deadline) {
  const auto question =
      fmt::format("SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) >= '{}'",
                  to_text(position));
  const auto answer = co_await session.ask(question, deadline);
  if (answer.has_error()) co_return answer.error();
  co_return answer->is_true(0, 0);
}

// Waits until this standby has the WAL that the slots' readers have read. If it were promoted without that
// WAL, the readers would skip its first changes.
Async<void> PgController::Impl::reach_readers(std::vector<SlotCopy> copies) {
  const auto limit = answer_due(5s);
  for (const auto& copy : copies) {
    for (;;) {
      const auto reached = co_await has_received(copy.confirmed, answer_due(5s));
      if (reached.has_error()) co_return reached.error();
      if (*reached) break;
      if (clock.now() >= limit)
        co_return Error(errc::timed_out,
                        fmt::format("logical slot {} is not copied: its reader is at {}, and this "
                                    "server has not received that WAL yet",
                                    copy.name,
                                    to_text(copy.confirmed)));
      if (!co_await sleep_until(clock, clock.now() + 20ms)) co_return Error(errc::cancelled);
    }
  }
  co_return Result<void>{};
}

Async<void> PgController::Impl::load_slots(ha::Task task) {
  const auto possible = co_await slot_loader.can_load(task.copy_slots);
  if (possible.has_error()) co_return possible;
  const auto copies = co_await slot_files.read(task.upstream, task.copy_slots);
  if (copies.has_error()) co_return copies.error();
  auto out = co_await reach_readers(*copies);
  if (out.has_error()) co_return out;
  if (copies->size() < task.copy_slots.size())
    out = Error(errc::not_found, "some logical slots were not copied");
  for (const auto& copy : *copies) {
    const auto loaded = co_await slot_loader.load(task.upstream, copy);
    if (loaded.has_error()) out = loaded.error().in("logical slot " + copy.name);
    const bool cancelled = co_await is_cancelled();
    if (cancelled) break;
  }
  co_return out;
}

Async<void> PgController::Impl::restart(ha::Task task) {
  NodeView view;
  directory_observer.look_at_control_file(view);
  const bool standby = postmaster.runs_as_standby();
  std::optional<Following> wanted;
  if (standby && !task.upstream.conn_url.empty() && task.copy_slots.empty()) {
    auto made = co_await following(task.upstream);
    if (made.has_error()) co_return made.error();
    wanted = *made;
  } else if (standby) {
    wanted = followed_with_present_account();
  }

  const auto& seen = observer.last();
  // The store of a standby cluster records no newest timeline, and the archive may have a discarded
  // one. A server that streams gets newer timelines from its upstream.
  if (standby && dynamic.standby_cluster && task.newest_timeline == TimelineId{} && seen &&
      seen->streaming)
    task.newest_timeline = seen->timeline;

  if (standby && !task.copy_slots.empty()) {
    const auto quiet = co_await slot_loader.await_transactions();
    if (quiet.has_error()) co_return quiet;
    co_await fitness.check(answer_due(5s));
    if (!fitness.lacks().empty())
      co_return Error(errc::conflict,
                      "not restarting to copy logical slots, because this machine lacks " +
                          fitness.lacks().front());
  }

  std::vector<SlotCopy> slots;
  const auto synced = slot_files.synced_among(task.copy_slots);
  auto lacking = task.copy_slots;
  for (const auto& name : synced) std::erase(lacking, name);
  if (standby && !lacking.empty()) {
    auto states = co_await slot_files.read(task.upstream, lacking);
    // The server was not stopped yet.
    if (states.has_error() && synced.empty()) co_return states.error();
    if (states.has_value()) slots = std::move(*states);
    const auto reached = co_await reach_readers(slots);
    if (reached.has_error()) co_return reached.error();
  }

  Hold hold(for_holds, task.hold, !standby);
  const auto awaited = co_await hold.prepare(postmaster.live(), task.candidates);
  if (awaited.has_error() && task.hold == ha::HoldMode::no_terminate) ++work_check.stops.called_off;
  if (awaited.has_error()) co_return awaited.error();

  // The operator's time limit applies only to the start. The stop has its usual limit: the server
  // writes a checkpoint before the stop, and still serves clients during that time.
  auto stopped = co_await stop_server(ha::StopMode::fast, true, Duration{}, true, task.hold);
  if (stopped.has_error()) co_return stopped.error();
  auto written = co_await slot_files.install(task.upstream, slots);
  if (const auto taken = slot_files.take_over(synced); taken.has_error()) written = taken;
  warn_of(log, written);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "restart PostgreSQL");

  Result<void> started;
  if (standby)
    started = co_await start_standby(task, wanted);
  else
    started = co_await start_server(true, wanted, task.timeout);

  const bool called_off = co_await is_cancelled();
  if (started.has_error() && !slots.empty() && !postmaster.live() && !called_off) {
    log.warning("{}; starting without the logical slots that were copied", started.error().text());
    slot_files.remove(slots);
    started = co_await start_server(false, wanted, task.timeout);
  }
  if (started.has_value() && written.has_error())
    co_return written.error().in("PostgreSQL runs again, but a logical slot was not copied");

  // With this error, the agent tries again after a minute if the slot's reader has reached newer WAL.
  if (started.has_value() && standby && slots.size() < lacking.size())
    co_return Error(errc::not_found,
                    "PostgreSQL runs again, but some logical slots were not copied");
  co_return started;
}

Result<void> PgController::Impl::may_write(std::string_view what) const {
  if (clock.now() < may_write_until) return {};
  return Error(
      errc::session_lost,
      fmt::format("{}: the lease has expired, so the server must not become writable", what));
}

}  // namespace spilo::pg
