// Patroni's layout: what other programs see of our keys, and what we see of theirs.
#include "kubernetes/world.hpp"
#include "runtime/call_set.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("kubernetes: the keys are shown in Patroni's annotations") {
  KubeWorld w;
  auto& store = w.client();
  w.renew(store, 300s);
  REQUIRE(w.lock(store, "n1").has_value());
  REQUIRE(w.put(store, "status", R"({"optime":42,"slots":{"a":7},"timeline":2})").has_value());
  REQUIRE(w.put(store, "config", R"({"ttl":30})").has_value());
  REQUIRE(w.put(store, "initialize", "").has_value());
  REQUIRE(w.put(store, "sync", R"({"leader":"n1","quorum":0,"sync_standby":null})").has_value());
  const auto lock = w.annotations("-leader");
  CHECK(lock.get_string("leader") == "n1");
  CHECK(lock.get_string("ttl") == "300");
  CHECK(lock.get_string("transitions") == "0");
  CHECK(lock.get_string("optime") == "42");
  CHECK(lock.get_string("slots") == R"({"a":7})");
  CHECK(w.annotations("-config").get_string("config") == R"({"ttl":30})");
  CHECK(w.annotations("-config").get_string("initialize", "(none)") == "");
  CHECK(w.annotations("-sync").get_string("quorum") == "0");
  CHECK(w.annotations("-sync").find("sync_standby") == nullptr);
  // The fields that Patroni does not know are kept.
  CHECK(w.value(w.client(), "status") == R"({"optime":42,"slots":{"a":7},"timeline":2})");

  w.renew(store, 300s);
  CHECK(w.annotations("-leader").get_string("renewTime") != lock.get_string("renewTime"));
  CHECK(w.annotations("-leader").get_string("acquireTime") == lock.get_string("acquireTime"));
  REQUIRE(w.wait(store.end_session(w.soon())).has_value());
  CHECK(w.annotations("-leader").find("leader") == nullptr);
}

TEST_CASE("kubernetes: a lock of Patroni has a session, and is free one ttl after its renewal") {
  KubeWorld w;
  w.create("-leader", R"({"leader":"p1","ttl":"300","renewTime":"1","optime":"42"})");
  auto& store = w.client();
  const auto first = *w.read(store).find("leader");
  CHECK(first.value == "p1");
  CHECK(!first.owner.empty());
  CHECK(w.value(store, "status") == R"({"optime":"42"})");
  CHECK(w.log.find("only as safe as Patroni") != std::string::npos);
  w.renew(store);
  CHECK(w.annotations("-leader").get_string("renewTime") == "1");

  const auto renewed = w.clock.now();
  w.annotate("-leader", R"({"renewTime":"2","ttl":"2"})");
  CHECK(*w.read(store).find("leader") == first);
  REQUIRE(run_until(w.io, [&] { return w.lock(store, "n1").has_value(); }, 60s));
  CHECK(w.clock.now() >= renewed + 2s);
  const auto ours = *w.read(store).find("leader");
  CHECK(ours.version.era > first.version.era);

  // Patroni takes the lock from us, even under the same name.
  w.annotate("-leader", R"({"renewTime":"3"})");
  const auto taken = *w.read(store).find("leader");
  CHECK(taken.version.era > ours.version.era);
  CHECK(taken.owner != ours.owner);
  CHECK(!taken.owner.empty());
  w.annotate("-leader", R"({"leader":null})");
  CHECK(w.value(store, "leader") == "(none)");
}

TEST_CASE("kubernetes: changes of other programs become new versions, also a change back") {
  KubeWorld w;
  auto& store = w.client();
  REQUIRE(w.put(store, "config", "first").has_value());
  REQUIRE(w.put(store, "history", "[]").has_value());
  auto before = w.read(store);
  for (const std::string text : {"second", "first"}) {
    w.annotate("-config", fmt::format(R"({{"config":"{}"}})", text));
    CHECK(w.wait(store.changed_since(before.index(), w.soon())).has_value());
    const auto after = w.read(store);
    CHECK(after.find("config")->value == text);
    CHECK(after.find("config")->version.count > before.find("config")->version.count);
    CHECK(*after.find("history") == *before.find("history"));
    before = after;
  }
  w.create("-failover", R"({"leader":"n1","member":"n2"})");
  CHECK(w.value(store, "failover") == R"({"leader":"n1","member":"n2"})");
  REQUIRE(w.put(store, "failover", "").has_value());
  CHECK(w.annotations("-failover").find("member") == nullptr);
  w.annotate("-failover", R"({"leader":"n1","member":"n2"})");
  CHECK(w.value(store, "failover") == R"({"leader":"n1","member":"n2"})");
}

