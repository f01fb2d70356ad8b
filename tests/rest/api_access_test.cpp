// Tests which clients the REST API admits, and what they may see.
#include <unistd.h>

#include "api_fixture.hpp"
#include "net/http_peers.hpp"
#include "support/text.hpp"

using namespace spilo;
using namespace spilo::rest;
using namespace std::chrono_literals;
using test::admin;
using test::ApiFixture;
using test::has;
using test::with_password;

TEST_CASE("rest api: without configuration only this machine may change something") {
  ApiFixture f;
  f.peer = "203.0.113.9";
  for (const char* path : {"/restart", "/reload", "/switchover", "/upgrade", "/failsafe"}) {
    const auto answer = f.call("POST", path, R"({"leader":"n1"})");
    CHECK(answer.status() == 403);
    CHECK(has(answer.body(), "203.0.113.9"));
    CHECK(has(answer.body(), "restapi.authentication"));
  }
  CHECK(f.call("PATCH", "/config", R"({"ttl":20})").status() == 403);
  CHECK(f.asked.empty());
  CHECK(f.call("GET", "/patroni").status() == 200);
  // From another machine, a member may send POST /failsafe but no other change. A primary that has
  // lost the store asks all members for promises with this request.
  f.peer = "10.0.0.1";
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 200);
  CHECK(f.call("POST", "/restart").status() == 403);
  for (const char* here : {"127.0.0.2", "::1", "::ffff:127.0.0.1"}) {
    f.peer = here;
    CHECK(f.call("POST", "/restart").status() == 200);
  }
}

TEST_CASE("rest api: without configuration other users of this machine change nothing") {
  ApiFixture f;
  for (const auto user : {std::optional<uid_t>(::geteuid() + 1), std::optional<uid_t>()}) {
    f.user = user;
    for (const auto& route : routes())
      if (route.caller == Caller::authorised)
        CHECK(f.call(std::string(route.method), "/" + std::string(route.segment)).status() == 403);
    CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 200);
  }
  CHECK(f.asked.empty());
  f.user = 0;
  CHECK(f.call("POST", "/restart").status() == 200);
}

