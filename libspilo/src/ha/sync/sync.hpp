// Which standbys do this primary's commits wait for?
//
// Invariant: what the key `sync` says about the voters is true after each step: see steps.cpp.
#pragma once

#include "act/act.hpp"

namespace spilo::ha::sync {

inline constexpr Owner<SyncMemory> owned;

using data::Voters;

// A member that streams from this primary.
struct Standby {
  const Member* member;
  const WalSender* sender;  // none: the server refuses our login
};

// ---- defaults.cpp
// Adds the defaults that are due to `document`, the configuration that this leader would write.
void add_defaults(const Situation& s, json::Value& document);

// ---- gate.cpp
void keep_gate(Plan& plan);
void note_gate(Update& u, bool closed);

// ---- observed.cpp
// The next observation sets `sync_floor`.
void note_names(Update& u, bool done);
void note_observation(Update& u, const NodeView& view);
void note_task(Update& u, const FinishedTask& done);
// Notes the version of `sync` after our write. Zero: the write may or may not take effect.
void note_version(Update& u, dcs::Version version);
// Keeps the value of `sync` that our grant replaces: see sync_to_restore().
void note_grant(Update& u, const LockAcquired& event);

// ---- standbys.cpp
// Whether the confirmations under the name of `member` count as its own. If the member reports that
// it does not stream, they can be from another server. But a voter may only have connected again
// since its report, so watch_standbys() asks it.
bool confirms_itself(const Situation& s, const Member& member);
// Returns the standbys that commits should wait for, the preferred ones first.
std::vector<Standby> standbys_of(const Situation& s);
SyncNames wanted_names(const Situation& s, const std::vector<Standby>& standbys);

// ---- steps.cpp
void keep_sync(Plan& plan);
// Called on a node that recognises a restored store: notes this in `sync`, for the nodes that can't
// recognise it.
void tell_restored(Plan& plan);
// Called on a replica that is about to stop or restart. True while commits might still wait for it.
bool leave_sync(Plan& plan);
// True if this node is a standby that is about to stop or restart. It then publishes that no
// commit should wait for it.
bool leaves_sync(const Situation& s);

// ---- trust.cpp
// Whether another server streams under the name of `member`, and might confirm commits in its
// place.
bool shares_name(const Situation& s, const NodeName& member);
// For how long the standby has confirmed nothing, although it had WAL to confirm.
Duration silence(const Situation& s, const WalSender& sender);
// Whether the standby is silent for so long that another one should take its place.
bool is_silent(const Situation& s, const WalSender& sender);
void watch_standbys(Plan& plan);
// Notes that this leader hands over because no standby confirms its commits.
void note_unconfirmed_handover(Plan& plan);
// Called on the other members. If no standby confirms the leader's commits, this node publishes
// which members it can reach.
void tell_reached(Plan& plan);

}  // namespace spilo::ha::sync
