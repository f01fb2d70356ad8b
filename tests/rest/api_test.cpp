// Tests the routes of the REST API that only read.
#include "api_fixture.hpp"
#include "model/codec.hpp"
#include "support/text.hpp"

using namespace spilo;
using namespace spilo::rest;
using namespace std::chrono_literals;
using test::ApiFixture;
using test::has;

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
