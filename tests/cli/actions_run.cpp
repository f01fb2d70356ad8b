// Tests the commands of the real spiloctl that change something. They work on a store file without
// daemons, and on REST interfaces whose answers the test defines. The tests check the output, the
// writes and the exit code.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("pause asks a member, and writes to the store directly if none answers") {
  CliWorld world;
  StubApi api(answers(200, "{}"));
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto asked = world.ctl({"pause"});
  CHECK(asked.code == 0);
  CHECK(asked.out == "Success: cluster management is paused\n");
  REQUIRE(api.requests().size() == 2);  // the first one asks for the node's name
  CHECK(api.requests()[1].method == "PATCH");
  CHECK(api.requests()[1].path == "/config");
  CHECK(api.requests()[1].body == R"({"pause": true})");
  CHECK(has(api.requests()[1].head, "Authorization: Basic YWRtaW46c2VjcmV0"));

  world.put_cluster();
  const auto written = world.ctl({"pause"});
  CHECK(written.code == 0);
  CHECK(has(written.err, "No node can be asked: writing to sqlite "));
  CHECK(has(*world.get("config"), R"("pause":true)"));
  CHECK(has(world.ctl({"list"}).out, " Maintenance mode: on\n"));
  const auto twice = world.ctl({"pause"});
  CHECK(twice.code == 1);
  CHECK(has(twice.err, "Cluster is already paused"));
  CHECK(world.ctl({"resume"}).code == 0);
  CHECK_FALSE(has(*world.get("config"), "pause"));
  CHECK(has(world.ctl({"resume"}).err, "Cluster is not paused"));
}

TEST_CASE("an order to a member names the member, so that no other node carries it out") {
  CliWorld world;
  StubApi api(answers(421, "this is n2 of cluster demo, not n3"));
  world.put_cluster("http://127.0.0.1:1", api.url(), api.url());
  for (const char* verb : {"restart", "reinit", "reload"}) {
    CAPTURE(verb);
    const auto before = api.requests().size();
    const auto ran = world.ctl({verb, "demo", "n3", "--force"});
    CHECK(ran.code == 3);
    CHECK(has(ran.out + ran.err, "this is n2 of cluster demo"));
    const auto requests = api.requests();
    for (std::size_t i = before; i < requests.size(); ++i)
      if (requests[i].method == "POST") CHECK(has(requests[i].head, "X-Spilo-Member: demo/n3"));
  }
}

TEST_CASE("a scheduled restart that the store does not show yet can be flushed") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.method == "DELETE") return {200, "scheduled restart deleted"};
    return {404, "{}"};
  });
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto ran = world.ctl({"flush", "demo", "restart", "--force"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "No scheduled restart for member n1\n"));
  CHECK(has(ran.out, "Success: flush scheduled restart for member n2\n"));
}

TEST_CASE("version shows which libspilo runs on a member") {
  CliWorld world;
  StubApi api([](const StubApi::Request&) -> std::pair<int, std::string> {
    return {200,
            R"({"server_version": 150018, "patroni": {"version": "4.1.4"}, )"
            R"("spilo": {"version": "1.2.3"}})"};
  });
  world.put_cluster(api.url());
  CHECK(has(world.ctl({"version", "demo", "n1"}).out,
            "n1: libspilo 1.2.3 (speaks Patroni 4.1.4) PostgreSQL 15.18\n"));
  CHECK(has(world.ctl({"--compat", "version", "demo", "n1"}).out,
            "n1: Patroni 4.1.4 PostgreSQL 15.18\n"));

  StubApi older([](const StubApi::Request&) -> std::pair<int, std::string> {
    return {200, R"({"patroni": {"version": "4.1.4"}, "spilo": {"version": "0.1.0"}})"};
  });
  world.put_cluster(api.url(), older.url(), older.url());
  CHECK(has(world.ctl({"version", "demo"}).out,
            "different versions:\n  libspilo 0.1.0: n2, n3\n  libspilo 1.2.3: n1\n"));
  CHECK_FALSE(has(world.ctl({"version", "demo", "n2", "n3"}).out, "different versions"));
}

