// The election: a replica compares its data with those of the other members, and takes the free
// lock if no member is a better candidate. A function that takes a `Plan&` and returns true has
// decided that this node waits.
#include "model/fitness.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// How long a node leaves the free lock to a member that is fitter or in a better zone. That member
// may first wait a second for the answer of a lost machine: see probe().
constexpr Duration wait_for_rank = 2s;

Rank own_rank(const Situation& s) {
  return data::rank_of_member(s, s.id.node, s.id.tags.failover_priority);
}

// Whether `peer` has led on its present timeline. The timeline alone does not show this: a
// promotion can fail after it has begun the timeline that was reserved for it. But a new leader
// immediately records its timeline in `history`.
bool has_led(const Situation& s, const PeerStatus& peer) {
  return peer.timeline >= data::timeline_of_holder(s.cluster->term) &&
         peer.timeline <= std::max(s.cluster->newest_timeline(), TimelineId{1});
}

// Whether this node leaves the lock to `peer` if that member has more data. Some members answer,
// but can't take the lock, so this node waits for them only for a limited time.
bool can_race(const Situation& s, const PeerStatus& peer) {
  // A restored store lacks the members that have joined since the backup, and an emptied store
  // lacks all of them. These members may have the newest data.
  if (s.restored || store::store_is_blank(s)) return true;
  // This member had the lock, but was not promoted, for example because `pre_promote` fails there.
  const auto since = s.mem.unlocked_since;
  if (s.cluster->term.released_by(peer.node) && !has_led(s, peer) &&
      s.now >= since + times::candidate(s.t.loop_wait))
    return false;
  // A member that is not listed in `failsafe` takes the lock only if an operator names it. A member
  // without a key does not reach the store, as a leader that had to stop for this reason. A member
  // can also keep its key while its reads fail. It then does not see that the lock is free.
  const bool listed = !failsafe_is_kept(s) || s.cluster->failsafe->contains(peer.node);
  const bool reads_store = s.cluster->member(peer.node) != nullptr && !peer.read_failed;
  const bool reaches_store = reads_store || peer.timeline > s.node->timeline;
  // A member that has restored the other site's timeline may lack commits of this site. Then it
  // does not race: see lags_behind().
  const auto& term = s.cluster->term;
  const bool of_other_site =
      s.standby != nullptr && peer.timeline > term.timeline && s.node->timeline <= term.timeline;
  // Nor does a member that lacks WAL of this site, even after `promote-cluster`.
  const bool lacks_wal = peer.lsn < s.cluster->status.optime && !peer.has_more;
  const bool lacks_commits = term.own_history && (of_other_site || lacks_wal);
  return (listed && reaches_store && !lacks_commits) ||
         s.now < since + times::absent_rival(s.t.ttl);
}

// Whether this node can take the lock before all members have answered. If it has the last leader's
// whole log, no member has more data, and only a higher rank matters.
bool needs_no_answer(const Situation& s) {
  // After an older release, the last leader's answer is needed: see may_have_written_since().
  if (!has_just_released(s) && !s.cluster->term.released_by(s.id.node)) return false;
  return data::has_whole_log(s) && std::ranges::none_of(s.f.known_members, [&](const auto& other) {
           const auto& [name, member] = other;
           const auto priority = member.tags.failover_priority;
           const bool races = s.cluster->member(name) != nullptr && member.state == "running" &&
                              is_eligible(member);
           return name != s.id.node && !s.cluster->term.released_by(name) &&
                  (races || priority > s.id.tags.failover_priority) &&
                  data::rank_of_member(s, name, priority) > own_rank(s);
         });
}

std::string_view own_history_in_key(const Situation& s, const PeerStatus& peer) {
  const auto known = s.f.known_members.find(peer.node);
  return known == s.f.known_members.end() ? std::string_view() : known->second.own_history;
}

