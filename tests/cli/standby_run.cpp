// Tests spiloctl demote-cluster while the cluster changes its leader.
#include "cli_world.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("demote-cluster takes the order back if a new leader refuses it") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/patroni")
      return {200, R"({"spilo":{"rule":"demotion-refused","summary":"h does not answer"}})"};
    return {request.method == "GET" ? 404 : 200, "{}"};
  });
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto orders = [&] {
    std::vector<std::string> bodies;
    for (const auto& request : api.requests())
      if (request.method == "PATCH") bodies.push_back(request.body);
    return bodies;
  };
  auto demotion = world.start({"demote-cluster", "--host", "h", "--force", "--timeout", "30"});
  REQUIRE(wait_until([&] { return orders().size() == 1; }, 60s));
  world.put("leader", "n2");  // n1 has died
  const auto ran = demotion.wait();
  CHECK(ran.code == 3);
  CHECK(has(ran.out,
            "The cluster was not demoted, and still accepts writes. n2 says: h does not answer"));
  REQUIRE(orders().size() == 2);
  CHECK(orders()[1] == R"({"standby_cluster": null})");
}

TEST_CASE(
    "demote-cluster and promote-cluster change the configuration, and report when there is nothing "
    "to change") {
  CliWorld world;
  StubApi api(answers(200, "{}"));
  world.put_cluster(api.url());
  const std::vector<std::string> demote = {
      "demote-cluster", "--host", "10.9.9.9", "--port", "5433", "--force", "--no-wait"};
  const auto asked = world.ctl(demote);
  CHECK(asked.code == 0);
  REQUIRE(api.requests().size() == 3);  // the first two ask for the node's slots and its name
  CHECK(api.requests()[2].body == R"({"standby_cluster": {"host": "10.9.9.9", "port": 5433}})");
  const auto nothing = world.ctl({"promote-cluster", "--force"});
  CHECK(nothing.code == 1);
  CHECK(has(nothing.err, "Cluster is already in the required state"));

  world.put_cluster();
  CHECK(world.ctl(demote).code == 0);
  CHECK(has(*world.get("config"), R"("standby_cluster":{"host":"10.9.9.9","port":5433})"));
  // The cluster still has its primary, which could not follow the external server. So
  // promote-cluster only withdraws the demotion.
  CHECK(world.ctl({"promote-cluster", "--force", "--no-wait"}).code == 0);
  CHECK_FALSE(has(*world.get("config"), "standby_cluster"));
  CHECK(has(world.ctl({"demote-cluster", "--host", "h"}, "n\n").err, "Aborted cluster demotion"));
}

TEST_CASE("demote-cluster reports no success if another member becomes the standby leader") {
  CliWorld world;
  StubApi api([](const StubApi::Request&) {
    return std::pair(200, std::string(R"({"spilo":{"rule":"standby-leader"}})"));
  });
  world.put_cluster(api.url(), api.url());
  auto demotion = world.start({"demote-cluster", "--host", "h", "--force", "--timeout", "60"});
  const auto ordered = [&] {
    return std::ranges::count(api.requests(), "PATCH", &StubApi::Request::method) > 0;
  };
  REQUIRE(wait_until(ordered, 60s));
  world.put("members/n2",
            R"({"state":"running","role":"standby_leader","api_url":")" + api.url() + R"("})");
  world.put("leader", "n2");
  const auto ran = demotion.wait();
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "the other site may lack commits"));
}

TEST_CASE("promote-cluster waits for the next leader during a switchover") {
  CliWorld world;
  StubApi api(answers(200, "{}"));
  world.put_cluster(api.url(), api.url());
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  world.erase("leader");
  auto promotion = world.start({"promote-cluster", "--force", "--no-wait"});
  REQUIRE(wait_until([&] { return has(promotion.output(), "Waiting for"); }, 60s));
  world.put("members/n2",
            R"({"conn_url":"postgres://127.0.0.1:5432/postgres","api_url":")" + api.url() +
                R"(","state":"running","role":"standby_leader"})");
  world.put("leader", "n2");
  const auto ran = promotion.wait();
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "Requested: promotion of the cluster"));
}

TEST_CASE("promote-cluster waits for a leader up to its time limit") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  world.erase("leader");
  const auto began = std::chrono::steady_clock::now();
  const auto ran = world.ctl({"promote-cluster", "--force", "--timeout", "7"});
  CHECK(std::chrono::steady_clock::now() - began >= 7s);
  CHECK(ran.code == 1);
  CHECK(has(ran.err, "Cluster has no leader"));
  CHECK(has(*world.get("config"), "standby_cluster"));
}

TEST_CASE("promote-cluster warns of a replica that has more WAL than the standby leader") {
  const auto output = [](const std::string& leader_at) {
    CliWorld world;
    StubApi api([&](const StubApi::Request&) {
      return std::pair(
          200, R"({"role":"standby_leader","xlog":{"replayed_location":)" + leader_at + "}}");
    });
    world.put_cluster();
    world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
    world.put("members/n1",
              R"({"state":"running","role":"standby_leader","xlog_location":4096,"api_url":")" +
                  api.url() + R"("})");
    const auto ran = world.ctl({"promote-cluster"}, "n\n");
    CHECK(has(ran.err, "Aborted cluster promotion"));
    return ran.out;
  };
  CHECK(has(output("8192"), "n2 has WAL up to 0/5F5E100, but the leader n1 only up to 0/2000"));
  CHECK_FALSE(has(output("100000000"), "Warning"));
}