TEST_CASE("a member that can verify signatures never gets the password") {
  CliWorld world;
  // An old agent answers in this way. So can any process that has taken the port.
  StubApi api(answers(401, "not authenticated"), "WWW-Authenticate: Basic realm=\"Patroni\"");
  world.put_cluster();
  world.put_member("n1", api.url(), R"(,"sets_defaults":true)");
  CHECK(world.ctl({"restart", "demo", "n1", "--force"}).code != 0);
  REQUIRE_FALSE(api.requests().empty());
  CHECK(has(api.requests().back().head, "Authorization: Spilo "));
  for (const auto& request : api.requests()) CHECK_FALSE(has(request.head, "Basic"));
}

TEST_CASE("--node sends no password without TLS, even if the node seems to know no signatures") {
  CliWorld world;
  std::string url;
  StubApi api([&url](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/cluster")
      return {200,
              R"({"scope": "demo", "members": [{"name": "n1", "role": "leader", "api_url": ")" +
                  url + R"("}]})"};
    if (request.method == "GET") return {200, "{}"};
    return {401, "not authenticated"};
  });
  url = api.url();
  const auto ran = world.ctl({"--node", url, "reload", "demo", "n1", "--force"});
  CHECK(ran.code != 0);
  CHECK(has(ran.out + ran.err, "instead of --node"));
  for (const auto& request : api.requests()) CHECK_FALSE(has(request.head, "Basic"));
}

TEST_CASE("a refusal for lack of a client certificate names the settings for it") {
  CliWorld world;
  StubApi api(answers(403, "client certificate required"));
  world.put_cluster(api.url());
  CHECK(has(world.ctl({"restart", "demo", "n1", "--force"}).err, "section `ctl`: certfile"));
}

TEST_CASE("an additional word is an error and not ignored") {
  CliWorld world;
  world.put_cluster();
  const auto ran = world.ctl({"switchover", "demo", "n2", "--force"});
  CHECK(ran.code == 2);
  CHECK(has(ran.err, "The only plain argument is the cluster"));
  const auto all = world.ctl({"reinit", "demo", "--force"});
  CHECK(all.code == 2);
  CHECK(has(all.err, "must be named"));
}

TEST_CASE(
    "exit codes: 3 for a refusal, 4 for a failure, 5 for an unknown outcome; with --compat 0") {
  struct Case {
    int status;
    const char* body;
    int code;
    const char* text;
  };
  for (const auto& one :
       {Case{412, "candidate name does not match", 3, "Switchover failed, details: 412, "},
        Case{401, "not authenticated", 3, "give spiloctl the same"},
        Case{503, "Switchover failed", 4, "Switchover failed, details: 503, "},
        Case{503,
             "Switchover status unknown after 20 seconds; operation may still "
             "be in progress",
             5,
             "Switchover result unknown, details: 503, "},
        Case{503, "failed to write failover key into DCS", 5, "Switchover result unknown, "},
        Case{504, "Gateway Time-out", 5, "Switchover result unknown, details: 504, "}}) {
    CAPTURE(one.body);
    CliWorld world;
    StubApi api(answers(one.status, one.body));
    world.put_cluster(api.url());
    const std::vector<std::string> verb = {"switchover", "--candidate", "n2", "--force"};
    const auto ran = world.ctl(verb);
    CHECK(ran.code == one.code);
    CHECK(has(ran.out + ran.err, one.text));
    CHECK(world.ctl(verb, "", {"SPILOCTL_COMPAT=1"}).code == 0);
  }
}

TEST_CASE("the code of an answer decides the exit status, whatever its sentence says") {
  const std::pair<std::string, int> codes[] = {{"refused", 3},
                                               {"failed", 4},
                                               {"in_doubt", 5},
                                               {"in_progress", 5},
                                               {"of_a_later_version", 4}};
  for (const auto& one : codes) {
    CAPTURE(one.first);
    CliWorld world;
    StubApi api(answers(503, "Switchover failed"), "X-Spilo-Code: " + one.first);
    world.put_cluster(api.url());
    CHECK(world.ctl({"switchover", "--candidate", "n2", "--force"}).code == one.second);
  }
}

