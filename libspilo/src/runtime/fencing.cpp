#include "fencing.hpp"

#include <algorithm>
#include <string>
#include <utility>

namespace spilo {

Timing Fencing::watched_timing() const {
  auto now = ha::timing(machine.identity(), machine.facts());
  // A session keeps the ttl with which it was opened. So that ttl counts, even if a longer one is
  // configured now.
  const auto granted = machine.facts().session_granted;
  if (granted > Duration{}) now.ttl = std::min(now.ttl, granted);
  return now;
}

Result<void> Fencing::activate_watchdog() {
  const auto now = watched_timing();
  return ports.watchdog.activate(now.ttl, now.loop_wait);
}

// If the lease is not renewed, the watchdog device resets the host some time before the lease ends.
// Tells ha::Machine how long before, because the server must have ended before the reset.
void Fencing::tell_margin() {
  const auto now = watched_timing();
  const auto margin = ports.watchdog.margin(now.ttl, now.loop_wait);
  if (margin != machine.facts().watchdog_margin) post(ha::WatchdogSet{margin});
}

void Fencing::tell_listener() {
  const auto& node = machine.facts().node;
  // An observation of a hanging disk shows neither a postmaster nor that the server is down.
  if (!node || (node->alive() && node->postmaster_pid == 0)) return;
  ports.guard.note_listener(node->listens || node->has_started() ? node->postmaster_pid : 0);
}

void Fencing::update() {
  tell_listener();

  const auto& node = machine.facts().node;
  // Tell the guard about a server only when the server runs. The guard recognises it by its data
  // directory, and a starting postmaster might not have changed to that directory yet.
  if (node && node->has_started() && node->postmaster_pid != guarded_server_) {
    guarded_server_ = node->postmaster_pid;
    ports.guard.watch_server(guarded_server_);
  }
  const auto deadline = ha::guard_deadline(machine.identity(), machine.facts(), machine.memory());
  const bool unfenced = paused() && deadline == TimePoint{};
  ports.postgres.may_write_until(unfenced ? TimePoint::max() : deadline.value_or(TimePoint{}));
  if (!deadline) return limit_guard();
  limited_.reset();
  if (deadline == guarded_) return test_reloaded_watchdog();
  if (unfenced) ports.guard.watch_server(guarded_server_ = 0);
  const auto result =
      *deadline == TimePoint{} ? ports.guard.stand_down() : ports.guard.hold_until(*deadline);
  keep_watchdog(*deadline);
  tell_margin();
  guarded_ = *deadline;  // each deadline is tried only once; a new guard is given it again
  // If the deadline is zero, there is nothing to guard, and a failure does not matter.
  if (result.has_value() || *deadline == TimePoint{}) return;
  logger.error("guard: {}", result.error().text());
  post(ha::GuardDied{});
}

// Call this after each renewal of the lease, even if there is no guard. Otherwise the watchdog
// device would reset the host although the agent works. This also sets the timeout of the device,
// in case the ttl has changed.
void Fencing::keep_watchdog(TimePoint deadline) {
  const auto before = std::exchange(watched_, deadline);
  // If the previous run of the agent was killed while it led, the device still runs. Only a process that
  // has opened the device can switch it off.
  const bool inherited = std::exchange(inherits_watchdog_, false);
  if (deadline == TimePoint{} && inherited) (void)activate_watchdog();
  if (deadline == TimePoint{}) return ports.watchdog.disable();
  if (deadline <= before) return;
  const auto kept = activate_watchdog();
  if (kept.has_error()) logger.warning("{}", kept.error().text());
}

// A node whose newly required watchdog does not work must not become the leader. A leader keeps its
// lock, and is tested when it has no deadline any more.
void Fencing::test_reloaded_watchdog() {
  if (watched_ != TimePoint{} || !std::exchange(reloaded_, false)) return;
  if (ports.watchdog.required()) return perform(ha::EnsureGuard{});
  tell_margin();
}

// After a restart of the agent, the guard still has the deadline from before. Keeps this deadline,
// but limits it to the end of the lease that will protect the lock from now on.
void Fencing::limit_guard() {
  const auto limit = ha::guard_limit(machine.identity(), machine.facts());
  if (!limit || limit == limited_) return;
  limited_ = limit;  // once for each limit; a new guard is given it again
  guarded_.reset();  // the guard may have an earlier deadline now
  const auto held = ports.guard.hold_no_longer_than(*limit);
  if (!held.has_error()) return;
  logger.error("guard: {}", held.error().text());
  post(ha::GuardDied{});
}

void Fencing::perform(const ha::EnsureGuard&) {
  auto result = ports.guard.ensure();
  tell_listener();
  if (watched_ == TimePoint{} && ports.guard.deadline() != TimePoint{}) inherits_watchdog_ = true;
  if (result.has_value() && ports.watchdog.required()) {
    // Test a required watchdog now, because a node without a working watchdog must not become a
    // primary. If there is no deadline, switch the device off again: on a replica nothing keeps it
    // alive, and it would reset the host.
    result = activate_watchdog();
    if (watched_ == TimePoint{}) ports.watchdog.disable();
  }
  // ha::Machine repeats this action until it is successful. Log each problem only once.
  const std::string problem = result.has_error() ? result.error().text() : "";
  if (!problem.empty() && problem != told_problem_) logger.error("guard: {}", problem);
  told_problem_ = problem;
  tell_margin();
  guarded_.reset();  // a new guard knows no deadline
  guarded_server_ = 0;
  limited_.reset();
  post(ha::GuardReady{
      .ready = result.has_value(), .problem = problem, .deadline = ports.guard.deadline()});
}

}  // namespace spilo
