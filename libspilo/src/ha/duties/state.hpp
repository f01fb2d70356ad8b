// The state that duties/ writes: what this node has published, applied and reported.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "ha/task.hpp"
#include "model/cluster_view.hpp"
#include "model/slot_plan.hpp"

namespace spilo::ha {

struct DutiesMemory {
  // ---- whether the server uses the cluster's latest configuration
  dcs::Version config_applied;  // version of `config` that was last passed to the Postgres port
  bool sync_assumed = false;    // the port was given synchronous mode without a configuration
  // True if PostgreSQL must reload its configuration, because the configuration has changed or an
  // operator has requested it. The reload begins when the server is running and no other task runs.
  bool reload_due = false;
  bool reload_asked = false;  // an operator requested the reload
  dcs::Version damage_told;   // the damaged version of `config` that we have warned of
  bool circle_told = false;   // we have warned that members follow each other in a circle

  // ---- our last writes of the member key and of `status`
  Member published;  // the last value that was sent
  SessionId published_session;
  SessionId publish_failed_session;  // our member key could not be bound to this session
  TimePoint published_at{};
  ClusterStatus status_written;
  dcs::Version status_version;  // of the key `status` after that write; zero: a later one failed
  TimePoint status_at{};
  TimePoint published_changed_at{};  // when `published` last changed
  TimePoint published_lease{};       // the end of our lease when we last sent the member key

  // ---- replication slots
  SlotPlan slots_planned;  // the last plan that was sent to the server
  TimePoint slots_at{};
  TimePoint new_slots_at{};  // the observation for which release_new_slots() has last acted
  std::vector<LogicalSlot> unlisted_applied;  // the unlisted slots in the last Configure
  std::vector<std::string> slots_withheld;    // invalidated slots of which the agent has warned
  std::vector<std::string> slots_crowding;    // the agent has warned that these can fill the disk
  // Only for a leader: when it last saw the member to which each slot belongs. The slot is kept for
  // some time after the member has disappeared.
  std::map<std::string, TimePoint> slots_seen;

  // ---- the latest call of the operator's callback script
  std::string last_callback_role;  // role in the last callback; empty: there was none
  TaskId last_callback_task{};

  bool operator==(const DutiesMemory&) const = default;
};

}  // namespace spilo::ha
