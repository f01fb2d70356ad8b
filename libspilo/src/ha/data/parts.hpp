// What the files of data/ share with each other. Other folders use data.hpp.
#pragma once

#include "data/data.hpp"

namespace spilo::ha::data {

// ---- compare.cpp
// In a synchronous mode, waits until the votes show that this node has every acknowledged commit.
bool lacks_votes(Inquiry& s, const Probes& probes, const Probes& of_keyless);

// ---- completeness.cpp
// NodeView::end_of_wal_files() with its timeline. Timeline 0: unknown.
LogPosition end_of_own_files(const Situation& s);
// Whether `node`, whose log ends at `end`, still has every commit that it has confirmed. Its data
// might have been replaced since, or might have gone back to an older state.
bool has_its_commits(const Situation& s,
                     const NodeName& node,
                     const std::string& home,
                     const LogPosition& end);
// Whether this replica can win, or has just won, an election with quorum commit. The votes then
// show whether a newer timeline has acknowledged commits: a voter with such a commit gives no vote.
bool relies_on_votes(const Situation& s);
// Whether `peer` is a synchronous standby whose position shows all commits that it has confirmed.
// This is not so if its data were replaced, or while it still reads its own WAL after a crash.
bool may_vote(const Situation& s, const PeerStatus& peer);

// ---- fence.cpp
// Whether `peer` may still confirm commits of the last leader, so that its position is no vote yet.
bool lacks_fence(const Situation& s, const PeerStatus& peer);

// ---- lag.cpp
// The bytes of the leader's WAL from `position` to `end`.
std::uint64_t lag_of(const Situation& s, Lsn position, Lsn end);
void note_heard_padding(Update& u, const FailsafeQuestion& question);

// ---- lineage.cpp
// Whether this replica has missed the promotion of its site, and has followed the external server
// to a newer timeline.
bool has_outside_timeline(const Situation& s);
// Whether this server's timeline has the number of the cluster's timeline, but began at another
// position. A person can begin such a timeline while the agent is stopped. WAL positions of the
// two timelines can't be compared.
bool on_other_branch(const Situation& s);

// ---- losses.cpp
void unite(std::vector<LogPosition>& all, const std::vector<LogPosition>& more);

// ---- notes.cpp
// Whether this server is on a newer timeline than the leader, which runs as a primary.
bool is_past_leaders_timeline(const Situation& s);

// ---- older_data.cpp
// Whether this standby still replays, and so far lacks WAL with which this node has led.
// older_than_led() has no result during a replay.
bool replays_older_data(const Situation& s);

// ---- voters.cpp
// Returns the highest position up to which this log can equal the cluster's.
Lsn shared_part(const Situation& s, const LogPosition& end);

}  // namespace spilo::ha::data
