// Tests the requests of the REST API that change something, and their bodies.
#include "api_fixture.hpp"
#include "model/codec.hpp"
#include "support/text.hpp"
#include "upgrade_fixture.hpp"

using namespace spilo;
using namespace spilo::rest;
using namespace std::chrono_literals;
using test::ApiFixture;
using test::has;

TEST_CASE("rest api: a kept member leads back only with accept_loss") {
  test::Upgradable<ApiFixture> f;
  const auto post = [&](const char* body) { return f.call("POST", "/upgrade", body); };
  for (const char* body : {R"({"to":18,"keep":""})",
                           R"({"to":18,"rollback":true})",
                           R"({"rollback":true,"finalize":true})"})
    CHECK_MESSAGE(post(body).status() == 400, body);
  CHECK(has(post(R"({"to":18,"keep":"n2"})").body(), R"("kept": "n2")"));
  f.reach(upgrade::Phase::done);
  f.put("members/n2", test::kept_member_key);

  CHECK(has(post(R"({"rollback":true})").body(), "gives up every commit"));
  CHECK(f.record().phase() == upgrade::Phase::done);
  CHECK(post(R"({"rollback":true,"accept_loss":true})").status() == 202);
  CHECK(post(R"({"finalize":true})").status() == 409);
  CHECK(f.call("DELETE", "/upgrade").status() == 200);
  CHECK(post(R"({"finalize":true})").status() == 200);
  CHECK_FALSE(f.record().has_way_back());
}

