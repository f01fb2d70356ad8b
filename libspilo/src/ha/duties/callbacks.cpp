// Runs the operator's callback scripts.
#include "duties/duties.hpp"

namespace spilo::ha::duties {
namespace {

// The value of `last_callback_role` between on_start and on_role_change of a resumed primary.
constexpr std::string_view resumed_role = "resumed";

bool begins_reinitialization(const Effect& effect) {
  const auto* begun = std::get_if<StartTask>(&effect);
  return begun != nullptr && begun->task.force && begun->task.kind == TaskKind::rejoin;
}

}  // namespace

void call_back(Plan& plan) {
  if (plan.node == nullptr || !plan.f.node_current() || plan.f.task) return;
  const bool running = plan.node->running();
  const std::string role(plan.server_role());
  auto& last = owned(plan.memory).last_callback_role;
  const auto say = [&](const char* action, const std::string& as) {
    // Insert the callback before the effect Exit, because nothing is started after Exit. on_stop is
    // often the last thing that an agent does.
    const auto exit = std::ranges::find_if(
        plan.effects, [](const Effect& effect) { return std::holds_alternative<Exit>(effect); });
    plan.effects.insert(exit, RunCallback{.action = action, .role = as});
    last = as;
  };
  const auto& done = plan.f.last_task;
  // A primary that resumes is not promoted, but a script may take an IP address only at
  // on_role_change. That callback would kill on_start, so on_start first gets a second.
  if (last == resumed_role) {
    if (running && done && plan.waits_until(done->finished + 1s)) return;
    last = "primary";
    if (running && role == last) return say("on_role_change", role);
  }
  // A reinitialization stops the server and then copies the data, which takes long. So call on_stop
  // now, not when the task has ended.
  if (running && !last.empty() && std::ranges::any_of(plan.effects, begins_reinitialization))
    return say("on_stop", last);
  // The server was killed outside a task. on_stop must still run, for example to release an IP
  // address.
  const bool killed = plan.mem.killed_at != TimePoint{} && plan.node->down();
  if (killed && !last.empty()) say("on_stop", last);
  if (killed) server::forget_kill(plan.memory);
  if (!done || done->id == plan.mem.last_callback_task) {
    // If the server was running before the agent started, call on_start once.
    if (last.empty() && running) return say("on_start", role);
    // In a standby cluster the lock, and with it the server's role, can change without a task.
    const bool stays_standby =
        last != "primary" && role != "primary" && (!plan.lock_mine || plan.leads_standby);
    if (running && stays_standby && role != last) say("on_role_change", role);
    return;
  }
  // If the start task timed out, the server might still be starting. Then the callback waits until
  // the server runs or is down.
  const bool slow =
      done->failure && done->failure->is(errc::timed_out) && starts_server(done->task.kind);
  if (slow && !running && !plan.node->down()) return;
  owned(plan.memory).last_callback_task = done->id;
  // A former primary could not be started again. Its callback must now release what belongs to a
  // primary, such as an IP address, because another node might need it.
  const bool lost = done->failure && starts_server(done->task.kind) && plan.node->down();
  if (lost && last == "primary") return say("on_role_change", "demoted");
  if (done->failure && !(slow && running)) return;
  if (running && last.empty() && done->task.kind == TaskKind::start && done->task.as_primary) {
    say("on_start", role);
    last = resumed_role;
    return plan.wake_at(std::max<TimePoint>(plan.now + 1ms, done->finished + 1s));
  }
  switch (done->task.kind) {
    case TaskKind::stop:
      if (!killed) say("on_stop", last.empty() ? role : last);
      break;
    case TaskKind::restart:
      if (running) say("on_restart", role);
      break;
    case TaskKind::reload:
      if (running) say("on_reload", role);
      break;
    case TaskKind::promote:
      say("on_role_change", "primary");
      break;
    case TaskKind::start:
    case TaskKind::clone:
    case TaskKind::rejoin:
    case TaskKind::bootstrap:
      if (running) say(last.empty() || last == role ? "on_start" : "on_role_change", role);
      break;
    case TaskKind::follow:
      if (running && last == role) say("on_reload", role);
      break;
  }
}

}  // namespace spilo::ha::duties
