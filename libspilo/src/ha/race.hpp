// The race for a free lock: what rules_race.cpp and the files race_*.cpp share. Private to ha/.
#pragma once

#include "plan.hpp"

namespace spilo::ha {

// Whether this agent has just seen the last leader release the lock. An older release does not show that
// the leader's server is still stopped: a person or a service may have started it without its agent.
bool has_just_released(const Plan& plan);

// The length of a round of questions to the other members. It is longer than the time limit of a
// question, so that each question ends in its own round.
Duration round_of(const Plan& plan);
// The start of the present round. Only answers from this round count, so the members are asked
// again in each round while there is no leader.
TimePoint round_began(const Plan& plan);
// When this node could first compete for the free lock. In failsafe mode and in a pause, the lock has
// been free for much longer.
TimePoint election_began(Plan& plan);
// Whether the last leader has kept the member list in `failsafe` up to date. A Patroni leader does
// this only if the configuration enables failsafe mode. Otherwise the list is still that of an
// earlier leader.
bool failsafe_is_kept(const Plan& plan);
// True for a while after a promotion of this node has failed, so that another node can take the
// lock first.
bool stands_back(Plan& plan);
// Whether `peer` is a synchronous standby whose position shows all commits that it has confirmed. This
// is not so if its data were replaced, or while it still reads its own WAL after a crash.
bool may_vote(const Plan& plan, const PeerStatus& peer);
// Requests the free lock, after the last leader's PostgreSQL was asked whether it still accepts writes.
bool take(Plan& plan, std::string why);

// Rules for nodes that might not have the newest data (race_data.cpp).
bool race_synchronous(Plan& plan);
bool race_excluded(Plan& plan);
bool race_restored(Plan& plan);
bool race_unknown(Plan& plan);
bool race_restored_data(Plan& plan);
bool race_missing(Plan& plan);
bool race_behind(Plan& plan);
// A member that does not reach a restored store can't note the restore there. But its answer shows
// that it has read a newer `sync`. doubts_sync() returns true if this decision must wait for that reason.
void note_newer_sync(Plan& plan, const PeerStatus& peer);
bool doubts_sync(Plan& plan);
// Returns true if this node must wait, because `peer` has read a newer configuration with `standby_cluster`.
bool missed_demotion(Plan& plan, const PeerStatus& peer);
// Returns true if this node must wait, because the store was emptied, and `peer` shows that this site was promoted.
bool missed_promotion(Plan& plan, const PeerStatus& peer);

// The last leader (race_last_leader.cpp).
// True while this node waits for an answer of the last leader's PostgreSQL. If no server answers,
// the wait takes only a fraction of a second.
bool last_primary_may_answer(Plan& plan);
// Returns true if this node must not create a cluster, because the server of another node's unfinished
// creation may have outlived its agent and its guard.
bool creator_may_write(Plan& plan);
// Whether an operator requested a failover to a node that is not listed in `failsafe`. By this
// request the operator says that the last leader is gone for good.
bool overrides_failsafe(const Plan& plan);
// The members whose failsafe promises the last leader could rely on.
std::vector<Member> listed_in_failsafe(const Plan& plan);
// The members that have no key, but must be asked. The key of a member that does not reach the store
// expires, but `failsafe` still lists the member.
std::vector<Member> keyless_members(const Plan& plan);
// Asks the members in `who` for their state. Returns the answers of the current round of questions.
Probes probe_now(Plan& plan, const std::vector<Member>& who);
// Each agent is asked whether its node leads. Returns the first member in `asked` that has not
// answered "no". Null: all members have answered "no".
const Member* silent_one(const std::vector<Member>& asked, const Probes& probes);
bool others_have_promised(Plan& plan);
bool others_stream_elsewhere(Plan& plan);
bool race_promised(Plan& plan);
bool race_elsewhere(Plan& plan);
bool race_outlived(Plan& plan);
bool race_deleted(Plan& plan);
bool race_paused(Plan& plan);
// Returns true if this node must wait for a silent leader, because `failsafe` is missing or restored.
bool doubts_failsafe_list(Plan& plan);

// The other members after a pause (race_after_pause.cpp).
bool race_after_pause(Plan& plan);
bool race_promoted_by_hand(Plan& plan);

// An operator's request (race_by_request.cpp).
bool race_named(Plan& plan);
bool race_by_request(Plan& plan);
// Whether the lock has become free without the handover that a switchover requests: the leader has
// crashed, or another node has led since. Then `status` may lack the last commits, so the candidate must
// compare its WAL with that of the other members. The request stays in force, so that the next grant
// settles it.
bool lacks_handover(const Plan& plan);

// The comparison with the other members (race_election.cpp).
bool acquire_lock(Plan& plan);

}  // namespace spilo::ha
