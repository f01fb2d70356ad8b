#include "fence_schedule.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "kept_commits.hpp"
#include "model/keys.hpp"
#include "nemesis.hpp"

namespace spilo::testing {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;

// Faults that make standbys miss a leader that must keep its lock.
constexpr const char* false_alarms[] = {"onelink", "netstall", "lossy", "flicker"};

class FenceSchedule {
 public:
  FenceSchedule(const FencePlan& plan, Simulation& cluster, FenceCounts& counts)
      : plan_(plan),
        cluster_(cluster),
        world_(cluster.world()),
        counts_(counts),
        commits_(cluster, counts),
        rng_(world_.rng().fork("fence")) {
    cluster.watchers().add(commits_);
  }

  void run(SwarmReport& report) {
    if (!install()) return world_.violation("liveness: no healthy start: " + cluster_.unhealthy());
    weaken();
    for (int left = 3; left > 0 && world_.violations().empty(); --left) {
      lose_leader();
      ++report.faults;
      const auto previous = leader_;
      if (!watch_election()) break;
      const bool second = has("second") && left > 1 && (left == 3 || rng_.chance(300));
      world_.run_for(up_to(second && rng_.chance(500) ? 50ms : 2000ms));
      if (!second) break;
      if (has("oldreturns")) restart_machine(previous);
    }
    const auto healed = world_.now();
    if (world_.violations().empty()) expect_recovery();
    if (!has("silencetimeout") && cluster_.network().handshakes != 0)
      world_.violation("a node has probed the leader without silence_timeout");
    report.recovery = world_.now() - healed;
  }

 private:
  bool has(std::string_view fault) const { return plan_.faults.contains(fault); }
  Duration up_to(Duration most) { return rng_.between(milliseconds(1), most); }
  Duration ttl() const { return plan_.cluster.timing.ttl; }
  StoreLink& link(std::size_t host) { return cluster_.dcs().link(cluster_.node(host)); }
  void say(std::string_view what, std::size_t host) {
    world_.trace("NEMESIS", fmt::format("{}: {}", what, cluster_.name(host)));
  }
  std::optional<dcs::Entry> lock() { return cluster_.dcs().peek(cluster_.scope(), keys::leader); }

  // Gives the agents a primary that runs, and copies of it.
  bool install() {
    auto& first = cluster_.server(0);
    first.install(SystemId("7000000000000000001"));
    first.launch(true, std::make_shared<SimAnswer<Result<void>>>(world_, cluster_.node(0)));
    world_.run_for(400ms);
    cluster_.start_agent(0);
    world_.run_for(100ms);
    for (std::size_t host = 1; host < cluster_.size(); ++host)
      cluster_.server(host).install_copy_of(first);
    cluster_.start_all();
    const auto started = world_.now();
    if (!cluster_.run_until_healthy(30s)) return false;
    while (cluster_.size() > 1 && cluster_.sync_standbys().empty()) {
      if (world_.now() > started + 30s) return false;
      world_.run_for(50ms);
    }
    // In failsafe mode an agent waits for a silent leader during its first ttl.
    if (plan_.cluster.failsafe && rng_.chance(800)) world_.run_until(started + ttl());
    if (has("silencetimeout")) {
      cluster_.configure("silence_timeout", "500ms");
      world_.run_for(ttl() + 500ms);
    }
    leader_ = *cluster_.leader();
    return true;
  }

