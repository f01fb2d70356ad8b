#include "sim_swarm.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <tuple>

#include "model/keys.hpp"
#include "nemesis.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::testing {
namespace {

using std::chrono::seconds;

// Gives the first node a database that has run without agents, and lets this node lead. The database
// may have been restored from a backup before. Some of the other nodes have copies of it.
void adopt_database(Simulation& cluster) {
  auto& world = cluster.world();
  auto& first = cluster.server(0);
  first.install(SystemId("7000000000000000001"));
  for (auto restores = world.rng().below(3); restores > 0; --restores) first.recover_backup();
  for (std::size_t host = 1; host < cluster.size(); ++host)
    if (world.rng().chance(500)) cluster.server(host).install_copy_of(first);
  cluster.start_agent(0);
  world.run_until([&] { return first.writable() && cluster.leader(); }, seconds(120));
  if (!first.writable()) world.violation("liveness: the first node does not adopt its database");
}

// All faults are over. So a node may wait for a member only because that member lacks usable data.
void check_reasons(Simulation& cluster) {
  for (std::size_t host = 0; host < cluster.size(); ++host)
    if (!cluster.agent_runs(host) || cluster.server(host).data().torn) return;
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    const auto summary = cluster.board(host).get()->summary;
    const auto says = [&](const char* words) { return summary.contains(words); };
    if (says("has not reported its WAL position") && !says("its data directory"))
      cluster.world().violation(
          fmt::format("liveness: all agents run, but {} says: {}", cluster.name(host), summary));
  }
}

// Does what the documentation advises if the store was emptied and no node becomes the primary:
// requests a failover to the node with the most data.
void name_a_leader(Simulation& cluster) {
  std::size_t best = 0;
  const auto rank = [&](std::size_t host) {
    const auto& data = cluster.server(host).data();
    return std::tuple(data.initialized && !data.torn, data.timeline(), data.end());
  };
  for (std::size_t host = 1; host < cluster.size(); ++host)
    if (rank(host) > rank(best)) best = host;
  if (!std::get<0>(rank(best)))
    return cluster.world().violation("last copy: no server has usable data any more");
  cluster.world().trace("OPERATOR", fmt::format("names {} to lead", cluster.name(best)));
  cluster.request_switchover("", cluster.name(best));
}

// After the store was emptied, a node might have created a new cluster. Agents with data of the old
// cluster then report this and end, and an operator has to empty their data directories.
void cure_foreign_data(Simulation& cluster) {
  const auto key = cluster.dcs().peek(cluster.scope(), keys::initialize);
  if (!key || !is_valid(SystemId(key->value))) return;
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    auto& server = cluster.server(host);
    if (!server.data().initialized || server.data().system_id.str() == key->value) continue;
    cluster.world().trace("OPERATOR", fmt::format("empties {}", cluster.name(host)));
    server.lose_data();
  }
}

// After a loss of the store, a member can have commits that the leader lacks. The member keeps them
// until an operator decides. This operator discards them and lets the member copy the leader's
// data. A member that wrongly reports such commits is not helped, so that the run fails and shows
// the mistake.
void give_up_own_histories(Simulation& cluster) {
  const auto leader = cluster.leader();
  if (!leader) return;
  const auto view = parse_cluster(cluster.dcs().snapshot(cluster.scope()), TimePoint{});
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    const auto* member = view.member(NodeName(cluster.name(host)));
    if (host == *leader || member == nullptr || member->own_history.empty()) continue;
    if (!cluster.server(host).may_be_newer_than(cluster.server(*leader), view.losses)) continue;
    cluster.world().trace("OPERATOR", fmt::format("gives up the data of {}", cluster.name(host)));
    ha::OperatorRequest copy;
    copy.kind = ha::OperatorRequest::Kind::reinitialize;
    copy.force = true;
    cluster.ask(host, copy);
  }
}

void resume(Simulation& cluster) {
  if (cluster.configure("pause", json::Value())) cluster.world().trace("OPERATOR", "resumes");
  // If no member has complete data, for example after an interrupted rewind, the members can only
  // copy them from the external server. So the cluster has to remain a standby cluster for now.
  bool has_data = false;
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    const auto& data = cluster.server(host).data();
    has_data = has_data || (data.initialized && !data.torn);
  }
  if (has_data && cluster.configure("standby_cluster", json::Value()))
    cluster.world().trace("OPERATOR", "gives the cluster a primary of its own");
}

