// The options and the faults of a short schedule, drawn from its seed.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "fence_schedule.hpp"

namespace spilo::testing {
namespace {

using Mistake = ha::Identity::Plant;
using std::chrono::milliseconds;
using std::chrono::seconds;

struct FenceFault {
  std::string_view name;
  unsigned permille;  // of the seeds
};
constexpr FenceFault fence_faults[] = {
    // The leader is lost in one of the ways that a schedule has. The default is "firewall".
    {"kill", 300},
    {"freeze", 150},
    {"silence", 150},
    {"firewall", 450},
    {"deletekey", 150},
    // At the same moment:
    {"some", 200},         // the firewall refuses only some of the standbys
    {"keepstreams", 250},  // the firewall refuses only new connections
    {"cutstore", 700},     // the leader loses the store
    {"orphan", 200},       // the leader's agent is killed
    {"stall", 150},        // the leader's agent is frozen until a standby has voted
    // From the beginning:
    {"lostanswers", 200},
    {"slowstore", 150},  // between the store and one standby
    {"lag", 400},
    {"replay", 200},
    {"pausereplay", 150},
    {"lateanswers", 300},  // of a primary to its clients
    // When a standby has begun its fence:
    {"restartbefore", 150},
    // When a standby has voted:
    {"restartafter", 200},
    {"voterloses", 150},  // the store
    {"reconnect", 500},   // the network between the members works again
    // When the lock is granted:
    {"slowwinner", 100},
    {"flap", 300},  // a leader that has taken its key again loses it again
    // When a standby is promoted:
    {"second", 350},      // that leader is lost, too
    {"oldreturns", 400},  // with "second": the machine of the previous leader restarts then
};

// Only with "silencetimeout", which switches that setting on.
constexpr FenceFault silence_faults[] = {
    // Further ways to lose the leader:
    {"poweroff", 400},
    {"hiccup", 300},  // the leader is cut off for up to a second
    {"oneway", 300},  // no packet of the leader arrives, but it may reach the store
    // No lock may be revoked for these:
    {"onelink", 200},
    {"netstall", 200},
    {"lossy", 100},
    {"flicker", 100},  // the leader is cut off again before it has answered for a ttl
    // When the leader is lost:
    {"storeelection", 500},
};

// A mistake does harm only with certain faults, so each schedule with this mistake has these.
struct FencePlant {
  bool Mistake::* mistake;
  std::string_view name;
  std::initializer_list<std::string_view> faults;
};
const FencePlant fence_plants[] = {
    {&Mistake::vote_while_receiving,
     "vote-while-receiving",
     {"firewall", "keepstreams", "cutstore", "orphan", "pausereplay"}},
    {&Mistake::fence_not_durable,
     "fence-not-durable",
     {"firewall", "orphan", "restartafter", "voterloses", "reconnect"}},
    {&Mistake::one_vote_too_few, "one-vote-too-few", {"silence", "lag", "slowstore"}},
    {&Mistake::follow_without_key,
     "follow-without-key",
     {"firewall", "cutstore", "voterloses", "reconnect"}},
    {&Mistake::relax_before_write, "relax-before-write", {"firewall", "cutstore"}},
    {&Mistake::vote_of_earlier_term,
     "vote-of-earlier-term",
     {"firewall", "stall", "slowstore", "flap", "reconnect"}},
    {&Mistake::no_timeline_check,
     "ignore-timelines",
     {"firewall", "cutstore", "second", "oldreturns"}},
    {&Mistake::last_leader_no_voter, "last-leader-no-voter", {"kill", "lag", "second"}},
    {&Mistake::complete_too_early, "complete-too-early", {"kill", "lag", "second"}},
    {&Mistake::no_answer_lease, "no-answer-lease", {"firewall", "cutstore"}},
    {&Mistake::open_before_write, "open-before-write", {"firewall", "cutstore"}},
    {&Mistake::no_agreement, "no-agreement", {"silencetimeout", "onelink"}},
    {&Mistake::no_second_answer, "no-second-answer", {"silencetimeout", "netstall"}},
    {&Mistake::no_arming, "no-arming", {"silencetimeout", "flicker"}},
};

}  // namespace

std::vector<std::string_view> fence_plant_names() {
  std::vector<std::string_view> names;
  for (const auto& plant : fence_plants) names.push_back(plant.name);
  return names;
}

FencePlan draw_fence_plan(std::uint64_t seed,
                          std::string_view mode,
                          std::optional<std::size_t> nodes,
                          std::string_view plant) {
  Rng rng = Rng(seed).fork(mode);
  FencePlan plan;
  auto& cluster = plan.cluster;
  cluster.seed = seed;
  cluster.watch_has_values = seed % 2 == 1 && plant == "none";
  cluster.checks_leases = false;
  cluster.nodes = rng.chance(800) ? 3 : rng.pick<std::size_t>({2, 2, 2, 2, 4, 4, 5, 5, 6, 7});
  cluster.timing = {.ttl = seconds(3), .loop_wait = seconds(1), .retry_timeout = seconds(1)};
  cluster.failsafe = rng.chance(500);
  cluster.primary_start_timeout = seconds(rng.chance(500) ? 0 : 300);
  cluster.commit_interval = rng.between(milliseconds(15), milliseconds(100));
  cluster.synchronous_mode = mode == "quorum" ? "quorum" : "on";
  cluster.synchronous_mode_strict = mode == "strict" || (mode == "quorum" && rng.chance(500));
  cluster.synchronous_node_count = rng.chance(300) ? 2 : 1;
  cluster.no_guard = rng.chance(500);
  for (const auto& [name, permille] : fence_faults)
    if (rng.chance(permille)) plan.faults.insert(name);
  if (rng.chance(400)) {
    plan.faults.insert("silencetimeout");
    for (const auto& [name, permille] : silence_faults)
      if (rng.chance(permille)) plan.faults.insert(name);
  }
  for (const auto* stall : {"diskhang", "serverhang"})
    if (rng.chance(150)) plan.faults.insert(stall);

  const auto* planted = std::ranges::find(fence_plants, plant, &FencePlant::name);
  if (planted != std::end(fence_plants)) {
    plan.faults = planted->faults;
    cluster.plant.*planted->mistake = true;
    cluster.failsafe = cluster.plant.follow_without_key;
    if (cluster.plant.vote_of_earlier_term) cluster.synchronous_mode_strict = true;
    // The gate needs clocks of nearly the same rate.
    cluster.no_guard = !cluster.plant.no_answer_lease && !cluster.plant.open_before_write;
    cluster.synchronous_node_count = 1;
    cluster.nodes = 3;
  }
  if (nodes) cluster.nodes = *nodes;
  return plan;
}

std::string FencePlan::text() const {
  return fmt::format("seed {}: {} nodes, synchronous {}{} {}, failsafe {}, {}: {}",
                     cluster.seed,
                     cluster.nodes,
                     cluster.synchronous_mode,
                     cluster.synchronous_mode_strict ? " strict" : "",
                     cluster.synchronous_node_count,
                     cluster.failsafe,
                     cluster.no_guard ? "no guard and any clocks" : "guarded",
                     fmt::join(faults, " "));
}

}  // namespace spilo::testing
