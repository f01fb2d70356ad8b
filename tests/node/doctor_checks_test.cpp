// tests/integration/doctor.sh plants the mistakes on a real cluster. These are the further cases.
#include <doctest/doctest.h>

#include "etcd/src/etcd_doctor.hpp"
#include "node/doctor/checks.hpp"

namespace spilo::doctor {
namespace {

std::string codes_in(const Findings& findings) {
  std::string out;
  for (const auto& one : findings.all)
    out += one.code + (one.level == Level::not_checked ? "? " : " ");
  return out;
}

TEST_CASE("doctor: the servers of etcd") {
  const auto with = [](std::size_t listed, const StoreServer& server) {
    Findings out;
    const std::vector servers(listed, server);
    check_store_servers(out, servers);
    etcd::store_doctor.check(out, {}, servers, nullptr);
    return codes_in(out);
  };
  const std::string url = "https://10.0.0.1:2379";
  for (const char* old : {"3.3.27", "3.4.30", "3.5.0", "3.5.12"})
    CHECK(with(3, {url, old, 3, false}) == "store-version ");
  for (const char* good : {"3.4.31", "3.5.13", "3.6.0"})
    CHECK(with(3, {url, good, 3, false}) == "");
  CHECK(with(1, {url, "3.6.0", 3, false}) == "store-hosts ");
  CHECK(with(0, {}) == "store-members? store-version? store-open? store-tls? ");
  CHECK(with(1, {url}) == "store-members? store-open? store-version? ");
}

TEST_CASE("doctor: what logical consumers can rely on") {
  ClusterView view;
  auto& config = view.config.emplace();
  config.synchronous_mode = true;
  config.logical_slots = {{.name = "feed", .plugin = "wal2json", .failover = true}};
  view.sync.voters = {NodeName("n-2")};
  NodeView leader;
  leader.server_version = 180001;
  leader.logical_slots = config.logical_slots;
  leader.slots["n_2"] = Lsn{900};
  leader.awaited_slots = {"n_2"};
  const auto after = [&](auto change) {
    auto changed = leader;
    change(changed);
    Findings out;
    check_consumers(out, view, changed);
    return codes_in(out);
  };
  CHECK(after([](NodeView&) {}) == "");
  CHECK(after([](NodeView& v) { v.awaited_slots.clear(); }) == "consumer-ahead ");
  CHECK(after([](NodeView& v) { v.logical_slots[0].failover = false; }) == "consumer-ahead ");
  CHECK(after([](NodeView& v) { v.awaited_slots.emplace_back("n1"); }) == "consumer-stalled ");
  CHECK(after([](NodeView& v) { v.server_version = 160015; }) == "consumer-version ");
  CHECK(after([](NodeView& v) {
          v.server_version = 160015;
          v.has_module = true;
        }) == "");
  CHECK(after([](NodeView& v) { v.server_version = 170006; }) == "consumer-version ");
  CHECK(after([](NodeView& v) { v.logical_slots[0].lost = true; }) == "slot-lost ");
  CHECK(after([](NodeView& v) { v.logical_slots.clear(); }) == "");
  view.status.lost_slots["feed"] = TimelineId{1};
  CHECK(after([](NodeView& v) { v.logical_slots.clear(); }) == "slot-lost ");

  pg::ServerFacts server;
  Findings out;
  check_plugins(out, config, server);
  server.admitted_plugins = std::vector<std::string>{"pgoutput"};
  check_plugins(out, config, server);
  CHECK(codes_in(out) == "slot-plugin ");
}

TEST_CASE("doctor: the election timeout of etcd") {
  DynamicConfig config;
  const auto with = [&](const std::string& words, std::size_t voters = 3) {
    const auto timeout =
        etcd::election_timeout_in(*json::parse(R"({"cmdline":["etcd")" + words + "]}"));
    Findings out;
    std::vector<StoreServer> servers(
        voters, {"https://10.0.0.2:2379", "3.6.0", voters, false, std::chrono::milliseconds(1)});
    servers.front().election_timeout = timeout;
    etcd::store_doctor.check(out, {}, servers, &config);
    return codes_in(out);
  };
  config.timing.ttl = std::chrono::seconds(10);
  CHECK(with("") == "");
  CHECK(with(R"(,"--election-timeout","5000")") == "store-timing ");
  CHECK(with(R"(,"--election-timeout","5000")", 1) == "");
  CHECK(with(R"(,"--election-timeout")") == "");

  config.timing.ttl = std::chrono::seconds(3);
  CHECK(with("") == "store-timing? ");
  CHECK(with(R"(,"--election-timeout=1000")") == "store-timing ");
  CHECK(with(R"(,"--election-timeout=1000","-election-timeout=250")") == "");

  config.timing.ttl = std::chrono::seconds(10);
  config.silence_timeout = std::chrono::milliseconds(500);
  CHECK(with("") == "store-timing? ");
  CHECK(with(R"(,"--election-timeout=300")") == "store-timing ");
  CHECK(with(R"(,"--election-timeout=250")") == "");
}

TEST_CASE("doctor: variants of a healthy primary") {
  pg::PgOptions options;
  options.listen = "*";
  options.superuser.sslmode = options.replication.sslmode = "verify-full";
  options.recovery_conf.set("restore_command", "cp /archive/%f %p");
  PublicStatus status;
  status.holds_lock = true;
  status.node.emplace().backup.set("last", 1);
  auto& config = status.cluster.emplace().config.emplace();
  pg::ServerFacts server{.ssl = true, .archives = true};
  const auto found = [&] {
    Findings out;
    check_server(out, options, status, server);
    return codes_in(out);
  };
  CHECK(found() == "");

  SUBCASE("TLS is not required") {
    server.hba = {{"1", "host", "10.0.0.0", "255.0.0.0", "md5", true}};
    CHECK(found() == "postgres-tls ");
  }
  SUBCASE("the routers have found the replay late") {
    server.late_for_reads = true;
    CHECK(found() == "late-replica ");
  }
  SUBCASE("TLS is not verified") {
    options.replication.sslmode = "require";
    CHECK(found() == "postgres-tls ");
  }
  SUBCASE("the superuser is rejected only over IPv4") {
    server.hba = {{"1", "host", "0.0.0.0", "0.0.0.0", "reject", true},
                  {"2", "hostssl", "all", "", "md5", true}};
    CHECK(found() == "hba-superuser ");
  }
  SUBCASE("pg_hba does not apply to the routers' clients") {
    server.only_logs_clients = true;
    CHECK(found() == "hba-router ");
    server.logged_clients = "";
    CHECK(found() == "hba-router ");
  }
  SUBCASE("the replicas copy a logical slot, unless use_slots is off") {
    server.slots = {{"capture", "app", "pgoutput"}};
    CHECK(found() == "");
    config.use_slots = false;
    CHECK(found() == "unlisted-slot ");
  }
  SUBCASE("a physical slot") {
    server.slots = {{{"barman"}}};
    CHECK(found() == "unlisted-slot ");
    config.permanent_slots = {"barman"};
    CHECK(found() == "");
  }
  SUBCASE("a client certificate replaces the password only if it names the role") {
    server.hba = {{"1", "hostssl", "all", "", "trust", true, "verify-full"}};
    CHECK(found() == "");
    server.hba[0].clientcert = "verify-ca";
    CHECK(found() == "hba-trust ");
  }
  SUBCASE("slots that the agent could not create count, too") {
    status.identity.node = NodeName("n1");
    for (const char* name : {"n1", "n2", "n3"})
      status.cluster->members.emplace_back().name = NodeName(name);
    server.max_replication_slots = 4;
    server.slots = {{{"n2"}}};
    config.permanent_slots = {"barman", "n1"};
    CHECK(found() == "");
    config.permanent_slots.emplace_back("site_b");
    CHECK(found() == "no-free-slot ");
    config.logical_slots = {{"reports"}};
    CHECK(found() == "too-few-slots ");
  }
  SUBCASE("backups are verified") {
    constexpr std::int64_t day = 86400;
    status.node->backup.set("last", 20 * day).set("verification", json::Value::object());
    auto& replica = status.cluster->members.emplace_back().backup;
    const auto with = [&](std::int64_t last, std::int64_t failed) {
      auto record = json::Value().set("last", last).set("failed", failed).set("problem", "x");
      replica.set("verification", std::move(record));
      return found();
    };
    CHECK(found() == "backup-unverified ");
    replica.set("verification", json::Value().set("scheduled", day));
    CHECK(found() == "");
    CHECK(with(19 * day, 18 * day) == "");
    CHECK(with(11 * day, 10 * day) == "backup-unverified ");
    CHECK(with(18 * day, 19 * day) == "backup-verification ");
  }
  SUBCASE("archiving fails and no backup reports") {
    status.node->archive_problem = "archive_command fails";
    status.node->backup = nullptr;
    CHECK(found() == "wal-archive backup? ");
  }
}

}  // namespace
}  // namespace spilo::doctor
