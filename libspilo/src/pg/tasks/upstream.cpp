#include <fmt/format.h>

#include "impl.hpp"
#include "model/codec.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// Returns the settings with which this server follows `upstream`. Also tries to create the slot for
// this server on the upstream.
Async<Following> PgController::Impl::following(ha::Upstream upstream, bool answers) {
  Following out;
  if (upstream.conn_url.empty()) co_return out;
  lift_fence();  // again, because this task may have run pg_rewind or started the server meanwhile
  if (!upstream.remote && configuration.drop_site_restore_command()) apply_settings("replica");
  if (!parse_conninfo(upstream.conn_url))
    co_return Error(
        errc::invalid_argument,
        fmt::format(
            "the address of {} can't be understood: {}", upstream.name.str(), upstream.conn_url));
  auto params = others.params_for(upstream, options.replication);
  const auto pattern = dynamic.standby_cluster.value_or(StandbyCluster()).application_name;
  params.set("application_name",
             upstream.remote ? external_name(pattern, options) : options.name.str());
  // If several hosts are configured for the external server, follow the one that is a primary. If
  // none is, follow a standby: that site may have been demoted, and have commits that only its
  // members have.
  const auto list = host_list_in(upstream.conn_url);
  if (list)
    for (const auto& [key, value] : list->all()) params.set(key, value);
  if (answers && list) {
    const auto state = co_await others.ask(upstream, answer_due(), false);
    if (state.has_value() && (state->in_recovery || state->read_only))
      params.set("target_session_attrs", "any");
    if (state.has_value()) upstream.conn_url = state->conn_url;
  }
  out.conninfo = primary_conninfo(options, params, places.passfile(), programs.major());
  // The WAL receiver would wait without a limit for an earlier host that does not answer.
  if (list) out.conninfo += host_first(*list, others.params_for(upstream, options.replication));
  if (!configuration.settings().use_slots) co_return out;
  out.slot = !upstream.remote      ? codec::slot_name(options.name)
             : without_remote_slot ? ""
                                   : upstream.slot;
  if (answers) co_await ensure_slot(std::move(upstream), out.slot);
  co_return out;
}

boost::asio::awaitable<void> PgController::Impl::ensure_slot(ha::Upstream upstream,
                                                             std::string slot) {
  if (slot.empty()) co_return;
  auto ready = co_await others.ensure_slot(upstream, slot, answer_due());
  slot_was_missing = ready.has_value() && *ready;
  // Continue without the slot. The upstream might still be starting, and it also creates the slots
  // of its members itself.
  if (ready.has_error())
    log.info("slot {} on {}: {}", slot, upstream.name.str(), ready.error().text());
}

std::optional<Following> PgController::Impl::followed_now() const {
  if (configuration.following() || !postmaster.is_standby()) return configuration.following();

  Following reported;
  reported.conninfo = observer.conninfo();
  reported.slot = observer.slot();
  return reported;
}

std::optional<Following> PgController::Impl::followed_with_present_account() const {
  auto followed = followed_now();
  if (followed)
    followed->conninfo =
        with_present_account(followed->conninfo, options, places.passfile(), programs.major());
  return followed;
}

bool PgController::Impl::follows(const ha::Upstream& upstream) const {
  return host_and_port(observer.conninfo()) == host_and_port(upstream.conn_url);
}

// The archive can have the whole segment in which the upstream has left our timeline. If that segment ends
// within a record, a standby that restores it confirms commits that it lacks. So keep this standby from
// restoring the segment. Fails if the standby has it already: a rejoin then removes the record.
Async<void> PgController::Impl::exclude_left_segments(ha::Upstream upstream) {
  const auto state = co_await others.ask(upstream, answer_due());
  if (state.has_error()) co_return state.error();
  std::vector<NewFile> files;
  files.push_back(archive.upstream_history_file(state->history));

  const auto written = co_await writer.write(std::move(files), clock.now() + 5s);
  if (written.has_error()) co_return written.error();
  const auto control = read_control_file(options.data_dir);
  if (control.has_error()) co_return control.error();

  // The upstream still writes its last segment. During its promotion, that is the next timeline's.
  const auto timeline = to_int(state->timeline) + (state->in_recovery ? 1U : 0U);
  const auto unfinished =
      fmt::format("{:08X}{}", timeline, segment_with(state->flush, control->wal_segment_size));
  const auto noted = co_await note_archive_misses_aside(clock, options.data_dir, unfinished);
  if (noted.has_error()) co_return noted;

  // A call of restore_command that runs now has not seen this file. The wait costs no time, because
  // PostgreSQL connects to an upstream only after the call.
  const auto startup = startup_process_of(postmaster.pid()).pid;
  const auto call = children_of(startup);
  const auto deadline = clock.now() + 10s;
  while (!call.empty() && children_of(startup) == call) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled);
    if (clock.now() >= deadline) co_return Error(errc::timed_out, "restore_command does not end");
    end_long_restore(startup, 1s, clock.now());
    co_await sleep_until(clock, clock.now() + 5ms);
  }

  // PostgreSQL flushes a restored segment before it renames the file. A failed call can leave any file
  // there until the next call, so wait only for a segment that the upstream has left.
  const auto restored = options.data_dir + "/pg_wal/RECOVERYXLOG";
  const auto renamed_by = clock.now() + 1s;
  while (is_left_segment(restored, *control, state->history) && children_of(startup).empty()) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled);
    if (clock.now() >= renamed_by)
      co_return Error(errc::unavailable, "this server restores WAL that its upstream may lack");
    co_await sleep_until(clock, clock.now() + 5ms);
  }

  const auto& seen = observer.last();
  if (seen &&
      has_split_record(options.data_dir, *control, state->history, seen->timeline, seen->replayed))
    co_return Error(errc::unavailable, "this server has WAL that its upstream lacks");
  co_return Result<void>{};
}

