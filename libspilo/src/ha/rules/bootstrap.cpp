// Rules for an empty data directory, and for a cluster that does not exist yet.
#include <array>

#include "model/keys.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

bool empty(const Situation& s) {
  return s.node->data_dir == NodeView::DataDir::empty;
}

std::string last_failure(const Situation& s) {
  const auto& last = s.f.last_task;
  return last && last->failure ? ": " + last->failure->text() : "";
}

bool data_dir_unusable(Plan& plan) {
  if (plan.node->data_dir != NodeView::DataDir::unusable) return false;
  if (plan.lock_mine && plan.node->down() && !server::may_miss_server(plan))
    release(plan, Release::plain);
  return plan.alert("the data directory can't be used and is left alone: {}", plan.node->problem);
}

bool release_without_data(Plan& plan) {
  if (!empty(plan) || !plan.lock_mine || plan.mem.bootstrapped_here) return false;
  if (!plan.node->down()) {
    if (plan.paused) return false;
    plan.kill("its files are gone");
    return plan.say("ending PostgreSQL: its data directory was emptied while it ran");
  }
  release(plan, Release::plain);
  return plan.say("released leader key voluntarily as data dir empty and currently leader");
}

bool empty_while_paused(Plan& plan) {
  return empty(plan) && plan.paused && plan.say("running with empty data directory");
}

bool clone(Plan& plan) {
  if (!empty(plan) || !plan.leader_other) return false;
  const auto* leader = plan.leader_member();
  if (leader == nullptr || leader->conn_url.empty())
    return plan.say("waiting for {}, the leader, to publish its address",
                    plan.cluster->leader->holder.str());
  if (leader->role != "primary" && leader->role != "standby_leader" &&
      !server::answers_as_primary(plan, *leader))
    return plan.say("waiting for {}, the leader, to run as a primary", leader->name.str());
  if (plan.backing_off())
    return plan.say_as(
        server::outcome_of_attempts(plan), "waiting before copying again{}", last_failure(plan));
  const auto [source, asked] = server::copy_source(plan);
  if (!asked.empty())
    return plan.say("asking {} whether it has everything, before copying it", asked.str());
  plan.start(Task{.kind = TaskKind::clone,
                  .upstream = source,
                  .follow = !plan.id.tags.nostream,
                  .reason = "the data directory is empty"});
  return plan.say("trying to bootstrap from {} '{}'",
                  source.name == leader->name ? "leader" : "replica",
                  source.name.str());
}

// Applies the initial configuration now, so that the first start has the right parameters.
void configure_as_planned(Plan& plan) {
  if (plan.id.bootstrap_dcs.is_null()) return;
  if (auto config = parse_dynamic_config(plan.id.bootstrap_dcs))
    plan.emit(Configure{std::move(*config)});
}

bool store_shows_our_claim(const Situation& s) {
  const auto& cluster = *s.cluster;
  return cluster.initialize && cluster.initialize->empty() && !s.f.session.empty() &&
         cluster.initialize_session == s.f.session;
}

bool claim_is_ours(const Situation& s) {
  if (s.f.session.empty() || s.f.session != s.mem.claim_session) return false;
  // A read that began before the claim was written can't show it. Until the next read it is ours.
  return s.cluster->read_started < s.mem.claim_written_at || store_shows_our_claim(s);
}

void erase_claim(Plan& plan) {
  plan.emit_once(InFlight::initialize,
                 EraseKey{.kind = InFlight::initialize,
                          .key = keys::initialize,
                          .at = plan.cluster->initialize_version});
}

bool give_up_bootstrap(Plan& plan) {
  const auto& last = plan.f.last_task;
  if (!plan.mem.bootstrapped_here || plan.lock_mine) return false;
  if (!last || !last->failure || !creates_cluster(last->task)) return false;
  // Delete only our own claim. Another node's claim has the same empty value, but another session.
  // Only a read that began after our write shows that session.
  if (plan.cluster->read_started < plan.mem.claim_written_at)
    return plan.say(
        "creating the cluster failed; checking whether this node still holds the claim");
  if (claim_is_ours(plan)) {
    erase_claim(plan);
    return plan.say(
        "creating the cluster failed, releasing the claim so that another node can try: {}",
        last->failure->text());
  }
  lease::end_creation(plan.memory);
  return plan.say("creating the cluster failed: {}", last->failure->text());
}