TEST_CASE("promote-cluster warns of a newer timeline, even if the leader's log is longer") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  world.put("members/n1",
            R"({"state":"running","role":"standby_leader","xlog_location":9000,"timeline":7})");
  const auto warns = [&](const std::string& fields) {
    world.put("members/n2", R"({"state":"running","role":"replica",)" + fields + "}");
    return has(world.ctl({"promote-cluster"}, "n\n").out, "failover demo --candidate n2`");
  };
  CHECK(warns(R"("timeline":8,"replay_lsn":8000)"));
  CHECK(warns(R"("timeline":8,"replay_lsn":9999,"branched_early":true)"));
  const auto names_tag = [&] {
    return has(world.ctl({"promote-cluster"}, "n\n").out, "remove the tag nofailover");
  };
  CHECK_FALSE(names_tag());
  CHECK(warns(R"("timeline":8,"replay_lsn":8000,"tags":{"nofailover":true})"));
  CHECK(names_tag());
  CHECK_FALSE(warns(R"("timeline":7,"replay_lsn":8000)"));
  // A demotion has discarded timeline 9, before and after the leader's first stream.
  for (const std::string state : {R"("own_history":true)", R"("followed":7)"}) {
    world.put("term",
              R"({"number":3,"holder":"n1","follows_outside":true,"timeline":9,)" + state + "}");
    CHECK_FALSE(warns(R"("timeline":9,"replay_lsn":8000)"));
  }
  // n2 has led on the other site's timeline 9, and n1 keeps WAL that the other site has given up.
  world.put("term",
            R"({"number":3,"holder":"n1","follows_outside":true,"timeline":9,"own_history":true})");
  world.put(
      "members/n1",
      R"({"state":"running","role":"standby_leader","xlog_location":9000,"timeline":7,"own_history":"x"})");
  CHECK(warns(R"("timeline":9,"replay_lsn":8000)"));
}

TEST_CASE("promote-cluster warns if the site has not streamed since its demotion") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  const auto warns = [&](const std::string& own_history) {
    world.put(
        "term",
        R"({"number":3,"holder":"n1","follows_outside":true,"own_history":)" + own_history + "}");
    return has(world.ctl({"promote-cluster"}, "n\n").out, "the promotion can omit");
  };
  CHECK(warns("true"));
  CHECK_FALSE(warns("false"));
}

TEST_CASE("demote-cluster can be repeated while the leader carries it out") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) {
    const bool asked = request.path == "/patroni";
    return std::pair(200, std::string(asked ? R"({"spilo":{"rule":"task-running"}})" : "{}"));
  });
  world.put_cluster(api.url());
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  CHECK(world.ctl({"demote-cluster", "--host", "h", "--force", "--no-wait"}).code == 0);
  for (const auto& request : api.requests()) CHECK_FALSE(has(request.body, "null"));
}

TEST_CASE("demote-cluster says how to withdraw an order that was not carried out in time") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) {
    const bool asked = request.path == "/patroni";
    return std::pair(200, std::string(asked ? R"({"spilo":{"rule":"demote-cluster"}})" : "{}"));
  });
  world.put_cluster(api.url());
  const auto ran = world.ctl({"demote-cluster", "--host", "h", "--force", "--timeout", "1"});
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "To withdraw the order: `spiloctl promote-cluster demo`"));
}

TEST_CASE("demote-cluster says that a paused cluster is demoted only after its pause") {
  CliWorld world;
  StubApi api(answers(200, "{}"));
  world.put_cluster(api.url());
  world.put("config", R"({"ttl":10,"pause":true})");
  const auto ran = world.ctl({"demote-cluster", "--host", "h", "--force", "--no-wait"});
  CHECK(has(ran.out, "The cluster is paused: it is demoted after `spiloctl resume demo`"));
}

TEST_CASE("demote-cluster withdraws a promotion that the leader has not carried out") {
  CliWorld world;
  world.put_cluster();
  world.put("members/n1", R"({"state":"running","role":"standby_leader","version":"4.1.4"})");
  const auto withdrawn = world.ctl({"demote-cluster", "--host", "10.9.9.9", "--force"});
  CHECK(has(withdrawn.out, "`standby_cluster` is set again"));
  CHECK(has(*world.get("config"), R"("standby_cluster":{"host":"10.9.9.9"})"));
}

TEST_CASE("promote-cluster withdraws a pending demotion while no node leads") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h"}})");
  world.put("term", R"({"number":1,"holder":"n1"})");
  world.erase("leader");
  const auto ran = world.ctl({"promote-cluster", "--force", "--timeout", "1"});
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "both sites then accept writes"));
  CHECK(has(ran.out, "The demotion is withdrawn"));
  CHECK_FALSE(has(*world.get("config"), "standby_cluster"));
}

TEST_CASE("demote-cluster does not inherit --discard from a pending order") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"standby_cluster":{"host":"h","discard":"1@0/3000000"}})");
  CHECK(world.ctl({"demote-cluster", "--host", "h", "--force", "--no-wait"}).code == 0);
  CHECK(has(*world.get("config"), R"("standby_cluster":{"host":"h"})"));
}
