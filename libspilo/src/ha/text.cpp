// Text forms of tasks, effects and events, for logs, traces and the expected results of tests.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <array>

#include "ha/effect.hpp"
#include "ha/event.hpp"
#include "ha/outcome.hpp"
#include "model/codec.hpp"

namespace spilo::ha {

std::string_view to_text(TaskKind kind) noexcept {
  switch (kind) {
    case TaskKind::bootstrap:
      return "bootstrap";
    case TaskKind::clone:
      return "clone";
    case TaskKind::start:
      return "start";
    case TaskKind::stop:
      return "stop";
    case TaskKind::restart:
      return "restart";
    case TaskKind::promote:
      return "promote";
    case TaskKind::follow:
      return "follow";
    case TaskKind::rejoin:
      return "rejoin";
    case TaskKind::reload:
      return "reload";
  }
  return "unknown";
}

namespace {

struct Text {
  std::string operator()(const ReadCluster&) { return "read-cluster"; }
  std::string operator()(const ObservePostgres&) { return "observe-postgres"; }
  std::string operator()(const AskLastPrimary& e) {
    return (e.outside ? "ask-outside" : "ask-last-primary") +
           (e.conn_url.empty() ? "" : " " + e.conn_url) + (e.followed ? " and upstream" : "");
  }
  std::string operator()(const ProbePeer& e) { return fmt::format("probe {}", e.node.str()); }
  std::string operator()(const AcquireLock& e) {
    return fmt::format("acquire-lock{} term={}{}{}",
                       e.rebind ? " rebind" : "",
                       e.term.number,
                       e.next.follows_outside ? " follows-outside" : "",
                       e.sync ? " sync=" + codec::dump_sync(*e.sync) : "");
  }
  std::string operator()(const ReleaseLock& e) { return fmt::format("release-lock {}", e.status); }
  std::string operator()(const PublishMember& e) { return "publish-member " + e.value; }
  std::string operator()(const WriteKey& e) {
    return fmt::format("write {}={}{}", e.key, e.value, e.fence ? " fenced" : "");
  }
  std::string operator()(const EraseKey& e) { return fmt::format("erase {}", e.key); }
  std::string operator()(const StartTask& e) {
    const auto& task = e.task;
    auto text = fmt::format("start-task {}", to_text(task.kind));
    if (!task.upstream.name.empty()) text += " upstream=" + task.upstream.name.str();
    if (task.fences != 0) text += fmt::format(" fence={}", task.fences);
    if (task.fetches_until != Lsn{}) text += fmt::format(" until={}", to_int(task.fetches_until));
    if (task.mode == StopMode::immediate) text += " immediate";
    if (task.as_primary) text += " as-primary";
    if (task.recovers_backup) text += " recovers-backup";
    if (task.checkpoint_first) text += " checkpoint-first";
    if (task.force) text += " force";
    if (task.timeline_min != TimelineId{})
      text += fmt::format(" timeline-min={}", to_int(task.timeline_min));
    if (!task.copy_slots.empty()) text += fmt::format(" slots={}", fmt::join(task.copy_slots, ","));
    if (task.sync_names.count > 0) text += " sync-names=" + spilo::to_text(task.sync_names);
    return text;
  }
  std::string operator()(const CancelTask&) { return "cancel-task"; }
  std::string operator()(const KillServer& e) { return "kill-server: " + e.why; }
  std::string operator()(const AskFailsafe& e) {
    std::string text = "ask-failsafe";
    for (const auto& [name, url] : e.members) text += " " + name.str();
    return text;
  }
  std::string operator()(const Configure&) { return "configure"; }
  std::string operator()(const SyncSlots& e) {
    return fmt::format("sync-slots {}", e.plan.wanted.size());
  }
  std::string operator()(const SetSyncNames& e) {
    return fmt::format("set-sync-names '{}'", spilo::to_text(e.names));
  }
  std::string operator()(const SetGate& e) { return e.open ? "open-gate" : "close-gate"; }
  std::string operator()(const Warn& e) { return "warn " + e.text; }
  std::string operator()(const EnsureGuard&) { return "ensure-guard"; }
  std::string operator()(const RunCallback& e) {
    return fmt::format("callback {} {}", e.action, e.role);
  }
  std::string operator()(const Reply& e) { return fmt::format("reply {} {}", e.status, e.text); }
  std::string operator()(const Exit& e) { return fmt::format("exit {}: {}", e.status, e.why); }
};

}  // namespace

std::string to_text(const Effect& effect) {
  return std::visit(Text{}, effect);
}

std::string_view name_of(const Event& event) noexcept {
  constexpr std::array<std::string_view, std::variant_size_v<Event>> names = {
      "woke",
      "store-changed",
      "postgres-changed",
      "observation-asked",
      "guard-died",
      "stop-asked",
      "operator-asked",
      "identity-changed",
      "lease-renewed",
      "renewal-failed",
      "session-lost",
      "failsafe-heard",
      "cluster-read",
      "read-failed",
      "postgres-observed",
      "last-primary-answered",
      "peer-answered",
      "lock-acquired",
      "lock-refused",
      "lock-released",
      "release-failed",
      "written",
      "write-failed",
      "task-done",
      "failsafe-answered",
      "slots-synced",
      "sync-names-set",
      "gate-set",
      "guard-ready",
      "watchdog-set",
      "leader-probed"};
  static_assert(!names.back().empty(), "an event has no name");
  return names[event.index()];
}

std::string_view to_text(Outcome outcome) noexcept {
  switch (outcome) {
    case Outcome::routine:
      return "routine";
    case Outcome::idle:
      return "idle";
    case Outcome::lacks_candidate:
      return "lacks_candidate";
    case Outcome::declines_lock:
      return "declines_lock";
    case Outcome::needs_leader:
      return "needs_leader";
    case Outcome::needs_operator:
      return "needs_operator";
    case Outcome::step:
      return "step";
  }
  return {};
}

}  // namespace spilo::ha
