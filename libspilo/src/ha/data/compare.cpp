// Which of two logs is ahead, and the votes that follow from this.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

// Whether the end of the log of `peer` is also a position in this node's history.
bool is_on_our_line(const NodeView& node, const PeerStatus& peer) {
  return std::ranges::any_of(node.history, [&](const HistoryLine& line) {
    return line.timeline == peer.timeline && peer.lsn <= line.switch_lsn;
  });
}

// Whether `peer` certainly has no acknowledged commit that this node lacks. A leader that was
// granted the lock had every acknowledged commit when it began its timeline. So on an older
// timeline any further WAL of `peer`, such as a former leader's, was never acknowledged. This does
// not apply to a timeline that a person has begun: the store has no record of it.
bool is_behind(const Situation& s, const PeerStatus& peer) {
  // A Patroni node reports the timeline that it has replayed, and may have received WAL of a newer
  // one. Only libspilo's nodes report `home`.
  if (peer.lsn == Lsn{} || (peer.home.empty() && on_old_timeline(s))) return false;
  const auto& node = *s.node;
  if (!timelines_count(s) || peer.timeline == node.timeline) return peer.lsn <= node.last_lsn();
  const auto& term = s.cluster->term;
  const auto recorded = std::max({s.cluster->timeline(), term.timeline, term.reserved});
  const bool granted = node.timeline <= recorded;
  const bool older =
      !peer.home.empty() && peer.timeline != TimelineId{} && peer.timeline < node.timeline;
  return is_on_our_line(node, peer) || (granted && older);
}

// Names the synchronous standbys that give no vote, each with its reason.
std::string why_no_votes(const Situation& s, const Probes& probes, const Probes& of_keyless) {
  const auto& sync = s.cluster->sync;
  std::string silent;
  for (const auto* peer : of_keyless.answers)
    if (peer->answered && sync.names(peer->node))
      silent += fmt::format(" {} does not reach the store, so its answer does not count.",
                            peer->node.str());
  for (const auto* peer : probes.answers) {
    if (!sync.names(peer->node)) continue;
    if (!peer->answered)
      silent += fmt::format(" {} does not answer ({}).", peer->node.str(), peer->problem);
    if (peer->answered && !peer->reachable && !peer->no_data)
      silent += fmt::format(
          " The agent of {} runs, but its PostgreSQL has not reported a position yet. That member "
          "may have more commits.",
          peer->node.str());
    if (peer->reachable && !peer->has_more && !may_vote(s, *peer))
      silent += fmt::format(
          " The answer of {} does not count: its data have been replaced, or its WAL is "
          "incomplete.",
          peer->node.str());
    if (peer->reachable && lacks_fence(s, *peer))
      silent += fmt::format(
          " {0} has not stopped receiving WAL. `spiloctl why` shows what {0} waits for.",
          peer->node.str());
    if (peer->has_more)
      silent += fmt::format(
          " {} still replays its own WAL, and may have more commits. End the queries there that "
          "hold up the replay. If that member has recovery_min_apply_delay, remove this setting.",
          peer->node.str());
    if (is_barred(*peer) && has_newer_log(s, *peer))
      silent += fmt::format(
          " {} may have commits that this node lacks, but must not lead. Repair its guard or "
          "watchdog, or remove its tag nofailover.",
          peer->node.str());
  }
  return silent;
}

// Asks the voters again that have answered before their fence. A fence takes some milliseconds, so
// the pause is short at first. Returns such a voter during the first second; otherwise null.
const PeerStatus* await_fences(Inquiry& s, const Probes& probes) {
  const auto waited = s.now - std::max(s.mem.unlocked_since, s.mem.compared_since);
  const PeerStatus* awaited = nullptr;
  for (const auto* peer : probes.answers) {
    if (!peer->answered || !lacks_fence(s, *peer)) continue;
    ask_again(s, peer->node, growing_pause(waited));
    if (waited < 1s) awaited = peer;
  }
  return awaited;
}

}  // namespace

TimelineId timeline_of_holder(const Term& term) {
  return term.keeps_timeline ? term.timeline : term.reserved;
}

bool has_our_log(const Situation& s, const PeerStatus& peer) {
  const auto& term = s.cluster->term;
  return s.standby == nullptr && term.holder == s.id.node &&
         s.node->timeline >= timeline_of_holder(term) && peer.timeline == s.node->timeline;
}

bool is_ahead(const Situation& s, const PeerStatus& peer) {
  constexpr std::uint64_t page = 8192;  // XLOG_BLCKSZ
  const bool may_end_in_record = !s.restored && has_our_log(s, peer) &&
                                 to_int(peer.lsn) % page == 0 &&
                                 peer.replayed <= s.node->last_lsn();
  return is_older({{}, s.node->last_lsn()}, {{}, peer.lsn}, may_end_in_record);
}

bool has_newer_log(const Situation& s, const PeerStatus& peer) {
  return std::pair(peer.timeline, peer.lsn) > std::pair(s.node->timeline, s.node->last_lsn());
}

bool lacks_votes(Inquiry& s, const Probes& probes, const Probes& of_keyless) {
  const auto& sync = s.cluster->sync;
  if (!s.synchronous || s.id.plant.no_sync_check) return false;
  if (owes_fence(s)) return s.ask("no node leads; this standby must stop receiving WAL first");
  if (sync.quorum == 0) return false;
  // A synchronous standby that is not ahead of this node votes for it, even if it can't lead.
  const auto behind_us = std::ranges::count_if(probes.answers, [&](const PeerStatus* peer) {
    return peer->reachable && may_vote(s, *peer) && !lacks_fence(s, *peer) && is_behind(s, *peer);
  });
  const bool has_own = has_its_commits(s, s.id.node, s.node->home, end_of_own_files(s));
  const bool knows_all =
      (sync.leader == s.id.node && has_own) || (has_whole_log(s) && !on_old_timeline(s));
  const int needed = sync.quorum + (sync.names(s.id.node) && has_own ? 0 : 1);
  if (knows_all || behind_us + s.id.plant.one_vote_too_few >= needed) return false;
  if (const auto* peer = await_fences(s, probes))
    return s.ask("no node leads; waiting until {} has stopped receiving WAL", peer->node.str());
  return s.advise(
      "not taking the lock: this node may lack commits, because too few other synchronous standbys "
      "of {} vote for it: {} of {}.{} If the others are gone for good, let this node lead: "
      "`spiloctl failover --candidate {}`",
      sync.leader.str(),
      behind_us,
      needed,
      why_no_votes(s, probes, of_keyless),
      s.id.node.str());
}

}  // namespace spilo::ha::data