TEST_CASE("a change whose answer was lost is recognised, and not reported as refused") {
  CliWorld world;
  const std::string paused = R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"pause":true})";
  StubApi silent([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.method == "PATCH") world.put("config", paused);
    if (request.path == "/switchover") world.put("failover", "{}");
    return {0, ""};
  });
  SUBCASE("no other member answers") {
    world.put_cluster(silent.url());
    const auto ran = world.ctl({"pause"});
    CHECK(ran.code == 0);
    CHECK(has(ran.out, "Success: cluster management is paused"));
  }
  SUBCASE("another member refuses the change, because the configuration has changed") {
    StubApi late(answers(409, "the configuration was not changed"));
    world.put_cluster(silent.url(), late.url());
    CHECK(world.ctl({"pause"}).code == 0);
  }
  SUBCASE("another member finds no scheduled switchover any more") {
    StubApi late(answers(404, "no switchover is scheduled"));
    world.put_cluster(silent.url(), late.url());
    world.put("failover", R"({"leader":"n1","scheduled_at":"2099-05-06T07:08:09+00:00"})");
    const auto ran = world.ctl({"flush", "demo", "switchover", "--force"});
    CHECK(ran.code == 0);
    CHECK(has(ran.out, "Success: scheduled switchover deleted"));
  }
}

TEST_CASE("flush deletes a scheduled switchover although no node reaches the store") {
  CliWorld world;
  StubApi api(answers(503, "the store does not answer"));
  world.put_cluster(api.url(), api.url());
  world.put("failover", R"({"leader":"n1","scheduled_at":"2099-05-06T07:08:09+00:00"})");
  CHECK(world.ctl({"flush", "demo", "switchover", "--force"}).code == 0);
  CHECK(*world.get("failover") == "{}");
}

TEST_CASE("a node's reason is printed on its own line, but not with --compat") {
  CliWorld world;
  StubApi api(answers(503, "Switchover failed"), "X-Spilo-Reason: n2 is 5 MB behind");
  world.put_cluster(api.url());
  const auto ran = world.ctl({"switchover", "--candidate", "n2", "--force"});
  CHECK(ran.code == 4);
  CHECK(has(ran.out, "details: 503, Switchover failed\nReason: n2 is 5 MB behind\n"));
  const auto compat = world.ctl({"--compat", "switchover", "--candidate", "n2", "--force"});
  CHECK(has(compat.out, "details: 503, Switchover failed\n"));
  CHECK_FALSE(has(compat.out, "behind"));
}

TEST_CASE("an interrupt after the request exits with 5, because the cluster continues") {
  for (const std::vector<std::string>& verb :
       {std::vector<std::string>{"switchover", "--candidate", "n2", "--force"},
        {"restart", "demo", "n1", "--force"},
        {"reinit", "demo", "n2", "--force"},
        {"reload", "demo", "n1", "--force"}}) {
    CAPTURE(verb[0]);
    CliWorld world;
    std::atomic<bool> asked{false};
    std::atomic<bool> ended{false};
    StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
      if (request.method != "POST") return {404, ""};
      asked = true;
      ended.wait(false);
      return {0, ""};
    });
    world.put_cluster(api.url(), api.url());
    auto running = world.start(verb);
    const bool sent = wait_until([&] { return asked.load(); }, std::chrono::seconds(120));
    running.signal(SIGINT);
    const auto ran = running.wait();
    ended = true;
    ended.notify_all();
    CHECK(sent);
    CHECK(ran.code == 5);
    CHECK(has(ran.err, "then carries it out"));
    CHECK_FALSE(has(ran.err, "Aborted"));
  }
}

TEST_CASE("an interrupt after a change was sent exits with 5, for every verb that writes") {
  // This fake Consul answers reads with one key of the cluster. It receives writes, but never
  // answers them.
  const std::string key =
      R"([{"LockIndex":0,"Key":"service/demo/initialize","Flags":0,"Value":"NzMwMQ==",)"
      R"("CreateIndex":5,"ModifyIndex":5}])";
  const std::pair<std::vector<std::string>, std::string> verbs[] = {
      {{"pause"}, ""},
      {{"edit-config", "--replace", "-", "--force"}, "ttl: 20\n"},
      {{"remove", "demo"}, "demo\nYes I am aware\n"}};
  for (const auto& [verb, input] : verbs) {
    CliWorld world;
    std::atomic<bool> asked{false};
    std::atomic<bool> ended{false};
    StubApi api(
        [&](const StubApi::Request& request) -> std::pair<int, std::string> {
          if (request.method == "GET") return {200, key};
          asked = true;
          ended.wait(false);
          return {0, ""};
        },
        "X-Consul-Index: 5");
    world.put_cluster(api.url());
    std::vector<std::string> environment;
    if (!input.empty()) environment.push_back("DCS_URL=consul://" + api.url().substr(7));
    auto running = world.start(verb, input, environment);
    const bool sent = wait_until([&] { return asked.load(); }, std::chrono::seconds(120));
    running.signal(SIGINT);
    const auto ran = running.wait();
    ended = true;
    ended.notify_all();
    CHECK_MESSAGE(sent, ran.err);
    CHECK(ran.code == 5);
    CHECK(has(ran.err, "the change was sent and may take effect"));
    CHECK_FALSE(has(ran.err, "Aborted"));
  }
}

