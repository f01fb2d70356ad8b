#include "zone_schedule.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "kept_commits.hpp"
#include "nemesis.hpp"

namespace spilo::testing {
namespace {

using namespace std::chrono_literals;

class ZoneSchedule final : public ServerWatcher {
 public:
  ZoneSchedule(const ZonePlan& plan, Simulation& cluster, FenceCounts& counts)
      : plan_(plan),
        zones_(plan.cluster.zones),
        cluster_(cluster),
        world_(cluster.world()),
        counts_(counts),
        kept_(cluster, counts),
        rng_(world_.rng().fork("zones")) {
    cluster.watchers().add(*this);
    if (plan.cluster.synchronous_mode_strict) cluster.watchers().add(kept_);
  }

  void run(SwarmReport& report) {
    cluster_.start_all();
    if (!settle()) return;
    if (plan_.silence_timeout) cluster_.configure("silence_timeout", "500ms");
    for (int round = 0; round < 4 && world_.violations().empty(); ++round) {
      // The probes of the leader, and the promises of failsafe mode, need a ttl.
      run_for(rng_.chance(700) ? plan_.cluster.timing.ttl + 500ms : 100ms);
      if (rng_.chance(250) && !switch_over()) return;
      ++report.faults;
      lose_zone();

      const auto healed = world_.now();
      heal();
      if (rng_.chance(200)) interrupt_recovery();
      if (!settle()) return;
      report.recovery = std::max<Duration>(report.recovery, world_.now() - healed);
    }
  }

  void acknowledged(SimServer& server, std::uint64_t row) override {
    newest_row_[server.host()] = row;
    if (!promised_) return;
    const auto& zone = zones_[server.host()];
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      if (zones_[host] != zone && cluster_.server(host).data().has_row(row)) return;
    // A confirmation can arrive after the disk of its sender was destroyed.
    for (const auto& [host, data] : destroyed_)
      if (zones_[host] != zone && data.has_row(row)) return;
    world_.violation(fmt::format(
        "zones: {} acknowledges row {}, which only zone {} has", server.name(), row, zone));
  }

 private:
  bool wants_remote() const { return mode() == "remote_only" || mode() == "prefer_remote"; }
  const std::string& mode() const { return plan_.cluster.synchronous_cross_site; }

  // A commit that happens to reach another zone first would hide wrong names.
  void expect_second_zone() {
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      if (!promised_ || !cluster_.server(host).writable()) continue;
      const auto view = cluster_.server(host).view();
      const auto local = std::ranges::count_if(view.sync_names.names, [&](const NodeName& name) {
        return zones_[cluster_.host_of(name.str())] == zones_[host];
      });
      if (view.accepts_writes() && local >= view.sync_names.count)
        world_.violation(fmt::format("zones: on {}, zone {} alone satisfies '{}'",
                                     cluster_.name(host),
                                     zones_[host],
                                     to_text(view.sync_names)));
    }
  }

  bool run_until(const std::function<bool()>& condition, Duration at_most) {
    for (const auto end = world_.now() + at_most; world_.now() < end; world_.run_for(20ms)) {
      expect_second_zone();
      if (!world_.violations().empty()) return false;
      if (condition()) return true;
    }
    return false;
  }
  void run_for(Duration time) {
    run_until([] { return false; }, time);
  }

  // The voters that synchronous_cross_site asks for, while all members stream.
  bool has_wanted_voters(std::size_t leader) {
    const auto local = std::ranges::count(zones_, zones_[leader]) - 1;
    const auto remote = std::ssize(zones_) - 1 - local;
    const auto preferred = mode() == "any" ? local + remote : wants_remote() ? remote : local;
    const auto admitted = mode().ends_with("_only") ? preferred : local + remote;
    const auto count = std::min<std::ptrdiff_t>(plan_.cluster.synchronous_node_count, admitted);
    const bool quorum = plan_.cluster.synchronous_mode == "quorum";
    const auto wanted = quorum ? std::max(count, preferred) : count;

    const auto voters = cluster_.sync_standbys();
    const auto good = std::ranges::count_if(voters, [&](const NodeName& name) {
      const bool is_remote = zones_[cluster_.host_of(name.str())] != zones_[leader];
      return mode() == "any" || is_remote == wants_remote();
    });
    return std::ssize(voters) == wanted && good == std::min(wanted, preferred);
  }

