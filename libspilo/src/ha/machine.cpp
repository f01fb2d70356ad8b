#include "ha/machine.hpp"

#include <utility>
#include <variant>

#include "events.hpp"

namespace spilo::ha {

Decision Machine::step(TimePoint now, WallTime wall, Event event) {
  facts_.now = now;
  facts_.wall = wall;
  Update update{identity_, facts_, memory_};
  add_event(update, event);
  auto decision = decide(identity_, facts_, memory_);
  memory_ = decision.memory;
  mark_started(decision.effects);
  return decision;
}

void Machine::mark_started(const std::vector<Effect>& effects) {
  for (const auto& effect : effects) {
    if (std::holds_alternative<ReadCluster>(effect)) {
      facts_.in_flight.insert(InFlight::read_cluster);
      facts_.cluster_stale = false;  // a later change makes it stale again
    } else if (std::holds_alternative<ObservePostgres>(effect)) {
      facts_.in_flight.insert(InFlight::observe);
    } else if (const auto* question = std::get_if<AskLastPrimary>(&effect)) {
      if (question->after_pause) continue;  // see ServerOfPause::asked_at
      const bool outside = question->outside;
      facts_.in_flight.insert(outside ? InFlight::ask_outside : InFlight::ask_last_primary);
      (outside ? facts_.outside_asked_at : facts_.last_primary_asked_at) = facts_.now;
    } else if (const auto* ask = std::get_if<ProbePeer>(&effect)) {
      facts_.asked[ask->node] = facts_.now;
    } else if (const auto* order = std::get_if<AcquireLock>(&effect)) {
      facts_.in_flight.insert(InFlight::acquire);
      facts_.lock_asked = order->next.number;
    } else if (std::holds_alternative<ReleaseLock>(effect)) {
      facts_.in_flight.insert(InFlight::release);
    } else if (std::holds_alternative<PublishMember>(effect)) {
      facts_.in_flight.insert(InFlight::publish);
    } else if (const auto* write = std::get_if<WriteKey>(&effect)) {
      facts_.in_flight.insert(write->kind);
    } else if (const auto* erase = std::get_if<EraseKey>(&effect)) {
      facts_.in_flight.insert(erase->kind);
    } else if (std::holds_alternative<SyncSlots>(effect)) {
      facts_.in_flight.insert(InFlight::slots);
    } else if (std::holds_alternative<SetSyncNames>(effect)) {
      facts_.in_flight.insert(InFlight::sync_names);
    } else if (std::holds_alternative<SetGate>(effect)) {
      facts_.in_flight.insert(InFlight::gate);
    } else if (std::holds_alternative<EnsureGuard>(effect)) {
      facts_.in_flight.insert(InFlight::guard);
      facts_.guard_tried_at = facts_.now;
    } else if (const auto* start = std::get_if<StartTask>(&effect)) {
      facts_.task = RunningTask{.id = start->id, .task = start->task, .started = facts_.now};
      if (facts_.cluster && facts_.cluster->leader)
        facts_.task->leader = facts_.cluster->leader->holder;
    } else if (std::holds_alternative<KillServer>(effect)) {
      facts_.node_changed_at = facts_.now;
    } else if (const auto* reply = std::get_if<Reply>(&effect)) {
      std::erase_if(facts_.requests, [&](const auto& r) { return r.id == reply->request; });
      std::erase_if(facts_.failsafe_questions,
                    [&](const auto& q) { return q.request == reply->request; });
    }
  }
}

}  // namespace spilo::ha
