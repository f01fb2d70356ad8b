// Tests the watches of many clusters on the servers of the stores.
#include "support/fleet.hpp"

#include "../../backends/consul/src/prefixes.hpp"
#include "core/base64.hpp"
#include "journal.hpp"
#include "support/consul_server.hpp"
#include "support/etcd_server.hpp"
#include "support/zookeeper_server.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

bool comes_to_show(const FleetWatch& watch, int cluster, const std::string& word) {
  return wait_until([&] { return watch.shows(cluster, word); }, generous);
}

// Without the store's reports, each change would wait ten seconds for the next routine read.
void require_reports(const Fleet& fleet, const FleetWatch& watch, int cluster) {
  const auto began = std::chrono::steady_clock::now();
  for (int i = 0; i < 8; ++i) {
    const auto leader = i % 2 == 0 ? "" : "n2";
    fleet.set_leader(cluster, leader);
    REQUIRE(comes_to_show(watch, cluster, leader));
  }
  CHECK(std::chrono::steady_clock::now() - began < generous / 2);
}

template <class Server>
void follow_fleet(Server& server, const std::string& scheme) {
  CAPTURE(scheme);
  constexpr int clusters = 260;  // more than Consul's connections, and than one feed takes
  const Fleet fleet(fmt::format("{}://127.0.0.1:{}", scheme, server.port()), clusters);
  const Fleet dead(fmt::format("{}://127.0.0.1:{}", scheme, free_port()), 0);
  const int descriptors = own_descriptors();
  {
    const FleetWatch stuck(dead, 0, 20);
    const FleetWatch watch(fleet, 0, clusters + 1);
    REQUIRE(wait_until([&] { return watch.count("n1") == clusters; }, generous));
    CHECK(wait_until([] { return own_status("Threads:") <= 8; }, generous));
    CHECK(own_descriptors() < descriptors + 120);

    CHECK(comes_to_show(watch, clusters, "no cluster"));
    fleet.add(clusters, clusters + 1);
    CHECK(comes_to_show(watch, clusters, "n1"));

    // The end of a second watch leaves the first one running.
    CHECK(comes_to_show(FleetWatch(fleet, 123, 124), 123, "n1"));
    require_reports(fleet, watch, 123);

    server.restart();
    require_reports(fleet, watch, 99);
    CHECK(wait_until([&] { return stuck.count("outage") == 20; }, generous));
    CHECK(fails(dead.client(0).state(1s), Code::unavailable, Reason::store_unavailable));
  }
  CHECK(own_descriptors() == descriptors);

  // With this ttl, a silent store shows within 3.2 s. A routine read would fail after 20 s.
  fleet.put(0, "config", R"({"ttl":4,"loop_wait":1,"retry_timeout":1})");
  const FleetWatch watch(fleet, 0, 1);
  REQUIRE(comes_to_show(watch, 0, "n1"));
  server.process().freeze();
  CHECK(wait_until([&] { return watch.shows(0, "outage"); }, 15s));
  CHECK(fails(fleet.client(0).state(1s), Code::unavailable, Reason::store_unavailable));
  server.process().signal(SIGCONT);
  CHECK(comes_to_show(watch, 0, "n1"));
}

// `limited` may read only c1 and c2.
void check_rights(const Fleet& fleet, const Access& all, const Access& limited) {
  const FleetWatch owner(fleet, 0, 1, all);
  CHECK(comes_to_show(owner, 0, "n1"));

  const FleetWatch guest(fleet, 0, 60, limited);
  CHECK(
      wait_until([&] { return guest.count("denied") == 58 && guest.count("n1") == 2; }, generous));
  require_reports(fleet, guest, 2);

  for (const auto& access : {limited, Access{limited.user, "wrong"}, Access()})
    CHECK(fails(fleet.client(0, access).state(generous), Code::denied, Reason::store_denied));
}

}  // namespace

TEST_CASE("watches: many clusters share threads and connections, also after a restart") {
  if (have_etcd()) follow_fleet(EtcdCluster()[0], "etcd3");
  if (have_consul()) follow_fleet(ConsulCluster()[0], "consul");
  if (have_zookeeper()) follow_fleet(ZookeeperEnsemble(1, "maxClientCnxns=60\n")[0], "zookeeper");
}