// After its start, a server first replays its own WAL. Until then it has more than its position
// shows, so wait for it, but only for a limited time. In synchronous mode only the last leader
// waits. For other nodes the votes show whether they have every acknowledged commit.
bool waits_for_own_log(Plan& plan, const PeerStatus& peer) {
  // A server that tells no position yet can only have more if this node lacks a part of the last
  // leader's log. That leader itself always can, because `status` shows its log at the last
  // heartbeat. A leader that released the lock because its server can't start does not count.
  const auto& term = plan.cluster->term;
  const bool starts_with_more = peer.starting && !term.released_by(peer.node) &&
                                (plan.node->last_lsn() < plan.cluster->status.optime ||
                                 peer.node == last_leader(*plan.cluster, plan.mem));
  // The last leader needs no vote, but its data may have been replaced by a recent snapshot.
  const bool counts = !plan.synchronous || plan.cluster->sync.names(peer.node);
  const bool checks_own = term.holder == plan.id.node && (peer.starting || peer.has_more) && counts;
  const bool waits = checks_own || ((peer.has_more || starts_with_more) && !plan.synchronous);
  if (!waits || data::has_whole_log(plan) || plan.now >= plan.mem.compared_since + times::own_log)
    return false;
  ask_again(plan, peer.node, times::observe_changes);
  return plan.say("not taking the lock yet: {} {}, and may have more than this node",
                  peer.node.str(),
                  peer.has_more ? "still replays its own WAL"
                                : "has not told its WAL position since its start");
}

// Returns true if this node must wait for `peer`, the last leader. A person may have started that
// leader's server after the release. Its later commits are then in neither `term` nor `status`.
bool may_have_written_since(Plan& plan, const PeerStatus& peer) {
  const auto& term = plan.cluster->term;
  if (plan.standby != nullptr || !term.released_by(peer.node) || term.end == Lsn{} ||
      plan.node->timeline > term.end_timeline)
    return false;
  const bool has_written = peer.reachable && peer.timeline == term.end_timeline &&
                           peer.lsn > term.end && data::is_ahead(plan, peer);
  // That server may never start. So wait without a limit only if it has answered as a primary.
  const bool patient =
      data::wrote_after_release(plan) || plan.now < plan.mem.compared_since + times::own_log;
  const bool untold = (peer.starting || peer.has_more) && !has_just_released(plan) && patient;
  if (!has_written && !untold) return false;
  ask_again(plan, peer.node, times::observe_changes);
  return plan.advise(
      "not taking the lock: {}, the last leader, {}. To go on without that member's last commits: "
      "`spiloctl failover --candidate {}`",
      peer.node.str(),
      has_written ? "has written WAL since it released the lock"
                  : "has not told the end of its WAL yet",
      plan.id.node.str());
}

// Waits for a primary that has not got its role from this store.
bool waits_for_unelected(Plan& plan, const Probes& of_keyless) {
  for (const auto* peer : of_keyless.answers)
    if (runs_as_primary(*peer)) {
      owned(plan.memory).compared_since = plan.now;
      return plan.advise(
          "not taking the lock: {} runs as a primary, but has no key in this store. Check that all "
          "agents use the same store, or stop that server",
          peer->node.str());
    }
  // A member that was promoted during a pause may have acknowledged commits. It counts even if its
  // agent does not answer, so go through the member keys.
  if (!had_pause(plan) || plan.id.plant.no_hand_check) return false;
  for (const auto& member : plan.cluster->members)
    if (member.name != plan.id.node && member.own_history == Member::by_hand)
      return plan.advise(
          "not taking the lock: a person has promoted {0}, so {0} may have later commits. To keep "
          "them: `spiloctl failover --candidate {0}`. To give them up, name another member",
          member.name.str());
  return false;
}

// Waits if `peer` shows that a primary may still write, or has written since its release.
bool waits_for_writer(Plan& plan, const PeerStatus& peer) {
  if (runs_as_primary(peer)) {
    owned(plan.memory).compared_since = plan.now;
    return plan.decline("not taking the lock: Primary ({}) is still alive", peer.node.str());
  }
  return may_have_written_since(plan, peer);
}

// Whether `peer` keeps data that the last leader lacked. Its position is then of another history.
bool keeps_other_history(const Situation& s, const PeerStatus& peer) {
  if (s.standby != nullptr || s.restored || store::store_is_blank(s)) return false;
  const auto own_history = own_history_in_key(s, peer);
  return !own_history.empty() && own_history != Member::by_hand;
}

