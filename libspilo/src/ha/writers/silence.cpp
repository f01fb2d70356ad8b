// Finds out whether the leader's machine is lost, or its server or disk hangs, so that its lease need
// not be waited for.
//
// Each replica probes the leader: see runtime/leader_prober.hpp. The leader counts as silent if a
// majority of the members gets no answer from it, and no member objects. It may still run, so this
// finding protects no commit: the fence does. The conditions here only prevent needless failovers.
#include "writers/silence.hpp"

#include <fmt/ranges.h>

#include "model/silence_timeout.hpp"
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

bool misses_answers(LeaderProbe result) noexcept {
  return result == LeaderProbe::suspected || result == LeaderProbe::silent;
}

bool is_silenced(const Facts& f, const Memory& mem) noexcept {
  const auto grant = mem.silence.silenced_in;
  return grant != 0 && f.cluster && !f.cluster->leader && f.cluster->term.number == grant;
}

// The time after which a suspicion becomes a finding, or less.
Duration timeout_of(const Situation& s) {
  return s.mem.silence.fault == LeaderFault::machine ? s.config.silence_timeout : 1s;
}

// A gated primary writes WAL for its reads, too. So while WAL arrives, that primary serves clients.
bool has_no_new_wal(const Facts& f) noexcept {
  return f.node && f.node->observed_at >= f.wal_came_before + times::stalled_leader / 3;
}

// After a stall of the whole network each member finds the leader silent. So an answer counts only
// if the network has worked for a while before its question, and the probes had time to succeed.
TimePoint answers_count_from(const Situation& s, TimePoint first_answer) {
  return s.id.plant.no_second_answer ? s.mem.silence.suspected_at
                                     : first_answer + timeout_of(s) * 2 / 5;
}

// Returns the other members that find the leader silent. Empty also if one member objects.
std::vector<NodeName> confirming_members(const Situation& s) {
  std::vector<NodeName> confirming;
  for (const auto& [name, first_answer] : s.mem.silence.first_answers) {
    const auto& peer = s.f.peers.at(name);
    if (!peer.named || !s.f.known_members.contains(name)) continue;  // it no longer answers
    if (name == s.cluster->term.holder && s.mem.silence.fault != LeaderFault::machine) continue;
    if (peer.promised || peer.ballot.silent_in != s.cluster->term.number) return {};
    if (peer.asked_at >= answers_count_from(s, first_answer)) confirming.push_back(name);
  }
  return confirming;
}

// A majority tells a lost leader from a lost minority. With fewer than `quorum` + 1 voters, the
// leader may still get its commits confirmed, and no member could be elected.
bool members_agree(const Situation& s) {
  if (s.id.plant.no_agreement) return true;
  auto agreeing = confirming_members(s);
  agreeing.push_back(s.id.node);
  const auto& sync = s.cluster->sync;
  const auto voters = std::ranges::count_if(agreeing, [&](auto& one) { return sync.names(one); });
  return 2 * agreeing.size() > other_members(s).size() + 1 && voters > sync.quorum;
}

// The members' probes are not in step, so their reports follow ours within a moment.
void ask_about_silence(Inquiry& s, const Silence& silence) {
  const auto usual = timeout_of(s) / 10;
  const bool silent = silence.result == LeaderProbe::silent;
  for (const auto* member : other_members(s)) {
    if (member->name == s.cluster->term.holder) continue;
    const auto last = s.f.peers.find(member->name);
    const auto asked_at = last == s.f.peers.end() ? TimePoint{} : last->second.asked_at;
    const auto pace = silent ? std::min(usual, growing_pause(asked_at - silence.since)) : usual;
    if (!s.waits_until(asked_at + pace))
      s.ask_agent({.node = member->name, .api_url = member->api_url});
  }
}

// The store may have lost a member with the same machine. A write that reaches the store during its
// own election can hang for seconds, but a read is repeated. So the revocation follows a read.
bool has_read_store(const Situation& s) {
  return s.cluster->read_started >= s.mem.silence.suspected_at;
}

}  // namespace

const Member* leader_to_watch(const Identity& id, const Facts& f) noexcept {
  if (!f.cluster || !f.cluster->config) return nullptr;
  const auto& config = *f.cluster->config;
  if (!config.synchronous_mode || !config.fast_failover) return nullptr;

  const auto& term = f.cluster->term;
  if (config.pause || term.follows_outside || term.released || term.holder == id.node)
    return nullptr;
  const auto leader = f.known_members.find(term.holder);
  const bool has_majority = f.known_members.size() >= least_members_for_silence;
  return leader != f.known_members.end() && has_majority ? &leader->second : nullptr;
}

