// Tests the REST API without sockets: routes, access control and request bodies.
#include "rest/api.hpp"

#include <unistd.h>

#include "model/codec.hpp"
#include "net/http_peers.hpp"
#include "sim_fixture.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/run.hpp"
#include "support/text.hpp"
#include "upgrade_fixture.hpp"

using namespace spilo;
using test::has;
using namespace spilo::rest;
using namespace std::chrono_literals;
namespace asio = boost::asio;

namespace {

struct ApiFixture : test::SimFixture {
  explicit ApiFixture(AccessOptions access = {})
      : api(world.clock(n1), board, operations, control(), std::move(access), resolver()) {
    publish([](PublicStatus&) {});
  }
  NodeControl control() {
    NodeControl out;
    out.serve = [this](ha::OperatorRequest request) { return ask(std::move(request)); };
    out.hear_failsafe = [this](FailsafeQuestion question) {
      return hear(std::move(question.leader), question.ttl);
    };
    out.refresh = [this](Duration, TimePoint) -> asio::awaitable<void> {
      ++refreshed;
      if (observe) publish(observe);
      co_return;
    };
    return out;
  }
  Resolver resolver() {
    return [this](std::string host) { return resolve(std::move(host)); };
  }
  asio::awaitable<std::vector<std::string>> resolve(std::string host) {
    ++resolved;
    std::vector<std::string> out;
    if (!names_work) co_await sleep_until(world.clock(n1), world.clock(n1).now() + 1h);
    if (host == "backup.example" && names_work) out.push_back(address);
    co_return out;
  }
  Async<ha::Reply> ask(ha::OperatorRequest request) {
    asked.push_back(request);
    if (publishes) publish([](PublicStatus& s) { s.rule = "keep-lock"; });
    if (slow) {
      publish([](PublicStatus& s) { s.rule = "reinitialize"; });
      co_await sleep_until(world.clock(n1), world.clock(n1).now() + 1h);
    }
    ha::Reply reply;
    reply.status = answer_status;
    reply.text = "as told";
    reply.code = code_of_status(answer_status);
    co_return reply;
  }
  Async<std::pair<int, std::string>> hear(NodeName leader, Duration ttl) {
    heard = leader.str();
    heard_ttl = ttl;
    co_return std::pair<int, std::string>(200, "Accepted");
  }
  void publish(const std::function<void(PublicStatus&)>& change) {
    auto status = std::make_shared<PublicStatus>();
    status->identity.node = NodeName("n2");
    status->identity.scope = scope;
    status->cluster = parse_cluster(dcs.snapshot(scope), world.clock(n1).now());
    status->state = "running";
    status->role = "replica";
    NodeView node;
    node.process = NodeView::Process::running;
    node.role = NodeView::Role::replica;
    node.server_version = 150004;
    node.received = Lsn{4711};
    node.observed_at = world.clock(n1).now();
    status->node = node;
    status->store_answers = true;
    status->store_answered_at = world.clock(n1).now();
    change(*status);
    board.publish(status);
  }
  // Calls the API as the server does: first with the head of the request, to check the access, then
  // with the whole request.
  net::HttpResponse call(const std::string& method,
                         const std::string& target,
                         const std::string& body = {},
                         net::HttpHeaders headers = {}) {
    net::HttpRequest head(method, target);
    net::HttpRequest whole(method, target, body);
    if (!body.empty()) headers.emplace_back("Content-Length", std::to_string(body.size()));
    for (const auto& [name, value] : headers) {
      head.header(name, value);
      whole.header(name, value);
    }
    const auto owner = [this] { return user; };
    auto refused = run(api.admit(Request(std::move(head), peer, tls, certified, owner)));
    if (refused.status() != 0) return refused;
    return run(api.handle(Request(std::move(whole), peer, tls, certified, owner)));
  }

  std::vector<ha::OperatorRequest> asked;
  std::string heard;
  Duration heard_ttl{};
  int refreshed = 0;
  std::function<void(PublicStatus&)> observe;  // what the next refresh finds
  int resolved = 0;
  int answer_status = 200;
  bool publishes = false;  // publish a new status just before the answer to a request
  bool slow = false;
  bool names_work = true;
  std::string address = "192.0.2.7";  // of backup.example
  std::string peer = "127.0.0.1";
  std::optional<uid_t> user = ::geteuid();  // of a client on this machine
  bool tls = false;
  bool certified = false;
  RestApi api;
};

const net::Login admin("admin", "secret");

AccessOptions with_password() {
  AccessOptions out;
  out.user = "admin";
  out.password = "secret";
  return out;
}

}  // namespace