  void weaken() {
    const auto slow = 1 + rng_.below(cluster_.size() - 1);
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      auto& server = cluster_.server(host);
      auto& faults = server.faults;
      faults.fence_ends_early = plan_.cluster.plant.vote_while_receiving;
      faults.forgets_fence = plan_.cluster.plant.fence_not_durable;
      faults.fence_max = rng_.chance(200) ? 300ms : 20ms;
      faults.recovery_max = faults.copy_max = 300ms;
      faults.promote_max = 200ms;
      if (has("lag") && rng_.chance(600)) {
        faults.replication_lag = up_to(400ms);
        faults.records_at_once = rng_.below(4);
      }
      if (has("replay") && rng_.chance(600)) faults.replay_max = 1s;
      if (has("pausereplay") && server.in_recovery() && rng_.chance(600))
        faults.replay_paused_at = server.data().end();
      if (has("lateanswers")) faults.confirmation_delay = up_to(600ms);
      if (has("lostanswers")) link(host).lose_answer_permille = 100;
      if (has("slowstore") && host == slow) {
        link(host).latency_min = 250ms;
        link(host).latency_max = 400ms;
      }
    }
    world_.run_for(up_to(1s));
    if (!plan_.cluster.no_guard) return;
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      const bool is_slow = rng_.chance(host == leader_ ? 700 : 300);
      const auto drift = is_slow ? -rng_.between(0, 900'000) : rng_.between(0, 2'000'000);
      if (rng_.chance(700)) world_.clock(cluster_.node(host)).set_drift(static_cast<int>(drift));
    }
  }