TEST_CASE("restart, reload and reinit print the answer of each member") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/restart") return {200, "restarted successfully"};
    if (request.path == "/reload") return {202, "reload scheduled"};
    if (request.path == "/reinitialize")
      return {503, "Cluster has no leader, can not reinitialize"};
    return {404, "{}"};
  });
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto restarted = world.ctl({"restart", "demo", "n2", "--force"});
  CHECK(restarted.code == 0);
  CHECK(has(restarted.out, "Success: restart on member n2\n"));
  const auto dead = world.ctl({"restart", "demo", "n1", "--force"});
  CHECK(dead.code == 1);
  CHECK(has(dead.out, "Failed: restart for member n1: "));
  CHECK(has(dead.out, "Is its daemon running?"));
  CHECK(has(world.ctl({"reload", "demo", "n2", "--force"}).out,
            "Reload request received for member n2 and will be processed within 2 seconds\n"));
  const auto refused = world.ctl({"reinit", "demo", "n2", "--force"});
  CHECK(refused.code == 3);
  CHECK(has(refused.out,
            "Failed: reinitialize for member n2, status code=503, (Cluster has no leader, "
            "can not reinitialize)"));
  CHECK_FALSE(has(refused.err, "only n1 has the data"));
  CHECK(has(world.ctl({"reinit", "demo", "n2", "n3", "--force"}).err, "only n1 has the data"));
  CHECK(world.ctl({"--compat", "reinit", "demo", "n2", "--force"}).code == 0);
  // With --compat these commands require the name of the cluster, as patronictl does.
  for (const char* verb : {"restart", "reload", "reinit"}) {
    const auto unnamed = world.ctl({"--compat", verb, "--force"});
    CHECK(unnamed.code == 2);
    CHECK(has(unnamed.err, "CLUSTER_NAME"));
  }
  CHECK(
      has(world.ctl({"reinit", "demo", "n1", "--force"}).err, "No replica among provided members"));
}

TEST_CASE("reinit says that the member's agent has left") {
  CliWorld world;
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path != "/reinitialize") return {502, "Bad Gateway"};
    world.erase("members/n2");
    return {200, "reinitialize started"};
  });
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto result = world.ctl({"reinit", "demo", "n2", "--force", "--timeout", "2"});
  CHECK(has(result.out, "n2: its agent has left the cluster"));
}

TEST_CASE("reinit is completed only if the agent reports a new copy") {
  const auto reinit = [](const std::string& afterwards) {
    CliWorld world;
    std::string rest = R"("postmaster_start_time":"1","spilo":{"reinitialize":{"id":7}})";
    StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
      if (request.path == "/reinitialize") rest = R"("postmaster_start_time":"2")" + afterwards;
      return {200, R"({"state":"running","replication_state":"streaming",)" + rest + "}"};
    });
    world.put_cluster("http://127.0.0.1:1", api.url());
    return world.ctl({"reinit", "demo", "n2", "--force"});
  };
  CHECK(reinit(R"(,"spilo":{"reinitialize":{"id":8}})").code == 0);
  CHECK(reinit("").code == 0);  // Patroni
  const auto restarted = reinit(R"(,"spilo":{})");
  CHECK(restarted.code == 5);
  CHECK(has(restarted.out, "n2 runs again, but may still have its old data"));
}

