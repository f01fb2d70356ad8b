// Questions to the agents of other members, and what their keys and answers show.
#include "base/base.hpp"

namespace spilo::ha {

const NodeName& last_leader(const Situation& s) {
  return last_leader(*s.cluster, s.mem);
}

std::vector<Member> listed_in_failsafe(const Situation& s) {
  std::vector<Member> listed;
  for (const auto& [name, api_url] : *s.cluster->failsafe)
    if (name != s.id.node) listed.push_back({.name = name, .api_url = api_url});
  return listed;
}

Probes probe_now(Inquiry& s, const std::vector<Member>& who) {
  std::vector<const Member*> asked;
  for (const auto& member : who) asked.push_back(&member);
  const auto since = round_began(s);
  s.wake_at(since + round_of(s));
  return probe(s, asked, since);
}

const Member* silent_one(const std::vector<Member>& asked, const Probes& probes) {
  for (const auto& member : asked)
    if (!probes.has_answer_of(member.name)) return &member;
  return nullptr;
}

std::vector<const Member*> other_members(const Situation& s) {
  std::vector<const Member*> others;
  for (const auto& [name, member] : s.f.known_members)
    if (name != s.id.node && !member.api_url.empty()) others.push_back(&member);
  return others;
}

bool Probes::has_answer_of(const NodeName& member) const {
  return std::ranges::any_of(
      answers, [&](const PeerStatus* peer) { return peer->node == member && peer->answered; });
}

Probes probe(Inquiry& s,
             const std::vector<const Member*>& who,
             TimePoint since,
             const NodeName& unawaited) {
  Probes probes;
  for (const auto* member : who) {
    const auto open = s.f.asked.find(member->name);
    const auto answered = s.f.peers.find(member->name);
    // Wait only briefly for the last leader: it has probably failed, and can't answer.
    const Duration patience = member->name == s.mem.last_leader ? 200ms : 1s;
    const bool told = answered != s.f.peers.end() && answered->second.asked_at >= since;
    // Ask again briefly: a busy agent might answer before its server has told its position.
    const bool may_tell_more = told && answered->second.late && s.now < since + patience;
    if (told && !may_tell_more) {
      probes.answers.push_back(&answered->second);
      continue;
    }
    s.ask_agent({.node = member->name, .api_url = member->api_url});
    const auto asked = open == s.f.asked.end() ? s.now : open->second;
    const auto until = told ? since + patience : std::max(asked, since) + patience;
    if (member->name != unawaited && s.waits_until(until)) probes.waiting_for = member->name;
  }
  return probes;
}

TimelineId timeline_of_data(const Situation& s, const PeerStatus& peer) {
  if (peer.reachable) return peer.timeline;
  const auto known = s.f.known_members.find(peer.node);
  if (known == s.f.known_members.end()) return peer.timeline;
  // The data of a copy that is not complete yet are of no use.
  if (known->second.state == "creating replica") return {};
  const auto& member = known->second;
  // Patroni's agents do not report which data they have. If such an agent answers, assume that it
  // still has the data that its member key describes.
  const bool has_them = member.home.empty() ? peer.answered : same_data(member.home, peer.home);
  // In a store that was restored from a backup, the member key may be older than the data.
  return has_them ? std::max(member.timeline, peer.timeline) : peer.timeline;
}

void ask_again(Inquiry& s, const NodeName& only, Duration pace) {
  s.wake_at(s.now + pace);
  for (const auto* member : other_members(s)) {
    const auto answered = s.f.peers.find(member->name);
    if ((only.empty() || member->name == only) && answered != s.f.peers.end() &&
        s.now >= answered->second.asked_at + pace)
      s.ask_agent({.node = member->name, .api_url = member->api_url});
  }
}

Duration growing_pause(Duration waited) noexcept {
  return std::clamp<Duration>(waited / 3, 3ms, 1s);
}

bool saw_leader(const Situation& s) {
  return !s.mem.last_leader.empty() || s.mem.last_term.has_grant();
}

Duration round_of(const Situation& s) {
  return times::round(s.t.loop_wait);
}

TimePoint round_began(const Situation& s) {
  const auto began = times::round_start(s.mem.unlocked_since, round_of(s), s.now);
  // An agent that has just started asks the members at their addresses in `failsafe`, which can be
  // outdated: see may_lead_elsewhere(). Silence there does not show that a member is away. So once
  // this agent no longer relies on `failsafe`, it asks again.
  const auto remembers = s.forgotten_promises_end();
  return s.now < remembers ? began : std::max(began, remembers);
}

bool failsafe_is_kept(const Situation& s) {
  const auto& term = s.cluster->term;
  if (!s.cluster->failsafe || s.cluster->failsafe->empty()) return false;
  const auto& last = s.mem.last_leader;
  const bool ours = !term.holder.empty() && (last.empty() || last == term.holder);
  return ours || s.failsafe_is_stored();
}

bool has_just_released(const Situation& s) {
  return s.cluster->term.released_by(last_leader(*s.cluster, s.mem)) &&
         !s.mem.last_leader.empty() &&
         s.now < s.mem.unlocked_since + times::candidate(s.t.loop_wait);
}

bool election_is_overdue(const Situation& s) {
  return s.unlocked && s.now >= s.mem.unlocked_since + times::lasting_problem(s.t.loop_wait);
}

Member without_positions(Member member) {
  member.xlog_location = member.receive_lsn = member.replay_lsn = member.outside_end = Lsn{};
  member.replay_delay = {};
  return member;
}

bool has_data(const Member& member) {
  return !member.role.empty() && member.role != "uninitialized";
}

const Member* member_with_data(const Situation& s) {
  for (const auto& [name, member] : s.f.known_members)
    if (name != s.id.node && has_data(member)) return &member;
  return nullptr;
}

bool had_pause(const Situation& s) {
  return s.paused || !s.cluster->status.paused.empty() || !s.mem.servers_of_pause.empty();
}

bool has_resumed(const ClusterView& cluster, const NodeName& member) {
  const auto* key = cluster.member(member);
  return key != nullptr && !key->pause;
}

bool told_its_data(const PeerStatus& peer) {
  return peer.from_backup || (peer.reachable && !peer.has_more);
}

const NodeName& last_leader(const ClusterView& cluster, const WritersMemory& memory) noexcept {
  return memory.last_leader.empty() ? cluster.term.holder : memory.last_leader;
}

bool runs_as_primary(const PeerStatus& peer) noexcept {
  return peer.reachable && !peer.in_recovery;
}

}  // namespace spilo::ha
