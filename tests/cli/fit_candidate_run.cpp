// Tests zones and unfit members in the real spiloctl, and in Client.
#include "client_world.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// n1 leads in zone a. n2 and n3 are in zone b, and the key of n2 tells that it lacks a library.
struct ZonedWorld : CliWorld {
  ZonedWorld() {
    const std::string streams = R"(,"receive_lsn":100000000,"replication_state":"streaming")";
    put_cluster();
    put_member("n1", n1.url(), R"(,"site":"a")");
    put_member("n2", n2.url(), streams + R"(,"site":"b","unfit":["the library hstore"])");
    put_member("n3", n3.url(), streams + R"(,"site":"b")");
  }
  static StubApi::Handler tells_fitness(const std::atomic<const char*>& answer) {
    return [&answer](const StubApi::Request& request) {
      if (request.path == "/fitness" && !has(request.head, "Authorization: Basic"))
        return std::pair(401, std::string("no auth header received"));
      return std::pair(200, std::string(request.path == "/fitness" ? answer.load() : "{}"));
    };
  }
  std::string last_order() {
    auto all = n1.requests();
    std::erase_if(all, [](const auto& one) { return one.method == "GET"; });
    return all.empty() ? "" : all.back().body;
  }

  std::atomic<const char*> of_n2 = "{}";
  std::atomic<const char*> of_n3 = "{}";
  StubApi n1{answers(412, "refused")};
  StubApi n2{tells_fitness(of_n2)};
  StubApi n3{tells_fitness(of_n3)};
};

}  // namespace

TEST_CASE("list and Client show zones and what a member lacks") {
  ZonedWorld world;
  for (const char* command : {"list", "topology"}) {
    const auto shown = world.ctl({command}).out;
    CHECK(has(shown, "| Site |"));
    CHECK(has(shown, " n2 lacks the library hstore\n"));
  }
  CHECK(has(world.ctl({"list", "-f", "json"}).out, R"("Unfit": ["the library hstore"])"));

  const auto members = value(client_of(world).members());
  CHECK(members.at(1).site == "b");
  CHECK(members.at(1).unfit == std::vector<std::string>{"the library hstore"});

  world.put_cluster();
  CHECK_FALSE(has(world.ctl({"list", "-e"}).out, "Site"));
}

TEST_CASE("a switchover warns of an unfit candidate, by its present answer") {
  ZonedWorld world;
  const auto warnings = [&](const char* candidate) {
    return world.ctl({"switchover", "--candidate", candidate, "--force"}).err;
  };
  CHECK(has(warnings("n2"), "Warning: n2 lacks the library hstore. Applications"));
  CHECK_FALSE(has(warnings("n3"), "lacks"));
  CHECK(has(world.ctl({"switchover", "--force"}).err, "leads only if no other member can"));

  world.of_n2 = R"({"unfit": []})";
  CHECK_FALSE(has(warnings("n2"), "lacks"));
}

TEST_CASE("a switchover to a zone names the best member there") {
  ZonedWorld world;
  CHECK(has(world.ctl({"switchover", "--site", "b", "--force"}).out, "candidate in zone b is n3"));
  CHECK(has(world.last_order(), R"("candidate": "n3")"));

  world.of_n2 = R"({"unfit": []})";
  world.of_n3 = R"({"unfit": ["the locale da_DK"]})";
  CHECK_FALSE(client_of(world).switchover("", {.site = "b"}));
  CHECK(has(world.last_order(), R"("candidate": "n2")"));
}

TEST_CASE("a switchover to a zone without a candidate is refused with the reason") {
  ZonedWorld world;
  const auto refusal = [&](const char* zone) {
    const auto ran = world.ctl({"switchover", "--site", zone, "--force"});
    CHECK(ran.code == 1);
    return ran.err;
  };
  CHECK(has(refusal("c"), "no member is in zone c. The zones are a, b"));
  CHECK(has(refusal("a"), "zone a has no candidate: n1 is the leader already"));
  CHECK(world.ctl({"switchover", "--site", "b", "--candidate", "n2"}).code == 2);
  CHECK(world.ctl({"switchover", "--site", "", "--force"}).code == 2);
  CHECK(client_of(world).switchover("n2", {.site = "b"}).error().code == Code::invalid_argument);

  world.put("config", R"({"synchronous_mode":true})");
  world.put("sync", R"({"leader":"n1","sync_standby":"n4"})");
  CHECK(has(refusal("b"), "n2 is not a synchronous standby; n3 is not a synchronous standby"));
  world.put_cluster(world.n1.url());
  CHECK(has(refusal("b"), "no member has a zone"));
  CHECK(world.last_order().empty());
}
