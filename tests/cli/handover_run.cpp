// Tests `switchover` and `failover` of the real spiloctl: questions, requests, outcomes and exit
// codes.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

bool unscheduled(const std::string& failover) {
  return failover.find("scheduled_at") == std::string::npos;
}

}  // namespace

TEST_CASE("a successful switchover exits with 0 and prints the answer and the table") {
  CliWorld world;
  StubApi api(makes_leader(world, "n2", "Successfully switched over to \"n2\""));
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, " Successfully switched over to \"n2\"\n"));
  CHECK(has(ran.out, "It took "));
  const auto requests = api.requests();
  const auto& last = requests.back();
  bool posted = false;
  for (const auto& request : requests)
    if (request.method == "POST") {
      posted = true;
      CHECK(request.path == "/switchover");
      CHECK(request.body == R"({"candidate": "n2", "leader": "n1"})");
    }
  CHECK(posted);
  CHECK(!last.path.empty());
}

TEST_CASE("a switchover has failed if the old leader leads again") {
  CliWorld world;
  StubApi api(answers(200, "Successfully switched over to \"n2\""));
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 4);
  CHECK(has(ran.out, "Switchover failed: n1 leads again"));
}

TEST_CASE("a new leader that does not accept writes yet is no success") {
  CliWorld world;
  StubApi api([&](const StubApi::Request& request) {
    if (request.method == "GET") return std::pair(404, std::string("{}"));
    world.put("leader", "n2");
    return std::pair(200, std::string("Successfully switched over to \"n2\""));
  });
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force", "--timeout", "1"});
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "n2 has the lock, but does not accept writes yet"));
}

TEST_CASE("a switchover waits for a candidate that is not ready yet") {
  CliWorld world;
  int refusals = 0;
  StubApi api([&](const StubApi::Request& request) {
    if (request.method == "GET") return std::pair(404, std::string("{}"));
    if (++refusals <= 2)
      return std::pair(412, std::string("switchover is not possible: can not find sync_standby"));
    world.lead("n2");
    return std::pair(200, std::string("Successfully switched over to \"n2\""));
  });
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--force"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "No candidate can lead yet"));
}

TEST_CASE("a refused switchover is not repeated if it has stopped the leader, or with --no-wait") {
  std::string code = "no_candidate";
  std::vector<std::string> arguments = {"switchover", "--force"};
  SUBCASE("it has stopped the leader") {
    code = "failed";
  }
  SUBCASE("--no-wait") {
    arguments.emplace_back("--no-wait");
  }
  CliWorld world;
  StubApi api(
      [](const StubApi::Request& request) {
        return request.method == "GET" ? std::pair(404, std::string("{}"))
                                       : std::pair(503, std::string("Switchover failed"));
      },
      "X-Spilo-Code: " + code);
  world.put_cluster(api.url());
  CHECK(world.ctl(arguments).code == 4);
  int requests = 0;
  for (const auto& request : api.requests()) requests += request.method == "POST" ? 1 : 0;
  CHECK(requests == 1);
}

TEST_CASE("a Patroni node that calls itself promoted is the new leader") {
  CliWorld world;
  StubApi api([&](const StubApi::Request& request) {
    if (request.method == "GET") return std::pair(404, std::string("{}"));
    world.put("members/n2", R"({"state":"running","role":"promoted","version":"4.1.4"})");
    world.put("leader", "n2");
    return std::pair(200, std::string("Successfully switched over to \"n2\""));
  });
  world.put_cluster(api.url());
  CHECK(world.ctl({"switchover", "--candidate", "n2", "--force", "--timeout", "2"}).code == 0);
}

TEST_CASE("a failover that names the leader is a switchover, as in Patroni 3") {
  CliWorld world;
  StubApi api(makes_leader(world, "n2", "Successfully switched over to \"n2\""));
  world.put_cluster(api.url());
  CHECK(world.ctl({"failover", "--master", "n1", "--candidate", "n2", "--force"}).code == 0);
  bool asked = false;
  for (const auto& request : api.requests())
    asked = asked || (request.path == "/switchover" &&
                      request.body == R"({"candidate": "n2", "leader": "n1"})");
  CHECK(asked);
}

