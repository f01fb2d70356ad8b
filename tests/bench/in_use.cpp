#include "in_use.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <functional>

#include "client.hpp"
#include "cluster.hpp"
#include "phases.hpp"
#include "postgres_alone.hpp"

namespace bench {

using namespace std::chrono_literals;

namespace {

struct Condition {
  std::string_view name;
  void (Workload::*begin)() = nullptr;
  bool switches = true;
  bool kills = true;
  bool restarts_agents = false;
  bool diverges = false;
};

constexpr std::array conditions = {
    Condition{"idle"},
    Condition{.name = "load", .begin = &Workload::write_beside_sessions, .diverges = true},
    Condition{"query", &Workload::block_replay},
    Condition{.name = "consumer", .begin = &Workload::stall_consumer, .kills = false},
    Condition{.name = "archive", .begin = &Workload::slow_down_archive, .kills = false},
    Condition{.name = "new-agent", .switches = false, .restarts_agents = true},
    Condition{"restore", &Workload::slow_down_restore},
};

// One way to replace the primary of three servers.
struct Trial {
  std::string id;
  std::vector<std::string> nodes;
  std::function<int()> primary;
  std::function<void(int)> replace;
  std::function<void(int)> heal;  // returns when the old primary streams again
  Connections connections = Connections::one;
  std::vector<std::string> logs = {};
};

std::string trial_id(const Condition& condition, bool kills, std::string_view servers) {
  return fmt::format("{}-{}-{}", condition.name, kills ? "kill" : "switchover", servers);
}

class InUse {
 public:
  InUse(const InUseRun& run, Results& results)
      : run_(run), options_(run.options), results_(results) {}

  void measure_alone() {
    if (std::ranges::none_of(conditions, [&](const auto& one) { return wanted(one.name); })) return;
    directory_ = run_.directory + "/alone";
    PostgresAlone alone(directory_, true, Workload::parameters(directory_, options_.size));
    Workload(directory_, options_.size, alone.conninfos(), alone.primary()).load_data();

    for_each_fault([&](const Condition& condition, bool kills) {
      const Trial trial{
          trial_id(condition, kills, "alone"),
          alone.conninfos(),
          [&] { return alone.primary(); },
          [&](int) { kills ? alone.fail_over(condition.diverges) : alone.switch_over(); },
          [&](int old) { alone.rejoin(old, kills); }};
      // An outage of many seconds is one of PostgreSQL's time limits, so one round shows it.
      for (int round = 0; round < run_.rounds; ++round)
        if (measure(trial, condition) > 7000) break;
    });
  }

  // `suffix` names another build.
  void measure_agents(const std::string& programs, const std::string& suffix) {
    directory_ = run_.directory + "/agents" + suffix;
    auto parameters = Workload::parameters(directory_, options_.size);
    parameters["logging_collector"] = "on";
    Cluster cluster(programs, directory_, run_.store, {options_.modes.front()}, parameters);
    workload_on(cluster).load_data();

    for (const auto& mode : options_.modes) {
      for_each_fault([&](const Condition& condition, bool kills) {
        cluster.reconfigure({mode});
        measure_fault(cluster, condition, kills, mode + suffix);
      });
      if (wanted("silent")) measure_silence(cluster, mode, suffix);
    }
    if (wanted("saturation")) measure_saturation(cluster, suffix);
    if (wanted("calls")) measure_calls(cluster, suffix);
  }

 private:
  using Clock = std::chrono::system_clock;

  bool wanted(std::string_view name) const {
    const auto& chosen = options_.conditions;
    return std::ranges::count(chosen, name) > 0 ||
           (name != "saturation" && std::ranges::count(chosen, "all") > 0);
  }

  void for_each_fault(const std::function<void(const Condition&, bool kills)>& work) const {
    for (const auto& condition : conditions) {
      if (wanted(condition.name) && condition.switches) work(condition, false);
      if (wanted(condition.name) && condition.kills) work(condition, true);
    }
  }

  Workload workload_on(Cluster& cluster) const {
    return {directory_, options_.size, cluster.conninfos(), cluster.leader()};
  }

  Row& note(const std::string& id, const char* unit, double value) {
    auto& row = results_.find(id) != nullptr ? results_.at(id)
                                             : results_.add({.id = id, .title = id, .unit = unit});
    row.samples.push_back(value);
    row.loads.push_back(load_average());
    return row;
  }

  void expect_none(const std::string& id, std::size_t count) {
    auto& row = note(id, "", static_cast<double>(count));
    row.target = Target{};
    row.judged_by_maximum = true;
  }

  // Returns the outage in milliseconds.
  double measure(const Trial& trial, const Condition& condition) {
    const int old = trial.primary();
    const auto index = static_cast<std::size_t>(old);
    sql(trial.nodes[index], "checkpoint");
    Outage outage;
    {
      Workload workload(directory_, options_.size, trial.nodes, old);
      workload.prune_archive();
      if (condition.begin != nullptr) (workload.*condition.begin)();
      Client client(run_.programs + "/spilo-writer", directory_, trial.nodes, trial.connections);
      client.primary();
      trial.replace(old);
      client.await_successor(old, 180s);
      outage = client.outage(old);
    }
    const auto heals_from = Clock::now();
    trial.heal(old);
    const auto whole = Clock::now();

    const auto whole_ms = (whole - outage.began) / 1ms;
    expect_none("in-use-lost", outage.lost);
    expect_none("in-use-stale", outage.stale);
    note(trial.id, "ms", outage.ms);
    note(trial.id + "-whole", "ms", static_cast<double>(whole_ms)).title =
        "  until the cluster is whole";
    fmt::print(stderr,
               "{}: {:.0f} ms, whole after {} ms, {} rows lost\n",
               trial.id,
               outage.ms,
               whole_ms,
               outage.lost);

    if (options_.phases && !trial.logs.empty()) {
      const auto ended = outage.began + static_cast<std::int64_t>(outage.ms) * 1ms;
      const std::vector of_old{trial.logs[2 * index], trial.logs[2 * index + 1]};
      fmt::print(stderr,
                 "the outage:\n{}the old primary:\n{}\n",
                 phases_between(trial.logs, outage.began, ended),
                 phases_between(of_old, heals_from, whole));
    }
    return outage.ms;
  }