TEST_CASE("rest api: a web page changes nothing, and reads no secret") {
  ApiFixture f;
  f.put("config", R"({"postgresql":{"pre_promote":"seKret"}})");
  f.put("members/n3", R"({"api_url":"http://db3.example:8008/patroni"})");
  f.publish([](PublicStatus&) {});
  const auto sees = [&](const char* header, const char* value) {
    return has(f.call("GET", "/config", "", {{header, value}}).body(), "seKret");
  };
  for (const char* host : {"localhost", "127.0.0.1:8008", "[::1]:8008", "DB3.example:8008"})
    CHECK(sees("Host", host));
  CHECK_FALSE(sees("Host", "page.example:8008"));
  CHECK_FALSE(sees("Origin", "http://page.example"));
  CHECK(f.call("GET", "/health", "", {{"Origin", "http://page.example"}}).status() == 200);

  net::HttpHeaders headers{{"origin", "null"}};
  for (const bool with_login : {false, true}) {
    if (with_login) {
      f.api.reload(with_password());
      headers.emplace_back("Authorization", admin.basic());
    }
    for (const auto& route : routes()) {
      if (route.caller == Caller::anybody) continue;
      const auto path = "/" + std::string(route.segment);
      CHECK(f.call(std::string(route.method), path, "{}", headers).status() == 403);
    }
  }
  CHECK(f.asked.empty());
}

TEST_CASE("rest api: a client without a login sees only harmless settings") {
  ApiFixture f(with_password());
  const std::string reasons = R"({"app.key":{"old_value":"seKret","new_value":"seKret"},)"
                              R"("shared_buffers":{"old_value":"16MB","new_value":"32MB"}})";
  f.put("members/n3", R"({"pending_restart_reason":)" + reasons + "}");
  f.put("config", R"({"ttl":10,"synchronous_mode":"quorum","slots":{"a":{"type":"physical"}},
      "x-note":"seKret","tags":{"a":"seKret"},
      "standby_cluster":{"host":"site-a","restore_command":"seKret"},
      "postgresql":{"use_slots":true,"pg_hba":["seKret"],"callbacks":{"on_start":"seKret"},
        "wal_g":{"command":"seKret"},"recovery_conf":{"restore_command":"seKret"},
        "parameters_replica":{"Primary_Conninfo":"seKret"},
        "parameters":{"work_mem":"7MB","wal_level":"logical","archive_command":"seKret",
          "archive_comand":"seKret","app.pin":987654321}}})");
  f.publish([&](PublicStatus& s) {
    s.node->pending_restart = true;
    s.node->pending_restart_reason = *json::parse(reasons);
  });
  for (const auto& route : routes())
    if (route.method == "GET")
      CHECK_FALSE(has(f.call("GET", "/" + std::string(route.segment)).body(), "seKret"));
  for (const char* path : {"/replica", "/patroni", "/cluster"})
    CHECK(has(f.call("GET", path).body(), R"("new_value": "32MB")"));

  const auto shown = f.call("GET", "/config").body();
  CHECK_FALSE(has(shown, "987654321"));
  for (const char* part : {"quorum", "physical", "site-a", "7MB", "logical", R"(["<hidden>"])"})
    CHECK(has(shown, part));

  const net::HttpHeaders login{{"Authorization", admin.basic()}};
  CHECK_FALSE(has(f.call("GET", "/config", "", login).body(), "<hidden>"));
  for (const char* method : {"PUT", "PATCH"}) {
    const auto refusal = f.call(method, "/config", shown, login);
    CHECK(refusal.status() == 422);
    CHECK(has(refusal.body(), "postgresql.parameters.archive_command"));
    CHECK(has(refusal.body(), "postgresql.pg_hba"));
  }
}

TEST_CASE("rest api: a signature is valid once, and only for its request") {
  ApiFixture f(with_password());
  int nonces = 0;
  const auto now = [&] { return net::signature_time(f.world.clock(f.n1).wall_now()); };
  const auto signed_at = [&](std::int64_t time, const net::Login& login = admin) {
    const net::HttpRequest request("POST", "/restart", "{}");
    return net::HttpHeaders{{"Authorization", login.sign(request, time, std::to_string(++nonces))}};
  };
  const auto status = [&](const net::HttpHeaders& headers) {
    return f.call("POST", "/restart", "{}", headers).status();
  };
  CHECK(status(signed_at(now() - 1000)) == 401);  // perhaps used before this agent's start
  const auto first = signed_at(now());
  CHECK(status(first) == 200);
  CHECK(status(first) == 401);
  f.world.run_for(2min);
  CHECK(status(first) == 401);

  CHECK(status(signed_at(now(), net::Login("admin", "other"))) == 401);
  CHECK(f.call("POST", "/reload", "{}", signed_at(now())).status() == 401);
  CHECK(f.call("DELETE", "/restart", "{}", signed_at(now())).status() == 401);
  CHECK(f.call("POST", "/restart", R"({"timeout":1})", signed_at(now())).status() == 400);
  auto redirected = signed_at(now());
  redirected.emplace_back(net::member_header, "n2");
  CHECK(status(redirected) == 401);
  for (const char* damaged : {"Spilo", "Spilo x a b c", "Spilo 99999999999999999999 a b c"})
    CHECK(status({{"Authorization", damaged}}) == 401);
  CHECK(f.asked.size() == 1);

  const auto ahead = f.call("POST", "/restart", "{}", signed_at(now() + 3'600'000));
  CHECK(ahead.status() == 401);
  CHECK(status(signed_at(std::stoll(std::string(ahead.header(net::time_header))))) == 200);
}