// If the standby showed its old position, the other members would consider it too far behind to be
// promoted.
TEST_CASE("rest api: a standby that does not answer in time shows no position") {
  ApiFixture f;
  const auto shown = [&] {
    return codec::parse_peer_status(NodeName("n2"), f.call("GET", "/patroni").body());
  };
  CHECK(shown().reachable);
  CHECK(shown().lsn == Lsn{4711});
  f.publish([](PublicStatus& status) { status.node->observed_at -= 1ms; });
  CHECK(!shown().reachable);
  CHECK(shown().answered);
  const auto waits = [](PublicStatus& status) {
    status.node->process = NodeView::Process::starting;
    status.node->waits_for_primary = true;
  };
  f.publish(waits);
  CHECK(shown().lsn == Lsn{4711});
  f.publish([&](PublicStatus& status) {
    waits(status);
    status.node->observed_at -= 1ms;
  });
  CHECK(!shown().reachable);
  f.publish([](PublicStatus& status) {
    status.node->observed_at -= 1ms;
    status.node->role = NodeView::Role::primary;
    status.node->flushed = Lsn{4711};
  });
  CHECK(shown().reachable);  // so that no other node is promoted
}

TEST_CASE("rest api: reads") {
  ApiFixture f;
  CHECK(f.call("GET", "/patroni").status() == 200);
  CHECK(f.refreshed == 1);
  CHECK(f.call("GET", "/patroni/anything").status() == 200);
  CHECK(has(f.call("GET", "/cluster").body(), R"("scope": "demo")"));
  CHECK(f.call("GET", "/history").body() == "[]");
  CHECK(has(f.call("GET", "/config").body(), R"({"ttl": 10, "loop_wait": 2)"));
  CHECK(f.call("GET", "/failsafe").status() == 502);
  CHECK(f.call("GET", "/metrics").header("content-type") == "text/plain");
  CHECK(f.call("GET", "/why?since=3").status() == 200);
  CHECK(has(f.call("GET", "/tasks").body(), R"("task": null)"));
  const auto unknown = f.call("GET", "/nonsense");
  CHECK(unknown.status() == 503);
  CHECK(has(unknown.body(), R"({"state": "running")"));
  CHECK(f.call("GET", "/replica").status() == 200);
  CHECK(f.call("GET", "/primary").status() == 503);
  for (const char* method : {"HEAD", "OPTIONS"}) {
    const auto answer = f.call(method, "/replica");
    CHECK(answer.status() == 200);
    CHECK(answer.body().empty());
    CHECK(f.call(method, "/cluster").status() == 503);  // these methods only serve health checks
  }
  CHECK(f.call("GET", "/liveness").body().empty());
}

TEST_CASE("rest api: reads answer when store and PostgreSQL are down") {
  ApiFixture f;
  f.dcs.set_down(testing::SimDcs::Down::silent);
  f.publish([](PublicStatus& s) {
    s.store_answers = false;
    s.store_problem = "etcd is silent";
    s.node->process = NodeView::Process::stopped;
    s.state = "stopped";
  });
  CHECK(has(f.call("GET", "/patroni").body(), "etcd is silent"));
  CHECK(has(f.call("GET", "/cluster").body(), R"("store_problem": "etcd is silent")"));
  CHECK(f.call("GET", "/health").status() == 503);
  CHECK(f.took < 1ms);
  f.board.publish(std::make_shared<PublicStatus>());
  CHECK(f.call("GET", "/cluster").status() == 503);
  CHECK(f.call("GET", "/config").status() == 502);
}

TEST_CASE("rest api: unknown paths and methods") {
  ApiFixture f;
  for (const char* method : {"POST", "DELETE", "PUT", "BREW"}) {
    const auto answer = f.call(method, "/nonsense<b>", "{}");
    CHECK(answer.status() == 501);
    CHECK(has(answer.body(), "Server does not support this operation"));
    CHECK(has(answer.body(), "&lt;b&gt;"));
  }
  CHECK(f.call("POST", "/mpp", "{}").status() == 501);
  CHECK(f.call("PATCH", "/restart", "{}").status() == 501);
}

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

TEST_CASE("rest api: failsafe") {
  ApiFixture f;
  const auto answer = f.call(
      "POST", "/failsafe", R"({"name":"n1","conn_url":"postgres://10.0.0.1:5432/postgres"})");
  CHECK(answer.status() == 200);
  CHECK(answer.body() == "Accepted");
  CHECK(answer.header("lsn") == "4711");
  CHECK(f.heard == "n1");
  CHECK(f.heard_ttl == 0s);
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1","ttl":60})").status() == 200);
  CHECK(f.heard_ttl == 60s);
  f.publish([](PublicStatus& s) { s.node->role = NodeView::Role::primary; });
  f.heard.clear();
  const auto refused = f.call("POST", "/failsafe", R"({"name":"n1"})");
  CHECK(refused.status() == 500);
  CHECK(refused.body() == "Running as a leader");
  CHECK(f.call("POST", "/failsafe", R"({"slots":{}})").status() == 400);
  f.put("config", R"({"failsafe_mode":false})");
  f.publish([](PublicStatus&) {});
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 502);
  CHECK(f.heard.empty());
}

