// Does this cluster follow an external server, or does it have a primary of its own?
//
// Invariant: the setting `standby_cluster` is only an order. It is in force once `term` shows that
// the cluster has no primary of its own.
#pragma once

#include "store/store.hpp"

namespace spilo::ha::site {

inline constexpr Owner<SiteFacts, SiteMemory> owned;

// ---- role.cpp
// Whether the last upstream of this server was an external server, even in an earlier run of the
// agent.
bool last_followed_outside(const Situation& s);
// Returns the member of this cluster whose address the configuration gives as the external server;
// null: none.
const Member* member_as_outside(const Situation& s);
Upstream remote_of(const StandbyCluster& standby);
// Returns the section `standby_cluster` if it is in force, else null. A cluster that has a primary
// of its own does not follow the external server at once. The primary first checks whether this is
// possible, and demotes itself. Until then everything goes on as if the section did not exist, even
// a failover.
const StandbyCluster* standby_in_force(const DynamicConfig& config, const StoreFacts& facts);
// True if our server was stopped to follow the external server, and nothing else has happened
// since.
bool stopped_to_follow(const Situation& s);
bool streams_from_outside(const Situation& s);
// The external server of this standby cluster lacks commits of this node.
bool keeps_from_outside(const Situation& s);
// The external server has just answered that it leads, while this cluster has no primary.
bool yields_to_outside(const Situation& s);
// True if the store says that this cluster keeps a primary of its own, although an external
// server is configured. Then the cluster begins to follow that server only when the running
// primary is demoted.
bool goes_on_beside(const Situation& s);
// Asks the external server whether it leads.
void ask_outside(Inquiry& s);
// Remembers the external server for the time after a promotion of this site.
void note_followed_server(const Situation& s, Writable<Memory> memory);
// Notes whether an operator wants this primary to follow an external server. This is only so if
// standby_cluster was set while this node `leads`. An older setting might have been refused or
// replaced, and by now the server that it names might follow this cluster.
void note_read(Update& u, const ClusterView& view, bool leads);
void note_answer(Update& u, const LastPrimaryAnswered& event);
// This primary does not try to follow the external server again until `standby_cluster` changes.
void refuse_demotion(Writable<Memory> memory, std::string why);
void note_task(Update& u, const FinishedTask& done);
// Notes an attempt to demote this site. Returns whether it may hand over to an external server that
// is still a standby.
bool begin_demotion(const Situation& s, Writable<Memory> memory);

}  // namespace spilo::ha::site