TEST_CASE("kubernetes: a node sees a Citus group as in the other stores") {
  KubeWorld w;
  w.options.pod = "n1";
  w.create("-2-config", "{}");
  w.server.ask("PATCH", w.path("-2-config"), R"({"metadata":{"labels":{"citus-group":"2"}}})");
  CHECK(w.read(w.client()).under("2/").size() == 1);
}

TEST_CASE("kubernetes: passive reads create nothing, and their versions protect a write") {
  KubeWorld w;
  w.options.passive_reads = true;
  w.create("-config", R"({"config":"first"})");
  auto& store = w.client();
  const auto first = w.read(store);
  w.annotate("-config", R"({"config":"second"})");
  CHECK(w.wait(store.changed_since(first.index(), w.soon())).has_value());
  const auto second = w.read(store);
  CHECK(second.find("config")->value == "second");
  CHECK_THROWS(w.annotations("-leader"));

  const auto edit = [&](const dcs::Snapshot& base) {
    dcs::Transaction change;
    change.require("config", dcs::Condition::at(base.find("config")->version));
    change.put("config", "third");
    return w.wait(store.commit(std::move(change), w.soon()));
  };
  CHECK(edit(first).error().is(errc::conflict));
  CHECK(edit(second).has_value());
  CHECK(w.annotations("-config").get_string("config") == "third");
}

TEST_CASE("kubernetes: passive reads hide an expired lock, but leave it in the store") {
  KubeWorld w;
  w.create("-leader", R"({"leader":"p1","ttl":"2"})");
  w.read(w.client());
  const auto stored = w.annotations("-leader");

  w.options.passive_reads = true;
  auto& store = w.client();
  const auto before = w.read(store);
  CHECK(before.find("leader") != nullptr);
  CHECK(w.wait(store.changed_since(before.index(), w.soon())).has_value());
  CHECK(run_until(w.io, [&] { return w.value(store, "leader") == "(none)"; }, 60s));
  CHECK(json::dump(w.annotations("-leader")) == json::dump(stored));
}

TEST_CASE("kubernetes: a deleted copy is written again, and takes no key with it") {
  KubeWorld w;
  auto& store = w.client();
  w.renew(store);
  REQUIRE(w.put(store, "sync", R"({"leader":"n1"})").has_value());
  w.server.ask("DELETE", w.path("-sync"));
  CHECK(w.value(store, "sync") == R"({"leader":"n1"})");
  CHECK(w.annotations("-sync").get_string("leader") == "n1");
}

TEST_CASE("kubernetes: objects that exist without our labels are used") {
  KubeWorld w;
  w.create("-leader", R"({"leader":"p1","ttl":"300"})", false);
  w.create("-config", "{}", false);
  auto& store = w.client();
  CHECK(w.value(store, "leader") == "p1");
  REQUIRE(w.put(store, "config", "{}").has_value());
  CHECK(w.annotations("-config").get_string("config") == "{}");
}

TEST_CASE("kubernetes: a ConfigMap with the data of an application is left alone") {
  KubeWorld w;
  const auto create = [&](const char* end) {
    const auto body = fmt::format(
        R"({{"metadata":{{"name":"{}{}"}},"data":{{"HOST":"db"}}}})", w.options.scope.str(), end);
    return json::dump(w.server.ask("POST", "/api/v1/namespaces/default/configmaps", body));
  };
  auto& store = w.client();

  SUBCASE("in the place of a copy, the cluster works without that copy") {
    const auto before = create("-config");
    REQUIRE(w.put(store, "config", "{}").has_value());
    CHECK(w.value(store, "config") == "{}");
    CHECK(json::dump(w.server.ask("GET", w.path("-config"))) == before);
    CHECK(w.log.find("another application") != std::string::npos);
  }
  SUBCASE("in the place of the lock, the store refuses") {
    const auto before = create("-leader");
    const auto written = w.put(store, "config", "{}");
    REQUIRE(written.has_error());
    CHECK(written.error().detail().find("another application") != std::string::npos);
    CHECK(json::dump(w.server.ask("GET", w.path("-leader"))) == before);
  }
}

