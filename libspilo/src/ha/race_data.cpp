// Race rules for a node that might not have the newest data: it leaves the free lock to others.
#include "race.hpp"

namespace spilo::ha {
namespace {

// True if this node joined only after the last leader had stopped. Then its data can be of any age,
// for example from a backup. This does not matter if it has that leader's whole log. The members of
// that leader are in `failsafe`, or, without failsafe mode, in the list of the leader's slots. In a
// restored store both lists are as old as the backup, and lack the members that have joined since.
bool joined_since(const Plan& plan) {
  if (plan.standby != nullptr || plan.mem.bootstrapped_here || plan.restored ||
      plan.has_whole_log())
    return false;
  const auto& cluster = *plan.cluster;
  if (plan.config.failsafe_mode && failsafe_is_kept(plan))
    return !cluster.failsafe->contains(plan.id.node);
  const auto& slots = cluster.status.slots;
  const bool has_slots =
      cluster.term.released && slots.contains(codec::slot_name(cluster.term.holder));
  return has_slots && !slots.contains(codec::slot_name(plan.id.node)) && !plan.id.tags.nostream &&
         plan.node->last_lsn() < cluster.status.optime;
}

bool is_newer(const dcs::Version& one, const dcs::Version& other) {
  return std::tie(one.era, one.count) > std::tie(other.era, other.count);
}

// Names a synchronous standby that only its tag keeps from leading. Empty: there is none, or
// another synchronous standby may lead.
std::string advice_for_tagged_voter(const Plan& plan) {
  const auto& sync = plan.cluster->sync;
  std::string advice;
  for (const auto& member : plan.cluster->members) {
    if (member.name == plan.id.node || !sync.names(member.name) ||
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

bool pause_forbids_election(Plan& plan) {
  if (plan.paused && plan.request.candidate != plan.id.node) {
    // The store can have a request that no longer applies: see request_in_force().
    const auto& stored = plan.cluster->failover;
    if (stored.candidate == plan.id.node && !stored.led_by.empty())
      return plan.say(
          "paused: the failover request applies only if {0} leads again, because it was made while "
          "{0} held the lock. If the PostgreSQL of {0} certainly does not run, repeat the request: "
          "`spiloctl failover --candidate {1}`",
          stored.led_by.str(),
          plan.id.node.str());
    return plan.say(
        "paused: no node takes the lock automatically. If the last leader's PostgreSQL certainly "
        "does not run, choose a leader: `spiloctl failover --candidate NAME`");
  }
  if (!plan.store_is_blank() || plan.cluster->config || !plan.paused_when_last_seen()) return false;
  return plan.say(
      "the store has lost everything, and the cluster was paused when last seen, so no node "
      "takes the lock automatically. To choose a leader: `spiloctl failover --candidate NAME`");
}

bool has_doubtful_data(Plan& plan) {
  if (plan.on_other_branch() && !plan.confirmed_every_commit())
    return plan.say(
        "not taking the lock: timeline {} of this server began at {}, but the cluster's began at "
        "{}. A person may have promoted this server, or this server has followed the other site. "
        "Stop this agent until another member leads. To continue with the data of this node "
        "instead: `spiloctl failover --candidate {}`",
        to_int(plan.node->timeline),
        spilo::to_text(plan.node->history.back().switch_lsn),
        spilo::to_text(plan.cluster->history->back().switch_lsn),
        plan.id.node.str());
  if (joined_since(plan))
    return plan.say(
        "not taking the lock: the last leader did not list this node as a member, so it may lack "
        "commits that the members have. If none of them comes back, let this node lead: `spiloctl "
        "failover --candidate {}`",
        plan.id.node.str());
  const auto old = plan.mem.older_data.empty() ? older_than_led(plan) : plan.mem.older_data;
  if (!old.empty())
    return plan.say(
        "not taking the lock: {}. If no member with newer data comes back, `spiloctl failover "
        "--candidate {}` continues with the data of this node",
        old,
        plan.id.node.str());
  if (replays_older_data(plan))
    return plan.say(
        "not taking the lock yet: this node's data may come from a backup, and PostgreSQL still "
        "replays its WAL");
  if (!plan.has_outside_timeline()) return false;
  return plan.say(
      "not taking the lock: this server has followed the other site since the promotion of this "
      "site, and lacks this site's later commits. If no other member comes back: `spiloctl "
      "failover --candidate {}`",
      plan.id.node.str());
}

// If this server was promoted too early, the other members may have commits that it lacks. So they
// can take the lock first.
bool yields_with_own_history(Plan& plan, const OwnHistory& own, TimePoint began) {
  const bool waits = plan.waits_until(began + times::candidate(plan.t.loop_wait));
  if (!waits && own.promoted_by_hand()) return false;
  return plan.say(
      "not taking the lock: {}. To continue with the data of this node: `spiloctl failover "
      "--candidate {}`",
      own.what,
      plan.id.node.str());
}

// Whether this node has created the cluster, and its claim on `initialize` is still valid.
bool has_claim_of_creator(const Plan& plan) {
  return plan.mem.bootstrapped_here && plan.f.session == plan.mem.claim_session;
}

// Members alone do not count: they may all be standbys of a primary that has no agent yet.
bool remembers_a_leader(const Plan& plan) {
  const auto& memory = plan.mem.remembered;
  return memory.newest_grant != 0 || (plan.mem.shared_history && !memory.members.empty());
}

// If the store does not know the cluster, a replica does not take the lock.
bool store_lacks_cluster(Plan& plan) {
  // In a standby cluster a new leader can do no harm: all data come from the same external server.
  // The claim matters if a cluster that was created as a standby is to have a primary now.
  if (plan.standby != nullptr || has_claim_of_creator(plan)) return false;
  const auto& initialize = plan.cluster->initialize;
  // If the first leader failed before it wrote `initialize`, `term` has the system identifier.
  const bool led_before = !initialize && is_valid(plan.node->system_id) &&
                          plan.cluster->term.system_id == plan.node->system_id;
  const bool known = led_before || (initialize && is_valid(SystemId(*initialize)));
  // If this node remembers the cluster, race_missing() asks every other member of it.
  if (known || (!initialize && plan.store_is_blank() && remembers_a_leader(plan))) return false;
  return plan.say(
      "waiting: the store does not know this cluster (initialize is {}), and this server is a "
      "replica. A running primary writes the keys again by itself. If there is none, choose a "
      "leader: `spiloctl failover --candidate NAME`",
      initialize ? "claimed by a node that creates one" : "missing");
}

// A former primary writes `initialize`, too. So if a member is on an older timeline, this key does
// not show that the primary of our timeline has an agent.
bool primary_may_lack_agent(Plan& plan) {
  if (!plan.store_is_blank() || plan.standby != nullptr) return false;
  if (remembers_a_leader(plan) || has_claim_of_creator(plan) || plan.mem.had_primary_data)
    return false;
  for (const auto& [name, peer] : plan.f.peers)
    if (peer.timeline != TimelineId{} && peer.timeline < plan.node->timeline)
      return plan.say(
          "not taking the lock: the primary of timeline {} may run without an agent, and {} is on "
          "an older timeline. Start the agent of that primary. If that primary no longer exists, "
          "choose a leader: `spiloctl failover --candidate NAME`",
          to_int(plan.node->timeline),
          name.str());
  return false;
}

// Whether this node has missed a promotion of this site. Its timeline is then the other site's, so
// a higher number does not show newer data.
bool member_repeats_promotion(Plan& plan) {
  if (plan.standby == nullptr && plan.cluster->term.follows_outside && !plan.mem.repeats_promotion)
    for (const auto& member : plan.cluster->members)
      if (member.repeats_promotion && member.name != plan.id.node)
        return plan.say(
            "not taking the lock: the store was restored from a backup, and {} knows of a later "
            "promotion of this site. If no member takes the lock, stop this agent, and name the "
            "last primary: `spiloctl failover --candidate NAME`",
            member.name.str());
  return false;
}

// A leader that stops in order stores the end of its log. If this node lacks a part of this log, it
// waits: another member might have the whole log, or the leader itself might come back.
bool leaves_lock_to_whole_log(Plan& plan, Lsn leader_end) {
  const auto& term = plan.cluster->term;
  const auto mine = plan.node->last_lsn();
  const bool incomplete = term.released && mine < term.end;
  const bool handed_over = term.released_by(plan.request.leader);
  const auto patience =
      plan.mem.unlocked_since + (incomplete ? plan.t.ttl : times::candidate(plan.t.loop_wait));
  return (incomplete || handed_over) && leader_end > mine && plan.waits_until(patience) &&
         plan.say("leaving the lock to a member that has every commit; this node lacks {} bytes",
                  to_int(leader_end) - to_int(mine));
}

// The external server may lack the last commits of this cluster. A leader without them would follow
// that server, and the other members would be rewound.
// The risk remains after `promote-cluster`, because the demotion has deleted `sync`.
bool may_lack_commits_of_site(Plan& plan, Lsn leader_end) {
  const auto& term = plan.cluster->term;
  if (!term.own_history) return false;
  if (leader_end > plan.node->last_lsn())
    return plan.say(
        "not taking the lock: this node lacks {} bytes of WAL that perhaps only other members "
        "have. If none of them comes back, let this node lead: `spiloctl failover --candidate {}`",
        to_int(leader_end) - to_int(plan.node->last_lsn()),
        plan.id.node.str());
  // A member that has restored the other site's timeline can be ahead, and still lack these
  // commits. The member has all of them if that timeline began at the end of this cluster's log.
  const bool compares = plan.standby != nullptr && !plan.standby->host.empty();
  if (!compares || plan.node->timeline <= term.timeline || plan.has_left_timeline_after(leader_end))
    return false;
  return plan.say(
      "not taking the lock: this node is on the timeline of the other site, which may lack "
      "commits of other members. If none of them comes back, let this node lead: `spiloctl "
      "failover --candidate {}`",
      plan.id.node.str());
}

bool exceeds_maximum_lag(Plan& plan, Lsn leader_end) {
  const auto last = to_int(leader_end);
  // A query or a delay can hold up the replay of our own log for hours. A promotion ends both.
  const auto end = to_int(plan.node->end_of_wal_files());
  const bool too_far =
      last > end && static_cast<std::int64_t>(last - end) > plan.config.maximum_lag_on_failover;
  // A synchronous standby may lead in spite of its lag, because commits that it lacks were never
  // acknowledged. With quorum commit, the race later asks the other voters, which shows whether
  // this node has every acknowledged commit.
  const bool votes_decide = plan.synchronous && plan.cluster->sync.quorum > 0;
  if (!too_far || votes_decide || plan.confirmed_every_commit()) return false;
  return plan.say(
      "not taking the lock: {} bytes behind the last leader, maximum_lag_on_failover is {}. If no "
      "member with newer data comes back, let this node lead: `spiloctl failover --candidate {}`",
      last - end,
      plan.config.maximum_lag_on_failover,
      plan.id.node.str());
}

}  // namespace

void note_newer_sync(Plan& plan, const PeerStatus& peer) {
  if (!plan.synchronous || !is_newer(peer.sync_read, plan.cluster->sync.version) ||
      !is_newer(peer.sync_read, plan.mem.newer_sync))
    return;
  plan.mem.newer_sync = peer.sync_read;
  plan.mem.newer_sync_at = plan.now;
}

bool doubts_sync(Plan& plan) {
  if (!plan.synchronous || !is_newer(plan.mem.newer_sync, plan.cluster->sync.version)) return false;
  plan.read_store();
  // Only a read that began after the member's answer shows that the store has gone back.
  if (plan.cluster->read_started <= plan.mem.newer_sync_at)
    return plan.say("reading the store again: another member has read newer data from it");
  plan.mem.newer_sync = plan.mem.restored_config = dcs::Version{};
  plan.mem.restored_leader = plan.cluster->leader ? plan.cluster->leader->version : dcs::Version{};
  plan.mem.ttl_before_restore = Duration{};
  plan.mem.restored_at = plan.now;
  return plan.say(
      "not taking the lock: the store was restored from a backup, because another member has read "
      "newer data from it. Let that member reach the store, or choose a leader: `spiloctl failover "
      "--candidate NAME`");
}

bool missed_demotion(Plan& plan, const PeerStatus& peer) {
  // In a restored store, the version of `config` does not show how old its content is: this node
  // may have written its own configuration back. An emptied store has no such version.
  const bool forgotten = plan.restored || plan.cluster->config_version == dcs::Version{};
  const auto own = forgotten ? plan.mem.remembered.config : plan.cluster->config_version;
  if (plan.standby != nullptr || !is_newer(peer.standby_read, own)) return false;
  if (!plan.restored && plan.config.standby_cluster) return false;
  return plan.say(
      "not taking the lock: {0} has read a newer configuration, in which this site follows another "
      "one. The store may have been restored or emptied. Let {0} reach the store. If no node leads "
      "then: `spiloctl failover --candidate {0}`. Only if this site is to have a primary: "
      "`spiloctl failover --candidate {1}`",
      peer.node.str(),
      plan.id.node.str());
}

bool missed_promotion(Plan& plan, const PeerStatus& peer) {
  // While the store has no configuration, each member of a standby cluster reports `standby_read`.
  // A Patroni node reports neither that nor `home`.
  if (plan.standby == nullptr || !plan.store_is_blank()) return false;
  if (plan.cluster->config_version != dcs::Version{} || peer.standby_read != dcs::Version{})
    return false;
  if (peer.home.empty() || peer.timeline <= plan.node->timeline) return false;
  return plan.say(
      "not taking the lock: the store has lost everything. {0} is on a newer timeline, and has no "
      "standby_cluster in its configuration, so this site may have been promoted. If {0} does not "
      "take the lock, choose a leader: `spiloctl failover --candidate NAME`",
      peer.node.str());
}

// A node that might lack acknowledged commits stays out of the race, unless an operator names it.
bool race_synchronous(Plan& plan) {
  if (!plan.unlocked || has_all_commits(plan, plan.id.node)) return false;
  if (plan.named_in_failover()) return false;
  const auto& sync = plan.cluster->sync;
  const bool had_all = sync.names(plan.id.node) || sync.leader == plan.id.node;
  if (had_all && plan.node->replays_own_log && !plan.node->replay_paused)
    return plan.say("not taking the lock: this server still replays its own WAL");
  return plan.say(
      "not taking the lock: this node may lack acknowledged commits, because {}.{} If no complete "
      "member comes back, and the last leader is certainly stopped, let this node lead: `spiloctl "
      "failover --candidate {}`",
      had_all ? std::string("its data have been replaced, or its WAL is incomplete")
              : fmt::format("it was no synchronous standby of {}", sync.leader.str()),
      advice_for_tagged_voter(plan),
      plan.id.node.str());
}

bool race_excluded(Plan& plan) {
  if (!plan.unlocked) return false;
  if (pause_forbids_election(plan)) return true;
  if (plan.id.tags.nofailover)
    return plan.say("following a different leader because I am not allowed to promote");
  if (stands_back(plan))
    return plan.say(
        "standing back after our promotion failed{}",
        plan.node->disk_low
            ? ". The disk is nearly full, and a promotion needs space for new WAL. Free some space"
            : "");
  if (has_doubtful_data(plan)) return true;
  const auto& own = plan.mem.own_history;
  if (own && !own->outside && yields_with_own_history(plan, *own, election_began(plan)))
    return true;
  return store_lacks_cluster(plan) || primary_may_lack_agent(plan);
}

// Waits for one ttl: a restored store may have forgotten a leader whose lease is still valid.
bool race_restored(Plan& plan) {
  if (!plan.unlocked || !plan.restored || plan.standby != nullptr) return false;
  const auto until = plan.mem.restored_at + plan.longest_lease();
  if (!plan.waits_until(until)) return false;
  return plan.say(
      "not taking the lock yet: the store was restored from a backup, and a leader that it has "
      "forgotten may have a lease for another {:.1f}s",
      in_seconds(until - plan.now));
}

// Waits for one ttl, so that members with newer data can write their member keys. A store that was
// emptied has lost these keys, and an agent that has started since does not know the members.
bool race_unknown(Plan& plan) {
  // The leader of a standby cluster accepts no writes, so it can take the lock immediately.
  if (plan.standby != nullptr) return false;
  if (!plan.unlocked || !plan.store_is_blank() || plan.mem.bootstrapped_here) return false;
  const auto until = plan.mem.unlocked_since + plan.longest_lease();
  if (!plan.waits_until(until)) return false;
  return plan.say(
      "not taking the lock yet: the store has no record of a leader, and members with more data "
      "than this node may report within {:.1f}s",
      in_seconds(until - plan.now));
}

// While no node leads, an empty node may restore a backup. The members of the last leader may have
// newer data, but start later, for example after a power loss. So this node first asks them all.
bool race_restored_data(Plan& plan) {
  if (!plan.unlocked || plan.mem.bootstrapped_here || plan.standby != nullptr) return false;
  if (!may_be_backup(plan) || plan.has_whole_log() || !failsafe_is_kept(plan)) return false;
  auto listed = listed_in_failsafe(plan);
  // `failsafe` has the addresses from the time of the last leader. A container that has been
  // started again since can have another one, which its member key shows.
  for (auto& member : listed)
    if (const auto known = plan.f.known_members.find(member.name);
        known != plan.f.known_members.end() && !known->second.api_url.empty())
      member.api_url = known->second.api_url;
  const auto probes = probe_now(plan, listed);
  for (const auto& member : listed) {
    const bool heard = std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
      return peer->node == member.name &&
             (peer->no_data || (peer->answered && told_its_data(*peer)));
    });
    if (!heard)
      return plan.say(
          "not taking the lock: the data of this node may be from a backup, and {} may have newer "
          "data, but has not reported its WAL position. If that member is gone for good, let this "
          "node lead: `spiloctl failover --candidate {}`",
          member.name.str(),
          plan.id.node.str());
  }
  return false;
}

// After a power loss an old primary might come back first. If it led, the cluster would continue
// without the newest data. So it first asks every member that might have newer data.
bool race_missing(Plan& plan) {
  if (!plan.unlocked || !plan.store_is_blank() || plan.mem.bootstrapped_here ||
      plan.id.plant.no_loss_check)
    return false;
  // A standby cluster may have been promoted while this node was away, but only if it had a leader
  // under this `scope`. Otherwise the remembered members belong to the source of the data.
  if (plan.standby != nullptr && plan.mem.remembered.newest_grant == 0) return false;
  const auto missing = members_to_hear(plan, round_began(plan));
  if (missing.empty()) return false;
  plan.wake_at(round_began(plan) + round_of(plan));
  return plan.say(
      "not taking the lock: the store has lost everything, or `scope` has changed here. {} may "
      "have newer data than this node, but did not report a WAL position. Check that each member "
      "runs, is reachable, and has the same `scope`, `namespace` and store. If a member is gone "
      "for good, let this node lead: `spiloctl failover --candidate {}`",
      missing,
      plan.id.node.str());
}

bool race_behind(Plan& plan) {
  if (!plan.unlocked) return false;
  if (plan.is_given_up(plan.id.node, plan.node->timeline, plan.node->last_lsn()))
    return plan.say(
        "not taking the lock: this cluster has given up the WAL of this node, and has followed the "
        "external server since. If no other member comes back, let this node lead: `spiloctl "
        "failover --candidate {}`",
        plan.id.node.str());
  if (member_repeats_promotion(plan)) return true;
  if (is_outdated_backup(plan) || plan.branched_early())
    return plan.say(
        "not taking the lock: the data of this node are from a backup, and lack WAL of the last "
        "leader. If no member with newer data comes back, let this node lead: `spiloctl failover "
        "--candidate {}`",
        plan.id.node.str());
  if (plan.timeline_too_old())
    return plan.say(
        "not taking the lock: our timeline {} is older than the cluster's {}. If no member with "
        "newer data comes back, let this node lead: `spiloctl failover --candidate {}`",
        to_int(plan.node->timeline),
        to_int(plan.cluster_timeline()),
        plan.id.node.str());
  const auto& term = plan.cluster->term;
  // A leader that leads on failsafe promises can't write `status`, and tells its position itself.
  const auto told = std::max(plan.cluster->status.optime, plan.mem.optime_heard);
  const auto leader_end = std::max(told, term.released ? term.end : Lsn{});
  return leaves_lock_to_whole_log(plan, leader_end) || may_lack_commits_of_site(plan, leader_end) ||
         exceeds_maximum_lag(plan, leader_end);
}

}  // namespace spilo::ha