  // Waits until all members stream, and the right ones have been the voters for a second.
  bool settle() {
    auto since = world_.now();
    const auto is_settled = [&] {
      if (!cluster_.unhealthy().empty() || !has_wanted_voters(*cluster_.leader()))
        since = world_.now();
      return world_.now() >= since + 1s;
    };
    if (run_until(is_settled, 3min)) return true;
    if (world_.violations().empty())
      world_.violation(fmt::format("liveness: the cluster does not settle: {}; {} voters",
                                   cluster_.unhealthy(),
                                   cluster_.sync_standbys().size()));
    return false;
  }

  bool switch_over() {
    const auto leader = cluster_.leader();
    if (!leader) return settle();
    world_.trace("NEMESIS", "asks for a switchover");
    cluster_.request_switchover(cluster_.name(*leader), "");
    if (run_until([&] { return cluster_.leader().value_or(*leader) != *leader; }, 10s))
      ++counts_["switchovers"];
    return settle();
  }

  // Whether a primary must acknowledge commits without this zone.
  bool must_survive(const std::string& zone) const {
    std::multiset<std::string> left(zones_.begin(), zones_.end());
    left.erase(zone);
    if (!wants_remote() || left.empty()) return false;
    if (!plan_.cluster.synchronous_mode_strict) return true;
    return mode() == "remote_only" ? *left.begin() != *left.rbegin() : left.size() > 1;
  }

  void strike(const std::string& zone, std::string_view fault) {
    world_.trace("NEMESIS", fmt::format("{}: zone {}", fault, zone));
    cluster_.restart_after = Duration{};
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      if (zones_[host] != zone) continue;
      for (std::size_t other = 0; other < cluster_.size(); ++other)
        if (zones_[other] != zone) cluster_.network().cut_both(host, other);
      if (fault != "split") cluster_.dcs().link(cluster_.node(host)).cut = true;
      if (fault == "power" || fault == "disks") cluster_.kill_host(host);
      if (fault != "disks") continue;
      destroyed_.emplace_back(host, cluster_.server(host).data());
      cluster_.server(host).lose_data();
    }
  }

  void lose_zone() {
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      if (plan_.lag && rng_.chance(500))
        cluster_.server(host).faults.replication_lag = rng_.between(1ms, 300ms);
    run_for(rng_.between(1ms, 500ms));

    const auto leader = cluster_.leader();
    const auto zone = zones_[leader && rng_.chance(600) ? *leader : rng_.below(zones_.size())];
    const bool survives = must_survive(zone);
    // In a split the zone keeps the store, but reaches no member of another zone.
    std::vector<std::string_view> faults = {"power", "cut", "split"};
    if (survives && promised_) faults.emplace_back("disks");
    const auto fault = rng_.pick(faults);
    strike(zone, fault);
    if (!survives) return run_for(rng_.between(1000ms, 8000ms));

    // Commits that were under way can still be acknowledged.
    run_for(400ms);
    const auto sent = cluster_.rows();
    const auto resumed = [&] {
      const auto next = cluster_.leader();
      return next && newest_row_[*next] > sent;
    };
    if (run_until(resumed, 1min))
      ++counts_[cluster_.leader() == leader ? "zones lost beside the leader" : "failovers"];
    else if (world_.violations().empty())
      world_.violation(fmt::format("liveness: no writes after '{}' in zone {}", fault, zone));
    run_for(rng_.between(1ms, 3000ms));
  }

  // The next zone fails before the last one has caught up. Then only safety is checked.
  void interrupt_recovery() {
    run_for(rng_.between(1ms, 1500ms));
    strike(rng_.pick(zones_), rng_.chance(500) ? "power" : "cut");
    ++counts_["zones lost during a recovery"];
    run_for(rng_.between(1000ms, 6000ms));
    heal();
  }

