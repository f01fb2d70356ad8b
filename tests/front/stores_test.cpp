// Tests LeaderElection on the servers of the other stores.
#include "journal.hpp"
#include "support/consul_server.hpp"
#include "support/etcd_server.hpp"
#include "support/zookeeper_server.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

void hand_over(const std::string& scheme, std::uint16_t port) {
  const auto url = fmt::format("{}://127.0.0.1:{}", scheme, port);
  auto a = must(LeaderElection::open(url, "jobs", "a", 30s));
  auto b = must(LeaderElection::open(url, "jobs", "b", 30s));
  must(a.start());
  const auto first = must(a.wait_for_lock(generous));
  must(b.start());
  CHECK(must(b.leader(generous)) == "a");
  must(a.stop(generous));
  CHECK(must(b.wait_for_lock(generous)) > first);
}

}  // namespace

TEST_CASE("election: the lock is handed over on each store") {
  if (have_etcd()) hand_over("etcd3", EtcdCluster()[0].port());
  if (have_consul()) hand_over("consul", ConsulCluster()[0].port());
  if (have_zookeeper()) hand_over("zookeeper", ZookeeperEnsemble()[0].port());
}

TEST_CASE("election: the lock is lost while the store is away, and calls return" *
          doctest::skip(!have_etcd())) {
  EtcdCluster etcd;
  Journal journal;
  const auto url = fmt::format("etcd3://127.0.0.1:{}", etcd[0].port());
  auto a = must(LeaderElection::open(url, "jobs", "a", 4s));
  must(a.start([&](LeaderElection::Event event, std::uint64_t) {
    if (event == LeaderElection::Event::at_risk) journal.add("at_risk");
    if (event == LeaderElection::Event::lost) journal.add("lost");
  }));
  const auto [first, ended] = must(a.hold(generous));
  etcd[0].process().freeze();
  CHECK(wait_until([&] { return journal.text().ends_with("at_risk lost"); }, generous));
  CHECK(wait_until([&] { return ended.stop_requested(); }, generous));
  CHECK(a.token() == 0);
  CHECK_FALSE(a.leader(100ms));
  CHECK(fails(a.wait_for_lock(100ms), Code::timed_out, "no lock: "));
  etcd[0].process().signal(SIGCONT);
  const auto second = must(a.hold(generous));
  CHECK(second.token > first);
  CHECK(second.ended != ended);
  etcd[0].process().freeze();
  CHECK_FALSE(a.stop(100ms));
  CHECK(a.token() == 0);
}
