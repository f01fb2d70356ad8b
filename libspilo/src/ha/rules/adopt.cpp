// The rule for a primary that runs without a lock and without a lease. It may be the last leader's
// server, a copy of that server, or a replica that a person has promoted.
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// During a pause no server is stopped. So a primary that the new store does not know continues. It
// takes the lock once all members have reported that they have no newer data, or if an operator
// names it. The lock then brings the last configuration into the store, and with it the pause.
bool adopt_paused(Plan& plan) {
  const auto since = round_began(plan);
  plan.wake_at(since + round_of(plan));
  const bool named = plan.named_in_failover();
  const auto probes = probe(plan, other_members(plan), since);
  for (const auto* peer : probes.answers)
    if (runs_as_primary(*peer))
      return plan.alert(
          "paused when last seen: PostgreSQL continues as a primary without the lock, because {} "
          "runs as a primary, too. Stop one of the two",
          peer->node.str());
  if (probes.waiting_for.empty() && (named || !data::others_may_have_more(plan, since))) {
    request_grant(plan, Adopted::paused);
    return plan.say("taking the lock for the primary that runs here, paused when last seen");
  }
  const auto missing = data::members_to_hear(plan, since);
  return plan.advise(
      "paused when last seen: PostgreSQL continues as a primary without the lock, until all other "
      "members have reported to this store that they have no newer data{}. If one of them is gone "
      "for good: `spiloctl failover --candidate {}`",
      missing.empty() ? "" : " (no report from " + missing + ")",
      plan.id.node.str());
}

// Whether the last grant of the lock has the address of this node's server, or no address.
bool has_granted_address(const Situation& s) {
  const auto& address = s.cluster->term.conn_url;
  return address.empty() || address == conn_url(s.id, s.f);
}

// Whether this primary is probably not the server that has led. A copy of the leader's files has no
// valid note of that server, so `never_led` is false there. Then the address decides.
bool is_new_server(const Situation& s) {
  return s.node->never_led || (s.node->remembered.led_server.empty() && !has_granted_address(s));
}

// Returns true if this primary must leave the free lock to another node that has led in this pause.
// A person may have promoted this server beside that leader, or restored it from a backup. The
// leader's server can still run after its lock has expired.
bool leaves_lock_to_paused(Plan& plan) {
  const auto& grant = plan.cluster->term;
  // If the grant has our address, the last leader was only renamed.
  if (grant.holder.empty() || grant.holder == plan.id.node || has_granted_address(plan))
    return false;
  if (plan.heeds(writers::judge(Danger::outlived, plan))) {
    writers::note_writer_beside(plan, plan.memory);
    return true;
  }
  if (plan.heeds(writers::judge(Danger::unanswered, plan))) return true;
  if (plan.named_in_failover()) return false;
  const auto probes = probe(plan, other_members(plan), round_began(plan));
  if (!probes.waiting_for.empty())
    return plan.say("asking {} before taking the lock", probes.waiting_for.str());
  // If that leader has run beside this server without the lock, the store lacks its last position.
  const auto beside = plan.mem.led_beside_at;
  // A leader whose agent was stopped has not recorded that position either, but a replica shows it.
  const auto has_other_commits = [&](const PeerStatus* peer) {
    return runs_as_primary(*peer) ||
           (peer->timeline >= plan.cluster->newest_timeline() &&
            is_past_timeline_end(plan.node->history, {peer->timeline, peer->lsn}));
  };
  const bool unrivalled = (beside == TimePoint{} || beside < plan.mem.unlocked_since) &&
                          std::ranges::none_of(probes.answers, has_other_commits);
  if (unrivalled && data::continues_last_leader(plan)) return false;
  return plan.advise(
      "not taking the lock: this primary may lack commits of {}, the last leader, or of another "
      "primary. To keep them instead of this server's own commits, stop this PostgreSQL. To give "
      "them up, run `spiloctl failover --candidate {}`",
      grant.holder.str(),
      plan.id.node.str());
}

