// Tests spilo::Client on each of the five stores.
#include "client_world.hpp"
#include "spilo/config/load.hpp"
#include "spilo/open_store.hpp"
#include "spilo/version.hpp"
#include "support/consul_server.hpp"
#include "support/etcd_server.hpp"
#include "support/kube_server.hpp"
#include "support/zookeeper_server.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

using Names = std::vector<std::string>;

void put_keys(const std::string& file,
              const std::string& scope,
              const std::map<std::string, std::string>& keys) {
  boost::asio::io_context io;
  SystemClock clock(io.get_executor());
  StoreRequest request;
  request.options = config::load_ctl({file}, {}).config.value().store;
  request.options.scope = Scope(scope);
  const auto opened = open_store(io.get_executor(), clock, request);
  REQUIRE_MESSAGE(opened.has_value(), opened.error().text());

  dcs::Transaction transaction;
  for (const auto& [key, text] : keys) transaction.put(key, text);
  const auto done = run(io, opened->store->commit(transaction, clock.now() + 60s));
  REQUIRE_MESSAGE(done.has_value(), done.error().text());
}

// No member answers, so each change goes to the store.
void change_keys(const Client& client) {
  Reports reports;
  const auto watch = value(client.watch(reports.callback()));
  reports.await("n1");
  CHECK(value(client.members()).at(1).tags.at("rack") == "7");
  CHECK(value(client.history()).at(0).lsn == 100);
  value(client.replace_config(R"({"ttl":40})"));
  value(client.patch_config(R"({"loop_wait":5})"));
  CHECK(value(client.config()) == R"({"ttl":40,"loop_wait":5})");

  const auto at = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now() + 1h);
  value(client.schedule_switchover(at, "n2"));
  CHECK(value(client.state()).scheduled_switchover == Client::ScheduledSwitchover{at, "n2"});
  value(client.flush_switchover());
  CHECK_FALSE(value(client.state()).scheduled_switchover.has_value());

  CHECK(fails(client.remove(), Code::conflict, "n1 may still lead"));
  value(client.remove("n1"));
  reports.await("no cluster");
  CHECK(fails(client.remove(), Code::not_found));
}

void cancel_while_frozen(const Client& client, Process& server) {
  server.freeze();
  auto lists = std::async(std::launch::async, [&] { return client.clusters(1h); });
  auto pauses = std::async(std::launch::async, [&] { return client.pause(1h); });
  CHECK_FALSE(client.state(200ms));
  client.cancel();
  CHECK(fails(lists.get(), Code::cancelled));
  CHECK(fails(pauses.get(), Code::cancelled));
  server.signal(SIGCONT);
}

// `more` further clusters make the list longer than one page.
void use_store(const std::string& section, Process* server, int more = 0) {
  const TempDir dir;
  const auto file = dir / "client.yml";
  std::ofstream(file) << section << "\n";
  const auto store = value(Client::from_file(file, Client::any_cluster));
  CHECK(fails(store.state(), Code::invalid_argument, "for_cluster"));
  if (server != nullptr) CHECK(value(store.clusters(60s)).empty());

  put_keys(file, "election", {{"leader", "a"}});
  put_keys(file, "new", {{"initialize", "7"}});
  put_keys(file,
           "demo",
           {{"config", "{}"},
            {"leader", "n1"},
            {"history", R"([[1,100,"no reason"]])"},
            {"members/n1", R"({"state":"running","role":"primary"})"},
            {"members/n2", R"({"state":"running","role":"replica","tags":{"rack":7}})"}});
  CHECK(value(store.clusters()) == Names{"demo", "new"});
  change_keys(store.for_cluster("demo"));
  CHECK(value(store.clusters()) == Names{"new"});

  std::map<std::string, std::string> keys{{"config", "{}"}};
  for (int i = 0; i < 50; ++i) keys[fmt::format("members/n{}", i)] = "{}";
  for (int i = 0; i < more; ++i) put_keys(file, fmt::format("more{}", i), keys);
  CHECK(std::ssize(value(store.clusters())) == 1 + more);
  if (server != nullptr) cancel_while_frozen(store.for_cluster("new"), *server);
}

template <class Condition>
void await_state(const Client& client, Condition condition) {
  std::promise<void> holds;
  const auto waiting = value(client.watch([&, told = false](const Seen& seen) mutable {
    if (seen && condition(*seen) && !std::exchange(told, true)) holds.set_value();
  }));
  awaited(holds);
}

void await_streaming(const Client& client) {
  await_state(client, [](const auto& state) { return state.members.back().state == "streaming"; });
}

// The functions below begin and end with the leader n1.
void schedule_and_flush(const Client& client) {
  const auto at = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now() + 1h);
  CHECK(fails(client.schedule_restart(at - 2h, "n2"), Code::invalid_argument, "past"));
  value(client.schedule_restart(at, "n2"));
  CHECK(fails(client.schedule_restart(at, "n2"), Code::conflict, Reason::already_scheduled));
  value(client.schedule_switchover(at));
  await_state(client, [&](const auto& state) {
    return state.scheduled_switchover && state.members.back().scheduled_restart == at;
  });

  value(client.flush_restart("n2"));
  value(client.flush_switchover());
  await_state(client, [](const auto& state) {
    return !state.scheduled_switchover && !state.members.back().scheduled_restart;
  });
}

