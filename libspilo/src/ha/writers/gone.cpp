// Finds out whether the leader's processes are gone, so that its lease need not be waited for.
//
// A standby that loses its stream asks the leader's agent, then its server, then the other members.
// The leader is gone if both of its addresses refuse the connection, and no member reaches it.
// A firewall can refuse connections, too, so this finding protects no commit: the fence does.
// silence.cpp finds a leader that does not answer at all.
#include "writers/parts.hpp"
#include "writers/silence.hpp"

namespace spilo::ha {

namespace writers {
namespace {

using Stage = Suspicion::Stage;

// The leader's processes end one after the other, so the questions are repeated for this long.
constexpr Duration suspicion_lasts = 1s;
// How long the other members have to object. If none of them confirms the finding, a living leader
// gets the same time to take its key again.
constexpr Duration time_to_object = 200ms;

// Returns the suspicion against the holder of the last grant. Null: there is none.
const Suspicion* present_suspicion(const Facts& f, const Memory& mem) noexcept {
  const auto& suspicion = mem.suspicion;
  const bool applies = f.cluster && suspicion.grant == f.cluster->term.number;
  return applies && suspicion.grant != 0 ? &suspicion : nullptr;
}

bool is_open(const Suspicion* suspicion, TimePoint now) noexcept {
  return suspicion != nullptr && suspicion->stage != Stage::gone &&
         now < suspicion->since + suspicion_lasts;
}

// Asks the leader's agent, and then its server, until both have refused the connection.
bool both_refuse(Inquiry& s, const Member& leader, TimePoint since) {
  const auto agent = probe(s, {&leader}, since).answers;
  if (agent.empty()) return false;
  if (!agent.front()->refused) {
    ask_again(s, leader.name, growing_pause(s.now - since));
    return false;
  }
  if (s.busy(InFlight::ask_last_primary)) return false;
  const auto asked_at = s.f.last_primary_asked_at;
  const bool asked = asked_at >= agent.front()->asked_at;
  if (asked && s.f.last_primary_instead == LastPrimaryAnswered::refused) return true;
  if (!asked || !s.waits_until(asked_at + growing_pause(asked_at - since)))
    s.ask_server({.conn_url = leader.conn_url, .patience = 200ms, .member = leader.name});
  return false;
}

// Whether the answer of `peer` shows that the leader may live.
bool objects(const Situation& s, const PeerStatus& peer) {
  const auto& tags = s.f.known_members.at(peer.node).tags;
  const auto* source = server::source_of(*s.cluster, peer.node, tags);
  const bool cascades = source != nullptr && source->name != last_leader(s);
  const bool streams = peer.streaming && (!cascades || s.cluster->sync.names(peer.node));
  return streams || peer.promised || peer.ballot.reaches_leader == true;
}

// Asks the other members until none of them objects, and then completes `suspicion`.
void hear_members(Inquiry& s, const Member& leader, Suspicion& suspicion) {
  auto others = other_members(s);
  std::erase(others, &leader);
  const auto probes = probe(s, others, suspicion.since);
  bool open = !probes.waiting_for.empty() &&
              s.waits_until(std::max(suspicion.since, s.f.last_primary_asked_at) + time_to_object);
  NodeName witness;
  for (const auto* peer : probes.answers) {
    if (objects(s, *peer)) {
      ask_again(s, peer->node, growing_pause(s.now - suspicion.since));
      open = true;
    }
    if (peer->ballot.reaches_leader == false) witness = peer->node;
  }
  if (open) return;
  suspicion.stage = Stage::gone;
  suspicion.witness = witness;
  suspicion.key = leader;
}

bool is_found_gone(const Situation& s) {
  const auto* suspicion = present_suspicion(s.f, s.mem);
  if (suspicion == nullptr || suspicion->stage != Stage::gone) return false;
  // If the store takes no write for a while, the finding is outdated.
  return s.unlocked || s.now < suspicion->since + 2 * suspicion_lasts;
}

// Returns the member key `known` if the store still has this version of it.
const Member* unchanged_key(const Situation& s, const Member& known) {
  const auto* key = s.cluster->member(known.name);
  return key != nullptr && key->key_version == known.key_version ? key : nullptr;
}

}  // namespace

bool allows_revocation(const Situation& s) {
  // In a handover the leader ends the streams itself, and releases the lock.
  const bool hands_over = s.request.requested() && !s.request.scheduled_at;
  if (!s.config.fast_failover || hands_over || !data::fence_protects(s)) return false;
  if (!s.cluster->sync.gated) return false;  // the leader would go on answering reads
  const auto& holder = s.cluster->term.holder;
  return holder != s.id.node && holder == last_leader(s) && promised_leader(s) == nullptr;
}

void note_lost_stream(Update& u, const NodeView& view) {
  const auto& before = u.f.node;
  if (!u.f.cluster || !before || before->streaming == view.streaming) return;
  if (view.streaming && view.fenced_in != 0) return;  // a fetch from another standby
  if (view.streaming) {
    owned(u.memory).suspicion = {};
    return;
  }
  // A task ends a stream on purpose.
  if (u.f.task || !view.has_started() || view.upstream != before->upstream) return;
  owned(u.memory).suspicion = {.grant = u.f.cluster->term.number, .since = u.now};
}

void check_suspicion(Inquiry& s, Writable<Memory> memory) {
  const auto* present = present_suspicion(s.f, s.mem);
  const bool open = is_open(present, s.now);
  // Another member may have revoked the lock, while this node had no stream to lose.
  const bool checked = present != nullptr &&
                       (present->stage == Stage::gone || present->since >= s.mem.unlocked_since);
  const bool deleted = s.unlocked && s.now < s.mem.lease_may_last && !checked;
  if ((!open && !deleted) || s.node == nullptr || !allows_revocation(s)) return;
  const auto* leader = key_of_last_leader(s);
  if (leader == nullptr || leader->api_url.empty() || leader->conn_url.empty()) return;
  if (s.node->streaming && server::follows(s, {.conn_url = leader->conn_url})) return;
  auto suspicion = open ? *present : Suspicion{.grant = s.cluster->term.number, .since = s.now};
  s.wake_at(suspicion.since + suspicion_lasts);
  if (suspicion.stage == Stage::asking && both_refuse(s, *leader, suspicion.since))
    suspicion.stage = Stage::refused;
  if (suspicion.stage == Stage::refused) hear_members(s, *leader, suspicion);
  owned(memory).suspicion = std::move(suspicion);
}

bool is_suspicious(const Situation& s) {
  return is_open(present_suspicion(s.f, s.mem), s.now) && allows_revocation(s);
}

bool may_revoke(const Situation& s) {
  return (is_found_gone(s) || is_found_silent(s)) && allows_revocation(s);
}

std::string evidence_for_revocation(const Situation& s) {
  if (!is_found_gone(s)) return evidence_of_silence(s);
  const auto& witness = s.mem.suspicion.witness;
  return fmt::format("{} from this node{}",
                     to_text(LeaderFault::processes),
                     witness.empty() ? ", and no other member reports that it reaches them"
                                     : " and from " + witness.str());
}

TimePoint revoked_lock_free_at(const Situation& s) {
  if (!may_revoke(s)) return TimePoint::max();
  const bool confirmed = is_found_silent(s) || !s.mem.suspicion.witness.empty();
  return s.mem.unlocked_since + (confirmed ? Duration{} : time_to_object);
}

const Member* key_of_revoked_leader(const Situation& s) {
  const auto* key = unchanged_key(s, s.mem.suspicion.key);
  return key != nullptr ? key : unchanged_key(s, key_of_silenced_leader(s.mem));
}

}  // namespace writers

Ballot ballot(const Facts& facts, const Memory& memory) noexcept {
  Ballot out{.fenced_in = data::completed_fence(facts),
             .silent_in = writers::silent_grant(facts, memory)};
  const auto* suspicion = writers::present_suspicion(facts, memory);
  if (suspicion != nullptr && suspicion->stage != Suspicion::Stage::asking)
    out.reaches_leader = false;
  else if (writers::is_open(suspicion, facts.now))
    out.reaches_leader = true;
  return out;
}

}  // namespace spilo::ha