// Decides for a primary in a store that has no grant. If this returns false, the caller decides.
bool adopt_without_grant(Plan& plan) {
  const auto probes = probe(plan, other_members(plan), plan.mem.started_at);
  for (const auto* peer : probes.answers)
    if (runs_as_primary(*peer)) {
      plan.kill("another primary runs");
      return plan.say("ending PostgreSQL: {} runs as a primary too", peer->node.str());
    }
  if (!probes.waiting_for.empty())
    return plan.say("asking {} before taking the lock", probes.waiting_for.str());
  // All members must first report to this store. This server may be an old primary that was started
  // by hand or at boot, and a member may have newer data. The members may also still use another
  // store or `scope`, and elect a leader there.
  if (!data::others_may_have_more(plan, plan.mem.started_at)) {
    request_grant(plan, Adopted::new_store);
    return plan.say("taking the lock for the primary that runs here already");
  }
  // The lease of the agent's previous run still protects this server.
  if (!plan.waits_until(plan.f.guard_deadline - times::orderly_stop(plan.t.ttl))) return false;
  // A member whose server was still starting has not told its position.
  ask_again(plan, NodeName(), times::observe_changes);
  return plan.advise(
      "not taking the lock: the store does not know this cluster, and a member has not "
      "reported, or has newer data. Check `scope`, `namespace` and the store's address");
}

// Whether this primary has the data with which this node has led under the last grant.
bool has_data_of_own_grant(const Situation& s) {
  const auto& status = s.cluster->status;
  const bool led_in_pause = status.paused == s.id.node;
  // During a pause a person may have restarted the leader's server, and the others have waited.
  // A server at another address may be a clone of a leader that is cut off.
  const bool has_led = !is_new_server(s) || (led_in_pause && has_granted_address(s));
  // The recovery of a backup begins a new timeline. A position on that timeline does not show that
  // this server has the last leader's WAL. During a pause the operator has chosen these data.
  const bool recovered = (data::may_be_backup(s) || data::is_outdated_backup(s)) && !led_in_pause &&
                         s.node->timeline > std::max(s.cluster->newest_timeline(), TimelineId{1});
  return s.node->last_lsn() >= status.optime && !data::timeline_too_old(s) && has_led && !recovered;
}

}  // namespace

// Takes the lock for a primary that the agent finds without one at its start, or stops that server.
// Either its lease has expired, or the store does not know the cluster yet.
bool adopt_primary(Plan& plan) {
  if (!plan.unlocked || !plan.writable || plan.mem.was_primary || plan.f.task) return false;
  if (server::role_is_assumed(plan)) return false;
  if (plan.mem.bootstrapped_here) {
    request_grant(plan, Adopted::created);
    return plan.say("initialized a new cluster, taking the lock");
  }
  const bool foreign_claim = plan.cluster->initialize && !plan.cluster_is_recorded();
  if (foreign_claim) return plan.say("waiting: another node is creating the cluster");
  if (!plan.cluster->initialize && is_valid(plan.node->system_id))
    return write_system_id(plan, "the primary that runs here already");
  if (plan.paused) {
    // While the cluster is paused, a primary on an old timeline keeps running. But it must not take
    // the lock, because the cluster has continued on a newer timeline.
    if (data::on_old_timeline(plan))
      return plan.alert(
          "paused: PostgreSQL continues as a primary without the lock, because its timeline {} is "
          "older than the cluster's {}. If another server runs as a primary, too, stop one of the "
          "two",
          to_int(plan.node->timeline),
          to_int(data::cluster_timeline(plan)));
    if (leaves_lock_to_paused(plan)) return true;
    request_grant(plan, Adopted::paused);
    return plan.say("taking the lock for the primary that runs here, paused");
  }
  if (store::was_paused(plan)) return adopt_paused(plan);
  const auto& term = plan.cluster->term;
  if (!term.has_grant() && !data::timeline_too_old(plan) && adopt_without_grant(plan)) return true;
  // If the last grant was ours, no other node has led since, so this server should have the newest
  // data. Once its WAL position confirms this, take the lock again instead of stopping the server.
  const auto patience = plan.mem.started_at + plan.t.retry_timeout;
  const bool in_time = plan.now < patience || plan.busy(InFlight::acquire);
  if (term.holder == plan.id.node && !term.released && !term.follows_outside && in_time) {
    plan.wake_at(patience);
    if (!plan.node->accepts_writes())
      return plan.say("waiting for PostgreSQL's WAL position before taking the lock again");
    if (has_data_of_own_grant(plan)) {
      request_grant(plan, Adopted::last_grant);
      return plan.say("taking the lock for the primary that runs here; no other node has held it");
    }
  }
  stop_or_kill(plan, "it runs as a primary without the lock");
  return plan.say(
      "stopping PostgreSQL: it ran as a primary without the lock, and comes back as a replica");
}

}  // namespace spilo::ha::rules