const Member* leader_to_probe(const Identity& id, const Facts& f) noexcept {
  const auto* leader = leader_to_watch(id, f);
  if (leader == nullptr) return nullptr;
  const auto& config = *f.cluster->config;
  return config.silence_timeout == Duration{} || obstacle_in_settings(config) ? nullptr : leader;
}

std::string_view to_text(LeaderFault fault) noexcept {
  static_assert(times::stalled_leader == 3s);
  switch (fault) {
    case LeaderFault::processes:
      return "its PostgreSQL and its agent refuse connections";
    case LeaderFault::machine:
      return "its machine has been silent for silence_timeout";
    case LeaderFault::server:
      return "its PostgreSQL has given no answer for 3s";
    case LeaderFault::disk:
      return "its disk has finished no write for 3s";
  }
  return {};
}

std::optional<LeaderFault> fault_of_last_leader(const Facts& facts, const Memory& memory) noexcept {
  if (is_silenced(facts, memory)) return memory.silence.silenced_by;
  const auto& suspicion = memory.suspicion;
  const bool is_gone = suspicion.stage == Suspicion::Stage::gone && facts.cluster &&
                       suspicion.grant == facts.cluster->term.number;
  return is_gone ? std::optional(LeaderFault::processes) : std::nullopt;
}

LeaderProbe probe_result(const Facts& facts, const Memory& memory) noexcept {
  const auto& silence = memory.silence;
  const bool applies = facts.cluster && silence.grant == facts.cluster->term.number;
  return applies ? silence.result : LeaderProbe::off;
}

std::uint64_t silent_grant(const Facts& facts, const Memory& memory) noexcept {
  if (probe_result(facts, memory) != LeaderProbe::silent) return 0;
  const auto& silence = memory.silence;
  return silence.fault != LeaderFault::server || has_no_new_wal(facts) ? silence.grant : 0;
}

void note_probes(Update& u, const LeaderProbed& event) {
  auto silence = u.mem.silence;
  if (!misses_answers(silence.result) || silence.grant != event.grant) {
    silence.suspected_at = u.now;
    silence.first_answers.clear();
  }
  silence.grant = event.grant;
  silence.result = event.result;
  silence.fault = event.fault;
  silence.since = u.now;
  owned(u.memory).silence = std::move(silence);
}

void note_first_answer(Update& u, const PeerStatus& peer) {
  const auto& known = u.mem.silence;
  if (!misses_answers(known.result) || !peer.named || peer.asked_at < known.suspected_at) return;
  if (known.first_answers.contains(peer.node)) return;
  auto silence = known;
  silence.first_answers[peer.node] = u.now;
  owned(u.memory).silence = std::move(silence);
}

void check_silence(Inquiry& s, Writable<Memory> memory) {
  const auto result = probe_result(s.f, s.mem);
  if (!misses_answers(result) || s.node == nullptr || !allows_revocation(s)) return;

  if (!s.unlocked) {
    // The wait for the leader's last answers counts from an observation: see awaits_last_answers().
    if (s.node->observed_at < s.mem.silence.suspected_at) s.observe();
    if (s.mem.silence.fault == LeaderFault::server &&
        !s.waits_until(s.node->observed_at + times::observe_changes))
      s.observe();
    // gather() repeats a failed read.
    if (!has_read_store(s) && s.f.read_failed_at == TimePoint{}) s.read_store();
    if (s.is_voter()) ask_about_silence(s, s.mem.silence);
    return;
  }

  // Other members may have fenced themselves by now, so a later answer of the leader changes
  // nothing. A leader that reaches the store ends this finding with a new grant.
  const auto* key = key_of_last_leader(s);
  if (result != LeaderProbe::silent || is_silenced(s.f, s.mem) || key == nullptr) return;
  auto silence = s.mem.silence;
  silence.silenced_in = silence.grant;
  silence.silenced_key = *key;
  silence.silenced_by = silence.fault;
  owned(memory).silence = std::move(silence);
}

bool is_found_silent(const Situation& s) {
  if (s.unlocked) return is_silenced(s.f, s.mem);
  return silent_grant(s.f, s.mem) != 0 && has_read_store(s) && members_agree(s);
}

std::string evidence_of_silence(const Situation& s) {
  std::vector<std::string> names;
  for (const auto& name : confirming_members(s)) names.push_back(name.str());
  return fmt::format(
      "{}, for this node and for {}", to_text(s.mem.silence.fault), fmt::join(names, ", "));
}

NodeName silenced_leader(const Situation& s) {
  const bool applies = is_silenced(s.f, s.mem) && s.now < s.mem.lease_may_last;
  return applies && allows_revocation(s) ? s.cluster->term.holder : NodeName();
}

const Member& key_of_silenced_leader(const Memory& memory) noexcept {
  return memory.silence.silenced_key;
}

}  // namespace spilo::ha::writers