// Gives the command that a member names if it refuses the configuration of a restored store. Returns
// true if a member has named it.
bool write_config_back(Simulation& cluster) {
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    const auto view = parse_cluster(cluster.dcs().snapshot(cluster.scope()), TimePoint{});
    const auto* member = view.member(NodeName(cluster.name(host)));
    if (member == nullptr || !member->configuration_problem.contains("--replace")) continue;
    cluster.world().trace("OPERATOR", "writes the configuration of " + cluster.name(host));
    const auto saved = cluster.server(host).kept_config();
    for (const char* key : {"standby_cluster",
                            "synchronous_mode",
                            "synchronous_mode_strict",
                            "synchronous_node_count"})
      cluster.configure(key, saved.find(key) != nullptr ? *saved.find(key) : json::Value());
    return true;
  }
  return false;
}

bool recover(Simulation& cluster, Duration limit) {
  const auto end = cluster.world().now() + limit;
  while (cluster.world().now() < end && cluster.world().violations().empty()) {
    resume(cluster);
    const bool healthy = cluster.run_until_healthy(seconds(5));
    if (write_config_back(cluster))
      cluster.world().run_for(seconds(5));  // the members read it before the next command
    else if (healthy)
      return true;
    cure_foreign_data(cluster);
  }
  return false;
}

// After all faults have ended, the cluster must get one leader, with all other members as its
// streaming replicas. This state must last.
void expect_recovery(Simulation& cluster, const SwarmPlan& plan, SwarmReport& report) {
  auto& world = cluster.world();
  const auto healed = world.now();
  const auto ttl = plan.cluster.timing.ttl * plan.cluster.ttl_factor_max;
  const auto limit = ttl * 4 + plan.linger_max + seconds(120);
  bool healthy = recover(cluster, limit);
  // A standby cluster can be told to have its own primary before it ever had a leader. Then the
  // store has no system identifier of the cluster, and an operator has to name the first leader.
  const auto initialize = cluster.dcs().peek(cluster.scope(), keys::initialize);
  const bool unknown = !initialize || !is_valid(SystemId(initialize->value));
  // If the last leader died while it was rewound to the external server, its data are unusable. The
  // others may lag by any amount, so they leave the choice to the operator.
  bool torn = false;
  for (std::size_t host = 0; host < cluster.size(); ++host)
    torn = torn || cluster.server(host).data().torn;
  const auto& truth = cluster.truth();
  const bool forgetful = truth.store_was_emptied || truth.store_was_set_back || truth.disk_was_lost;
  if (!healthy && (forgetful || (plan.cluster.standby && (unknown || torn))) &&
      world.violations().empty()) {
    check_reasons(cluster);
    name_a_leader(cluster);
    healthy = recover(cluster, limit);
    if (!healthy && world.violations().empty()) {
      give_up_own_histories(cluster);
      healthy = recover(cluster, limit);
    }
  }
  // An adopted database is new to the store, as after a loss of the store. If its first leader fails at
  // once, two histories can begin at the adopted data, and the members ask the operator to choose.
  if (!healthy && !forgetful && plan.adopted && world.violations().empty()) {
    give_up_own_histories(cluster);
    healthy = recover(cluster, limit);
  }
  report.recovery = world.now() - healed;
  if (!world.violations().empty()) return;
  if (!healthy) {
    world.violation(fmt::format("liveness: {:.0f}s after healing: {}",
                                in_seconds(world.now() - healed),
                                cluster.unhealthy()));
    return;
  }
  // Requests from the time of the faults might still be open. A leader first has to read a request
  // for a switchover, and might have to repeat a lost question to the candidate. An agent that was
  // told to stop first has to wait until its server has ended.
  world.run_for(std::max(plan.cluster.timing.loop_wait * 3, plan.cluster.timing.retry_timeout * 2));
  world.run_until(
      [&] {
        const auto view = parse_cluster(cluster.dcs().snapshot(cluster.scope()), TimePoint{});
        return (!view.failover.requested() && !cluster.agent_stops()) ||
               !world.violations().empty();
      },
      limit);
  cure_foreign_data(cluster);
  cluster.run_until_healthy(limit);
  const auto promotions = cluster.promotions();
  world.run_for(plan.cluster.timing.loop_wait * 10);
  if (!cluster.unhealthy().empty() && world.violations().empty())
    world.violation("liveness: healthy, and then again not: " + cluster.unhealthy());
  if (cluster.promotions() != promotions)
    world.violation("liveness: the primary changes although nothing is wrong");
}