TEST_CASE("rest api: an upgrade is begun, shown without its secret, and aborted") {
  test::Upgradable<ApiFixture> f;
  CHECK(f.call("GET", "/upgrade").body() == R"({"phase": "none"})");
  CHECK(f.call("DELETE", "/upgrade").status() == 404);
  for (const char* body : {R"({"check":true})",
                           R"({"to":"18"})",
                           R"({"to":4294967314})",
                           R"({"to":18,"check":"yes"})",
                           R"({"to":18,"chek":true})"})
    CHECK_MESSAGE(f.call("POST", "/upgrade", body).status() == 400, body);
  const auto too_new = f.call("POST", "/upgrade", R"({"to":99})");
  CHECK(too_new.status() == 422);
  CHECK_FALSE(has(too_new.body(), "bin_dir"));
  CHECK(f.call("POST", "/upgrade", R"({"to":18,"check":true})").status() == 202);
  CHECK(f.record().only_check);
  CHECK(f.call("POST", "/upgrade", R"({"to":18})").status() == 409);
  CHECK(has(f.call("DELETE", "/upgrade").body(), R"("phase": "refused")"));

  CHECK(has(f.call("POST", "/upgrade", R"({"to":18})").body(), R"("only_check": false)"));
  f.reach(upgrade::Phase::link);
  REQUIRE(has(f.peek("upgrade"), "the-secret"));
  CHECK(has(f.call("GET", "/cluster").body(), R"("upgrade": "upgrading to PostgreSQL 18: )"));
  for (const char* path : {"/switchover", "/failover"}) {
    const auto refused = f.call("POST", path, R"({"leader":"n1","candidate":"n2"})");
    CHECK(refused.status() == 412);
    CHECK(has(refused.body(), "during a major upgrade"));
  }
  f.publish([](PublicStatus&) {});
  f.dcs.set_down(testing::SimDcs::Down::refusing);
  CHECK(has(f.call("GET", "/upgrade").body(), "store_problem"));
  CHECK(has(f.call("DELETE", "/upgrade").body(), "nothing was changed"));
  f.dcs.set_down(testing::SimDcs::Down::no);
  for (const char* method : {"GET", "DELETE"}) {
    const auto answer = f.call(method, "/upgrade");
    CHECK(answer.status() == 200);
    CHECK(has(answer.body(), R"("phase": "link")"));
    CHECK_FALSE(has(answer.body(), "the-secret"));
  }
  f.dcs.link(f.n1).lose_answer_permille = 1000;
  CHECK(has(f.call("POST", "/upgrade", R"({"to":18})").body(), "status unknown"));
}

TEST_CASE("rest api: bodies") {
  ApiFixture f;
  CHECK(f.call("POST", "/switchover").status() == 411);
  CHECK(f.call("POST", "/switchover", "{").status() == 400);
  CHECK(has(f.call("POST", "/switchover", "x").body(), "<p>the body is not JSON: syntax error"));
  CHECK(f.call("POST", "/switchover", "[]").status() == 400);
  CHECK(f.call("POST", "/switchover", "{}").status() == 400);
  CHECK(f.call("POST", "/switchover", R"({"leader":1})").status() == 400);
  CHECK(f.call("POST", "/switchover", R"({"candidate":"n2"})").body() ==
        "Switchover could be performed only from a specific leader");
  CHECK(f.call("POST", "/failover", R"({"leader":"n1"})").body() ==
        "Failover could be performed only to a specific candidate");
  CHECK(f.peek("failover") == "(absent)");
  CHECK(f.call("DELETE", "/switchover").status() == 404);
}

TEST_CASE("rest api: a switchover to a site names a member of that zone") {
  ApiFixture f;
  f.put("members/n3", R"({"api_url":"http://10.0.0.3:8008/patroni","state":"running","site":"b"})");
  const auto order = [&](const std::string& fields) {
    return f.call("POST",
                  "/switchover",
                  R"({"leader":"n1","scheduled_at":"2200-01-01T00:00:00+00:00",)" + fields + "}");
  };
  CHECK(order(R"("site":1)").status() == 400);
  CHECK(order(R"("site":"c")").status() == 412);
  CHECK(has(order(R"("site":"c")").body(), "no member is in zone c. The zones are b"));
  CHECK(f.peek("failover") == "(absent)");

  CHECK(order(R"("site":"b")").status() == 202);
  CHECK(has(f.peek("failover"), R"("member":"n3")"));
  CHECK(order(R"("site":"b","candidate":"n2")").status() == 202);
  CHECK(has(f.peek("failover"), R"("member":"n2")"));
}

TEST_CASE("rest api: the body has only Patroni's fixed text, the reason is a header of one line") {
  ApiFixture f;
  PeerStatus broken;
  broken.problem = "cut off\r\nX-Evil: " + std::string(463, 'x') + "\xC3\xA4";
  f.peers.answers["n2"] = broken;
  const auto refused = f.call("POST", "/switchover", R"({"leader":"n1"})");
  CHECK(refused.status() == 412);
  CHECK(refused.body() == "switchover is not possible: no good candidates have been found");
  CHECK(refused.header("X-Spilo-Code") == "no_candidate");
  CHECK(refused.header("X-Spilo-Error") == "candidate_not_ready");
  CHECK(f.call("POST", "/switchover", R"({"leader":"n9"})").header("X-Spilo-Error") ==
        "leader_mismatch");
  const std::string reason(refused.header("X-Spilo-Reason"));
  CHECK(reason.starts_with("n2: not reachable, cut off  X-Evil: xxx"));
  CHECK(reason.size() == 499);  // a cut at 500 would split a character
  CHECK(f.call("POST", "/switchover", R"({"leader":"n9"})").header("X-Spilo-Reason").empty());
}

TEST_CASE("rest api: configuration") {
  ApiFixture f;
  const auto patched = f.call("PATCH", "/config", R"({"ttl":20})");
  CHECK(patched.status() == 200);
  CHECK(patched.body() == R"({"ttl": 20, "loop_wait": 2, "retry_timeout": 4})");
  const auto adjusted = f.call("PATCH", "/config", R"({"loop_wait":30})");
  CHECK(adjusted.status() == 200);
  CHECK(has(adjusted.body(), R"("adjusted": [{"path": "ttl", "message": "ttl 20, loop_wait 12)"));
  CHECK(f.call("PUT", "/config", adjusted.body()).status() == 200);
  CHECK(f.peek("config") == R"({"ttl":20,"loop_wait":30,"retry_timeout":4})");
  const auto bad = f.call("PATCH", "/config", R"({"ttl":[],"loop_wait":"x"})");
  CHECK(bad.status() == 422);
  const auto body = json::parse(bad.body());
  REQUIRE(body.has_value());
  CHECK(body->find("violations")->as_array()->size() >= 2);
  CHECK(f.call("PUT", "/config", R"({"ttl":30})").body() == R"({"ttl": 30})");
  CHECK(f.peek("config") == R"({"ttl":30})");

  // The request is answered when this node knows the change, so that the next request sees it.
  f.world.after(100ms, [&f] {
    f.publish([](PublicStatus& s) {
      s.cluster->config = parse_dynamic_config(*json::parse(R"({"ttl":40})"));
    });
  });
  CHECK(f.call("PUT", "/config", R"({"ttl":40})").status() == 200);
  CHECK(f.took >= 100ms);
  CHECK(f.took < 400ms);
  CHECK(f.call("GET", "/config").body() == R"({"ttl": 40})");

  // A setting that only Patroni supports is accepted, because Patroni's clients expect that. Each
  // node reports it in its log.
  CHECK(f.call("PATCH", "/config", R"({"primary_race_backoff":5})").status() == 200);
}

TEST_CASE("rest api: a restart of the role master means the primary, as in Patroni 3") {
  ApiFixture f;
  CHECK(f.call("POST", "/restart", R"({"role":"master"})").status() == 200);
  REQUIRE(f.asked.size() == 1);
  CHECK(f.asked[0].role == "primary");
}

TEST_CASE("rest api: a restart fails if PostgreSQL runs without its changed settings") {
  ApiFixture f;
  // The setting stays pending, because a replica needs at least its leader's value. The problem is an
  // old one.
  f.publish([](PublicStatus& status) {
    status.node->pending_restart = true;
    status.node->configuration_problem = "PostgreSQL refuses postgresql.pg_hba";
  });
  CHECK(f.call("POST", "/restart").status() == 200);
  f.publish([](PublicStatus& status) { status.node->started_as_before = true; });
  CHECK(f.call("POST", "/restart").status() == 503);
  CHECK(has(f.call("POST", "/restart").body(), "restart failed: PostgreSQL runs, but not with"));
}

TEST_CASE("rest api: restart and reinitialize") {
  ApiFixture f;
  CHECK(f.call("POST", "/restart").body() == "as told");
  f.answer_status = 503;
  CHECK(f.call("POST",
               "/restart",
               R"({"role":"replica","postgres_version":"15.4","timeout":30,)"
               R"("restart_pending":true})")
            .status() == 503);
  REQUIRE(f.asked.size() == 2);
  CHECK(f.asked[1].role == "replica");
  CHECK(f.asked[1].postgres_version == "15.4");
  CHECK(f.asked[1].timeout == 30s);
  CHECK(f.asked[1].restart_pending);
  const std::pair<const char*, const char*> refusals[] = {
      {R"({"color":"red"})", "Unknown filter for the scheduled restart: color"},
      {R"({"role":"king"})", "role must be"},
      {R"({"postgres_version":"new"})", "postgres_version must be"},
      {R"({"timeout":-1})", "timeout must be"},
      {R"({"schedule":"2030-01-01 00:00"})", "Timezone information is mandatory"}};
  for (const auto& [text, reason] : refusals) {
    const auto answer = f.call("POST", "/restart", text);
    CHECK(answer.status() == 400);
    CHECK(has(answer.body(), reason));
  }
  CHECK(f.call("POST", "/restart", R"({"schedule":"2001-01-01T00:00Z"})").status() == 422);
  CHECK(f.asked.size() == 2);
  CHECK(f.call("POST", "/restart", R"({"schedule":"2100-01-01T00:00Z"})").status() == 503);
  CHECK(f.asked[2].schedule == codec::parse_wall_time("2100-01-01T00:00Z"));
  f.call("DELETE", "/restart");
  CHECK(f.asked[3].kind == ha::OperatorRequest::Kind::cancel_restart);

  CHECK(f.call("POST", "/reinitialize", R"({"force":"perhaps"})").status() == 400);
  CHECK(f.call("POST", "/reinitialize", R"({"force":true})").status() == 503);  // refused
  CHECK(f.asked[4].force);
  CHECK_FALSE(f.asked[4].from_leader);
  f.publishes = true;
  CHECK(f.call("POST", "/reinitialize").status() == 503);
  CHECK(f.took < 1s);
  f.publishes = false;
  f.slow = true;
  const auto begun = f.call("POST", "/reinitialize");
  CHECK(begun.status() == 200);
  CHECK(begun.body() == "reinitialize started");
  CHECK(f.took < 1s);
}
