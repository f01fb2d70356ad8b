// Does this copy have the commits that it must have?
//
// Invariant: in a synchronous mode, a node that gets a Complete has every acknowledged commit,
// even those that the last leader acknowledges later. In asynchronous mode it lacks at most
// maximum_lag_on_failover of the last leader's recorded log. A name alone proves nothing: data are
// known by their `home`, their timeline and their position.
#pragma once

#include "lease/lease.hpp"

namespace spilo::ha::data {

inline constexpr Owner<DataMemory> owned;

// Why a node may have to leave the free lock to others. prove_complete() judges all of them.
enum class Doubt {
  lacks_commits,    // `sync` does not show that these data are complete
  other_data,       // they are from another branch, or older than they were
  backup,           // they may be from a backup, and a member has not reported
  unheard_members,  // the store was emptied or restored, and a member has not reported
  behind,           // they lack too much of the last leader's log
  count,            // the number of doubts; stays last
};

// The proof that this node has the commits that a leader must have.
class Complete {
  Complete() noexcept {}  // not an aggregate, so that no other function can make one
  friend Verdict<Complete> prove_complete(const Situation&, const Probes&, const Probes&);
};

// The members that can take over from this node.
struct Candidates {
  const PeerStatus* best = nullptr;
  NodeName waiting_for;
  std::string problems;  // why the others do not qualify
};

// The voters in `sync`, and how many of them can lack a commit: see sync/steps.cpp.
struct Voters {
  NodeSet names;
  int quorum = 0;
  // True if at least one of the voters can be elected.
  bool useful() const { return quorum < std::ssize(names); }
};

// ---- candidates.cpp
// Returns why `peer` can't take over from this node; empty if it can. It must be reachable, in
// recovery and not excluded. It must not be on an older timeline, and must have the log up to
// `required`.
std::string cannot_lead(const Situation& s, const PeerStatus& peer, Lsn required);
// The rank of this node or another member, from the keys that all members see. `priority` is newer
// than the one in the key.
Rank rank_of_member(const Situation& s, const NodeName& name, int priority);
Candidates find_candidate(Inquiry& s, const NodeName& only, Lsn required, TimePoint since);

// ---- compare.cpp
// The timeline on which the holder of this grant writes.
TimelineId timeline_of_holder(const Term& term);
// Whether the log of `peer` is the one that this node wrote while it led.
bool has_our_log(const Situation& s, const PeerStatus& peer);
// Whether the log of `peer` is longer than this node's log. If this node led and crashed, its
// recovery has removed an incomplete record, of which `peer` may have a part. PostgreSQL sends such
// a part only up to the end of a page, and `peer` would remove it, too. So it does not count. But
// if `peer` has replayed more than this node has, it has complete records that this node lacks. In
// a restored store the log can also be that of a later leader.
bool is_ahead(const Situation& s, const PeerStatus& peer);
bool has_newer_log(const Situation& s, const PeerStatus& peer);

// ---- completeness.cpp
// Returns a synchronous standby that can lead without this node. It reports that it does not reach
// this node, but reaches enough other members to know every acknowledged commit. If there is no
// such standby, returns null, because the network fault might be elsewhere.
const Member* leads_without_us(const Situation& s);
// False if `node` might lack acknowledged commits. Always true without synchronous mode. Also true
// if `quorum` in `sync` is above 0, because then the race asks the voters.
bool has_all_commits(const Situation& s, const NodeName& node);
// Whether this server is a primary that has shut down, and whose log has every commit that it
// acknowledged.
bool log_is_complete(const Situation& s);
// Whether this server is the last leader's primary, and has not run since its clean shutdown. It
// can then win the election while it is down, and continue its timeline.
bool can_resume(const Situation& s);
// Whether the last leader released the lock after an orderly stop, and this server has the
// leader's whole log. The server then has every commit, whatever `sync` says.
bool has_whole_log(const Situation& s);
// Whether every acknowledged commit waited for this server, according to `sync`. If so, timelines
// that this server lacks have no acknowledged commits.
bool confirmed_every_commit(const Situation& s);
// Whether this server has left the last leader's timeline only after the last recorded position.
bool continues_last_leader(const Situation& s);
// Whether the last leader's server has answered as a primary after the release of the lock. A
// person has then started it again, so the release does not tell where its log ends.
bool wrote_after_release(const Situation& s);

// ---- doubts.cpp
// Finds out whether this node must leave the free lock to others because of one doubt.
Finding judge(Doubt doubt, const Situation& situation);
// Judges all doubts, and counts the votes in the members' answers. Returns the first finding that
// blocks, or the proof.
Verdict<Complete> prove_complete(const Situation& situation,
                                 const Probes& probes,
                                 const Probes& of_keyless);

// ---- fence.cpp
// Whether the voters fence themselves before they elect a successor of the last leader.
bool elects_with_fence(const Situation& s);
// Whether the last leader can acknowledge no commit after the next grant, whatever its clock, its
// agent and its guard do. That server may still run.
bool fence_protects(const Situation& s);
// As Ballot::fenced_in.
std::uint64_t completed_fence(const ServerFacts& facts) noexcept;
// Whether this voter must fence itself before its WAL position counts in this election.
bool owes_fence(const Situation& s);
// Whether this standby may have voted against the leader of the grant `number`. It must then never
// follow that leader again before a later grant.
bool has_left_grant(const Situation& s, std::uint64_t number);

// ---- lag.cpp
// The position that a candidate must have reached if the leader's WAL ends at `end`. It lacks
// maximum_lag_on_failover bytes of WAL.
Lsn least_to_lead(const Situation& s, Lsn end);

// ---- lineage.cpp
// The highest timeline on which a primary has run, as far as the store and the member keys tell.
TimelineId cluster_timeline(const Situation& s);
// True if the store has no record of the promotion that began `timeline`. Each grant of the lock
// stores the number of the new timeline before the promotion. So a missing number means that the
// store was restored from a backup. A node that has read none of the lost grants has no other
// sign of this.
bool is_forgotten(const Situation& s, TimelineId timeline);
// Like recorded_timeline(), but ignores the timelines from before a loss of the store.
TimelineId granted_timeline(const Situation& s);
// The newest timeline that a leader has begun or may begin. Zero if the store has no complete
// record of the promotions.
TimelineId recorded_timeline(const Situation& s);
// Returns the position at which `timeline` began on the server of `member`. 0: unknown.
Lsn timeline_began(const Situation& s, const NodeName& member, TimelineId timeline);
// Whether this server is on a later timeline than that of the last grant, and has that earlier
// timeline up to `position` and up to the position of the grant.
bool has_left_timeline_after(const Situation& s, Lsn position);
// Whether this server keeps commits that the external server lacks, and `member` is on a newer
// timeline without them. Such a member has restored the other site's WAL from an archive.
bool lacks_kept_commits(const Situation& s, const NodeName& member, TimelineId timeline);
// Whether this server's timeline branches off the standby leader's timeline too early: more than
// maximum_lag_on_failover bytes before that leader's position.
// This server's data may then be from an external server that was restored.
bool branched_early(const Situation& s);
bool is_given_up(const Situation& s, const NodeName& member, TimelineId timeline, Lsn end);
bool is_missed_by_leader(const Situation& s, const NodeName& member, TimelineId timeline, Lsn end);
bool on_old_timeline(const Situation& s);
// Whether this replica is on a timeline that its own last promotion has begun, but not completed.
// No client could write there.
bool promotion_unfinished(const Situation& s);
bool timeline_too_old(const Situation& s);
// Whether the recovery of a backup has begun this server's timeline before the last leader's last
// recorded WAL position. These data lack commits, although their timeline has a higher number.
bool is_outdated_backup(const Situation& s);
// Whether this node's data have never followed a leader of this cluster since they came into the
// data directory. They may be from a backup, and lack any number of commits.
bool may_be_backup(const Situation& s);
// Whether a member on an older timeline counts as having older data, and must not lead. This is
// always so in synchronous mode, because `sync` describes only one history. It is also so after
// the store was restored or has lost everything: log positions alone do not show then which data
// are the newest. In all other cases `check_timeline` decides. In a standby cluster timelines
// never count, because they come from the external server.
bool timelines_count(const Situation& s);

// ---- losses.cpp
// Returns the members that might have the newest data: they had data when this node last saw the
// cluster, and have not answered a question since `since`. Empty: all have answered.
std::string members_to_hear(Inquiry& s, TimePoint since);
// Whether another member might have newer data: members_to_hear() names one, or a member is on a
// newer timeline than this server.
bool others_may_have_more(Inquiry& s, TimePoint since);
// Whether this server's history may have parted from the cluster's before the store lost
// everything. Then this server may have data that the leaders since then lack.
bool parted_before_loss(const Situation& s);
// Returns `losses`. If the store was restored and the leader may not have known this, adds the end
// of the leader's log when it took the lock.
std::vector<LogPosition> losses_before_leader(const Situation& s);
// The value of `losses` that is written with our grant of the lock; nothing: the key stays as it
// is.
std::optional<std::vector<LogPosition>> losses_with_our_grant(const Situation& s);

// ---- notes.cpp
// Collects what the data directory keeps about the cluster. Returns true if PostgreSQL must reload
// its configuration because of this.
bool remember_cluster(Inquiry& s, Writable<Memory> memory);

// ---- older_data.cpp
// Whether the files of this stopped server end before the last position of its standby cluster. The
// files of a standby can have more WAL than they show.
bool may_lack_wal_of_site(const Situation& s);
// Whether the standby leader may be on a timeline that the other site has left. This replica can
// then have the last copy of that site's later commits.
bool leader_may_have_missed_failover(const Situation& s);
// Whether this server still gets the other site's WAL from an archive.
bool restores_other_site(const Situation& s);
// Returns why the present data can't be those with which this node last led. Empty: they might be
// the same.
std::string older_than_led(const Situation& s);

// ---- positions.cpp
// Forgets how far this server's log reached when this node last led. Call this if another node has
// led since, or if this node is elected: from then on it leads with the data that it has now.
void forget_leading(Update& u);
// Notes what shows that the present data are older than those with which this node has led. Empty:
// nothing does.
void note_older_data(Writable<Memory> memory, std::string why);
// A timeline that the store does not know keeps other members from leading. So this node tells them
// that its timeline belongs to no grant of the lock.
void note_promotion_by_hand(Writable<Memory> memory);
// Notes where this node's log ends while the node leads. If the log ends earlier than before, the
// data were replaced by older ones. Then keep the old position, which proves this. While the
// cluster is paused, an operator may replace the data on purpose, so the new position counts.
void note_observation(Update& u, const NodeView& view);
// Notes what a rejoin, a copy or a promotion has shown about the history of these data.
void note_task(Update& u, const FinishedTask& done);
// Notes the position in the last leader's request for a promise. A leader whose server hangs knows
// only the position of its last checkpoint.
void note_heard_position(Update& u, const FailsafeQuestion& question);
// Drops the position from that request once `status` has a newer one.
void note_read(Update& u, const ClusterView& view);
void note_grant(Update& u);

// ---- timeline_numbers.cpp
// The timeline number that is reserved with our next grant of the lock. Our promotion begins this
// timeline.
TimelineId timeline_to_reserve(const Situation& s);

// ---- voters.cpp
// The end of the last complete record that this standby has reported to our server. Zero: no
// report.
Lsn reported_position(const Situation& s, const NodeName& standby);
int count_of(const NodeSet& set);
// How many of `voters` can lack a commit that has waited for `names`. A `count` above the number
// of names does not help, because another server may have confirmed under one of the names.
int may_lack(const NodeSet& voters, const SyncNames& names);
bool same_name(const NodeName& a, const std::string& b);
// The standbys that commits must wait for, so that what `sync` says about `voters` is true.
SyncNames names_for(const Situation& s, const Voters& voters);
Voters voters_of(const SyncState& sync);
// Whether the voters should be able to replace this node before its lease ends: see sync/gate.cpp.
bool wants_gate(const Situation& s);
// Returns the next value of `sync`, with this node as the leader. Its field `version` is the
// version of the present value, because the write requires that version.
SyncState led_by_us(const Situation& s, const Voters& voters);
// The value of `sync` that is written with our grant of the lock.
SyncState sync_after_us(const Situation& s);
// Whether this node has created the cluster, and the store has not recorded that yet.
bool awaits_record(const Situation& s);
// The standbys that commits wait for from the first start of a new cluster.
SyncNames names_of_new_cluster(const Situation& s);
// The standbys that commits wait for when this node has just become the primary.
SyncNames first_sync_names(const Situation& s);

// ---- released_log.cpp
void note_released_log(Update& u, const Term& term);
// Whether the WAL of both this standby and the new leader ends with the shutdown checkpoint of the
// last leader. No server and no archive has more of that timeline, so the next one begins there.
bool shares_released_log(const Situation& s);

}  // namespace spilo::ha::data
