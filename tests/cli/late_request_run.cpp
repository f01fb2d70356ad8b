// Tests what spiloctl does with a request for a new leader that is not carried out in time.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// A member that does not lead, and decides by `rule`.
StubApi::Handler waits_by(std::string rule) {
  return [rule = std::move(rule)](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/patroni")
      return {200, R"({"spilo":{"rule":")" + rule + R"(","summary":"not taking the lock"}})"};
    if (request.method == "GET") return {404, "{}"};
    return {503, "Failover status unknown after 20 seconds; operation may still be in progress"};
  };
}

}  // namespace

TEST_CASE("a failover is withdrawn if the old primary still runs, so that it is not late") {
  std::string rule;
  SUBCASE("its agent is gone") {
    rule = "race-outlived";
  }
  SUBCASE("it has lost only the store") {
    rule = "race-promised";
  }
  CliWorld world;
  StubApi api(waits_by(rule));
  world.put_cluster("http://127.0.0.1:1", api.url());
  world.erase("leader");
  world.put("failover", R"({"member":"n2"})");  // as the node writes it
  const auto ran = world.ctl({"failover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 3);
  CHECK(has(ran.out, "Failover refused\nn2 says: not taking the lock. The request was withdrawn."));
  CHECK(*world.get("failover") == "{}");
}

TEST_CASE("the list of members says that a leader without the lock still leads") {
  CliWorld world;
  StubApi api(waits_by("race-promised"));
  world.put_cluster("http://127.0.0.1:1", api.url());
  CHECK_FALSE(has(world.ctl({"list"}).out, "n2 says"));
  world.erase("leader");
  const auto ran = world.ctl({"list"});
  CHECK(has(ran.out, " n2 says: not taking the lock\n"));
  CHECK_FALSE(has(ran.out, "No member leads"));
  CHECK(has(world.ctl({"remove", "demo"}, "other\n").out, " n2 says: not taking the lock\n"));
}

TEST_CASE("the list of members prefers what the agent of a primary without the lock says") {
  CliWorld world;
  StubApi replica(waits_by("race-outlived"));
  StubApi primary(waits_by("adopt-primary"));
  world.put_cluster(replica.url(), primary.url());
  world.erase("leader");
  const auto ran = world.ctl({"list"});
  CHECK(has(ran.out, " n2 says: "));
  CHECK_FALSE(has(ran.out, " n1 says: "));
}

TEST_CASE("a switchover does not advise a failover while a leader without the lock still leads") {
  CliWorld world;
  StubApi api(waits_by("race-promised"));
  world.put_cluster("http://127.0.0.1:1", api.url());
  world.erase("leader");
  const auto ran = world.ctl({"switchover", "--force"});
  CHECK(has(ran.err, "its primary still runs"));
  CHECK_FALSE(has(ran.err, "failover --candidate"));
}

TEST_CASE("the list of members warns of a second primary during a pause") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"pause":true})");
  CHECK_FALSE(has(world.ctl({"list"}).out, "runs as a primary"));
  world.put("members/n2", R"({"state":"running","role":"primary"})");
  CHECK(has(world.ctl({"list"}).out, " n2 runs as a primary beside the leader."));
  CHECK_FALSE(has(world.ctl({"list", "-f", "json"}).out, "runs as a primary"));
}

TEST_CASE("a failover that may still be carried out stays, and can be flushed") {
  CliWorld world;
  StubApi api(waits_by("race-by-request"));
  world.put_cluster("http://127.0.0.1:1", api.url());
  world.erase("leader");
  world.put("failover", R"({"member":"n2"})");
  const auto ran = world.ctl({"failover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "n2 says: not taking the lock. The request is still in the store"));
  CHECK(has(ran.out, "`spiloctl flush demo switchover`"));
  CHECK(*world.get("failover") == R"({"member":"n2"})");
  CHECK(has(world.ctl({"--compat", "flush", "demo", "switchover"}).out, "No pending scheduled"));
  CHECK(world.ctl({"flush", "demo", "switchover"}).code == 0);
  CHECK(*world.get("failover") == "{}");
}

TEST_CASE("a switchover is reported as done although the old leader hangs and never answers") {
  CliWorld world;
  std::atomic<bool> ended{false};
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.method == "GET") return {404, "{}"};
    world.lead("n2");
    ended.wait(false);
    return {0, ""};
  });
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force", "--timeout", "2"});
  ended = true;
  ended.notify_all();
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "Successfully switched over to \"n2\""));
}

TEST_CASE("flush does not take a wrong name for a cluster without a switchover") {
  CliWorld world;
  world.put_cluster();
  CHECK(world.ctl({"flush", "demo", "switchover"}).code == 0);
  const auto ran = world.ctl({"flush", "deom", "switchover"});
  CHECK(ran.code == 1);
  CHECK(has(ran.err, "deom cluster doesn't have any members"));
}

TEST_CASE("a switchover that has begun can't be flushed") {
  CliWorld world;
  StubApi api([](const StubApi::Request&) {
    return std::pair(200, std::string(R"({"spilo":{"rule":"task-running","hands_over":true}})"));
  });
  world.put_cluster(api.url());
  const std::string request = R"({"leader":"n1","member":"n2"})";
  world.put("failover", request);
  const auto ran = world.ctl({"flush", "demo", "switchover"});
  CHECK(ran.code == 3);
  CHECK(has(ran.out, "Failed: n1 already hands over"));
  CHECK(*world.get("failover") == request);
}

TEST_CASE("flush reports no success if the handover may still complete") {
  CliWorld world;
  std::atomic<int> questions{0};
  StubApi api([&](const StubApi::Request&) -> std::pair<int, std::string> {
    return {200, ++questions > 1 ? R"({"spilo":{"hands_over":true}})" : "{}"};
  });
  world.put_cluster(api.url());
  world.put("failover", R"({"leader":"n1","member":"n2"})");
  SUBCASE("the leader begins just before the deletion") {}
  SUBCASE("the leader has released the lock") {
    world.erase("leader");
  }
  const auto ran = world.ctl({"flush", "demo", "switchover"});
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "may already have begun"));
  CHECK(*world.get("failover") == "{}");
}