// A primary sends only WAL that it has on its disk. So if a member has more of the log that this
// node wrote, this node's data were replaced by older ones.
bool has_more_of_our_log(const Situation& s, const PeerStatus& peer) {
  return !keeps_other_history(s, peer) && data::has_our_log(s, peer) && data::is_ahead(s, peer);
}

// Waits for the data of `peer`, although that member must not lead.
bool waits_for_barred_member(Plan& plan, const PeerStatus& peer) {
  if (!keeps_other_history(plan, peer) && data::has_our_log(plan, peer) &&
      waits_for_own_log(plan, peer))
    return true;
  // After a reset, the store does not show how much WAL this node lacks. Only the positions of all
  // members do, even of those that must not lead.
  const bool all_data_count = store::must_hear_all(plan) && plan.standby == nullptr;
  if (!has_more_of_our_log(plan, peer) && (!data::has_newer_log(plan, peer) || !all_data_count))
    return false;
  return plan.advise(
      "not taking the lock: {} has newer data than this node, but must not lead. Remove its tag "
      "nofailover, or repair its watchdog. To choose another leader: `spiloctl failover "
      "--candidate NAME`",
      peer.node.str());
}

// Whether the election ignores the position of `peer`.
bool is_out_of_election(const Situation& s, const PeerStatus& peer) {
  const auto& sync = s.cluster->sync;
  // Ignore a member on an older timeline, even if its log is longer: it does not take the lock. But
  // a synchronous standby of libspilo can take it, so compare the logs if it is on our timeline.
  const bool is_rival = s.synchronous && sync.names(peer.node) && !peer.home.empty() &&
                        peer.timeline == s.node->timeline;
  if (data::timelines_count(s) && peer.timeline != TimelineId{} && !is_rival &&
      peer.timeline < std::max(s.node->timeline, data::cluster_timeline(s)))
    return true;
  const bool has_more = has_more_of_our_log(s, peer);
  if (!can_race(s, peer) && !has_more) return true;
  // Ignore a timeline that a person has begun, not a leader.
  if (own_history_in_key(s, peer) == Member::by_hand && data::is_forgotten(s, peer.timeline))
    return true;
  if (keeps_other_history(s, peer) || data::is_given_up(s, peer.node, peer.timeline, peer.lsn))
    return true;
  const auto known = s.f.known_members.find(peer.node);
  if (known != s.f.known_members.end() && known->second.branched_early) return true;
  // In a standby cluster, ignore the leader that has handed over. It is often ahead of this node,
  // because it still receives WAL from the external server. A Patroni node, whose `home` is empty,
  // leaves the lock to the others whenever a request names it as the leader.
  if (s.standby != nullptr && peer.node == s.request.leader &&
      (peer.home.empty() || !lacks_handover(s)))
    return true;
  // In synchronous mode, ignore a member that `sync` does not list as a standby: it can only be
  // ahead by commits that were never acknowledged. But if the store has no record of the
  // promotion that began the member's timeline, `sync` is outdated, so do not ignore the member.
  const bool counts = sync.names(peer.node) || data::is_forgotten(s, peer.timeline) || has_more;
  return s.synchronous && !counts;
}

bool is_on_newer_timeline(const Situation& s, const PeerStatus& peer) {
  return peer.timeline > s.node->timeline && data::timelines_count(s);
}

// Whether `peer` takes part in the election, and has more WAL than this node.
bool is_better_candidate(const Situation& s, const PeerStatus& peer) {
  if (!peer.reachable || is_barred(peer) || is_out_of_election(s, peer)) return false;
  if (is_on_newer_timeline(s, peer)) return true;

  // A query or a delay can hold up the replay of our own log for hours, and `peer` may lag too much
  // to be elected. A promotion replays all our WAL files. But a standby leader is not promoted, and
  // a member that also replays may have more WAL. In these cases `peer` gets time to take the lock,
  // after its own wait for this node.
  const bool goes_first =
      (s.standby != nullptr || peer.has_more) && s.now < s.mem.compared_since + 2 * times::own_log;
  const bool has_less = !s.synchronous && !goes_first && peer.lsn < s.node->end_of_wal_files();
  return data::is_ahead(s, peer) && !has_less;
}