// A standby cluster begins as a copy of the external server. No client can write to it, so the
// claim may expire during the copy. Then other nodes might copy the external server, too, and one
// of all these nodes becomes the leader.
bool bootstrap_standby(Plan& plan) {
  if (plan.standby == nullptr) return false;
  // An unfinished copy can't be started, and there is no leader from which it could be completed.
  const bool unfinished = plan.node->unfinished_first_copy && plan.node->down();
  const bool repeats = unfinished && plan.unlocked && store::store_is_blank(plan) && !plan.paused;
  if (!repeats && !(empty(plan) && plan.mem.bootstrapped_here)) return false;
  if (repeats && plan.backing_off())
    return plan.say_as(
        server::outcome_of_attempts(plan), "waiting before copying again{}", last_failure(plan));
  configure_as_planned(plan);
  const auto source = site::remote_of(*plan.standby);
  plan.start(Task{.kind = TaskKind::clone,
                  .upstream = source,
                  .reason = repeats ? "the first copy is not complete"
                                    : "this node won the race to create the cluster"});
  return plan.say("trying to bootstrap a new standby leader{}",
                  source.conn_url.empty() ? "" : " from " + source.name.str());
}

bool bootstrap(Plan& plan) {
  if (!empty(plan) || !plan.mem.bootstrapped_here) return false;
  if (!claim_is_ours(plan) || !plan.deadline || plan.now >= *plan.deadline) {
    lease::end_creation(plan.memory);
    return plan.say("our claim to create the cluster has expired");
  }
  if (!plan.f.guard_ready)
    return plan.say("not creating the cluster yet, the guard is not ready: {}",
                    plan.f.guard_problem);
  configure_as_planned(plan);
  Task task{.kind = TaskKind::bootstrap, .reason = "this node won the race to create the cluster"};
  task.sync_names = data::names_of_new_cluster(plan);
  plan.start(std::move(task));
  return plan.say("trying to bootstrap a new cluster");
}

// A running agent keeps the old configuration, so all agents must stop. At a demoted site,
// `bootstrap.dcs` may lack `standby_cluster`, and a new cluster would then get a primary.
std::string new_cluster_advice(const Situation& s) {
  const auto& cluster = *s.cluster;
  std::string text = "stop all agents, ";
  if (s.config.standby_cluster) text += "check that `bootstrap.dcs` has `standby_cluster`, ";
  if (!cluster.initialize && !cluster.term.has_grant() && cluster.status.optime == Lsn{})
    return text + "and then start the agents";

  return text + fmt::format(
                    "run `spiloctl remove {}`, and then start the agents. In containers, "
                    "run that command in one of them, and then restart them all",
                    s.id.scope.str());
}

bool claim_cluster(Plan& plan) {
  if (!empty(plan) || !plan.unlocked || plan.cluster->initialize) return false;
  if (!plan.id.can_bootstrap)
    return plan.say(
        "waiting for leader to bootstrap: this node's configuration has no bootstrap section");
  if (plan.id.tags.nofailover)
    return plan.say("waiting for leader to bootstrap: this node is tagged nofailover");
  if (plan.backing_off())
    return plan.say_as(server::outcome_of_attempts(plan),
                       "waiting before creating the cluster again{}",
                       last_failure(plan));
  if (plan.f.session.empty()) return plan.say("waiting for a session with the store");
  // A store that was emptied looks like a new one. So a node that has seen another member with data
  // does not create a second cluster.
  if (const auto* member = member_with_data(plan))
    return plan.advise(
        "not creating a cluster: the store does not know one, but {0} has data of one (role "
        "{1}). A running primary writes the keys again by itself. If there is none, choose a "
        "leader: `spiloctl failover --candidate NAME`. If {0} is gone for good and you want a "
        "new cluster, {2}",
        member->name.str(),
        member->role,
        new_cluster_advice(plan));
  // A new cluster would inherit the timelines and positions of the old one. A restored backup would
  // then look like an ordinary failover, and the old members would be rewound to it. A grant
  // without `config` does not block the creation: it may come from a creator that failed.
  const auto& cluster = *plan.cluster;
  const bool configured = cluster.config_version != dcs::Version{};
  if (cluster.status.optime != Lsn{} || (configured && cluster.term.has_grant()))
    return plan.advise(
        "not creating a cluster: the key `initialize` is missing, but the store has other keys of "
        "an earlier cluster. Start a node with that cluster's data. For a new cluster, {}",
        new_cluster_advice(plan));
  // The last configuration stays in force if the store loses it, and would replace `bootstrap.dcs`.
  if (!configured && cluster.config && cluster.config->document.is_object())
    return plan.advise(
        "not creating a cluster: the store was emptied, but this agent still has the configuration "
        "of the earlier cluster. Start a node with that cluster's data. For a new cluster, {}",
        new_cluster_advice(plan));
  if (plan.heeds(writers::judge_creator(plan))) return true;
  if (plan.mem.claim_failed_at != TimePoint{} && plan.waits_until(plan.mem.claim_failed_at + 200ms))
    return plan.ask("waiting before claiming the cluster again");
  // The claim is bound to our session, so that a creator that dies does not block the other nodes.
  plan.emit_once(InFlight::initialize,
                 WriteKey{.kind = InFlight::initialize,
                          .key = keys::initialize,
                          .value = "",
                          .at = dcs::Version{},
                          .session_bound = true});
  return plan.say("trying to win the race to create the cluster");
}