TEST_CASE("restart stops before the next member if a replica does not come back") {
  CliWorld world;
  std::string answer = "restart failed: it does not start";
  std::string state = "start failed";
  StubApi replica([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/restart") return {503, answer};
    return {200, R"({"state":")" + state + R"("})"};
  });
  StubApi leader(answers(200, "restarted successfully"));
  world.put_cluster(leader.url(), replica.url(), leader.url());
  const auto failed = world.ctl({"restart", "demo", "--force"});
  CHECK(failed.code == 4);
  CHECK(has(failed.out, "Not restarted: n3, n1, because the restart of n2 failed."));
  CHECK_FALSE(has(failed.out, "Success"));
  // The replica refuses the condition of the restart, and serves.
  answer = "restart conditions are not satisfied";
  state = "running";
  const auto refused = world.ctl({"restart", "demo", "--force"});
  CHECK(refused.code == 3);
  CHECK(has(refused.out, "Success: restart on member n1\n"));
  // A member that is named is restarted whatever happened to the one before.
  state = "stopped";
  CHECK(has(world.ctl({"restart", "demo", "n2", "n1", "--force"}).out,
            "Success: restart on member n1\n"));
}

TEST_CASE("restart --no-wait does not say that a member that hangs got the request") {
  CliWorld world;
  std::atomic<bool> ended{false};
  StubApi api([&](const StubApi::Request&) -> std::pair<int, std::string> {
    ended.wait(false);
    return {0, ""};
  });
  world.put_cluster("http://127.0.0.1:1", api.url());
  const auto ran = world.ctl({"restart", "demo", "n2", "--force", "--no-wait"});
  ended = true;
  ended.notify_all();
  CHECK(ran.code == 5);
  CHECK(has(ran.out, "Failed: restart for member n2: "));
  CHECK_FALSE(has(ran.out, "Requested"));
}

TEST_CASE("a node that has taken over the address of a member gets none of its requests") {
  CliWorld world;
  StubApi patroni([](const StubApi::Request&) {
    return std::pair(200, std::string(R"({"patroni":{"name":"n5","scope":"other"}})"));
  });
  StubApi spilod(answers(421, "this is n5 of cluster other, not demo/n1"));
  world.put_cluster(spilod.url(), patroni.url());
  for (const std::vector<std::string>& verb : {std::vector<std::string>{"reinit", "demo", "n2"},
                                               {"restart", "demo", "n2"},
                                               {"reload", "demo", "n2"},
                                               {"flush", "demo", "n2", "restart"}}) {
    CAPTURE(verb[0]);
    auto forced = verb;
    forced.push_back("--force");
    const auto ran = world.ctl(forced);
    CHECK(ran.code == 3);
    CHECK(has(ran.out, "n5 answers at the address of n2"));
  }
  world.put_cluster(patroni.url(), patroni.url(), patroni.url());
  CHECK(world.ctl({"pause", "demo"}).code == 0);  // written to the store instead
  for (const auto& request : patroni.requests()) CHECK(request.method == "GET");

  world.put_cluster(spilod.url(), spilod.url(), spilod.url());
  CHECK(world.ctl({"pause", "demo"}).code == 0);
  CHECK(has(*world.get("config"), R"("pause":true)"));
  const auto head = spilod.requests().back().head;
  CHECK(has(head, "X-Spilo-Member: demo/n3"));
}

TEST_CASE(
    "why prints the decisions of all nodes in order, and names the nodes that do not answer") {
  const auto ring = [](const char* node, const char* time, const char* rule) {
    return std::string(R"({"records": [{"sequence": 1, "time": ")") + time + R"(", "node": ")" +
           node + R"(", "rule": ")" + rule + R"(", "sentence": "it did )" + rule +
           R"(", "event": "e", "inputs": {"role": "replica"}}]})";
  };
  CliWorld world;
  StubApi first([&](const StubApi::Request&) {
    return std::pair(200, ring("n1", "2026-05-06T07:08:09.200000+00:00", "handover-release"));
  });
  StubApi second([&](const StubApi::Request&) {
    return std::pair(200, ring("n2", "2026-05-06T07:08:09.100000+00:00", "acquire-lock"));
  });
  world.put_cluster(first.url(), second.url());
  const auto ran = world.ctl({"why"});
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "n2  acquire-lock      it did acquire-lock\n"));
  CHECK(ran.out.find("acquire-lock") < ran.out.find("handover-release"));
  CHECK(has(ran.out, "Now: n1: it did handover-release\n"));
  CHECK(world.ctl({"why", "--since", "1s"}).out.starts_with("Now: n1: it did handover-release\n"));
  CHECK(has(ran.err, "No answer from n3 (http://127.0.0.1:1/patroni)"));
  CHECK(
      world.ctl({"why", "-f", "json"})
          .out.starts_with(
              R"([{"time": "2026-05-06T07:08:09.100000+00:00", "node": "n2", "rule": "acquire-lock", )"));
  CHECK(world.ctl({"why", "demo", "n3"}).code == 1);
  CHECK(world.ctl({"why", "--since", "whenever"}).code == 2);
  CHECK_FALSE(has(ran.err, "fast_failover"));
  world.put("config", R"({"synchronous_mode": "quorum"})");
  world.put("members/n3", R"({"state": "running", "role": "replica", "can_fence": true})");
  CHECK(has(world.ctl({"why"}).err, "and can't fence: n1, n2\n"));
}