TEST_CASE("rest api: a rolling update needs signatures only where the members know them") {
  ApiFixture f(with_password());
  const auto promise = [&](const char* peer) {
    f.peer = peer;
    return f.call("POST", "/failsafe", R"({"name":"n1"})").status();
  };
  const auto proof = [&](const char* name) {
    return net::proof_for(*f.board.get()->cluster, NodeName(name));
  };
  const auto update = [&](const std::string& number) {
    f.put("members/n" + number,
          R"({"sets_defaults":true,"api_url":"http://10.0.0.)" + number + R"(:8008/patroni"})");
    f.publish([](PublicStatus&) {});
  };
  update("2");
  CHECK(promise("10.0.0.2") == 401);
  CHECK(promise("10.0.0.1") == 200);  // the old leader may not have the new password
  CHECK(f.call("POST", "/restart").status() == 401);
  CHECK(proof("n1") == net::Proof::password);
  CHECK(proof("n2") == net::Proof::signature);
  CHECK(proof("absent") == net::Proof::password);
  update("1");
  CHECK(promise("10.0.0.1") == 401);
  CHECK(proof("absent") == net::Proof::signature);
}

TEST_CASE("rest api: authentication") {
  AccessOptions access;
  access.user = "admin";
  access.password = "s:ecret";
  ApiFixture f(access);
  f.peer = "203.0.113.9";
  auto answer = f.call("POST", "/restart");
  CHECK(answer.status() == 401);
  CHECK(answer.body() == "no auth header received");
  CHECK(answer.header("WWW-Authenticate") == "Basic realm=\"Patroni\"");
  net::HttpHeaders wrong;
  wrong.emplace_back("Authorization", net::basic_authorization("admin", "secret"));
  CHECK(f.call("POST", "/restart", "", wrong).body() == "not authenticated");
  net::HttpHeaders right;
  right.emplace_back("authorization", net::basic_authorization("admin", "s:ecret"));
  CHECK(f.call("POST", "/restart", "", right).status() == 200);
  f.peer = "127.0.0.1";  // a configured password is required from all clients
  CHECK(f.call("POST", "/restart").status() == 401);
}

TEST_CASE("rest api: allowlist, members and certificates") {
  AccessOptions access;
  access.allowlist = {"10.1.0.0/16", "192.0.2.4", "fd00::/8", "backup.example"};
  ApiFixture f(access);
  for (const char* peer : {"10.1.200.3", "192.0.2.4", "fd12::1", "192.0.2.7"}) {
    f.peer = peer;
    CHECK(f.call("POST", "/restart").status() == 200);
  }
  for (const char* peer : {"10.2.0.1", "192.0.2.5", "fe80::1", "127.0.0.1", ""}) {
    f.peer = peer;
    CHECK(f.call("POST", "/restart").status() == 403);
    CHECK(f.call("POST", "/restart").body() == "Access is denied");
  }
  CHECK(f.resolved == 1);  // the address of the name is cached
  // A leader that has lost the store needs the promises of all members, also if the list names only
  // the machines of the administrators.
  f.peer = "10.0.0.1";
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 200);
  CHECK(f.call("POST", "/restart").status() == 403);

  access.allowlist.clear();
  access.allowlist_include_members = true;
  f.api.reload(access);
  f.peer = "10.0.0.2";
  CHECK(f.call("POST", "/restart").status() == 200);
  f.peer = "10.0.0.9";
  CHECK(f.call("POST", "/restart").status() == 403);

  access.allowlist_include_members = false;
  access.client_certificates = ClientCertificates::optional;
  f.api.reload(access);
  f.tls = true;
  CHECK(f.call("POST", "/restart").body() == "client certificate required");
  CHECK(f.call("POST", "/restart").header("X-Spilo-Code") == "needs_certificate");
  f.certified = true;
  CHECK(f.call("POST", "/restart").status() == 200);
  f.tls = f.certified = false;  // without TLS there are no certificates
  CHECK(f.call("POST", "/restart").status() == 403);
}