// Runs a configured program that needs no other member, for example to restore a backup.
bool copy_without_leader(Plan& plan) {
  if (!empty(plan) || !plan.unlocked) return false;
  if (!plan.id.copies_without_leader.value_or(plan.config.copies_without_leader)) return false;
  if (!plan.cluster_is_recorded()) return false;
  // An emptied store does not tell which timelines in the archive are this cluster's. The copy
  // could follow that of a cancelled creation, and would then win the election against members that
  // have more commits.
  if (store::store_is_blank(plan) && member_with_data(plan) != nullptr) return false;
  if (plan.backing_off())
    return plan.say_as(
        server::outcome_of_attempts(plan), "waiting before copying again{}", last_failure(plan));
  plan.start(Task{.kind = TaskKind::clone, .reason = "the data directory is empty"});
  return plan.say("trying to bootstrap (without leader)");
}

bool wait_for_leader(Plan& plan) {
  if (!empty(plan)) return false;
  const auto& cluster = *plan.cluster;
  const bool exists = cluster.initialize && !cluster.initialize->empty();
  std::string detail = exists ? ": the cluster exists, but no node leads it now" : "";
  const bool lacks_data = std::ranges::none_of(cluster.members, [&](const Member& member) {
    return member.name != plan.id.node && has_data(member);
  });
  // The members with data may only start later than this node.
  const bool stuck = exists && lacks_data && election_is_overdue(plan);
  if (stuck) {
    if (const auto& last = cluster.term.holder; !last.empty() && last != plan.id.node)
      detail += fmt::format(". Check whether {}, the last leader, runs and reaches the store",
                            last.str());
    detail += ". If no node has the cluster's data, " + new_cluster_advice(plan);
  }

  return plan.say_as(stuck ? Outcome::needs_operator : Outcome::routine,
                     "waiting for {} to bootstrap{}",
                     plan.standby != nullptr ? "standby_leader" : "leader",
                     detail);
}

bool claim_for_data(Plan& plan) {
  if (!plan.unlocked || plan.paused || !is_valid(plan.node->system_id)) return false;
  const bool ours = store_shows_our_claim(plan);
  if (!plan.is_primary()) {
    // The store was restored from a backup that was made while this node created the cluster. This
    // agent renews the session of its old claim, so the claim would never expire.
    if (!ours || plan.mem.bootstrapped_here || plan.f.task) return false;
    erase_claim(plan);
    return plan.say("deleting an old claim of this node: the cluster exists already");
  }
  // Write `initialize` only if it is absent or has our own claim. In the second case this node has
  // created the whole cluster, but its server went down before the node had the lock.
  if (plan.cluster->initialize && !ours) return false;
  lease::end_creation(plan.memory);
  return write_system_id(plan, "the data directory that exists here");
}

constexpr std::array bootstrap_table = {
    RuleEntry{"data-dir-unusable",
              "A data directory that can't be used is never touched.",
              data_dir_unusable},
    RuleEntry{
        "release-without-data", "A node without data releases the lock.", release_without_data},
    RuleEntry{"empty-while-paused", "Nothing is created while paused.", empty_while_paused},
    RuleEntry{"clone", "An empty node copies a running cluster.", clone},
    RuleEntry{"give-up-bootstrap",
              "If a node fails to create the cluster, it releases its claim, so that another node "
              "can try.",
              give_up_bootstrap},
    RuleEntry{"bootstrap-standby",
              "The winner of the race creates a standby cluster as a copy of the external server.",
              bootstrap_standby},
    RuleEntry{"bootstrap", "The winner of the race creates the cluster.", bootstrap},
    RuleEntry{
        "claim-cluster", "Empty nodes race to create the cluster.", claim_cluster, Logged::each},
    RuleEntry{"copy-without-leader",
              "An empty node does not wait for a leader if its configured copy method needs none.",
              copy_without_leader},
    RuleEntry{
        "wait-for-leader", "An empty node waits for a leader that it can copy.", wait_for_leader},
    RuleEntry{"claim-for-data",
              "If the store does not know the cluster, a node with a primary's data claims it for "
              "these data.",
              claim_for_data,
              Logged::each},
};

}  // namespace

bool write_system_id(Plan& plan, std::string_view data) {
  // The identifier lets the replicas race. They wait for this node only if its key reports data.
  const auto* key = plan.cluster->member(plan.id.node);
  if (key == nullptr || key->role == "uninitialized")
    return plan.say("not claiming the cluster yet: waiting {}",
                    plan.f.session.empty() ? "for a session with the store"
                                           : "until the store has this node's member key");
  plan.emit_once(InFlight::initialize,
                 WriteKey{.kind = InFlight::initialize,
                          .key = keys::initialize,
                          .value = plan.node->system_id.str(),
                          .at = plan.cluster->initialize_version});
  return plan.say("claiming the cluster for {}", data);
}

std::span<const RuleEntry> bootstrap_rules() noexcept {
  return bootstrap_table;
}

}  // namespace spilo::ha::rules
