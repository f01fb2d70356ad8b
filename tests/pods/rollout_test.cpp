// The decisions of spilo-rollout.
#include <doctest/doctest.h>

#include "rollout/peers.hpp"
#include "rollout/pods.hpp"
#include "rollout/volumes.hpp"

namespace rollout {
namespace {

using doctest::Contains;
using State = spilo::Client::State;
constexpr const char* size_path = "spec.resources.requests.storage";

json::Value parsed(std::string_view text) {
  return json::parse(text).value();
}

json::Value volume(const char* name, const char* size) {
  return nested(size_path, size).set("metadata", nested("name", name));
}

Plan plan_with(json::Array claims, const char* settings = "{}") {
  return {"1", "db", 2, std::move(claims), parsed(settings), "new", {}};
}

json::Value stateful_set(json::Array claims) {
  return nested("spec.volumeClaimTemplates", std::move(claims))
      .set("metadata", parsed(R"({"name": "db", "uid": "1", "annotations": {"owner": "helm"}})"))
      .set("status", json::Value::object());
}

State cluster(const char* leader, const char* first, const char* second) {
  State out;
  out.leader = leader;
  for (const auto& [name, state] : {std::pair("db-0", first), std::pair("db-1", second)}) {
    if (state == nullptr) continue;
    auto& member = out.members.emplace_back();
    member.name = name;
    member.state = state;
    member.tags["parameters"] = "new";
  }
  return out;
}

TEST_CASE("fewer than three nodes end only the strict mode that the leader has chosen") {
  const auto by_default = parsed(R"({"synchronous_mode_strict": true, "strict_by_default": true})");
  auto plan = plan_with({});
  CHECK(without_default_strict_mode(by_default, plan) == parsed(R"({"strict_by_default": true})"));
  CHECK(!without_default_strict_mode(parsed(R"({"strict_by_default": true})"), plan));
  CHECK(!without_default_strict_mode(parsed(R"({"synchronous_mode_strict": true})"), plan));
  CHECK(!without_default_strict_mode(by_default,
                                     plan_with({}, R"({"synchronous_mode_strict": true})")));
  plan.nodes = 3;
  CHECK(!without_default_strict_mode(by_default, plan));
}

TEST_CASE("a plan needs its fields") {
  const auto plan = parse_plan(R"({"id":"a","name":"db","nodes":2,"timeout":9,"settings":{}})");
  CHECK(plan.keeps("db-1"));
  CHECK_FALSE(plan.keeps("db-2"));
  CHECK_FALSE(plan.keeps("db-10"));

  for (const char* text : {"", "[]", R"({"id":"a","name":"db","nodes":0,"timeout":9})"})
    CHECK_THROWS_WITH_AS(parse_plan(text), Contains("ROLLOUT"), Refusal);
}

TEST_CASE("settings are merged, and wrong ones are refused") {
  const auto present = parsed(R"({"ttl": 30, "pause": true})");
  CHECK_FALSE(with_settings(present, plan_with({}, R"({"ttl": 30})")));
  CHECK(with_settings(present, plan_with({}, R"({"ttl": 40})")) ==
        parsed(R"({"ttl": 40, "pause": true})"));
  CHECK_THROWS_WITH_AS(
      with_settings(present, plan_with({}, R"({"ttl": "soon"})")), Contains("ttl"), Refusal);
}

TEST_CASE("quantities") {
  CHECK(bytes_of("1.5Gi") == bytes_of("1536Mi"));
  CHECK(bytes_of("1Ki") == 1024);
  CHECK(bytes_of("2k") == 2000);
  CHECK(bytes_of("10G") == 1e10);
  CHECK(bytes_of("1e10") == 1e10);
  CHECK(bytes_of("1500m") == 1.5);
  CHECK(bytes_of("7") == 7);
  for (const char* text : {"", "Gi", "10GB", "-1Gi", "10 Gi"})
    CHECK_THROWS_AS(bytes_of(text), Refusal);
}

TEST_CASE("the same size in another spelling needs no new StatefulSet") {
  CHECK_FALSE(
      with_sizes(stateful_set({volume("data", "1536Mi")}), plan_with({volume("data", "1.5Gi")})));
  CHECK_FALSE(with_sizes(stateful_set({volume("data", "1181116006400m")}),
                         plan_with({volume("data", "1.1Gi")})));
}

TEST_CASE("a size can grow and be rolled back, but not fall below the first one") {
  const auto sized = [](const json::Value& present, const char* size) {
    return with_sizes(present, plan_with({volume("data", "5Gi"), volume("wal", size)})).value();
  };
  const auto first = stateful_set({volume("data", "5Gi"), volume("wal", "10Gi")});
  CHECK_THROWS_WITH_AS(sized(first, "10G"), Contains("wal has 10Gi"), Refusal);

  const auto grown = sized(sized(first, "20Gi"), "30Gi");
  CHECK(list_at(grown, "spec.volumeClaimTemplates") ==
        json::Array{volume("data", "5Gi"), volume("wal", "30Gi")});
  CHECK(annotation_of(grown, "owner") == "helm");
  CHECK(value_at(grown, "metadata.uid").is_null());
  CHECK(value_at(grown, "status").is_null());

  CHECK(value_at(sized(grown, "10Gi"), "spec") == value_at(first, "spec"));
  CHECK_THROWS_AS(sized(grown, "9Gi"), Refusal);
}

TEST_CASE("another class or another set of volumes is refused") {
  const auto data = volume("data", "5Gi");
  auto fast = data;
  fast.find("spec")->set("storageClassName", "fast");

  CHECK_THROWS_WITH_AS(
      with_sizes(stateful_set({data}), plan_with({fast})), Contains("class fast"), Refusal);
  CHECK_THROWS_AS(with_sizes(stateful_set({data}), plan_with({data, volume("wal", "1Gi")})),
                  Refusal);
  CHECK_THROWS_AS(with_sizes(stateful_set({data, volume("wal", "1Gi")}), plan_with({data})),
                  Refusal);
}

TEST_CASE("only a bound claim that is too small is expanded") {
  const auto claim = [](const char* size, const char* phase) {
    return volume("data-db-0", size).set("status", nested("phase", phase));
  };
  const auto wanted = volume("data", "20Gi");

  CHECK(expansion_of(claim("10Gi", "Bound"), wanted) == nested(size_path, "20Gi"));
  CHECK_FALSE(expansion_of(claim("20Gi", "Bound"), wanted));
  CHECK_FALSE(expansion_of(claim("1Ti", "Bound"), wanted));
  CHECK_FALSE(expansion_of(claim("10Gi", "Pending"), wanted));
  CHECK_FALSE(expansion_of(json::Value(), wanted));
}

TEST_CASE("a Pod is read from its object") {
  const auto object = parsed(R"({
    "metadata": {"uid": "u", "labels": {"controller-revision-hash": "db-1a"}},
    "status": {"containerStatuses": [{"name": "exporter", "state": {"running": {}}},
                                     {"name": "postgres", "state": {"waiting": {}}}],
               "conditions": [{"type": "Initialized", "status": "True"},
                              {"type": "Ready", "status": "False"}]}})");
  const auto pod = pod_in("db-0", object, "db-2b");
  CHECK(pod.outdated);
  CHECK_FALSE((pod.runs || pod.ready || pod.terminating || pod.admits_job));