TEST_CASE("--node reads the cluster through one node, without a store") {
  CliWorld world;
  StubApi api([](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/cluster")
      return {200, R"({"members": [{"name": "n1", "role": "leader", "state": "running",
          "api_url": "http://127.0.0.1:1/patroni", "host": "10.0.0.1", "port": 5432,
          "timeline": 4}], "scope": "demo"})"};
    if (request.path == "/patroni") return {200, R"({"database_system_identifier": "7301"})"};
    if (request.path == "/config") return {200, R"({"ttl": 10})"};
    return {200, "[]"};
  });
  const auto ran = world.bare({"--node", api.url(), "list"});
  CHECK(ran.code == 0);
  CHECK(ran.out.starts_with("+ Cluster: demo (7301) "));
  CHECK(has(ran.out, "| n1     | 10.0.0.1 | Leader | running |  4 |"));
  CHECK(world.bare({"--node", api.url(), "show-config"}).out == "ttl: 10\n\n");
  const auto edit = world.bare({"--node", api.url(), "edit-config", "-s", "ttl=12", "--force"});
  CHECK(edit.code == 2);
  CHECK(has(edit.err, "Give the store"));
}

TEST_CASE(
    "with --compat the errors of patronictl's parser exit with 2, other wrong arguments with 1") {
  CliWorld world;
  world.put_cluster();
  for (const std::vector<std::string>& verb : {std::vector<std::string>{"dsn", "-r", "king"},
                                               {"remove"},
                                               {"flush", "demo"},
                                               {"frobnicate"}}) {
    CAPTURE(verb[0]);
    auto compat = verb;
    compat.insert(compat.begin(), "--compat");
    CHECK(world.ctl(verb).code == 2);
    CHECK(world.ctl(compat).code == 2);
  }
  CHECK(world.ctl({"dsn", "-r", "leader", "-m", "n1"}).code == 2);
  CHECK(world.ctl({"--compat", "dsn", "-r", "leader", "-m", "n1"}).code == 1);
}

TEST_CASE("remove warns of a leader that may continue without the store") {
  CliWorld world;
  world.put("term", R"({"number":3,"holder":"n1"})");
  const auto warns = [&] {
    return has(world.ctl({"remove", "demo"}, "no\n").err, "n1 has not released the lock");
  };
  CHECK_FALSE(warns());
  world.put("failsafe", R"({"n1":"http://127.0.0.1:1/patroni"})");
  CHECK(warns());
}

TEST_CASE("remove asks three times, then removes all keys of the cluster") {
  CliWorld world;
  world.put_cluster();
  CHECK(world.ctl({"remove", "demo"}, "other\n").code == 1);
  CHECK(world.ctl({"remove", "demo"}, "demo\nyes\n").code == 1);
  CHECK(world.ctl({"remove", "demo"}, "demo\nYes I am aware\nn2\n").code == 1);
  CHECK(world.get("leader").has_value());
  CHECK(world.ctl({"remove", "demo"}, "demo\nYes I am aware\nn1\n").code == 0);
  CHECK_FALSE(world.get("leader").has_value());
  CHECK_FALSE(world.get("members/n3").has_value());
  CHECK(world.ctl({"remove"}).code == 2);
  CHECK(has(world.ctl({"remove", "demo"}).err, "has nothing about a cluster demo"));
}
