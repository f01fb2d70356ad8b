// The reasons for which a node might not have the newest data.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

// True if this node joined only after the last leader had stopped. Then its data can be of any age,
// for example from a backup. This does not matter if it has that leader's whole log. The members of
// that leader are in `failsafe`, or, without failsafe mode, in the list of the leader's slots. In a
// restored store both lists are as old as the backup, and lack the members that have joined since.
bool joined_since(const Situation& s) {
  if (s.standby != nullptr || s.mem.bootstrapped_here || s.restored || has_whole_log(s))
    return false;
  const auto& cluster = *s.cluster;
  if (s.config.failsafe_mode && failsafe_is_kept(s)) return !cluster.failsafe->contains(s.id.node);
  const auto& slots = cluster.status.slots;
  const bool has_slots =
      cluster.term.released && slots.contains(codec::slot_name(cluster.term.holder));
  return has_slots && !slots.contains(codec::slot_name(s.id.node)) && !s.id.tags.nostream &&
         s.node->last_lsn() < cluster.status.optime;
}

// Names a synchronous standby that only its tag keeps from leading. Empty: there is none, or
// another synchronous standby may lead.
std::string advice_for_tagged_voter(const Situation& s) {
  const auto& sync = s.cluster->sync;
  std::string advice;
  for (const auto& member : s.cluster->members) {
    if (member.name == s.id.node || !sync.names(member.name) ||
        !sync.means(member.name, member.home))
      continue;
    if (!member.tags.nofailover) return {};
    advice = fmt::format(
        " The synchronous standby {} can lead once you have removed its tag `nofailover` or "
        "`failover_priority: 0`.",
        member.name.str());
  }
  return advice;
}

bool has_doubtful_data(Inquiry& s) {
  if (on_other_branch(s) && !confirmed_every_commit(s))
    return s.advise(
        "not taking the lock: timeline {} of this server began at {}, but the cluster's began at "
        "{}. A person may have promoted this server, or this server has followed the other site. "
        "Stop this agent until another member leads. To continue with the data of this node "
        "instead: `spiloctl failover --candidate {}`",
        to_int(s.node->timeline),
        spilo::to_text(s.node->history.back().switch_lsn),
        spilo::to_text(s.cluster->history->back().switch_lsn),
        s.id.node.str());
  if (joined_since(s))
    return s.advise(
        "not taking the lock: the last leader did not list this node as a member, so it may lack "
        "commits that the members have. If none of them comes back, let this node lead: `spiloctl "
        "failover --candidate {}`",
        s.id.node.str());
  const auto old = s.mem.older_data.empty() ? older_than_led(s) : s.mem.older_data;
  if (!old.empty())
    return s.advise(
        "not taking the lock: {}. If no member with newer data comes back, `spiloctl failover "
        "--candidate {}` continues with the data of this node",
        old,
        s.id.node.str());
  if (replays_older_data(s))
    return s.say(
        "not taking the lock yet: this node's data may come from a backup, and PostgreSQL still "
        "replays its WAL");
  if (!has_outside_timeline(s)) return false;
  return s.advise(
      "not taking the lock: this server has followed the other site since the promotion of this "
      "site, and lacks this site's later commits. If no other member comes back: `spiloctl "
      "failover --candidate {}`",
      s.id.node.str());
}

// A leader that stops in order stores the end of its log. If this node lacks a part of this log, it
// waits: another member might have the whole log, or the leader itself might come back.
bool leaves_lock_to_whole_log(Inquiry& s, Lsn leader_end) {
  const auto& term = s.cluster->term;
  const auto mine = s.node->last_lsn();
  const bool incomplete = term.released && mine < term.end;
  const bool handed_over = term.released_by(s.request.leader);
  const auto patience =
      s.mem.unlocked_since + (incomplete ? s.t.ttl : times::candidate(s.t.loop_wait));
  return (incomplete || handed_over) && leader_end > mine && s.waits_until(patience) &&
         s.say("leaving the lock to a member that has every commit; this node lacks {} bytes",
               lag_of(s, mine, leader_end));
}

