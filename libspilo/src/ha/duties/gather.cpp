// Reads the store, observes the server and starts the guard, when these are due.
#include "duties/duties.hpp"

namespace spilo::ha::duties {
namespace {

// How long to wait before the next observation of the server. The time is short if no event reports
// a change that must be noticed soon. Examples are the loss of a standby that commits wait for, and
// the moment when a server has replayed its own log, for which an election might wait.
Duration look_again_after(const Situation& s) {
  const bool starting = s.node != nullptr && s.node->process == NodeView::Process::starting &&
                        (s.unlocked || !server::follows(s, server::upstream_of(s)));
  if (starting || (s.node != nullptr && s.node->replays_own_log))
    return std::min(s.t.loop_wait, times::observe_recovery);
  // A person or a service can start a stopped primary beside the present leader.
  if (s.node != nullptr && s.node->down() && s.is_primary())
    return std::min(s.t.loop_wait, times::observe_stopped);
  // During a stop, observe the server often. As soon as it has written its shutdown checkpoint, the
  // lock can be released, even if its process still runs.
  if (s.task_running(TaskKind::stop) && s.lock_mine)
    return std::min(s.t.loop_wait, times::observe_stop);
  if (!s.config.synchronous_mode || !s.lock_mine || !s.writable) return s.t.loop_wait;
  const auto usual = s.mem.sync_unsettled ? times::observe_changes : times::observe_standbys;
  // In strict mode, the first commit of a new primary waits until this agent has seen a standby.
  const auto* promoted = s.mem.sync_alone ? s.last_task(TaskKind::promote) : nullptr;
  const auto soon =
      promoted ? growing_pause((s.node->observed_at - promoted->finished) / 2) : usual;
  return std::min({s.t.loop_wait, usual, soon});
}

}  // namespace

void gather(Plan& plan) {
  const auto& f = plan.f;
  const auto every = look_again_after(plan);
  const bool unobserved = !f.node_current() || f.node->observed_at < f.observation_asked_at;
  if (unobserved || !plan.waits_until(f.node->observed_at + every)) plan.observe();
  const auto read_period = times::read_period(plan.t.loop_wait);
  const auto retry = f.read_failed_at + times::read_retry(plan.t.loop_wait);
  const bool read_due =
      f.cluster_stale || !f.cluster || !plan.waits_until(f.cluster->read_started + read_period);
  if (read_due && (f.read_failed_at == TimePoint{} || !plan.waits_until(retry))) plan.read_store();
  for (const auto& [kind, failed] : f.failed_writes) plan.wake_at(failed.not_before);
  if (f.guard_ready) return;
  if (f.guard_tried_at == TimePoint{} || !plan.waits_until(f.guard_tried_at + times::guard_retry))
    plan.emit_once(InFlight::guard, EnsureGuard{});
}

}  // namespace spilo::ha::duties