TEST_CASE("kubernetes: the Endpoints have the leader's address only while it is a primary") {
  KubeWorld w;
  w.options.use_endpoints = true;
  const auto address = [&] {
    const auto object = w.server.ask("GET", w.path(""));
    const auto* subsets = object.find("subsets");
    if (subsets == nullptr) return std::string();
    return subsets->as_array()->at(0).find("addresses")->as_array()->at(0).get_string("ip");
  };
  w.options.pod = "n1";
  w.options.pod_ip = "10.78.0.1";
  auto& one = w.client();
  w.options.pod = "n2";
  w.options.pod_ip = "10.78.0.2";
  auto& two = w.client();
  w.renew(one);
  w.renew(two);
  REQUIRE(w.lock(one, "n1").has_value());
  CHECK(address() == "");
  REQUIRE(w.put(one, "members/n1", R"({"role":"primary"})").has_value());
  w.renew(two);
  CHECK(address() == "10.78.0.1");
  dcs::Transaction release;
  release.erase("leader");
  REQUIRE(w.wait(two.commit(release, w.soon())).has_value());
  CHECK(address() == "");
  REQUIRE(w.lock(two, "n2").has_value());
  REQUIRE(w.put(two, "members/n2", R"({"role":"primary"})").has_value());
  w.renew(one);
  CHECK(address() == "10.78.0.2");
}

TEST_CASE("kubernetes: a Pod's labels follow its node, and the leader's label needs the lock") {
  KubeWorld w;
  const std::string pods = "/api/v1/namespaces/default/pods";
  const auto scope = w.options.scope.str();
  const auto create_pod = [&](const char* name, const char* role) {
    w.server.ask(
        "POST",
        pods,
        fmt::format(R"({{"metadata":{{"name":"{}","labels":{{"cluster-name":"{}"{}}}}},)"
                    R"("spec":{{"containers":[{{"name":"c","image":"localhost/none"}}]}}}})",
                    name,
                    scope,
                    role));
  };
  const auto labels = [&](const char* pod) {
    auto all = *w.server.ask("GET", pods + "/" + pod).find_path("metadata.labels");
    all.erase("cluster-name");
    return json::dump(all);
  };
  const auto gets = [&](const std::string& expected) {
    const auto has_them = [&] {
      w.io.run_for(50ms);
      return labels("n1") == expected;
    };
    return run_until(w.io, has_them, 60s);
  };
  create_pod("n1", "");
  create_pod("dead", R"(,"role":"master")");
  w.options.pod = "n1";
  w.options.leader_label_value = "master";
  w.options.tmp_role_label = "tmp";
  w.options.bootstrap_labels = {{"new", "yes"}};
  auto& store = w.client();
  const auto registry = store.label_pod();
  const auto calls = std::make_shared<CallSet>(w.io.get_executor(), nullptr, nullptr);
  calls->start(registry->run());
  const auto show = [&](const char* role, const char* state) {
    ServedNode node;
    node.role = role;
    node.state = state;
    registry->show(node);
  };

  show("uninitialized", "creating replica");
  CHECK(gets(R"({"new":"yes"})"));
  show("replica", "running");
  CHECK(gets(R"({"role":"replica","tmp":"replica"})"));
  show("primary", "running");
  CHECK(gets("{}"));
  CHECK(labels("dead") == R"({"role":"master"})");
  w.renew(store);
  CHECK(w.lock(store, "n1").has_value());
  CHECK(gets(R"({"role":"master","tmp":"primary"})"));
  CHECK(labels("dead") == "{}");
  calls->cancel_all();
  CHECK(w.wait(registry->withdraw(w.soon())).has_value());
  CHECK(labels("n1") == "{}");
  CHECK(run_until(w.io, [&] { return calls->idle(); }, 60s));
}

TEST_CASE("kubernetes: a Pod that changes from libspilo to Patroni stays a member") {
  KubeWorld w;
  const std::string pods = "/api/v1/namespaces/default/pods";
  w.server.ask("POST",
               pods,
               fmt::format(R"({{"metadata":{{"name":"p1","labels":{{"cluster-name":"{}"}}}},)"
                           R"("spec":{{"containers":[{{"name":"c","image":"localhost/none"}}]}}}})",
                           w.options.scope.str()));
  auto& store = w.client();
  REQUIRE(w.put(store, "members/p1", R"({"role":"replica"})").has_value());
  REQUIRE(w.read(store).find("members/p1") != nullptr);
  REQUIRE(w.put(store, "members/p1", R"({"left":true})").has_value());
  const auto seen = w.read(store).index();
  w.server.ask(
      "PATCH", pods + "/p1", R"({"metadata":{"annotations":{"status":"{\"conn_url\":1}"}}})");
  CHECK(w.wait(store.changed_since(seen, w.soon())).has_value());
  CHECK(w.value(store, "members/p1") == R"({"conn_url":1})");
}