Async<void> PgController::Impl::follow(ha::Task task) {
  const auto file = postmaster.live();
  if (!file) co_return Error(errc::unavailable, "follow: PostgreSQL is not running");

  if (task.kind != ha::TaskKind::follow || !task.unchanged) {
    const auto loaded = co_await load_upstream(task, file->pid);
    if (loaded.has_error()) co_return loaded;
  }

  // PostgreSQL connects to an upstream only after it has replayed the WAL that it has. This step comes
  // last, or the standby would fetch WAL from the old primary that the new one lacks.
  const auto& seen = observer.last();
  if (task.synchronous && seen && seen->replays) {
    const auto freed = co_await blocked_replay.free(2s);
    if (freed.has_error()) log.debug("follow: {}", freed.error().text());
  }
  co_return Result<void>{};
}

Async<void> PgController::Impl::load_upstream(ha::Task task, pid_t server) {
  const auto& name = task.upstream.name;
  say(name.empty() ? "disconnecting from the upstream" : "following " + name.str());
  const bool may_confirm = dynamic.synchronous_mode && !dynamic.standby_cluster &&
                           !task.upstream.remote && !task.upstream.conn_url.empty();
  if (may_confirm && configuration.restores() && !follows(task.upstream)) {
    const auto excluded = co_await exclude_left_segments(task.upstream);
    if (excluded.has_error()) co_return excluded.error().in("follow");
  }

  // A member usually has our slot, and commits may wait for this standby. So connect before the check.
  auto made = co_await following(task.upstream, task.upstream.remote);
  if (made.has_error()) co_return made.error();
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "follow");

  const Following wanted = std::move(*made);
  if (configuration.settings().depends_on_role) apply_settings(role_of(false, wanted));
  auto valid = co_await configuration.validate(wanted);
  if (valid.has_error()) co_return valid.error();

  const auto loaded = co_await configuration.load_files(server, TimePoint::max());
  if (loaded.has_error()) co_return loaded.error().in("follow");
  pending.ask_again();
  reload_changed = true;
  server_log.forget_words_of_receiver();
  if (!task.upstream.remote && !wanted.slot.empty()) {
    co_await ensure_slot(task.upstream, wanted.slot);
    if (slot_was_missing) postmaster.wake_startup_process(startup_process_of(server).pid);
  }

  // The other processes of the server read the new settings a little later than the postmaster.
  // Wait until a session shows them.
  const auto deadline = clock.now() + 10s;
  Duration pause = 1ms;
  for (;;) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "follow");
    auto taken = co_await session.take(deadline);
    if (taken.has_error()) co_return taken.error().in("follow");
    auto connection = std::move(*taken);
    const auto answer = co_await connection->query(
        "SELECT current_setting('primary_conninfo'), current_setting('primary_slot_name'), "
        "pg_is_in_recovery()",
        deadline);
    session.give_back(std::move(connection));
    if (answer.has_error()) co_return answer.error().in("follow");
    if (answer->text(0, 2) == "f")
      co_return Error(errc::command_failed, "follow: this server is a primary");
    if (answer->text(0, 0) == wanted.conninfo && answer->text(0, 1) == wanted.slot)
      co_return Result<void>{};
    // Give up before a query runs into the deadline, because its error would not name the cause.
    if (clock.now() + 1s >= deadline)
      co_return Error(
          errc::timed_out,
          "follow: PostgreSQL does not use the new primary_conninfo or primary_slot_name; remove "
          "these settings from postgresql.auto.conf and from its command line");
    co_await sleep_until(clock, clock.now() + pause);
    pause = std::min<Duration>(pause * 2, 50ms);
  }
}

}  // namespace spilo::pg