TEST_CASE("watches: each user of etcd sees only its own clusters" * doctest::skip(!have_etcd())) {
  EtcdCluster etcd(1, {"--bcrypt-cost=4"});
  Fleet fleet(fmt::format("etcd3://127.0.0.1:{}", etcd[0].port()), 3);
  const auto auth = [&](const std::string& path, const std::string& body) {
    REQUIRE(http_call(etcd[0].port(), "POST", "/v3/auth/" + path, body).value().ok());
  };
  for (const auto* name : {"root", "guest"}) {
    auth("role/add", fmt::format(R"({{"name":"{}"}})", name));
    auth("user/add", fmt::format(R"({{"name":"{}","password":"secret"}})", name));
    auth("user/grant", fmt::format(R"({{"user":"{0}","role":"{0}"}})", name));
  }
  for (const auto* path : {"/service/c1", "/service/c2"})
    auth("role/grant",
         fmt::format(R"({{"name":"guest","perm":{{"key":"{}","range_end":"{}"}}}})",
                     base64(std::string(path) + "/"),
                     base64(std::string(path) + "0")));
  auth("enable", "{}");
  fleet.store.own_settings.set("username", "root").set("password", "secret");

  const FleetWatch watch(fleet, 1, 3, {"guest", "secret"});
  check_rights(fleet, {"root", "secret"}, {"guest", "secret"});

  etcd[0].restart();
  require_reports(fleet, watch, 1);
}

TEST_CASE("watches: each token of Consul sees only its own clusters" *
          doctest::skip(!have_consul())) {
  const std::string root = "5ec7e700-0000-4000-8000-000000000001";
  ConsulCluster consul(
      1,
      "1s",
      R"({"acl":{"enabled":true,"default_policy":"deny","tokens":{"master":")" + root + "\"}}}");
  const auto put = [&](const std::string& path, const std::string& body) {
    return http_call(consul[0].port(), "PUT", "/v1/acl/" + path, body, root).value();
  };
  const auto policy =
      json::Value::object()
          .set("Name", "guest")
          .set(
              "Rules",
              R"(key_prefix "service/c1/" { policy = "read" } key_prefix "service/c2/" { policy = "read" })");
  REQUIRE(wait_until([&] { return put("policy", json::dump(policy)).ok(); }, generous));
  const auto guest = json::parse(put("token", R"({"Policies":[{"Name":"guest"}]})").body());

  Fleet fleet(fmt::format("consul://127.0.0.1:{}", consul[0].port()), 0);
  fleet.store.own_settings.set("token", root);
  fleet.add(0, 3);
  check_rights(fleet, {.password = root}, {.password = guest->get_string("SecretID")});
}

TEST_CASE("watches: Consul's prefixes are as narrow as their number allows") {
  using Prefixes = std::set<std::string>;
  const std::vector<std::string> paths = {"s/a1/", "s/a1/0/", "s/a2/", "s/b1/", "s/b2/"};
  CHECK(consul::covering_prefixes(paths, 4) == Prefixes{"s/a1/", "s/a2/", "s/b1/", "s/b2/"});
  CHECK(consul::covering_prefixes(paths, 3) == Prefixes{"s/a1/", "s/a2/", "s/b"});
  CHECK(consul::covering_prefixes(paths, 1) == Prefixes{"s/"});

  const std::vector<std::string> accented = {"s/ä/", "s/ö/"};
  CHECK(consul::covering_prefixes(accented, 1) == Prefixes{"s/"});
}

TEST_CASE("watches: a child of fork() can start its own" * doctest::skip(!have_etcd())) {
  EtcdCluster etcd;
  const Fleet fleet(fmt::format("etcd3://127.0.0.1:{}", etcd[0].port()), 1);
  const FleetWatch watch(fleet, 0, 1);
  REQUIRE(comes_to_show(watch, 0, "n1"));

  const pid_t child = ::fork();
  if (child == 0) ::_exit(comes_to_show(FleetWatch(fleet, 0, 1), 0, "n1") ? 0 : 1);
  int status = -1;
  ::waitpid(child, &status, 0);
  CHECK(status == 0);
  require_reports(fleet, watch, 0);
}
