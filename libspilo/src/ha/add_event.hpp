// Updates the facts (Facts) and the memory (Memory) after one event. This class decides nothing:
// every consequence is left to the rules. Private to ha/.
#pragma once

#include <utility>

#include "plan.hpp"

namespace spilo::ha {

class AddEvent {
 public:
  AddEvent(Identity& identity, Facts& facts, Memory& memory)
      : id_(identity), f_(facts), m_(memory) {}

  void operator()(Woke&) {}
  void operator()(StoreChanged&) { f_.cluster_stale = true; }
  void operator()(PostgresChanged&) { f_.node_changed_at = f_.now; }
  void operator()(ObservationAsked&) { f_.observation_asked_at = f_.now; }
  void operator()(StopAsked&) {
    // Forget an earlier stop that failed. Otherwise `stop_server()` would kill the server at once.
    const auto& last = f_.last_task;
    if (!f_.stop_requested && last && last->failure && last->task.kind == TaskKind::stop)
      f_.last_task.reset();
    f_.stop_requested = true;
  }
  void operator()(OperatorAsked& event) { f_.requests.push_back(std::move(event.request)); }
  void operator()(IdentityChanged& event) {
    id_ = std::move(event.identity);
    use_late_config();
    f_.node_changed_at = f_.now;  // the server might need a restart for its new settings
  }
  void operator()(RenewalFailed& event) { store_failed(event.error); }
  void operator()(SlotsSynced&) { f_.in_flight.erase(InFlight::slots); }

  // These functions are defined in facts_from_store.cpp.
  void operator()(LeaseRenewed& event);
  void operator()(SessionLost& event);
  void operator()(ClusterRead& event);
  void operator()(ReadFailed& event);

  // These functions are defined in facts_from_writes.cpp.
  void operator()(LockAcquired& event);
  void operator()(LockRefused& event);
  void operator()(LockReleased& event);
  void operator()(ReleaseFailed& event);
  void operator()(Written& event);
  void operator()(WriteFailed& event);

  // These functions are defined in facts_from_server.cpp.
  void operator()(GuardDied& event);
  void operator()(GuardReady& event);
  void operator()(WatchdogSet& event) { f_.watchdog_margin = event.margin; }
  void operator()(PostgresObserved& event);
  void operator()(LastPrimaryAnswered& event);
  void operator()(TaskDone& event);
  void operator()(SyncNamesSet& event);

  // These functions are defined in facts_from_members.cpp.
  void operator()(FailsafeHeard& event);
  void operator()(FailsafeAnswered& event);
  void operator()(PeerAnswered& event);

 private:
  void store_answered() {
    f_.store_answers = true;
    f_.store_answered_at = f_.now;
  }
  void store_failed(const Error& error) {
    f_.store_answers = false;
    f_.store_problem = error.text();
  }
  // Forgets how far this server's log reached when this node last led. Call this if another node
  // has led since. Also call it when the lock is granted: from then on this node leads with the
  // data that it has now.
  void forget_leading() {
    m_.led_until = LogPosition{};
    m_.led_home.clear();
    m_.older_data.clear();
    m_.status_written = ClusterStatus{};
  }
  void may_reclaim();
  void forget_expired_lease();
  void note_servers_of_pause(bool paused);
  void recall_servers_of_pause(const ClusterMemory& notes);
  void note_role_after_pause(const LastPrimaryAnswered& event);
  void take_over_positions(bool restored);
  void note_standby_order(const ClusterView& view);
  bool led_by_patroni(const ClusterView& view) const;
  bool names_no_leader(const ClusterView& view) const;
  void note_outdated_term(ClusterView& view);
  void note_late_data(const NodeView& view);  // defined in late_data.cpp
  void use_late_config();
  void note_grant(const ClusterView& view);
  void note_lease(const ClusterView& view);
  void note_leading(const NodeView& view);
  bool behind_the_leader(const NodeView& view) const;
  bool stopped_by_us(const NodeView& view) const;
  bool promoted_by_hand(const NodeView& view) const;

  // These functions are defined in facts_of_restore.cpp.
  void forget_removed_cluster(const ClusterView& view);
  bool note_restored(const ClusterView& view);
  void hear_of_restore(const ClusterView& view);
  void keep_configuration(ClusterView& view, bool restored_now) const;
  void compare_with_last_run(const ClusterMemory& kept);

  Identity& id_;
  Facts& f_;
  Memory& m_;
};

}  // namespace spilo::ha