// Whether the WAL of a better candidate shows a loss that only an operator may accept. The proof of
// completeness does not find this loss, because the store's records are too old for that.
bool shows_loss(const Situation& s, const PeerStatus& peer) {
  if (s.restored || store::store_is_blank(s) || has_more_of_our_log(s, peer)) return true;
  if (s.synchronous) return data::is_forgotten(s, peer.timeline);
  return is_on_newer_timeline(s, peer) ||
         s.node->end_of_wal_files() < data::least_to_lead(s, std::max(peer.lsn, peer.wal_end));
}

// The sentences begin as Patroni's, because scripts search the log for these words.
bool names_better_candidate(Plan& plan, const PeerStatus& peer) {
  if (is_on_newer_timeline(plan, peer))
    return plan.say(
        "following a different leader because i am not the healthiest node: {} is on timeline "
        "{}, we on {}",
        peer.node.str(),
        to_int(peer.timeline),
        to_int(plan.node->timeline));
  return plan.say(
      "following a different leader because i am not the healthiest node: Wal position of {} is "
      "ahead of my wal position",
      peer.node.str());
}

bool leaves_lock_to_better(Plan& plan, const Probes& probes) {
  auto better = probes.answers;
  std::erase_if(better, [&](const PeerStatus* peer) { return !is_better_candidate(plan, *peer); });
  if (better.empty()) return false;
  if (gives_head_start(plan, std::ssize(better)))
    return names_better_candidate(plan, *better.front());

  for (const auto* peer : better)
    if (shows_loss(plan, *peer))
      return plan.advise(
          "not taking the lock: {0} has commits that this node lacks, but does not take the lock. "
          "`spiloctl why` shows what {0} waits for. To give these commits up, stop the agent of "
          "{0}, and run "
          "`spiloctl failover --candidate {1}`",
          peer->node.str(),
          plan.id.node.str());
  return false;
}

// Whether `peer` has the same WAL as this node, and no operator has chosen between the two. A
// primary has more than its WAL: the rows of its unlogged tables.
bool is_tied_with(const Situation& s, const PeerStatus& peer) {
  return s.is_replica() && peer.lsn == s.node->last_lsn() &&
         !s.cluster->term.released_by(peer.node) && s.request.candidate != s.id.node;
}

// A higher failover_priority counts only for a limited time: `peer` might never get its votes.
bool leaves_lock_to_priority(Plan& plan, const PeerStatus& peer) {
  if (peer.failover_priority <= plan.id.tags.failover_priority ||
      plan.now >= plan.mem.compared_since + times::absent_rival(plan.t.ttl))
    return false;
  return plan.say(
      "{} has equally tolerable WAL position and priority {}, while this node has priority {}",
      peer.node.str(),
      peer.failover_priority,
      plan.id.tags.failover_priority);
}

// Waits briefly for a member that is fitter or in a better zone, as long as it seems able to win.
bool leaves_lock_to_rank(Plan& plan, const PeerStatus& peer) {
  const auto* key = plan.cluster->member(peer.node);
  if (key == nullptr || !key->own_history.empty() || peer.read_failed || peer.busy ||
      !plan.waits_until(plan.mem.compared_since + wait_for_rank))
    return false;
  ask_again(plan, peer.node, times::observe_changes);
  const auto* own = plan.cluster->member(plan.id.node);
  if (own != nullptr && own->unfit.size() > key->unfit.size())
    return plan.say("leaving the lock to {}: it has the same WAL, and this node lacks {}",
                    peer.node.str(),
                    list_of_lacks(own->unfit));
  return plan.say("leaving the lock to {}: it has the same WAL, and its zone {} goes first",
                  peer.node.str(),
                  key->zone);
}

bool leaves_lock_to_preferred(Plan& plan, const PeerStatus& peer) {
  if (!is_tied_with(plan, peer)) return false;
  const auto own = own_rank(plan);
  const auto other = data::rank_of_member(plan, peer.node, peer.failover_priority);
  if (other <= own) return false;
  return leaves_lock_to_priority(plan, peer) ||
         (other > data::rank_of_member(plan, plan.id.node, other.priority) &&
          leaves_lock_to_rank(plan, peer));
}