// The external server may lack the last commits of this cluster. A leader without them would follow
// that server, and the other members would be rewound.
// The risk remains after `promote-cluster`, because the demotion has deleted `sync`.
bool may_lack_commits_of_site(Inquiry& s, Lsn leader_end) {
  const auto& term = s.cluster->term;
  if (!term.own_history) return false;
  if (leader_end > s.node->last_lsn())
    return s.advise(
        "not taking the lock: this node lacks {} bytes of WAL that perhaps only other members "
        "have. If none of them comes back, let this node lead: `spiloctl failover --candidate {}`",
        to_int(leader_end) - to_int(s.node->last_lsn()),
        s.id.node.str());
  // A member that has restored the other site's timeline can be ahead, and still lack these
  // commits. The member has all of them if that timeline began at the end of this cluster's log.
  const bool compares = s.standby != nullptr && !s.standby->host.empty();
  if (!compares || s.node->timeline <= term.timeline || has_left_timeline_after(s, leader_end))
    return false;
  return s.advise(
      "not taking the lock: this node is on the timeline of the other site, which may lack "
      "commits of other members. If none of them comes back, let this node lead: `spiloctl "
      "failover --candidate {}`",
      s.id.node.str());
}

bool exceeds_maximum_lag(Inquiry& s, Lsn leader_end) {
  // A query or a delay can hold up the replay of our own log for hours. A promotion ends both.
  const auto lag = lag_of(s, s.node->end_of_wal_files(), leader_end);
  // A synchronous standby may lead in spite of its lag, because commits that it lacks were never
  // acknowledged. With quorum commit, the race later asks the other voters, which shows whether
  // this node has every acknowledged commit.
  const bool votes_decide = s.synchronous && s.cluster->sync.quorum > 0;
  if (lag <= s.maximum_lag() || votes_decide || confirmed_every_commit(s)) return false;
  return s.advise(
      "not taking the lock: {} bytes behind the last leader, maximum_lag_on_failover is {}. If no "
      "member with newer data comes back, let this node lead: `spiloctl failover --candidate {}`",
      lag,
      s.config.maximum_lag_on_failover,
      s.id.node.str());
}

// A node that might lack acknowledged commits stays out of the race, unless an operator names it.
bool may_lack_commits(Inquiry& s) {
  if (!s.unlocked || has_all_commits(s, s.id.node)) return false;
  if (s.named_in_failover()) return false;
  const auto& sync = s.cluster->sync;
  const bool had_all = sync.names(s.id.node) || sync.leader == s.id.node;
  if (had_all && s.node->replays_own_log && !s.node->replay_paused)
    return s.decline("not taking the lock: this server still replays its own WAL");
  // After a handover a complete member takes the lock, so do not offer a loss of commits.
  if (!had_all && has_just_released(s))
    return s.decline("not taking the lock: this node was no synchronous standby of {}",
                     sync.leader.str());

  return s.advise(
      "not taking the lock: this node may lack acknowledged commits, because {}.{} If no complete "
      "member comes back, and the last leader is certainly stopped, let this node lead: `spiloctl "
      "failover --candidate {}`",
      had_all ? std::string("its data have been replaced, or its WAL is incomplete")
              : fmt::format("it was no synchronous standby of {}", sync.leader.str()),
      advice_for_tagged_voter(s),
      s.id.node.str());
}

// While no node leads, an empty node may restore a backup. The members of the last leader may have
// newer data, but start later, for example after a power loss. So this node first asks them all.
bool may_lead_with_backup(Inquiry& s) {
  if (!s.unlocked || s.mem.bootstrapped_here || s.standby != nullptr) return false;
  if (!may_be_backup(s) || has_whole_log(s) || !failsafe_is_kept(s)) return false;
  auto listed = listed_in_failsafe(s);
  // `failsafe` has the addresses from the time of the last leader. A container that has been
  // started again since can have another one, which its member key shows.
  for (auto& member : listed)
    if (const auto known = s.f.known_members.find(member.name);
        known != s.f.known_members.end() && !known->second.api_url.empty())
      member.api_url = known->second.api_url;
  const auto probes = probe_now(s, listed);
  for (const auto& member : listed) {
    const bool heard = std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
      return peer->node == member.name &&
             (peer->no_data || (peer->answered && told_its_data(*peer)));
    });
    if (!heard)
      return s.advise(
          "not taking the lock: the data of this node may be from a backup, and {} may have newer "
          "data, but has not reported its WAL position. If that member is gone for good, let this "
          "node lead: `spiloctl failover --candidate {}`",
          member.name.str(),
          s.id.node.str());
  }
  return false;
}