TEST_CASE("a failover without a leader names the WAL that the candidate lacks") {
  CliWorld world;
  StubApi api(makes_leader(world, "n2", "Successfully failed over to \"n2\""));
  world.put_cluster("http://127.0.0.1:1", api.url());
  world.put("leader", "");
  world.put("status", R"({"optime":100000500})");
  CHECK(has(world.ctl({"failover", "--candidate", "n2", "--force"}).err,
            "n2 lacks at least 500 bytes of WAL that the last leader had written"));
}

TEST_CASE("a switchover that is done exits with 0, although the store can't be read any more") {
  CliWorld world;
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.method == "GET") return {404, "{}"};
    const auto file = world.directory / "store.db";
    std::filesystem::rename(file, file + ".away");
    std::filesystem::create_directory(file);
    return {200, "Successfully switched over to \"n2\""};
  });
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, " Successfully switched over to \"n2\"\n"));
  CHECK(has(ran.err, "can't be read"));
}

TEST_CASE("switchover asks the same questions as patronictl") {
  CliWorld world;
  StubApi api(makes_leader(world, "n3", "Successfully switched over to \"n3\""));
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover"}, "\nn3\nnow\ny\n");
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "Current cluster topology\n"));
  CHECK(has(ran.out, "Primary [n1]: "));
  CHECK(has(ran.out, "Candidate ['n2', 'n3'] []: "));
  CHECK(
      has(ran.out,
          "Are you sure you want to switchover cluster demo, demoting current leader n1? [y/N]: "));
  world.put_cluster(api.url());
  const auto no = world.ctl({"switchover"}, "\nn3\nnow\nn\n");
  CHECK(no.code == 1);
  CHECK(has(no.err, "Aborted switchover"));
  const auto silent = world.ctl({"switchover"});
  CHECK(silent.code == 1);
  CHECK(has(silent.err, "Aborted!"));
  CHECK(has(silent.err, "--force"));
}

TEST_CASE("switchover and failover check their preconditions before they send a request") {
  CliWorld world;
  StubApi api(answers(200, "no request was expected"));
  world.put_cluster(api.url());
  const auto fails = [&](const std::vector<std::string>& verb, const char* text) {
    CAPTURE(text);
    const auto ran = world.ctl(verb);
    CHECK(ran.code != 0);
    CHECK(has(ran.err, text));
  };
  fails({"switchover", "--leader", "n2", "--force"}, "Member n2 is not the leader of cluster demo");
  fails({"switchover", "--candidate", "n1", "--force"},
        "Member n1 is already the leader of cluster demo");
  fails({"switchover", "--candidate", "n9", "--force"}, "Member n9 does not exist in cluster demo");
  fails({"switchover", "--scheduled", "someday", "--force"}, "Unable to parse");
  fails({"switchover", "--scheduled", "2020-01-01T00:00Z", "--force"}, "in the past");
  fails({"failover", "--force"}, "only to a specific candidate");
  fails({"failover", "--candidate", "n1", "--force"}, "already the leader");
  for (const auto& request : api.requests()) CHECK(request.method != "POST");
}

TEST_CASE(
    "with --compat the REST API refuses a time in the past, and a missing candidate in pause") {
  CliWorld world;
  StubApi api(answers(400, "as the node says"));
  world.put_cluster(api.url());
  const auto refused = [&](std::vector<std::string> verb) {
    verb.insert(verb.begin(), {"--compat", "switchover", "--force"});
    const auto ran = world.ctl(verb);
    return ran.code == 0 && has(ran.out, "Switchover failed, details: 400, as the node says\n");
  };
  CHECK(refused({"--candidate", "n2", "--scheduled", "2020-01-01T00:00Z"}));
  world.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"pause":true})");
  CHECK(refused({}));
  CHECK(has(world.ctl({"switchover", "--force"}).err, "only to a specific candidate"));
}

TEST_CASE(
    "without a REST API a switchover goes through the store, and spiloctl waits for its outcome") {
  CliWorld world;
  world.put_cluster();
  auto running = world.start({"switchover", "--candidate", "n2", "--force"});
  REQUIRE(wait_until([&] { return world.get("failover").has_value(); }, std::chrono::seconds(30)));
  CHECK(*world.get("failover") == R"({"leader":"n1","member":"n2"})");
  world.lead("n2");
  world.put("failover", "{}");
  const auto ran = running.wait();
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "Could not switchover using Patroni api, falling back to DCS"));
  CHECK(has(ran.out, "Successfully switched over to \"n2\""));
}

