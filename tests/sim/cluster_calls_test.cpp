// Counts the calls to the store while clients write.
#include "cluster_bench.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// The watch does not count, because it is one lasting call on etcd.
std::uint64_t calls_so_far(Simulation& cluster) {
  std::uint64_t sum = 0;
  for (const auto& [kind, count] : cluster.dcs().requests())
    if (kind != "changed_since") sum += count;
  return sum;
}

std::uint64_t calls_in_a_minute(std::size_t nodes) {
  auto chosen = options(1);
  chosen.nodes = nodes;
  chosen.timing = {.ttl = 30s, .loop_wait = 10s, .retry_timeout = 10s};
  chosen.synchronous_mode = "quorum";
  chosen.watch_has_values = true;
  Simulation cluster(chosen);
  // Real nodes do not start together, so their heartbeats are apart, and no read serves two writes.
  for (std::size_t host = 0; host < nodes; ++host) {
    cluster.start_agent(host);
    cluster.world().run_for(1100ms);
  }
  REQUIRE(cluster.run_until_healthy(1min));
  cluster.world().run_for(1min);
  const auto before = calls_so_far(cluster);
  cluster.world().run_for(5min);

  // Each node knows the position that each member has published last.
  for (std::size_t host = 0; host < nodes; ++host)
    for (const auto& member : cluster.board(host).get()->cluster->members) {
      const auto key = cluster.dcs().peek(cluster.scope(), keys::member(member.name));
      CHECK(member.xlog_location == codec::parse_member(member.name, key->value).xlog_location);
    }
  check_clean(cluster);
  return (calls_so_far(cluster) - before) / 5;
}

}  // namespace

TEST_CASE("cluster: calls to the store under writes are linear in the nodes") {
  const auto three = calls_in_a_minute(3);
  const auto nine = calls_in_a_minute(9);
  CAPTURE(three);
  CAPTURE(nine);
  CHECK(three <= 3 * 30);
  CHECK(nine <= three * 33 / 10);
}
