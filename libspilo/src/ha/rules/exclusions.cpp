// The rule for nodes that never take the lock by themselves.
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

bool pause_forbids_election(Plan& plan) {
  if (plan.paused && plan.request.candidate != plan.id.node) {
    // The store can have a request that no longer applies: see request_in_force().
    const auto& stored = plan.cluster->failover;
    if (stored.candidate == plan.id.node && !stored.led_by.empty())
      return plan.advise(
          "paused: the failover request applies only if {0} leads again, because it was made while "
          "{0} held the lock. If the PostgreSQL of {0} certainly does not run, repeat the request: "
          "`spiloctl failover --candidate {1}`",
          stored.led_by.str(),
          plan.id.node.str());
    return plan.advise(
        "paused: no node takes the lock automatically. If the last leader's PostgreSQL certainly "
        "does not run, choose a leader: `spiloctl failover --candidate NAME`");
  }
  if (!store::store_is_blank(plan) || plan.cluster->config || !store::paused_when_last_seen(plan))
    return false;
  return plan.advise(
      "the store has lost everything, and the cluster was paused when last seen, so no node "
      "takes the lock automatically. To choose a leader: `spiloctl failover --candidate NAME`");
}

// Whether this node has created the cluster, and its claim on `initialize` is still valid.
bool has_claim_of_creator(const Situation& s) {
  return s.mem.bootstrapped_here && s.f.session == s.mem.claim_session;
}

// Members alone do not count: they may all be standbys of a primary that has no agent yet.
bool remembers_a_leader(const Situation& s) {
  const auto& memory = s.mem.remembered;
  return memory.newest_grant != 0 || (s.mem.shared_history && !memory.members.empty());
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
  const bool known = led_before || plan.cluster_is_recorded();
  // If this node remembers the cluster, misses_members() asks every other member of it.
  if (known || (!initialize && store::store_is_blank(plan) && remembers_a_leader(plan)))
    return false;
  return plan.advise(
      "waiting: the store does not know this cluster (initialize is {}), and this server is a "
      "replica. A running primary writes the keys again by itself. If there is none, choose a "
      "leader: `spiloctl failover --candidate NAME`",
      initialize ? "claimed by a node that creates one" : "missing");
}

// A former primary writes `initialize`, too. So if a member is on an older timeline, this key does
// not show that the primary of our timeline has an agent.
bool primary_may_lack_agent(Plan& plan) {
  if (!store::store_is_blank(plan) || plan.standby != nullptr) return false;
  if (remembers_a_leader(plan) || has_claim_of_creator(plan) || plan.mem.had_primary_data)
    return false;
  for (const auto& [name, peer] : plan.f.peers)
    if (peer.timeline != TimelineId{} && peer.timeline < plan.node->timeline)
      return plan.advise(
          "not taking the lock: the primary of timeline {} may run without an agent, and {} is on "
          "an older timeline. Start the agent of that primary. If that primary no longer exists, "
          "choose a leader: `spiloctl failover --candidate NAME`",
          to_int(plan.node->timeline),
          name.str());
  return false;
}

}  // namespace

bool race_excluded(Plan& plan) {
  if (!plan.unlocked) return false;
  if (pause_forbids_election(plan)) return true;
  if (!is_eligible(plan.id.tags))
    return plan.decline("following a different leader because I am not allowed to promote");
  if (stands_back(plan))
    return plan.decline(
        "standing back after our promotion failed{}",
        plan.node->disk_low
            ? ". The disk is nearly full, and a promotion needs space for new WAL. " +
                  duties::how_to_free_space(plan)
            : "");
  if (plan.heeds(data::judge(Doubt::other_data, plan))) return true;
  const auto& own = plan.mem.own_history;
  // The rule race-behind excludes a recovered backup, and names that cause.
  if (own && !own->outside && !data::is_outdated_backup(plan))
    return plan.advise(
        "not taking the lock: {}. To continue with the data of this node: `spiloctl failover "
        "--candidate {}`",
        own->what,
        plan.id.node.str());
  return store_lacks_cluster(plan) || primary_may_lack_agent(plan);
}

}  // namespace spilo::ha::rules