TEST_CASE(
    "a request that the leader drops has failed; one that no node takes has an unknown outcome") {
  CliWorld world;
  world.put_cluster();
  auto running = world.start({"switchover", "--candidate", "n2", "--force"});
  REQUIRE(wait_until([&] { return world.get("failover").has_value(); }, std::chrono::seconds(30)));
  world.put("failover", "{}");
  const auto dropped = running.wait();
  CHECK(dropped.code == 4);
  CHECK(has(dropped.out, "n1 still leads and has dropped the request"));

  const auto waiting = world.ctl({"switchover", "--candidate", "n2", "--force", "--timeout", "1"});
  CHECK(waiting.code == 5);
  CHECK(has(waiting.out, "status unknown after 1 seconds"));
}

TEST_CASE("a failover whose request is deleted while no member leads has failed") {
  CliWorld world;
  world.put_cluster();
  auto running = world.start({"failover", "--candidate", "n2", "--force"});
  REQUIRE(wait_until([&] { return world.get("failover").has_value(); }, std::chrono::seconds(30)));
  world.put("leader", "");
  world.put("failover", "{}");
  const auto ran = running.wait();
  CHECK(ran.code == 4);
  CHECK_MESSAGE(has(ran.out, "refused or withdrawn"), ran.out);
}

TEST_CASE("--no-wait returns after the request; a scheduled one can be flushed") {
  CliWorld world;
  world.put_cluster();
  CHECK(world.ctl({"switchover", "--candidate", "n2", "--force", "--no-wait"}).code == 0);
  REQUIRE(world.get("failover").has_value());
  CHECK(unscheduled(*world.get("failover")));
  world.put("failover", "{}");
  const auto planned = world.ctl(
      {"switchover", "--candidate", "n2", "--force", "--scheduled", "2099-05-06T07:08:09Z"});
  CHECK(planned.code == 0);
  CHECK(*world.get("failover") ==
        R"({"leader":"n1","member":"n2","scheduled_at":"2099-05-06T07:08:09+00:00"})");
  CHECK(has(world.ctl({"list"}).out, " Switchover scheduled at: 2099-05-06T07:08:09+00:00\n"));
  CHECK(has(world.ctl({"flush", "demo", "switchover", "--force"}).out,
            "Success: scheduled switchover deleted"));
  CHECK(*world.get("failover") == "{}");
  CHECK(has(world.ctl({"flush", "switchover"}).out, "No pending scheduled switchover"));
  CHECK(world.ctl({"flush", "demo"}).code == 2);
}

