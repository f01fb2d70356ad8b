// What a node does in each decision, whichever rule decides. Duties keep the member key, the
// leader's keys, the slots and the configuration up to date. They neither take nor release the
// lock.
#pragma once

#include "sync/sync.hpp"

namespace spilo::ha::duties {

inline constexpr Owner<DutiesMemory> owned;

// ---- books.cpp
// Status, history, failsafe, config, initialize: the leader's keys.
void keep_books(Plan& plan);

// ---- callbacks.cpp
void call_back(Plan& plan);

// ---- configuration.cpp
void keep_config(Plan& plan);
// PostgreSQL reloads its configuration as soon as it can. `asked`: an operator wants this.
void request_reload(Writable<Memory> memory, bool asked);
// The Postgres port gets the cluster's configuration again.
void forget_applied_config(Update& u);

// ---- failsafe.cpp
// Asks for promises, as a leader without a store.
void ask_failsafe(Plan& plan);
// Answers the leaders that ask for a promise.
void answer_failsafe(Plan& plan);

// ---- gather.cpp
void gather(Plan& plan);

// ---- logical_slots.cpp
// Adds the logical slots to `next`. The primary creates missing slots. A replica moves its copies
// to the positions of the slots' consumers. Returns true if there is something to do.
bool plan_logical_slots(const Situation& s, SlotPlan& next);
void warn_of_withheld(Plan& plan);
// Whether `node` keeps copies of the logical slots while it is a replica.
bool keeps_copies(const Situation& s, const NodeName& node, const Tags& tags);
// Returns the next value of ClusterStatus::unlisted_slots.
std::vector<LogicalSlot> unlisted_slots(const Situation& s);
// Returns this position of each copied logical slot that this server has, by slot name.
std::map<std::string, Lsn> logical_positions(const Situation& s, Lsn LogicalSlot::* position);
// Returns the next value of ClusterStatus::lost_slots.
std::map<std::string, TimelineId> lost_slots(const Situation& s);
// Returns the logical slots of which this replica has no copy.
std::vector<std::string> slots_to_copy(const Situation& s);
// Whether PostgreSQL, and not the agent, keeps this replica's copies of the slots with the flag
// `failover`.
bool postgres_copies(const Situation& s);

// ---- publish.cpp
void publish(Plan& plan);
// Notes the end of a write of our member key. `session`: empty if the write has failed.
void note_published(Update& u, SessionId session, bool failed);
// The store has lost what this node has published.
void forget_published(Update& u);

// ---- new_slots.cpp
// Returns true if it has sent a plan to the server.
bool release_new_slots(Plan& plan);

// ---- slots.cpp
// Returns how far the reader of each replication slot on the leader has got, by slot name. Under
// the slot name of the leader itself, returns the position from which the leader would need WAL as
// a replica.
std::map<std::string, Lsn> slot_positions(const Situation& s);
// Whether the WAL that only a slot keeps from `kept` on takes more of the disk than is still free.
bool crowds_disk(const Situation& s, Lsn kept);
// Returns advice for a full disk, which names a logical slot that keeps much WAL.
std::string how_to_free_space(const Situation& s);
void remember_slots(Plan& plan);
// The slot of an absent member goes now, as it would after member_slots_ttl.
void stop_retaining(Plan& plan, const std::string& slot);
void keep_slots(Plan& plan);
// The next read after our grant in a restored store shows only the backup's `retain_slots`.
void retain_forgotten_slots(Update& u);

// ---- status.cpp
// Whether the server's state is about to change. The leader does not record such a state.
bool is_transient(const Situation& s);
// Notes up to which position each standby had complete records under the last leader. The data of a
// standby might be replaced by older ones before it streams from here.
void take_over_positions(Update& u, bool restored);
void keep_status(Plan& plan);
bool note_pause(Plan& plan);
void forget_status(Update& u);
// Notes the end of a write of `status`. `written`: null if it has failed.
void note_status_write(Update& u, const Written* written);

// ---- warnings.cpp
// The value of Member::configuration_problem.
std::string member_warnings(const Situation& s);

}  // namespace spilo::ha::duties