// After a reset of the store, any member may have the newest data, or may still lead in failsafe
// mode. So this node first hears them all.
bool misses_members(Inquiry& s) {
  if (!s.unlocked || !store::must_hear_all(s) || s.mem.bootstrapped_here) return false;
  if (s.id.plant.no_loss_check) return false;
  // A standby cluster may have been promoted while this node was away, but only if it had a leader
  // under this `scope`. Otherwise the remembered members belong to the source of the data.
  if (s.standby != nullptr && s.mem.remembered.newest_grant == 0) return false;
  // A position from the time when an old lease could still last does not count.
  const auto quiet = s.mem.positions_count_from;
  const auto since = quiet > s.now ? round_began(s) : std::max(round_began(s), quiet);
  const auto missing = members_to_hear(s, since);
  if (missing.empty()) return false;
  s.wake_at(round_began(s) + round_of(s));
  return s.advise(
      "not taking the lock: {}. {} has not reported its WAL position, and may lead or have newer "
      "data. Check that each member runs, is reachable, and has the same `scope`, `namespace` and "
      "store. If a member is gone for good, let this node lead: `spiloctl failover --candidate {}`",
      s.restored ? "the store was restored from a backup"
                 : "the store has lost everything, or `scope` has changed here",
      missing,
      s.id.node.str());
}

bool lags_behind(Inquiry& s) {
  if (!s.unlocked) return false;
  if (is_given_up(s, s.id.node, s.node->timeline, s.node->last_lsn()))
    return s.advise(
        "not taking the lock: this cluster has given up the WAL of this node, and has followed the "
        "external server since. If no other member comes back, let this node lead: `spiloctl "
        "failover --candidate {}`",
        s.id.node.str());
  if (is_outdated_backup(s) || branched_early(s))
    return s.advise(
        "not taking the lock: the data of this node are from a backup, and lack WAL of the last "
        "leader. If no member with newer data comes back, let this node lead: `spiloctl failover "
        "--candidate {}`",
        s.id.node.str());
  if (timeline_too_old(s))
    return s.advise(
        "not taking the lock: our timeline {} is older than the cluster's {}. If no member with "
        "newer data comes back, let this node lead: `spiloctl failover --candidate {}`",
        to_int(s.node->timeline),
        to_int(cluster_timeline(s)),
        s.id.node.str());
  const auto& term = s.cluster->term;
  // A leader that leads on failsafe promises can't write `status`, and tells its position itself.
  const auto told = std::max(s.cluster->status.optime, s.mem.optime_heard);
  const auto leader_end = std::max(told, term.released ? term.end : Lsn{});
  return leaves_lock_to_whole_log(s, leader_end) || may_lack_commits_of_site(s, leader_end) ||
         exceeds_maximum_lag(s, leader_end);
}

bool waits_for(Doubt doubt, Inquiry& s) {
  switch (doubt) {
    case Doubt::lacks_commits:
      return may_lack_commits(s);
    case Doubt::other_data:
      return has_doubtful_data(s);
    case Doubt::backup:
      return may_lead_with_backup(s);
    case Doubt::unheard_members:
      return misses_members(s);
    case Doubt::behind:
      return lags_behind(s);
    case Doubt::count:
      break;
  }
  return true;
}

}  // namespace

Finding judge(Doubt doubt, const Situation& situation) {
  Inquiry s(situation);
  return s.conclude(waits_for(doubt, s));
}

Verdict<Complete> prove_complete(const Situation& situation,
                                 const Probes& probes,
                                 const Probes& of_keyless) {
  Inquiry s(situation);
  for (int one = 0; one < static_cast<int>(Doubt::count); ++one)
    if (waits_for(Doubt{one}, s)) return {s.conclude(true), std::nullopt};
  if (lacks_votes(s, probes, of_keyless)) return {s.conclude(true), std::nullopt};
  return {s.conclude(false), Complete()};
}

}  // namespace spilo::ha::data
