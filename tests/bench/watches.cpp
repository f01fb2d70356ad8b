#include "watches.hpp"

#include "bench.hpp"
#include "support/consul_server.hpp"
#include "support/etcd_server.hpp"
#include "support/fleet.hpp"
#include "support/zookeeper_server.hpp"

namespace bench {
namespace {

void declare_watch_rows(int clusters, Results& results) {
  const auto add = [&](const char* id, const char* title, const char* unit, double most) {
    results.add({.id = fmt::format("watches-{}-{}", clusters, id),
                 .title = fmt::format("{} watches: {}", clusters, title),
                 .unit = unit,
                 .target = Target{0, most},
                 .judged_by_maximum = true});
  };
  add("threads", "threads of the process", "", 8);
  add("rss", "resident memory", "MiB", 64);
  add("descriptors", "descriptors", "", 200);
  add("change", "a new leader is seen", "ms", 1000);
  add("restart", "the same after the store's restart", "ms", 1000);
}

template <class Server>
void watch_fleet(Server& server, const char* scheme, int clusters, int rounds, Results& results) {
  const auto note = [&](const char* id, double value) {
    auto& row = results.at(fmt::format("watches-{}-{}", clusters, id));
    row.samples.push_back(value);
    row.loads.push_back(load_average());
  };
  constexpr std::chrono::seconds limit(120);

  const spilo::test::Fleet fleet(fmt::format("{}://127.0.0.1:{}", scheme, server.port()), clusters);
  const spilo::test::FleetWatch watch(fleet, 0, clusters);
  await("the first state of each cluster", limit, [&] { return watch.count("n1") == clusters; });

  const auto change = [&](const char* id, int round) {
    const int cluster = clusters - 1 - round * 37 % clusters;
    const auto leader = watch.shows(cluster, "n2") ? "n3" : "n2";
    fleet.set_leader(cluster, leader);

    const auto written = std::chrono::steady_clock::now();
    await("the new leader", limit, [&] { return watch.shows(cluster, leader); });
    note(id,
         std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - written)
             .count());
    note("threads", spilo::test::own_status("Threads:"));
    note("rss", spilo::test::own_status("VmRSS:") / 1024.0);
    note("descriptors", spilo::test::own_descriptors());
  };

  for (int round = 0; round < rounds; ++round) change("change", round);
  for (int round = 0; round < rounds; ++round) {
    server.restart();
    change("restart", round);
  }
}

}  // namespace

void measure_watches(const std::string& store, int rounds, Results& results) {
  for (const int clusters : {100, 1000}) {
    declare_watch_rows(clusters, results);
    const auto on = [&](auto&& servers, const char* scheme) {
      watch_fleet(servers[0], scheme, clusters, rounds, results);
    };

    if (store == "etcd") on(spilo::test::EtcdCluster(), "etcd3");
    if (store == "consul") on(spilo::test::ConsulCluster(), "consul");
    // This is ZooKeeper's default limit, which the other tests switch off.
    if (store == "zookeeper")
      on(spilo::test::ZookeeperEnsemble(1, "maxClientCnxns=60\n"), "zookeeper");
  }
}

}  // namespace bench