  void lose_leader() {
    std::vector<std::string_view> ways;
    for (const auto* way : {"kill",
                            "freeze",
                            "silence",
                            "firewall",
                            "deletekey",
                            "poweroff",
                            "hiccup",
                            "oneway",
                            "diskhang",
                            "serverhang"})
      if (has(way)) ways.emplace_back(way);
    for (const auto* way : false_alarms)
      if (has(way)) ways.emplace_back(way);
    const auto way = ways.empty() ? "firewall" : rng_.pick(ways);
    say(way, leader_);
    cluster_.restart_after = Duration{};
    is_false_alarm_ = std::ranges::contains(false_alarms, way);
    if (is_false_alarm_) return raise_false_alarm(way);
    if (has("storeelection")) elect_in_store();
    if (way == "hiccup") return cut_leader_for(up_to(1s));
    if (way == "diskhang" || way == "serverhang") return stall_leader(way == "diskhang");
    if (way == "poweroff") cut_leader_for(1min);
    if (way == "kill" || way == "poweroff") return cluster_.kill_host(leader_);
    if (way == "freeze") {
      cluster_.server(leader_).hang(1min);
      cluster_.guard(leader_).freeze();
      return cluster_.freeze_agent(leader_, 1min);
    }
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      if (host == leader_) continue;
      if (way == "silence") {
        cluster_.network().cut_both(host, leader_);
      } else if (way == "oneway") {
        cluster_.network().cut(leader_, host);
      } else if (way == "firewall" && (!has("some") || rng_.chance(500))) {
        cluster_.network().refuse(host, leader_);
        if (!has("keepstreams")) cluster_.server(host).reset_stream();
      }
    }
    if (way == "deletekey") cluster_.dcs().erase(cluster_.scope(), keys::leader);
    if (has("cutstore") || way == "silence") link(leader_).cut = true;
    if (has("stall")) cluster_.freeze_agent(leader_, 1min);
    if (has("orphan")) cluster_.crash_agent(leader_);
  }

  // The stall ends before, during or after the election.
  void stall_leader(bool of_disk) {
    auto& server = cluster_.server(leader_);
    const auto length = 3s + up_to(2s);
    if (of_disk) {
      server.faults.disk_hangs = true;
      world_.after(length, [&server] { server.disk_works(); });
    } else {
      server.hang(length);
    }
    world_.run_for(2s);
  }

  // The lost machine had the store's leader, too.
  void elect_in_store() {
    cluster_.dcs().set_down(SimDcs::Down::refusing);
    world_.after(rng_.between(220ms, 430ms), [this] { cluster_.dcs().set_down(SimDcs::Down::no); });
  }

  void cut_leader_for(Duration length) {
    link(leader_).cut = true;
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      if (host != leader_) cluster_.network().cut_both(host, leader_);
    world_.after(length, [this, host = leader_] {
      link(host).cut = false;
      cluster_.network().heal();
    });
  }

  void raise_false_alarm(std::string_view way) {
    auto& network = cluster_.network();
    if (way == "lossy") network.lost_handshakes_permille = 100;
    if (way == "netstall") network.stalls_until = world_.now() + up_to(2500ms);
    if (way == "onelink") {
      const auto standby = (leader_ + 1 + rng_.below(cluster_.size() - 1)) % cluster_.size();
      if (rng_.chance(700)) network.cut(standby, leader_);
      if (rng_.chance(700)) network.cut(leader_, standby);
    }
    if (way == "flicker") {
      // A new value starts the probes again.
      cluster_.configure("silence_timeout", fmt::format("{}ms", 501 + flickers_++));
      world_.run_for(800ms);
      cut_leader_for(1s);
    }
  }

  // Agent::may_write() is never true on two nodes, unless the clocks run at any rate.
  void expect_one_writer() {
    int writers = 0;
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      if (!cluster_.agent_runs(host)) continue;
      const auto status = cluster_.board(host).get();
      if (!status->node || !status->node->accepts_writes()) continue;
      const auto now = world_.clock(cluster_.node(host)).now();
      if (now >= status->exclusive_from && now < status->exclusive_until) ++writers;
    }
    if (writers > 1 && !plan_.cluster.no_guard) world_.violation("may_write() is true twice");
  }

  void restart_machine(std::size_t host) {
    cluster_.restart_after = up_to(100ms);
    cluster_.kill_host(host);
    link(host).cut = false;
  }

  void restart_voter(std::size_t host) {
    cluster_.restart_after = up_to(100ms);
    const auto what = rng_.below(3);
    if (what == 0) cluster_.crash_agent(host);
    if (what == 1) cluster_.server(host).kill("kill -9");
    if (what == 2) cluster_.kill_host(host);
  }

  // Runs `fault` after a short time, so that the others may have heard the vote.
  void soon(std::function<void()> fault) {
    world_.after(up_to(40ms), [this, fault = std::move(fault)] {
      if (!is_over_) fault();
    });
  }

  void after_note(std::size_t host) {
    if (!has("restartbefore") || rng_.chance(500)) return;
    ++counts_["restarts of a voter during its fence"];
    restart_voter(host);
  }

  void after_vote(std::size_t host) {
    ++counts_["votes"];
    // A stalled leader wakes up when each voter may have voted.
    if (has("stall") && (link(host).latency_max > 100ms || !has("slowstore")))
      world_.resume(cluster_.node(leader_));
    if (has("reconnect") && !has("flap")) soon([this] { cluster_.network().heal(); });
    if (rng_.chance(400)) return;
    if (has("voterloses")) soon([this, host] { link(host).cut = true; });
    if (has("restartafter"))
      soon([this, host] {
        ++counts_["restarts of a voter after its vote"];
        restart_voter(host);
      });
  }

  void during_fetch(std::size_t host) {
    ++counts_["fetches of WAL"];
    if (has("reconnect")) cluster_.network().heal();
    if (has("slowwinner")) cluster_.freeze_agent(host, up_to(ttl() * 2));
    if (has("restartafter")) soon([this, host] { restart_voter(host); });
  }

  void after_grant(std::size_t host) {
    if (host == leader_) ++counts_["keys that the leader has taken again"];
    if (host == leader_ && has("flap")) {
      link(host).cut = true;
      world_.after(up_to(has("slowstore") ? 1200ms : 300ms), [this] {
        if (!is_over_) cluster_.dcs().erase(cluster_.scope(), keys::leader);
      });
    }
    if (host == leader_) return;
    if (has("reconnect")) cluster_.network().heal();
    if (has("slowwinner")) cluster_.freeze_agent(host, up_to(ttl() * 2));
  }

  bool is_revoking() {
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      if (!cluster_.agent_runs(host)) continue;
      const auto status = cluster_.board(host).get();
      if (status->rule != "revoke-lock") continue;
      if (status->ballot.silent_in != 0 && silenced_.insert(status->ballot.silent_in).second)
        ++counts_["leaders that were found silent"];
      // A node with a slow store may still be revoking the lock of the leader before this one.
      const auto& seen = status->cluster->leader;
      const bool outdated = seen && seen->holder.str() != cluster_.name(leader_);
      if (is_false_alarm_ && !outdated) world_.violation("needless revocation: " + status->summary);
      return true;
    }
    return false;
  }

  // Adds the faults that belong to the steps of an election. Returns true if it has ended with the
  // promotion of another member, which is `leader_` then.
  bool watch_election() {
    std::set<std::pair<std::size_t, std::uint64_t>> notes, votes, fetches;
    auto before = lock();
    bool revokes = false;
    bool granted = false;
    auto end = world_.now() + ttl() + 1500ms;
    while (world_.now() < end && world_.violations().empty()) {
      world_.run_for(rng_.between(milliseconds(1), milliseconds(3)));
      expect_one_writer();
      const auto key = lock();
      const bool revoked = std::exchange(revokes, is_revoking()) || revokes;
      if (before && !key) ++counts_[revoked ? "revocations" : "keys that were lost otherwise"];
      if (key && (!before || key->version != before->version)) {
        after_grant(cluster_.host_of(key->value));
        if (!std::exchange(granted, true)) end = std::max(end, world_.now() + 2s);
      }
      before = key;
      for (std::size_t host = 0; host < cluster_.size(); ++host) {
        const auto& server = cluster_.server(host);
        if (host != leader_ && key && key->value == server.name() && server.writable()) {
          leader_ = host;
          return true;
        }
        const auto grant = server.data().fenced_in;
        if (grant != 0 && notes.emplace(host, grant).second) after_note(host);
        const bool voted = grant != 0 && cluster_.agent_runs(host) &&
                           cluster_.board(host).get()->ballot.fenced_in == grant;
        if (voted && votes.emplace(host, grant).second) after_vote(host);
        const bool fetching = grant != 0 && !server.view().streams_as.empty();
        if (fetching && fetches.emplace(host, grant).second) during_fetch(host);
      }
    }
    return false;
  }

  void expect_recovery() {
    is_over_ = true;
    world_.trace("NEMESIS", "heals everything");
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      world_.clock(cluster_.node(host)).set_drift(0);
    cluster_.restart_after = 1s;
    cluster_.heal();
    const auto sent = cluster_.rows();
    for (const auto end = world_.now() + 2min; world_.now() < end; world_.run_for(20ms)) {
      const auto leader = cluster_.leader();
      if (leader && commits_.has_acknowledged(cluster_.server(*leader), sent))
        return commits_.expect_all(cluster_.server(*leader));
      if (!world_.violations().empty()) return;
    }
    world_.violation("liveness: no primary acknowledges commits: " + cluster_.unhealthy());
  }

  const FencePlan& plan_;
  Simulation& cluster_;
  SimWorld& world_;
  FenceCounts& counts_;
  KeptCommitChecker commits_;
  Rng rng_;
  std::size_t leader_ = 0;
  bool is_over_ = false;
  bool is_false_alarm_ = false;
  int flickers_ = 0;
  std::set<std::uint64_t> silenced_;  // numbers of grants
};

}  // namespace

SwarmReport run_fence_schedule(const FencePlan& plan,
                               FenceCounts& counts,
                               std::function<void(std::string_view)> trace) {
  auto options = plan.cluster;
  options.records_decisions = trace != nullptr;
  Simulation cluster(std::move(options));
  if (trace) cluster.world().trace_to(std::move(trace));
  FenceSchedule schedule(plan, cluster, counts);
  auto report = report_of(cluster, [&](SwarmReport& so_far) { schedule.run(so_far); });
  // The cluster's count includes the commits that an old primary lacks when it restarts on its old
  // timeline. No commit is allowed to be lost here.
  report.lost = 0;
  return report;
}

}  // namespace spilo::testing