  CHECK_FALSE(pod_in("db-0", object, "db-1a").outdated);
  CHECK_FALSE(pod_in("db-0", json::Value(), "db-2b").outdated);
}

TEST_CASE("without a primary, an outdated Pod that has no server is replaced") {
  std::vector<Pod> pods{{"db-0", "a", true}, {"db-1", "b", true}};
  const auto chosen = [&](const State& state) {
    return stranded(pods, state).value_or(Pod{"none"}).name;
  };
  CHECK(chosen(cluster("", nullptr, nullptr)) == "db-0");
  CHECK(chosen(cluster("db-0", "start failed", "running")) == "db-0");
  CHECK(chosen(cluster("", "creating replica", "stopped")) == "db-1");

  SUBCASE("the rolling restart repairs a cluster with a primary, even one that recovers") {
    CHECK(chosen(cluster("db-0", "running", nullptr)) == "none");
    CHECK(chosen(cluster("db-0", "starting", nullptr)) == "none");
  }
  SUBCASE("a Pod that runs is replaced only if its member reports a failure") {
    pods[0].runs = pods[1].runs = true;
    CHECK(chosen(cluster("", nullptr, "stopped")) == "none");
    CHECK(chosen(cluster("", nullptr, "start failed")) == "db-1");
  }
  SUBCASE("a template that does not work gets no further Pod") {
    pods[1].outdated = false;
    CHECK(chosen(cluster("", nullptr, "stopped")) == "none");
    pods[1].runs = true;
    CHECK(chosen(cluster("", nullptr, nullptr)) == "none");
    CHECK(chosen(cluster("", nullptr, "start failed")) == "none");
    CHECK(chosen(cluster("", nullptr, "running")) == "db-0");
  }
  SUBCASE("one Pod is replaced at a time") {
    pods[1].terminating = true;
    CHECK(chosen(State()) == "none");
  }
  SUBCASE("a paused cluster belongs to the operator") {
    auto paused = cluster("", "stopped", "stopped");
    paused.paused = true;
    CHECK(chosen(paused) == "none");
  }
}

TEST_CASE("nodes are removed only while one of the others leads") {
  const auto from = [](int nodes, const char* leader) {
    require_leader_stays(nested("spec.replicas", nodes), leader, plan_with({}));
  };
  CHECK_NOTHROW(from(3, "db-1"));
  CHECK_NOTHROW(from(2, ""));
  CHECK_THROWS_WITH_AS(from(3, "db-2"), Contains("--candidate db-0"), Refusal);
  CHECK_THROWS_WITH_AS(from(3, ""), Contains("no member leads"), Refusal);
}

TEST_CASE("the rolling restart waits for a leader, for stopping Pods and for the parameters") {
  std::vector<Pod> pods{{"db-0", "a"}, {"db-1", "b"}};
  auto state = cluster("db-0", "running", "streaming");
  const auto plan = plan_with({});
  CHECK(obstacle(pods, state, plan).empty());
  CHECK(obstacle(pods, cluster("db-0", "running", nullptr), plan).empty());
  CHECK_FALSE(obstacle(pods, cluster("", "running", "running"), plan).empty());

  state.members[1].tags["parameters"] = "old";
  CHECK(obstacle(pods, state, plan).starts_with("db-1"));
  pods[1].outdated = true;
  CHECK(obstacle(pods, state, plan).empty());

  pods[0].terminating = true;
  CHECK(obstacle(pods, state, plan).starts_with("db-0"));
}

TEST_CASE("a router is lost only if it has answered before, and is still in its Service") {
  const Peer known{"r-a", "1", "n1", "10.0.0.1", true}, unheard{"r-b", "2", "n2", "10.0.0.2", true};
  Silences silences;
  const auto miss = [&](int rounds) {
    for (int round = 0; round < rounds; ++round) silences.count({known, unheard}, {});
  };
  for (int stall = 0; stall < 2; ++stall) {
    silences.count({known, unheard}, {known.address});
    miss(Silences::limit - 1);
    CHECK_FALSE(silences.is_lost(known));
  }
  miss(2);
  CHECK(silences.is_lost(known));
  CHECK_FALSE(silences.is_lost(unheard));
  CHECK_FALSE(silences.is_lost({"r-a", "1", "n1", "10.0.0.1", false}));
  CHECK_FALSE(silences.is_lost({"r-a", "1", "n1", "10.0.0.9", true}));
  CHECK_FALSE(silences.is_lost({"r-c", "3", "n1", "10.0.0.1", true}));
}

TEST_CASE("only a running node on a third machine shows that a router is not cut off itself") {
  const auto nodes = peers_in(parsed(R"({"items": [
    {"spec": {"nodeName": "n1"}, "status": {"podIP": "a"}},
    {"spec": {"nodeName": "n2"}, "status": {"podIP": "b"}},
    {"spec": {"nodeName": "n3"}, "status": {"podIP": "c"}},
    {"spec": {"nodeName": "n4"}, "status": {"podIP": "d"}, "metadata": {"deletionTimestamp": "t"}},
    {"spec": {"nodeName": "n5"}}]})"));
  CHECK(witnesses(nodes, "n1", {"r-a", "1", "n2", "e"}) == Addresses{"c"});
}

}  // namespace
}  // namespace rollout
