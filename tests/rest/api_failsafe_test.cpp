// Tests the requests that members send to each other.
#include "api_fixture.hpp"
#include "net/http_peers.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/run.hpp"
#include "support/text.hpp"

using namespace spilo;
using namespace spilo::rest;
using namespace std::chrono_literals;
using test::ApiFixture;
using test::has;
namespace asio = boost::asio;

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
  CHECK(test::run_until(io, [&] { return ended; }, 10s));
  net::HttpPeers peers(io.get_executor(), clock, net::HttpPeersOptions());
  const auto gone = test::run(io, peers.probe(NodeName("n2"), url, clock.now() + 5s), 20s);
  CHECK(!gone->reachable);
  CHECK(has(gone->problem, "/patroni"));
}