// After a handover, each libspilo member with the whole log can lead, even if it is no voter. A
// voter leaves the lock to such a member only if the voter itself lacks more.
bool leaves_lock_to_fit_outsider(Plan& plan, const PeerStatus& peer) {
  return plan.synchronous && data::has_whole_log(plan) && is_tied_with(plan, peer) &&
         peer.timeline == plan.node->timeline && !peer.home.empty() &&
         data::rank_of_member(plan, peer.node, 0).fit > own_rank(plan).fit &&
         leaves_lock_to_rank(plan, peer);
}

// Waits if `peer` may have more data than it has reported, or is preferred with the same data.
bool leaves_lock_to(Plan& plan, const PeerStatus& peer) {
  if (!peer.reachable) return waits_for_own_log(plan, peer);
  if (is_barred(peer)) return waits_for_barred_member(plan, peer);
  if (is_out_of_election(plan, peer)) return leaves_lock_to_fit_outsider(plan, peer);
  return waits_for_own_log(plan, peer) || leaves_lock_to_preferred(plan, peer);
}

}  // namespace

std::vector<Member> keyless_members(const Situation& s) {
  std::vector<Member> keyless;
  const bool needs_positions = (s.synchronous || s.restored) && !data::has_whole_log(s);
  // If this agent has seen no leader yet, such a member may also lead in another copy of the store.
  if (failsafe_is_kept(s) && (!saw_leader(s) || needs_positions))
    for (auto& member : listed_in_failsafe(s))
      if (!s.f.known_members.contains(member.name)) keyless.push_back(std::move(member));
  // A restored `failsafe` lacks the members that joined after the backup. One of them may lead.
  if (s.restored)
    for (const auto& [name, api_url] : s.mem.remembered.failsafe)
      if (name != s.id.node && !s.f.known_members.contains(name) &&
          !std::ranges::contains(keyless, name, &Member::name))
        keyless.push_back({.name = name, .api_url = api_url});
  return keyless;
}

bool acquire_lock(Plan& plan) {
  if (!plan.unlocked || !(plan.is_replica() || data::can_resume(plan))) return false;
  const auto count_from = writers::quiet_since(plan, plan.memory);
  if (plan.node->observed_at < count_from) {
    plan.observe();
    return plan.mention("no node leads; checking PostgreSQL before the election");
  }
  election_began(plan);  // starts the time limits of the waits below
  const auto since = std::max(round_began(plan), count_from);
  const auto silenced = writers::silenced_leader(plan);
  auto probes = probe(plan, other_members(plan), since, silenced);
  // The agent of a stalled leader can still answer that its server is the primary.
  if (plan.mem.silence.silenced_by != LeaderFault::machine)
    std::erase_if(probes.answers, [&](const auto* peer) { return peer->node == silenced; });
  plan.wake_at(round_began(plan) + round_of(plan));
  const auto of_keyless = probe_now(plan, keyless_members(plan));
  if (waits_for_unelected(plan, of_keyless)) return true;
  for (const auto* peer : probes.answers)
    if (waits_for_writer(plan, *peer) || leaves_lock_to(plan, *peer)) return true;
  if (leaves_lock_to_better(plan, probes)) return true;

  // An agent that has just started hears all members: a newer timeline can show a restored store.
  if (!probes.waiting_for.empty() && !(saw_leader(plan) && needs_no_answer(plan)))
    return plan.ask("no node leads; asking {} for its WAL position", probes.waiting_for.str());
  if (!of_keyless.waiting_for.empty())
    return plan.ask("no node leads; asking {} for its WAL position", of_keyless.waiting_for.str());
  const auto own = data::prove_complete(plan, probes, of_keyless);
  if (plan.heeds(own)) return true;
  const auto others = writers::rule_out(plan);
  if (plan.heeds(others) || awaits_last_answers(plan) || fetch_missing_wal(plan, probes))
    return true;
  return take_free_lock(plan,
                        Elected{*others.proof, *own.proof},
                        fmt::format("no better candidate than this node, at {} on timeline {}",
                                    spilo::to_text(plan.node->last_lsn()),
                                    to_int(plan.node->timeline)));
}

}  // namespace spilo::ha::rules
