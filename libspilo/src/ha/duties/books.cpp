// Keeps the leader's keys up to date.
#include "duties/duties.hpp"
#include "model/keys.hpp"

namespace spilo::ha::duties {
namespace {

void keep_history(Plan& plan) {
  const auto& lines = plan.node->history;
  const auto& known = plan.cluster->history;
  const auto store = [&](const std::vector<HistoryLine>& history) {
    plan.emit_once(InFlight::history,
                   WriteKey{.kind = InFlight::history,
                            .key = keys::history,
                            .value = codec::dump_history(history),
                            .fence = plan.cluster->leader});
  };
  // This cluster has never had a promotion, so a stored history is from another cluster.
  if (plan.node->timeline == TimelineId{1} && known && !known->empty()) return store({});
  if (plan.node->timeline <= TimelineId{1} || lines.empty()) return;
  const bool is_known = known && !known->empty() &&
                        known->back().timeline == lines.back().timeline &&
                        known->back().switch_lsn == lines.back().switch_lsn;
  // If no standby got the last leader's WAL, this node has left the old timeline at the same place.
  const auto* promotion = plan.last_task(TaskKind::promote);
  const bool replaces = is_known && promotion != nullptr && !promotion->failure &&
                        !plan.leads_standby && known->back().new_leader != plan.id.node.str();
  if (is_known && !replaces) return;
  auto next = lines;
  for (auto& line : next) {
    for (const auto& old : known ? *known : std::vector<HistoryLine>{}) {
      if (old.timeline != line.timeline || old.switch_lsn != line.switch_lsn) continue;
      line.timestamp = old.timestamp;
      line.new_leader = old.new_leader;
    }
  }
  if (!plan.leads_standby) next.back().new_leader = plan.id.node.str();
  if (next.back().timestamp.empty() || replaces)
    next.back().timestamp = codec::dump_wall_time(plan.f.wall);
  const auto most = static_cast<std::size_t>(std::max(plan.config.max_timelines_history, 0));
  if (most > 0 && next.size() > most)
    next.erase(next.begin(), next.end() - static_cast<std::ptrdiff_t>(most));
  store(next);
}

// Whether the agent of a member without a key in the store answers. An agent that does not answer
// could give no promise, either.
bool lacks_only_store(Plan& plan, const NodeName& name, const std::string& api_url) {
  Member member;
  member.name = name;
  member.api_url = api_url;
  const auto probes = probe(plan, {&member}, plan.now - plan.t.ttl);
  return probes.answers.empty() || probes.has_answer_of(name);
}

void keep_failsafe(Plan& plan) {
  // If the store has no configuration yet, wait until this node has written one. That configuration
  // might switch failsafe mode off.
  if (!plan.cluster->config && !plan.id.bootstrap_dcs.is_null()) return;
  // If failsafe mode is off, write an empty list. An old list would lack every node that joins
  // later, and so exclude these nodes from leading. If an earlier write got no answer, write again.
  // This changes the key's version, so the earlier write can't take effect later.
  const bool in_doubt = !plan.mem.failsafe_offered.empty();
  std::map<NodeName, std::string> members;
  if (plan.config.failsafe_mode) {
    for (const auto& member : plan.cluster->members)
      if (!member.api_url.empty() && !member.imported()) members[member.name] = member.api_url;
    members[plan.id.node] = plan.id.api_url;
    // Two kinds of members stay in the list although their keys have expired. Otherwise they could
    // not lead if this node fails. One is a synchronous standby, even while it is disconnected. The
    // other is a member that has lost only the store, or has not written its key yet after an
    // outage of the store.
    const auto& sync = plan.cluster->sync;
    const bool synchronous = plan.synchronous && sync.leader == plan.id.node;
    // `sync` ignores case, so it also matches the old name of a standby renamed from n2 to N2.
    const auto is_absent_standby = [&, present = members](const NodeName& name) {
      return synchronous && sync.names(name) && entry_of(present, name) == present.end();
    };
    if (plan.cluster->failsafe)
      for (const auto& [name, api_url] : *plan.cluster->failsafe)
        if (!members.contains(name) &&
            (is_absent_standby(name) || lacks_only_store(plan, name, api_url)))
          members.emplace(name, api_url);
  } else if (!plan.cluster->failsafe && !in_doubt) {
    return;
  }
  if (!plan.may_send(InFlight::failsafe_key)) return;
  if (plan.cluster->failsafe == members && !in_doubt) return;
  // While the store does not answer, a leader can stay a primary on the promises of all members in
  // the list. Do not change the list as long as such promises outlast the lease, because a new
  // member has promised nothing.
  if (plan.mem.failsafe_until > plan.f.session_valid_until) return;
  write(plan,
        InFlight::failsafe_key,
        keys::failsafe,
        codec::dump_failsafe(members),
        plan.cluster->failsafe_version);
  lease::note_offered_list(plan, plan.memory, std::move(members));
}

// Deletes a request if this node is the candidate, and lags too much or did not get the lock in
// time. While an attempt to take the lock is on its way, the request must stay: the store grants
// the lock only if the request is unchanged.
void withdraw_request(Plan& plan) {
  if (plan.withdraws_request && !plan.expects(InFlight::acquire))
    write(plan, InFlight::failover, keys::failover, "{}", plan.cluster->failover.version);
}

void keep_initialize(Plan& plan) {
  const auto& cluster = *plan.cluster;
  if (!is_valid(plan.node->system_id)) return;
  if (plan.cluster_is_recorded()) {
    lease::end_creation(plan.memory);
    return;
  }
  const auto system_id = plan.node->system_id.str();
  write(plan, InFlight::initialize, keys::initialize, system_id, cluster.initialize_version);
}

void tell_losses(Plan& plan) {
  if (!plan.mem.own_history || !plan.leader_other || !plan.may_write_again()) return;
  const auto losses = data::losses_before_leader(plan);
  if (losses == plan.cluster->losses) return;
  plan.emit_once(InFlight::history,
                 WriteKey{.kind = InFlight::history,
                          .key = keys::losses,
                          .value = codec::dump_losses(losses),
                          .fence = plan.cluster->leader});
}

// The member key of a revoked leader says "running" until its session expires. Commits would wait
// for that member to return: see standbys_return().
void erase_revoked_member(Plan& plan) {
  if (const auto* gone = writers::key_of_revoked_leader(plan))
    plan.emit_once(
        InFlight::revoke,
        EraseKey{
            .kind = InFlight::revoke, .key = keys::member(gone->name), .at = gone->key_version});
}

void tell_circle(Plan& plan) {
  const bool opens =
      plan.leader_other && server::opens_circle(*plan.cluster, plan.id.node, plan.id.tags);
  if (opens && !plan.mem.circle_told)
    plan.emit(Warn{fmt::format(
        "The tags replicatefrom let members follow each other in a circle, in which no WAL would "
        "arrive. So this node follows the leader, and not {}. Correct the tags",
        plan.id.tags.replicatefrom.str())});
  owned(plan.memory).circle_told = opens;
}

}  // namespace

void keep_books(Plan& plan) {
  if (plan.cluster == nullptr || plan.node == nullptr || !plan.f.node_current()) return;
  keep_config(plan);
  remember_slots(plan);
  keep_slots(plan);
  withdraw_request(plan);
  sync::tell_restored(plan);
  tell_losses(plan);
  tell_circle(plan);
  if (!plan.lock_held || !plan.f.store_answers || !plan.may_write_again()) return;
  erase_revoked_member(plan);
  const bool pause_noted = note_pause(plan);
  if (is_transient(plan)) return;
  // Write `initialize` even while the leader's server hangs. Until this key has the system
  // identifier, it is only a claim, which vanishes with the session of the cluster's creator. The
  // store would then not know which cluster this is.
  keep_initialize(plan);
  if (!plan.node->accepts_writes() && !(plan.leads_standby && plan.node->running())) return;
  // A server that refuses the agent's login tells neither positions nor timelines, so `status` and
  // `history` stay as they are. The leader of a standby cluster that still replays its own log
  // tells older ones than before.
  if (plan.node->problem.empty() && !plan.node->replays_own_log) {
    if (!pause_noted) keep_status(plan);
    // Write `history`, which names this node as the leader, only after `status` has this node's
    // position. Otherwise the position of an earlier leader would seem to be ours: see
    // older_than_led().
    if (plan.mem.status_written.optime != Lsn{}) keep_history(plan);
  }
  keep_failsafe(plan);
  sync::keep_sync(plan);
  // Delete the switchover request that was settled when this node took the lock.
  const auto& request = plan.cluster->failover;
  if (request.requested() && request.version == plan.mem.served_request)
    write(plan, InFlight::failover, keys::failover, "{}", request.version);
}

}  // namespace spilo::ha::duties
