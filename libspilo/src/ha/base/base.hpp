// Small functions that all folders of ha/ use. They change no state.
#pragma once

#include "base/inquiry.hpp"
#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/sync_names.hpp"

namespace spilo::ha {

// The answers of the members that probe() has asked.
struct Probes {
  std::vector<const PeerStatus*> answers;  // also of unreachable members that were asked in time
  NodeName waiting_for;                    // a member that might still answer; empty: none
  // False also for a member that was asked, but whose question has no result yet.
  bool has_answer_of(const NodeName& member) const;
};

// A replica that has not streamed for this long is checked for diverged data. A shorter pause is
// normal: a new leader must first finish its recovery, and a WAL receiver reconnects only every
// five seconds.
inline constexpr Duration streaming_patience = 6s;

// ---- logs.cpp
// Whether `position` is after the point at which `history` has left the timeline of that position.
bool is_past_timeline_end(const std::vector<HistoryLine>& history, const LogPosition& position);
// Returns the position at which `history` leaves the timelines up to `timeline`. 0: it does not.
Lsn left_at(const std::vector<HistoryLine>& history, TimelineId timeline) noexcept;
// Whether `received` may lie inside a record. PostgreSQL splits a record only at the end of a page.
bool may_end_in_record(Lsn received) noexcept;
// Whether a key has an older version than before. Returns false for a missing key.
bool went_back(const dcs::Version& now, const dcs::Version& before) noexcept;
// Whether a log that ends at `end` lacks a part of an earlier log that ended at `led`. `recovered`:
// crash recovery might have removed an incomplete record from the end of the earlier log.
bool is_older(const LogPosition& end, const LogPosition& led, bool recovered) noexcept;
// Whether the last grant was for a promotion that the store does not show yet, or that has failed.
// Then `history` ends with an earlier promotion, even if that one names the same holder.
bool promotion_unrecorded(const ClusterView& cluster) noexcept;

// ---- members.cpp
// Returns the last leader of this cluster. Empty: the store names none, and this node has seen
// none.
const NodeName& last_leader(const Situation& s);
// The members whose failsafe promises the last leader could rely on.
std::vector<Member> listed_in_failsafe(const Situation& s);
// Asks the members in `who` for their state. Returns the answers of the current round of questions.
Probes probe_now(Inquiry& s, const std::vector<Member>& who);
// Each agent is asked whether its node leads. Returns the first member in `asked` that has not
// answered "no". Null: all members have answered "no".
const Member* silent_one(const std::vector<Member>& asked, const Probes& probes);
// Whether the server's stream is a fetch of WAL from another standby. It confirms no commit.
inline bool streams_for_fetch(const NodeView& node) {
  return node.streams_as.starts_with("agent/");
}
// Returns the known members that have an api_url, without this node.
std::vector<const Member*> other_members(const Situation& s);
// The member `unawaited` is asked, too, but is never Probes::waiting_for.
Probes probe(Inquiry& s,
             const std::vector<const Member*>& who,
             TimePoint since,
             const NodeName& unawaited = {});
// Returns the timeline of `peer`'s data. If the server there is down or starting, the agent's
// answer does not tell the timeline, so it is taken from the member key. Zero: the agent does not
// answer, or its data are not complete.
TimelineId timeline_of_data(const Situation& s, const PeerStatus& peer);
// Repeats the question to each member that has answered, or only to the member `only`. The time
// from one question to the next is at least `pace`.
void ask_again(Inquiry& s, const NodeName& only, Duration pace);
// The pace for ask_again() if an answer is expected at any moment, and has been for `waited`.
Duration growing_pause(Duration waited) noexcept;
// Whether this run of the agent has seen a leader, or has led.
bool saw_leader(const Situation& s);
// The length of a round of questions to the other members. It is longer than the time limit of a
// question, so that each question ends in its own round.
Duration round_of(const Situation& s);
// The start of the present round. Only answers from this round count, so the members are asked
// again in each round while there is no leader.
TimePoint round_began(const Situation& s);
// Whether the last leader has kept the member list in `failsafe` up to date. A Patroni leader does
// this only if the configuration enables failsafe mode. Otherwise the list is still that of an
// earlier leader.
bool failsafe_is_kept(const Situation& s);
// Whether this agent has just seen the last leader release the lock. An older release does not show
// that the leader's server is still stopped: a person or a service may have started it without its
// agent.
bool has_just_released(const Situation& s);
// Whether the lock has been free for longer than an election usually takes.
bool election_is_overdue(const Situation& s);
bool has_data(const Member& member);
// Clears the fields that change with each write of a client.
Member without_positions(Member member);
// Another member that has reported data, or null.
const Member* member_with_data(const Situation& s);
// Whether the cluster is paused, or no node has led since a pause.
bool had_pause(const Situation& s);
// Whether the agent of `member` has a key that shows no pause.
bool has_resumed(const ClusterView& cluster, const NodeName& member);
// Whether the answer shows how new the member's data are. True also for a backup that was not
// recovered yet. Such a member waits for a leader, so the other members need not wait for it.
bool told_its_data(const PeerStatus& peer);
// Returns the last leader of this cluster. Empty: the store names none, and this node has seen
// none.
const NodeName& last_leader(const ClusterView& cluster, const WritersMemory& memory) noexcept;
bool runs_as_primary(const PeerStatus& peer) noexcept;

// ---- tasks.cpp
// Whether a task of this kind ends with a start of the server.
bool starts_server(TaskKind kind) noexcept;
// Whether `task` ends with a server that accepts writes.
bool opens_for_writes(const Task& task) noexcept;
// Whether this task creates the cluster that this node has claimed.
bool creates_cluster(const Task& task) noexcept;
// Sets `since` to the time at which a state was first seen, or to zero while it does not last.
void note_since(TimePoint& since, bool lasts, TimePoint now) noexcept;

}  // namespace spilo::ha