  void heal() {
    world_.trace("NEMESIS", "heals everything");
    cluster_.restart_after = 1s;
    cluster_.heal();
  }

  const ZonePlan& plan_;
  const std::vector<std::string>& zones_;  // by host
  Simulation& cluster_;
  SimWorld& world_;
  FenceCounts& counts_;
  KeptCommitChecker kept_;
  Rng rng_;
  const bool promised_ = plan_.promises_second_zone();
  std::vector<std::pair<std::size_t, SimDataDir>> destroyed_;  // with their hosts
  std::map<std::size_t, std::uint64_t> newest_row_;            // acknowledged, by host
};

}  // namespace

bool ZonePlan::promises_second_zone() const {
  return cluster.synchronous_cross_site == "remote_only" && cluster.synchronous_mode_strict;
}

std::string ZonePlan::text() const {
  return fmt::format("seed {}: zones {}, synchronous {}{} {}, {}, failsafe {}{}{}",
                     cluster.seed,
                     fmt::join(cluster.zones, ""),
                     cluster.synchronous_mode,
                     cluster.synchronous_mode_strict ? " strict" : "",
                     cluster.synchronous_node_count,
                     cluster.synchronous_cross_site,
                     cluster.failsafe,
                     silence_timeout ? ", silence_timeout" : "",
                     lag ? ", lag" : "");
}

ZonePlan draw_zone_plan(std::uint64_t seed, std::optional<std::size_t> nodes, bool planted) {
  Rng rng = Rng(seed).fork("zone plan");
  ZonePlan plan;
  auto& cluster = plan.cluster;
  cluster.seed = seed;
  cluster.watch_has_values = seed % 2 == 1 && !planted;
  cluster.nodes = nodes.value_or(rng.pick<std::size_t>({3, 4, 4, 5, 5, 5, 6, 7}));
  const auto zones = rng.pick<std::size_t>({2, 3, 3, 3, 4});
  for (std::size_t host = 0; host < cluster.nodes; ++host)
    cluster.zones.emplace_back(1, "abcd"[host < zones ? host : rng.below(zones)]);
  cluster.timing = {.ttl = 3s, .loop_wait = 1s, .retry_timeout = 1s};
  cluster.failsafe = rng.chance(500);
  cluster.commit_interval = rng.between(30ms, 100ms);
  cluster.synchronous_mode = rng.chance(600) ? "quorum" : "on";
  cluster.synchronous_node_count = rng.chance(300) ? 2 : 1;
  cluster.plant.keeps_local_voters = planted;
  plan.silence_timeout = rng.chance(500);
  cluster.checks_leases = !plan.silence_timeout;  // a replaced primary runs until its lease ends
  plan.lag = rng.chance(500);

  const bool promised = planted || rng.chance(550);
  cluster.synchronous_cross_site = promised ? "remote_only"
                                            : rng.pick<const char*>({"remote_only",
                                                                     "prefer_remote",
                                                                     "prefer_remote",
                                                                     "prefer_remote",
                                                                     "local_only",
                                                                     "prefer_local",
                                                                     "any"});
  // With local_only, a leader that is alone in its zone could never commit in strict mode.
  cluster.synchronous_mode_strict =
      promised || (!cluster.synchronous_cross_site.ends_with("_only") && rng.chance(500));
  return plan;
}

SwarmReport run_zone_schedule(const ZonePlan& plan,
                              FenceCounts& counts,
                              std::function<void(std::string_view)> trace) {
  auto options = plan.cluster;
  options.records_decisions = trace != nullptr;
  Simulation cluster(std::move(options));
  if (trace) cluster.world().trace_to(std::move(trace));
  ZoneSchedule schedule(plan, cluster, counts);
  return report_of(cluster, [&](SwarmReport& so_far) { schedule.run(so_far); });
}

}  // namespace spilo::testing
