// What does this node's PostgreSQL do, and which server is it to follow?
//
// Invariant: a time such as `hung_since` is zero unless the last observation has shown that state.
#pragma once

#include "site/site.hpp"

namespace spilo::ha::server {

inline constexpr Owner<ServerFacts, ServerMemory> owned;

inline constexpr int crashes_in_place = 3;  // within ten minutes; then another node is to try

struct CopySource {
  Upstream upstream;
  NodeName waiting_for;  // a replica that is asked first; empty: none
};

// ---- address.cpp
// Keeps Facts::server_url up to date.
void note_server_url(Update& u);

// ---- health.cpp
// Whether this server only counts as a primary because the disk has told a new agent nothing about
// it yet. If the server led before, its lease ends it: see lease_over().
bool role_is_assumed(const Situation& s);
// Whether the server is a primary, or a running task can make it one at any moment.
bool may_be_writable(const ServerFacts& facts) noexcept;
// Whether a server that this agent can't find may still accept writes under the lock of the agent's
// previous run. For example, the server belongs to another user. That lock must expire, not be
// released.
bool may_miss_server(const Situation& s);
// The server may have changed since the last observation.
void note_change(Update& u);
// Forgets the result of the last task, because it no longer tells anything about the next one.
void forget_last_task(Update& u);
// Forgets a cancelled stop after which the primary still runs. Later rules would take it for
// their own stop that has failed, and kill the server.
void forget_called_off_stop(Update& u);
// Compares a new observation with the last one.
void note_observation(Update& u, const NodeView& view);
// Makes the new observation the last one, after all owners have compared the two.
void keep_observation(Update& u, NodeView view);
// A client of the REST interface needs a new observation.
void note_wanted_observation(Update& u);
// Ends the running task. After a failure, the next attempt waits longer each time.
void note_task_end(Update& u, std::optional<Error> failure);
// Whether a rejoin has found data that the leader lacks, and so has not overwritten them.
bool has_kept_data(const FinishedTask& done);
// Returns false if the last kill is too recent for another one: the next observation shows whether
// the server is gone.
bool note_kill(Inquiry& s, Writable<Memory> memory);
// The last kill has only ended a stop that did not end by itself.
void note_kill_to_restart(Writable<Memory> memory);
// The callback for the last kill has run.
void forget_kill(Writable<Memory> memory);
// The next start of a hung server gets the whole time again.
void restart_hang_timer(const Situation& s, Writable<Memory> memory);
// Counts the end of this server as one crash too many, so that it is not started in place. If a
// task is stopping the server now, its end would not count as a crash otherwise.
void give_up_server(const Situation& s, Writable<Memory> memory);
// This node stands back as if its promotion had failed.
void note_refused_promotion(const Situation& s, Writable<Memory> memory);

// ---- upstream.cpp
// Whether the server of this replica is configured to follow `upstream`.
bool follows(const Situation& s, const Upstream& upstream);
// Whether this server accepts no connections before it gets WAL, and can't get any. Either no node
// leads, and this server can be promoted, or it does not follow the leader, or can't follow it.
bool waits_in_vain(Inquiry& s);
// The outcome of a wait between attempts to start or repair the server. It asks for an operator if
// several attempts have failed, unless they only wait for the replay.
Outcome outcome_of_attempts(const Situation& s);
// Whether this server has replayed WAL of its timeline that the leader's history lacks. False in a
// standby cluster.
bool has_passed_timeline_end(const Situation& s);
// The address to which the server of `leader` has moved while that node could not tell the store.
// Empty: it has not moved.
std::string moved_address(const Situation& s, const NodeName& leader);
// Another node; empty if there is none, or it has no address.
Upstream leader_of(const Situation& s);
// In synchronous mode, asks the leader whether it runs as a primary. Its member key can't show this
// while the store takes no writes, and commits may wait for this standby.
bool answers_as_primary(Inquiry& s, const Member& leader);
CopySource copy_source(Inquiry& s);
// The server that a replica on this node follows: the member in its tag replicatefrom if that
// runs, else the leader. The leader of a standby cluster follows the external server.
Upstream upstream_of(const Situation& s);
// Members can follow each other in a circle by their tags replicatefrom. Then the first of them by
// name follows the leader, so that all of them get WAL. Returns whether `node` is that member.
bool opens_circle(const ClusterView& cluster, const NodeName& node, const Tags& tags);
// The member that the replica `node` with these tags follows instead of the leader. Null: its tag
// replicatefrom names no member, or the server of that member is down or is copied anew, perhaps
// for hours. A member that keeps data that the leader lacks is no source either.
const Member* source_of(const ClusterView& cluster, const NodeName& node, const Tags& tags);

}  // namespace spilo::ha::server