TEST_CASE("rest api: a leader gets its promise without the name service and the store") {
  ApiFixture f;
  const std::string question = R"({"name":"n1"})";
  f.peer = "192.0.2.7";
  SUBCASE("the agent has looked up the members' names while all was well") {
    f.put("members/n1", R"({"api_url":"http://backup.example:8008/patroni"})");
    f.put("members/n2", R"({"api_url":"http://another.example:8008/patroni"})");
    f.publish([](PublicStatus&) {});
    const auto look_up = [&f]() -> asio::awaitable<bool> {
      co_await f.api.look_up_names();
      co_return true;
    };
    f.run(look_up());
    f.names_work = false;
    f.world.run_for(10min);
    f.api.reload({});
  }
  SUBCASE("the store was emptied") {
    f.publish([](PublicStatus& s) {
      s.cluster = ClusterView{};
      s.node->remembered.failsafe[NodeName("n1")] = "http://192.0.2.7:8008/patroni";
    });
  }
  SUBCASE("the store was restored from a backup that does not name the leader") {
    f.publish([](PublicStatus& s) {
      s.cluster = ClusterView{};
      s.cluster->failsafe.emplace();
      s.store_restored = true;
      s.node->remembered.failsafe[NodeName("n1")] = "http://192.0.2.7:8008/patroni";
    });
  }
  SUBCASE("the agent has not observed its data directory yet") {
    f.publish([](PublicStatus& s) {
      s.cluster.reset();
      s.node.reset();
    });
    f.observe = [](PublicStatus& s) {
      s.cluster.reset();
      s.node.emplace().remembered.failsafe[NodeName("n1")] = "http://192.0.2.7:8008/patroni";
    };
  }
  SUBCASE("the agent has read an emptied store before its first observation") {
    f.publish([](PublicStatus& s) {
      s.cluster = ClusterView{};
      s.node.reset();
    });
    f.observe = [](PublicStatus& s) {
      s.cluster = ClusterView{};
      s.node.emplace().remembered.failsafe[NodeName("n1")] = "http://192.0.2.7:8008/patroni";
    };
  }
  SUBCASE("the agent has restarted since") {
    f.publish([](PublicStatus& s) {
      s.cluster.reset();
      s.node->remembered.failsafe[NodeName("n1")] = "http://192.0.2.7:8008/patroni";
    });
  }
  const auto began = f.world.now();
  CHECK(f.call("POST", "/failsafe", question).status() == 200);
  CHECK(f.world.now() - began < 500ms);  // the leader waits no longer
  f.peer = "203.0.113.9";
  CHECK(f.call("POST", "/failsafe", question).status() == 403);
}

TEST_CASE("rest api: a leader whose address has just changed soon gets its promise") {
  ApiFixture f;
  f.put("members/n1", R"({"api_url":"http://backup.example:8008/patroni"})");
  f.publish([](PublicStatus&) {});
  f.peer = "192.0.2.8";
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 403);
  f.address = f.peer;  // the name service learns of the change only now
  f.world.run_for(5s);
  CHECK(f.call("POST", "/failsafe", R"({"name":"n1"})").status() == 200);
}

TEST_CASE("rest api: a request for another node is refused") {
  ApiFixture f;
  f.publish([](PublicStatus& s) {
    s.identity.node = NodeName("n1");
    s.identity.scope = Scope("demo");
  });
  const auto ask = [&f](const char* node) {
    net::HttpHeaders headers;
    headers.emplace_back(net::member_header, node);
    return f.call("POST", "/failsafe", R"({"name":"n9"})", headers).status();
  };
  for (const char* node : {"demo/n1", "/n1", "n1", ""}) CHECK(ask(node) == 200);
  f.heard.clear();
  for (const char* node : {"demo/n2", "other/n1", "/n2", "n2"}) CHECK(ask(node) == 421);
  CHECK(f.heard.empty());
}

namespace {

// A store that is always down.
struct DeadStore final : dcs::Store {
  dcs::Limits limits() const noexcept override { return dcs::Limits{}; }
  Async<dcs::Snapshot> read(dcs::Freshness, TimePoint) override {
    co_return Error(errc::unavailable, "dead");
  }
  Async<dcs::Committed> commit(dcs::Transaction, TimePoint) override {
    co_return Error(errc::unavailable, "dead");
  }
  Async<dcs::Lease> renew(Duration, TimePoint) override {
    co_return Error(errc::unavailable, "dead");
  }
  Async<void> end_session(TimePoint) override { co_return Error(errc::unavailable, "dead"); }
  Async<dcs::Index> changed_since(dcs::Index, TimePoint) override {
    co_return Error(errc::unavailable, "dead");
  }
};

}  // namespace

TEST_CASE("rest api over real sockets: HttpPeers asks a node whose store is down") {
  asio::io_context io{1};
  SystemClock clock(io.get_executor());
  DeadStore dead;
  ClusterStore store(dead, clock);
  test::FakePeers nobody(clock);
  StatusBoard board;
  Operations operations(store, nobody, &board);
  std::string heard;
  NodeControl control;
  control.hear_failsafe =
      [&heard](FailsafeQuestion question) -> Async<std::pair<int, std::string>> {
    heard = question.leader.str();
    co_return std::pair<int, std::string>(200, "Accepted");
  };
  AccessOptions access;
  access.user = "replicator";
  access.password = "secret";
  RestApi api(clock, board, operations, control, access);
  auto status = std::make_shared<PublicStatus>();
  status->identity.node = NodeName("n2");
  status->state = "running";
  NodeView node;
  node.process = NodeView::Process::running;
  node.role = NodeView::Role::replica;
  node.server_version = 150004;
  node.received = Lsn{900};
  node.replayed = Lsn{800};
  node.timeline = TimelineId{3};
  status->node = node;
  board.publish(status);
  HttpServerOptions options;
  options.port = 0;
  auto server = HttpServer::listen(io.get_executor(), clock, options, api);
  REQUIRE(server.has_value());
  bool ended = false;
  asio::co_spawn(io, (*server)->run(), [&](std::exception_ptr failure) {
    ended = true;
    if (failure) std::rethrow_exception(failure);
  });
  const auto url = "http://127.0.0.1:" + std::to_string((*server)->port()) + "/patroni";
  {
    net::HttpPeersOptions known;
    known.user = "replicator";
    known.password = "secret";
    net::HttpPeers peers(io.get_executor(), clock, known);
    const auto seen = test::run(io, peers.probe(NodeName("n2"), url, clock.now() + 10s), 20s);
    REQUIRE(seen.has_value());
    CHECK(seen->reachable);
    CHECK(seen->lsn == Lsn{900});
    CHECK(seen->timeline == TimelineId{3});
    CHECK(seen->asked_at <= clock.now());
    auto answer = test::run(
        io, peers.ask_failsafe(NodeName("n2"), url, R"({"name":"n1"})", clock.now() + 10s), 20s);
    REQUIRE(answer.has_value());
    CHECK(answer->accepted);
    CHECK(answer->lsn == Lsn{900});
    CHECK(heard == "n1");
    answer = test::run(
        io, peers.ask_failsafe(NodeName("n3"), url, R"({"name":"n1"})", clock.now() + 10s), 20s);
    CHECK(!answer->accepted);
    CHECK(has(answer->problem, "this is n2"));
    net::HttpPeers stranger(io.get_executor(), clock, net::HttpPeersOptions());
    answer = test::run(
        io, stranger.ask_failsafe(NodeName("n2"), url, R"({"name":"n1"})", clock.now() + 10s), 20s);
    CHECK(!answer->accepted);
    CHECK(has(answer->problem, "401 no auth header received"));
    stranger.reconfigure(known);
    answer = test::run(
        io, stranger.ask_failsafe(NodeName("n2"), url, R"({"name":"n1"})", clock.now() + 10s), 20s);
    CHECK(answer->accepted);
    net::HttpClient client(io.get_executor(), clock, net::HttpClientOptions());
    for (const auto skew : {-1h, 1h}) {
      const auto promise =
          test::run(io,
                    net::request_as(net::Login("replicator", "secret"),
                                    net::Proof::signature,
                                    client,
                                    clock.wall_now() + skew,
                                    net::Url("127.0.0.1", (*server)->port()),
                                    net::HttpRequest("POST", "/failsafe", R"({"name":"n1"})"),
                                    clock.now() + 10s),
                    20s);
      REQUIRE(promise.has_value());
      CHECK(promise->body() == "Accepted");
    }
    net::HttpRequest patch("PATCH", "/config", R"({"ttl":20})");
    patch.header("Authorization", net::basic_authorization("replicator", "secret"));
    const auto refused = test::run(
        io,
        client.request(
            net::Url("127.0.0.1", (*server)->port()), std::move(patch), clock.now() + 10s),
        20s);
    REQUIRE(refused.has_value());
    CHECK(refused->status() == 503);
    CHECK(has(refused->body(), "the configuration was not changed: the store does not answer"));
  }
  (*server)->stop(1s);
  CHECK(test::run_until(
      io, [&] { return ended; }, 10s));
  net::HttpPeers peers(io.get_executor(), clock, net::HttpPeersOptions());
  const auto gone = test::run(io, peers.probe(NodeName("n2"), url, clock.now() + 5s), 20s);
  CHECK(!gone->reachable);
  CHECK(has(gone->problem, "/patroni"));
}
