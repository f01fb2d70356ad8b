// A simulated cluster whose standbys can replace their leader before its lease ends.
#pragma once

#include "cluster_bench.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"

namespace spilo::test {

struct ArmedCluster : HealthyCluster {
  static Options in_mode(std::string_view mode, std::size_t nodes, Timing timing) {
    auto chosen = test::options(89);
    chosen.nodes = nodes;
    chosen.timing = timing;
    chosen.synchronous_mode = mode == "strict" ? "on" : mode;
    chosen.synchronous_mode_strict = mode != "on";
    chosen.checks_leases = false;  // a revoked primary runs beside its successor
    return chosen;
  }

  explicit ArmedCluster(std::string_view mode = "quorum",
                        std::size_t nodes = 3,
                        Timing timing = {.ttl = 5s, .loop_wait = 1s, .retry_timeout = 2s})
      : HealthyCluster(in_mode(mode, nodes, timing)), first(*leader()) {
    restart_after = 0s;
    REQUIRE(configure("silence_timeout", "500ms"));
    world().run_for(ttl + 1s);
  }

  std::size_t standby(std::size_t number) const { return (first + number) % size(); }
  ha::LeaderProbe probes_of(std::size_t host) const { return board(host).get()->leader_probe; }
  std::uint64_t term() { return codec::parse_term(dcs().peek(scope(), keys::term)->value).number; }
  void cut_off_leader() {
    dcs().link(node(first)).cut = true;
    isolate(*this, first);
  }
  // A lease that is not revoked lasts for two thirds of the ttl.
  bool revokes() {
    return world().run_until([&] { return !dcs().peek(scope(), keys::leader); }, ttl / 2);
  }
  bool commits_again() {
    const auto since = world().now();
    return world().run_until([&] { return commits().last_acknowledged() > since; }, 1min);
  }

  const Duration ttl = options().timing.ttl;
  const std::size_t first;
};

}  // namespace spilo::test