TEST_CASE("failover in a cluster without a leader sends the request to the candidate") {
  CliWorld world;
  StubApi api(makes_leader(world, "n2", "Successfully failed over to \"n2\""));
  world.put_cluster("http://127.0.0.1:1", api.url());
  world.put("leader", "");
  world.put_member("n1", "http://127.0.0.1:1");
  const auto ran = world.ctl({"failover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 0);
  bool asked = false;
  for (const auto& request : api.requests())
    asked = asked || (request.path == "/failover" && request.body == R"({"candidate": "n2"})");
  CHECK(asked);
  world.put("leader", "");
  CHECK(has(world.ctl({"switchover", "--force"}).err, "This cluster has no leader"));
}

TEST_CASE("a failover that spiloctl writes to the store says who led when it was asked for") {
  CliWorld world;
  world.put_cluster();
  CHECK(world.ctl({"failover", "--candidate", "n2", "--force", "--no-wait"}).code == 0);
  CHECK(*world.get("failover") == R"({"member":"n2","led_by":"n1"})");
}

namespace {

// The REST interface of a standby with this position.
auto standby_at(int timeline, int position) {
  return [=](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/failover") return {200, "Successfully failed over"};
    return {200,
            R"({"state":"running","role":"replica","timeline":)" + std::to_string(timeline) +
                R"(,"xlog":{"received_location":)" + std::to_string(position) + "}}"};
  };
}

}  // namespace

TEST_CASE("a failover does not recommend a member whose timeline no leader has begun") {
  CliWorld world;
  StubApi promoted(standby_at(9, 900));
  StubApi complete(standby_at(2, 1000));
  world.put_cluster("http://127.0.0.1:1", promoted.url(), complete.url());
  world.put("leader", "");
  const auto asked = world.ctl({"failover", "--candidate", "n3"}, "n\n");
  CHECK(has(asked.out, "no record of the timeline of n2"));
  CHECK_FALSE(has(asked.out, "better candidate"));
}

TEST_CASE("a failover counts the WAL that a restarted replica has not replayed yet") {
  CliWorld world;
  StubApi delayed([](const StubApi::Request&) -> std::pair<int, std::string> {
    return {200,
            R"({"state":"running","role":"replica","timeline":2,"xlog":{"replayed_location":100},)"
            R"("spilo":{"replays_own_log":true,"wal_end":1000}})"};
  });
  StubApi behind(standby_at(2, 900));
  world.put_cluster("http://127.0.0.1:1", delayed.url(), behind.url());
  world.put("leader", "");
  CHECK(has(world.ctl({"failover", "--candidate", "n3"}, "n\n").out, "n2 is the better candidate"));
}

TEST_CASE("a failover warns of a candidate that has run without standby.signal") {
  CliWorld world;
  StubApi stopped([](const StubApi::Request&) -> std::pair<int, std::string> {
    return {200, R"({"state":"stopped","role":"replica","spilo":{"starts_if_named":true}})"};
  });
  world.put_cluster();
  world.put("leader", "");
  world.put("members/n2", R"({"state":"stopped","api_url":")" + stopped.url() + R"(/patroni"})");
  CHECK(has(world.ctl({"failover", "--candidate", "n2"}, "n\n").out,
            "n2 has run without standby.signal"));
}

TEST_CASE("a failover names the commits that it loses and a better candidate before it begins") {
  CliWorld world;
  StubApi ahead(standby_at(2, 1000));
  StubApi behind(standby_at(2, 900));
  world.put_cluster("http://127.0.0.1:1", ahead.url(), behind.url());
  world.put("leader", "");
  world.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"synchronous_mode":"quorum"})");
  world.put("sync", R"({"leader":"n1","quorum":1,"sync_standby":"n2,n3"})");

  const std::string loss =
      "n3 lacks the last 100 bytes of WAL that n2 has, and the commits in them would be lost. "
      "n2 is the better candidate.";
  const auto asked = world.ctl({"failover", "--candidate", "n3"}, "n\n");
  CHECK(has(asked.out, loss + " Fail over to n3 anyway?"));
  CHECK(has(asked.err, "Aborted failover"));
  CHECK(has(world.ctl({"failover", "--candidate", "n3", "--force", "--no-wait"}).err, loss));
  CHECK_FALSE(
      has(world.ctl({"failover", "--candidate", "n2", "--force", "--no-wait"}).err, "commits"));

  // Too few synchronous standbys answer, so spiloctl can't know whether the candidate has all
  // commits.
  world.put("sync", R"({"leader":"n1","quorum":2,"sync_standby":"n2,n3,n4"})");
  CHECK(has(
      world.ctl({"failover", "--candidate", "n2", "--force", "--no-wait"}).err,
      "n2 may lack commits: only 1 of the other synchronous standbys answer, and 2 must answer to "
      "rule this out."));

  world.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"synchronous_mode":true})");
  world.put("sync", R"({"leader":"n1","quorum":0,"sync_standby":"n2"})");
  CHECK_FALSE(
      has(world.ctl({"failover", "--candidate", "n2", "--force", "--no-wait"}).err, "commits"));

  // `sync` names no standby, because n1 has failed before its promotion.
  world.put("sync", R"({"leader":"n1","quorum":0})");
  CHECK(has(world.ctl({"failover", "--candidate", "n3", "--force", "--no-wait"}).err, loss));
  CHECK(has(world.ctl({"failover", "--candidate", "n2", "--force", "--no-wait"}).err,
            "n2 is not synchronous: commits that it lacks would be lost."));

  // n3 was the synchronous standby, but was restored from a snapshot since.
  world.put("sync", R"({"leader":"n1","quorum":0,"sync_standby":"n3","homes":{"n3":"1-2-3"}})");
  world.put_member("n3", behind.url(), R"(,"home":"1-2-4")");
  CHECK(has(world.ctl({"failover", "--candidate", "n3", "--force", "--no-wait"}).err, loss));

  // Without synchronous replication the store shows the position of the leader only as of its last
  // heartbeat.
  world.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4})");
  world.erase("sync");
  CHECK(has(world.ctl({"failover", "--candidate", "n3", "--force", "--no-wait"}).err, loss));
}

