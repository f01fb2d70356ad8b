// The replication slots of the running local server.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "model/slot_plan.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class Slots : Part {
 public:
  using Part::Part;

  // Creates, drops and advances slots according to `plan`. If the change of one slot fails, the
  // others are still changed.
  Async<void> sync(SlotPlan plan, TimePoint deadline);
  // Call this for each logical slot of an observation: see databases_.
  void note(const LogicalSlot& observed);
  // PostgreSQL 18 invalidates slots that have been inactive for too long. For these slots, this
  // function starts the measurement of that time again.
  Async<void> restart_idle_time(std::vector<LogicalSlot> slots);
  // Ends the agent's own sessions that advance logical slots. Such a session might take long,
  // because it reads the WAL of a long transaction, and the slot's reader can't connect meanwhile.
  // Call this at each promotion.
  void end_moves();

 private:
  Async<void> sync_logical(SlotPlan plan);
  Async<bool> database_was_renamed(Connection& connection, LogicalSlot slot, TimePoint deadline);
  Async<void> set_failover(Connection& connection, ConnectParams params, std::string name);
  Async<void> drop_logical(SlotPlan plan, TimePoint deadline);
  Async<void> end_sessions();

  bool moving_ = false;
  std::set<std::string> interrupted_;  // set_failover() has disconnected their consumers in vain
  // For each logical slot: the last configured database that the slot was in, or else
  // the first one that this agent has seen since its start or the promotion.
  std::map<std::string, std::string> databases_;
};

}  // namespace spilo::pg