void ask_the_members(const Client& client) {
  const auto why = value(client.why());
  CHECK(why.current.size() == 2);
  CHECK(why.decisions.size() > 2);
  CHECK(std::ranges::is_sorted(why.decisions, {}, &Client::Decision::time));
  CHECK(value(client.versions()).at(0).libspilo == SPILO_VERSION);
  CHECK(value(client.history()).back().new_leader == "n1");
  CHECK(std::ranges::count(value(client.doctor()), "wal-archive", &Client::Finding::code) == 2);
  value(client.reload("n2"));
  CHECK(fails(
      client.restart("n2", {.if_older_than = "12.1"}), Code::conflict, Reason::condition_unmet));
}

void roll_there_and_back(const Client& client) {
  CHECK(fails(client.rolling_restart({.members = {"n9"}}), Code::not_found, "n9"));
  CHECK(fails(client.rolling_restart({.if_older_than = "new"}), Code::invalid_argument, "17.6"));
  const auto first = value(client.rolling_restart({.limit = 180s}));
  CHECK(first.restarted == Names{"n2", "n1"});
  CHECK(first.leader == "n2");

  Names renewed;
  RollingRestartOptions options{.limit = 180s};
  options.is_outdated = [&](const auto& name) { return std::ranges::count(renewed, name) == 0; };
  options.renew = [&](const auto& name) { return client.restart(renewed.emplace_back(name)); };
  CHECK(value(client.rolling_restart(options)).leader == "n1");
  CHECK(renewed == Names{"n1", "n2"});
}

void copy_demote_and_promote(const Client& client) {
  std::string phases;
  const auto on_phase = [&](const HandoverPhase& phase) { phases += phase.name + "; "; };
  CHECK(fails(client.reinit("n1"), Code::conflict, Reason::member_leads));
  value(client.reinit("n2", {.on_phase = on_phase, .limit = 180s}));
  CHECK(phases.starts_with("requested; "));
  await_streaming(client);

  phases.clear();
  value(client.demote_cluster({.restore_command = "false", .discard = "all"},
                              {.on_phase = on_phase}));
  CHECK_FALSE(phases.empty());
  CHECK(value(client.leader()).role == Client::Role::standby_leader);
  await_streaming(client);
  roll_there_and_back(client);
  value(client.promote_cluster());
  CHECK(value(client.leader()).role == Client::Role::leader);
}

}  // namespace

TEST_CASE("a client uses SQLite") {
  const TempDir dir;
  use_store("sqlite: {path: " + dir / "store.db}", nullptr);
  use_store("namespace: /other/\nsqlite: {path: " + dir / "store.db}", nullptr);
}

TEST_CASE("a client uses etcd" * doctest::skip(!have_etcd())) {
  EtcdCluster etcd;
  use_store(fmt::format("etcd3: {{host: '127.0.0.1:{}'}}", etcd[0].port()), &etcd[0].process(), 42);
}

TEST_CASE("a client uses Consul" * doctest::skip(!have_consul())) {
  ConsulCluster consul;
  use_store(fmt::format("consul: {{host: '127.0.0.1:{}'}}", consul[0].port()),
            &consul[0].process());
}

TEST_CASE("a client uses ZooKeeper" * doctest::skip(!have_zookeeper())) {
  ZookeeperEnsemble servers;
  const auto section = fmt::format("zookeeper: {{hosts: ['127.0.0.1:{}']}}", servers[0].port());
  use_store(section, &servers[0].process());
  use_store("namespace: /\n" + section, &servers[0].process());
}

// The test kubernetes_client runs this case.
TEST_CASE("a client uses Kubernetes" * doctest::skip()) {
  KubeApiServer server;
  use_store("kubernetes: {kubeconfig: " + server.file("node.conf") + "}", &server.process(), 14);
}

// client_cluster.sh and examples/embedding_test.sh run this case. It begins with the leader n2.
TEST_CASE("a client operates a real cluster" * doctest::skip()) {
  const char* file = std::getenv("NODE_FILE");
  REQUIRE(file != nullptr);
  const auto client = value(Client::from_file(file));
  Reports reports;
  const auto watch = value(client.watch(reports.callback()));
  reports.await("n2");

  std::string phases;
  std::optional doomed = client;
  const auto on_phase = [&](const HandoverPhase& phase) {
    phases += phase.member + " " + phase.name + "; ";
    CHECK(bool(client.state(60s)));
    doomed.reset();
  };
  CHECK(value(doomed->switchover("n1", {.leader = "n2", .on_phase = on_phase, .limit = 120s})) ==
        "n1");
  value(client.restart("n2"));  // the old leader is still rejoining
  CHECK_MESSAGE(has(phases, "n1 promoting"), phases);
  reports.await("n1");
  CHECK(value(client.leader()).port > 0);

  value(client.pause(120s));
  CHECK(value(client.state()).paused);
  value(client.resume(120s));
  value(client.patch_config(R"({"postgresql": {"parameters": {"work_mem": "5MB"}}})"));
  CHECK(has(value(client.config()), "5MB"));

  await_streaming(client);
  schedule_and_flush(client);
  ask_the_members(client);
  copy_demote_and_promote(client);

  await_streaming(client);
  CHECK(value(client.risks("n2")).commits.empty());
  CHECK(value(client.failover("n2", {.limit = 120s})) == "n2");
  reports.await("n2");
}