TEST_CASE("without a store, a switchover whose answer was lost has an unknown outcome") {
  CliWorld world;
  StubApi silent(answers(0, ""));
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path != "/cluster") return {200, "{}"};
    return {200,
            R"({"members": [{"name": "n1", "role": "leader", "state": "running", "api_url": ")" +
                silent.url() + R"("}, {"name": "n2", "role": "replica", "state": "streaming"}]})"};
  });
  const auto ran = world.bare({"--node", api.url(), "switchover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 5);
  CHECK(has(ran.err, "The node gave no answer"));
}

TEST_CASE("without a store, a standby leader that streams is the new leader") {
  CliWorld world;
  std::atomic<bool> changed{false};
  std::string url;
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.method == "POST") {
      changed = true;
      return {200, "Successfully switched over to \"n2\""};
    }
    if (request.path != "/cluster") return {200, "{}"};
    const auto member = [&](const std::string& name, bool leads) {
      return R"({"name": ")" + name + R"(", "state": "streaming", "role": ")" +
             (leads ? "standby_leader" : "replica") + R"(", "api_url": ")" + url + R"("})";
    };
    return {200, R"({"members": [)" + member("n1", !changed) + ", " + member("n2", changed) + "]}"};
  });
  url = api.url();
  const auto ran =
      world.bare({"--node", url, "switchover", "--candidate", "n2", "--force", "--timeout", "2"});
  CHECK(ran.code == 0);
}

TEST_CASE("failover stops if the leader is lost while its question is open") {
  CliWorld world;
  std::atomic<int> reads = 0;
  StubApi api([&](const StubApi::Request& request) {
    if (request.path != "/cluster") return std::pair(200, std::string("{}"));
    const std::string leader = R"({"name":"n1","role":"leader","state":"running"},)";
    return std::pair(200,
                     R"({"scope":"demo","members":[)" + (reads++ == 0 ? leader : "") +
                         R"({"name":"n2","role":"replica","state":"streaming"}]})");
  });
  const auto ran = world.ctl({"--node", api.url(), "failover", "--candidate", "n2"}, "y\ny\n");
  CHECK(ran.code == 3);
  CHECK_MESSAGE(has(ran.err, "while the question was open"), ran.err);
}

TEST_CASE("a switchover warns that failback will undo it, and `why` tells the time left") {
  CliWorld world;
  StubApi n1([](const StubApi::Request& request) {
    const char* status = R"({"spilo":{"failback":"failback to n2 in 9 s"}})";
    return std::pair(200, std::string(request.path == "/patroni" ? status : "[]"));
  });
  world.put_cluster(n1.url());
  const auto warning = [&](const std::string& candidate) {
    return world.ctl({"switchover"}, "\n" + candidate + "\n\nn\n").err;
  };
  world.put_member("n2", "http://127.0.0.1:1", R"(,"site":"a")");
  world.put("config", R"({"preferred_sites":["a"]})");
  CHECK_FALSE(has(warning("n3"), "failback"));
  CHECK_FALSE(has(world.ctl({"why"}).out, "failback"));

  world.put("config", R"({"preferred_sites":["a"],"failback_after":300})");
  CHECK(has(warning("n3"), "failback will undo this switchover, because n2 is preferred"));
  CHECK_FALSE(has(warning("n2"), "failback"));
  CHECK_FALSE(has(warning(""), "failback"));
  CHECK(has(world.ctl({"why"}).out, "Now: failback to n2 in 9 s"));

  world.put_member("n1", n1.url(), R"(,"site":"a","tags":{"failover_priority":2})");
  CHECK(has(warning(""), "because n1 is preferred"));
}