void expect_switchover(Simulation& cluster, const SwarmPlan& plan) {
  auto& world = cluster.world();
  const auto leader = cluster.leader();
  if (!leader || cluster.size() < 2 || !world.violations().empty()) return;
  auto candidate = (*leader + 1) % cluster.size();
  if (!plan.cluster.synchronous_mode.empty()) {
    const auto standbys = cluster.sync_standbys();
    if (standbys.empty())
      return world.violation("liveness: all replicas stream, but none is a synchronous standby");
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (cluster.name(host) == standbys.front().str()) candidate = host;
  }
  world.trace(
      "OPERATOR",
      fmt::format("switchover from {} to {}", cluster.name(*leader), cluster.name(candidate)));
  cluster.commits().expect_all(cluster.server(*leader));
  cluster.request_switchover(cluster.name(*leader), cluster.name(candidate));
  const auto limit = plan.cluster.timing.ttl * plan.cluster.ttl_factor_max * 2 + seconds(30);
  world.run_until([&] { return cluster.leader() == candidate || !world.violations().empty(); },
                  limit);
  if (cluster.leader() != candidate && world.violations().empty())
    world.violation(fmt::format("liveness: the switchover to {} did not happen within {:.0f}s",
                                cluster.name(candidate),
                                in_seconds(limit)));
  if (!cluster.run_until_healthy(limit) && world.violations().empty())
    world.violation("liveness: not healthy after the switchover: " + cluster.unhealthy());
}

}  // namespace

SwarmReport report_of(Simulation& cluster, const std::function<void(SwarmReport&)>& schedule) {
  SwarmReport report;
  auto& world = cluster.world();
  try {
    schedule(report);
    report.violations = world.violations();
  } catch (const std::exception& failure) {
    report.violations = world.violations();
    report.violations.push_back(fmt::format("exception: {}", failure.what()));
  }
  report.last_lines.assign(world.last_lines().begin(), world.last_lines().end());
  report.hash = world.hash();
  report.steps = cluster.steps();
  report.promotions = cluster.promotions();
  report.rows = cluster.rows();
  report.acknowledged = cluster.commits().acknowledged_count() + cluster.commits().lost_count();
  report.lost = cluster.commits().lost_count();
  report.requests = cluster.requests().answered_count();
  for (std::size_t host = 0; host < cluster.size(); ++host)
    report.guard_fired += cluster.guard(host).fired();
  report.virtual_time = world.now() - TimePoint();
  return report;
}

SwarmReport run_swarm(const SwarmPlan& plan, std::function<void(std::string_view)> trace) {
  Simulation cluster(plan.cluster);
  auto& world = cluster.world();
  if (trace) world.trace_to(std::move(trace));
  return report_of(cluster, [&](SwarmReport& report) {
    cluster.dcs().linger(plan.linger_max);
    if (plan.adopted) adopt_database(cluster);
    cluster.start_all();
    Nemesis nemesis(cluster, plan);
    // Half of the runs have faults from the beginning. The others have them only after the cluster
    // was healthy for the first time.
    if (world.rng().chance(500)) cluster.run_until_healthy(seconds(60));
    report.faults = nemesis.strike_until(world.now() + plan.fault_phase);
    if (world.violations().empty()) {
      cluster.restart_after = seconds(1);
      world.trace("NEMESIS", "heals everything");
      cluster.heal();
      nemesis.may_restore_ttl();
      nemesis.restore_sync();
      nemesis.restore_tags();
      expect_recovery(cluster, plan, report);
      expect_switchover(cluster, plan);
      cluster.requests().check_all_answered();
    }
  });
}

}  // namespace spilo::testing