  Trial trial_on(Cluster& cluster, std::string id, bool kills) {
    const auto heal = [this, &cluster, kills](int old) {
      if (kills) {
        cluster.end_node(old);
        cluster.restart_agent(old);
        agent_started_ = Clock::now();
      }
      cluster.await_whole();
    };
    return {.id = std::move(id),
            .nodes = cluster.conninfos(),
            .primary = [&cluster] { return cluster.leader(); },
            .replace = [&cluster](int old) { cluster.switch_over(old); },
            .heal = heal,
            .logs = cluster.log_files()};
  }

  // Only the condition `new-agent` measures an agent within its first ttl.
  void let_agents_age(int seconds) const {
    rest(std::chrono::duration_cast<std::chrono::milliseconds>(agent_started_ + seconds * 1s -
                                                               Clock::now()));
  }

  void measure_fault(Cluster& cluster,
                     const Condition& condition,
                     bool kills,
                     const std::string& servers) {
    auto trial = trial_on(cluster, trial_id(condition, kills, servers), kills);
    if (kills)
      trial.replace = [&](int old) {
        if (condition.restarts_agents) {
          for (const int next : {1, 2}) cluster.restart_agent((old + next) % 3);
          cluster.await_whole();
          rest(1s);
        }
        if (condition.diverges) withhold_last_wal(cluster.data_dir(old));
        cluster.signal_node(old, SIGKILL);
      };
    for (int round = 0; round < run_.rounds; ++round) {
      if (kills && !condition.restarts_agents) let_agents_age(Settings().ttl + 1);
      measure(trial, condition);
    }

    auto& row = results_.at(trial.id);
    row.floor = trial_id(condition, kills, "alone");
    results_.at(trial.id + "-whole").floor = row.floor + "-whole";
    const auto* idle = results_.find(trial_id(conditions.front(), kills, servers));
    const auto* floor = results_.find(row.floor);
    if (idle == &row && !kills) row.target = Target{2, 0};
    if (idle != &row && idle != nullptr)
      row.target =
          Target{0, std::max(1.5 * idle->median(), floor != nullptr ? floor->median() + 300 : 0)};
  }

  void measure_silence(Cluster& cluster, const std::string& mode, const std::string& suffix) {
    cluster.reconfigure({.mode = mode, .ttl = 3, .loop_wait = 1, .retry_timeout = 1});
    auto trial = trial_on(cluster, "silent-ttl3-" + mode + suffix, true);
    trial.connections = Connections::each;
    trial.replace = [&](int old) { cluster.silence_node(old); };
    for (int round = 0; round < run_.rounds; ++round) {
      let_agents_age(3);
      measure(trial, conditions.front());
    }
    results_.at(trial.id).target = Target{0, 500 + 3000.0 * ttls_until_free(run_.store)};
  }

  // A failover or a fenced primary ends all sessions of pgbench, and so pgbench itself.
  void measure_saturation(Cluster& cluster, const std::string& suffix) {
    cluster.reconfigure(
        {.mode = options_.modes.front(), .ttl = 3, .loop_wait = 1, .retry_timeout = 1});
    std::size_t interruptions = 0;
    const auto end = Clock::now() + options_.saturation_seconds * 1s;
    while (Clock::now() < end) {
      cluster.await_whole();
      auto workload = workload_on(cluster);
      workload.saturate();
      for (; Clock::now() < end && workload.still_writes(); rest(1s)) workload.prune_archive();
      if (workload.still_writes()) break;
      ++interruptions;
      fmt::print(stderr, "saturation: pgbench has ended\n{}", cluster.logs());
    }
    expect_none("saturation-ttl3-interruptions" + suffix, interruptions);
  }

  void measure_calls(Cluster& cluster, const std::string& suffix) {
    if (!cluster.store().calls(cluster.rest_client())) return;
    cluster.reconfigure(
        {.mode = options_.modes.front(), .ttl = 30, .loop_wait = 10, .retry_timeout = 10});
    auto workload = workload_on(cluster);
    workload.write();

    const auto before = cluster.store().calls(cluster.rest_client()).value();
    rest(1min);
    const auto calls = cluster.store().calls(cluster.rest_client()).value() - before;
    note("calls-a-node-and-minute-ttl30" + suffix, "", static_cast<double>(calls.total) / 3)
        .target = Target{0, 10};
    note("writes" + suffix, "", static_cast<double>(calls.writes) / 3).title = "  of them writes";
  }

  const InUseRun& run_;
  const InUseOptions& options_;
  Results& results_;
  std::string directory_;  // of the servers that run now
  Clock::time_point agent_started_;
};

}  // namespace

std::vector<std::string> condition_names() {
  std::vector<std::string> names;
  for (const auto& condition : conditions) names.emplace_back(condition.name);
  names.insert(names.end(), {"silent", "calls", "all", "saturation"});
  return names;
}

void measure_in_use(const InUseRun& run, Results& results) {
  InUse bench(run, results);
  if (!run.options.no_floor) bench.measure_alone();
  bench.measure_agents(run.programs, "");
  if (!run.options.against.empty()) bench.measure_agents(run.options.against, "-other");
}

}  // namespace bench
