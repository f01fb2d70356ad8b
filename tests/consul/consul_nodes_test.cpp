// Tests of the Consul node to which the sessions belong. It is registered only for them, so a
// session outlives the server through which it was created.
#include <doctest/doctest.h>

#include "consul/consul_world.hpp"
#include "net/server_choice.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

constexpr auto patience = 60s;
// This ttl is longer than every test here, so that no session expires by itself.
constexpr auto long_ttl = 120s;
constexpr auto own_node = "spilo-batman-test";  // the node for the sessions of ConsulWorld's stores

bool catalogue_has(const ConsulMember& member, const std::string& node) {
  const auto answer = http_call(member.port(), "GET", "/v1/catalog/nodes?consistent");
  return answer && answer->ok() && answer->body().find("\"" + node + "\"") != std::string::npos;
}
bool catalogue_lacks(const ConsulMember& member, const std::string& node) {
  const auto answer = http_call(member.port(), "GET", "/v1/catalog/nodes?consistent");
  return answer && answer->ok() && answer->body().find("\"" + node + "\"") == std::string::npos;
}
void remove_node(const ConsulMember& member, const std::string& node) {
  consul_call(member, "PUT", "/v1/catalog/deregister", "{\"Node\":\"" + node + "\"}");
}
json::Value session_info(const ConsulMember& member, const SessionId& id) {
  const auto list = json::parse(consul_call(member, "GET", "/v1/session/info/" + id.str()));
  const auto* sessions = list.has_value() ? list->as_array() : nullptr;
  REQUIRE_MESSAGE((sessions != nullptr && sessions->size() == 1), id.str());
  return sessions->front();
}
}  // namespace

TEST_CASE("a session outlives the server through which it was made, and the node of this server" *
          no_consul) {
  ConsulCluster consul(3, "1s", R"({"autopilot":{"cleanup_dead_servers":true}})");
  ConsulWorld w;
  const auto first = (consul.leader() + 1) % consul.size();
  const auto& witness = consul[(first + 1) % consul.size()];
  std::vector<net::Url> urls;
  for (std::size_t i = 0; i < consul.size(); ++i)
    urls.push_back(consul[(first + i) % consul.size()].url());
  consul::Options options;  // with a seed that begins at the first server
  for (; net::ServerChoice("", urls, options.seed, {}).current() != 0;) ++options.seed;
  auto& store = w.store(urls, options);
  auto& rival = w.store(std::vector<net::Url>(1, witness.url()));
  const auto lease = w.renew(store, long_ttl, patience);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  REQUIRE(w.take(store, "n1", patience).has_value());
  REQUIRE(w.renew(rival, long_ttl, patience).has_value());
  REQUIRE(w.log.empty());  // the first server has answered

  consul[first].process().end(SIGKILL);
  // Consul's autopilot removes the node of a dead server. All sessions that belonged to that node
  // would end now.
  REQUIRE(wait_until([&] { return catalogue_lacks(witness, consul[first].name()); }, 180s));
  const auto renewed = w.renew(store, long_ttl, patience);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == lease->session);
  CHECK(w.take(rival, "n2", patience).error().is(errc::conflict));
  const auto seen = w.read(rival, patience);
  REQUIRE(seen.has_value());
  REQUIRE(seen->find("leader") != nullptr);
  CHECK(seen->find("leader")->owner == lease->session);
}

TEST_CASE("a node that was removed is registered again, also between registration and session" *
          no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy proxy(w.io, consul[0].port());
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  const auto first = w.renew(store, long_ttl, patience);
  REQUIRE_MESSAGE(first.has_value(), first.error().text());
  CHECK(session_info(consul[0], first->session).get_string("Node") == own_node);
  remove_node(consul[0], own_node);
  CHECK(w.renew(store, long_ttl, patience).error().is(errc::session_lost));

  // Remove the node again after its registration, but before the client gets the answer to this
  // registration.
  proxy.delay_answers(1s);
  std::optional<Result<dcs::Lease>> next;
  boost::asio::co_spawn(w.io,
                        store.renew(long_ttl, w.in(patience)),
                        [&](std::exception_ptr failure, Result<dcs::Lease> result) {
                          if (failure) std::rethrow_exception(failure);
                          next = std::move(result);
                        });
  REQUIRE(run_until(w.io, [&] { return catalogue_has(consul[0], own_node); }, patience));
  REQUIRE_FALSE(next);
  remove_node(consul[0], own_node);
  REQUIRE(run_until(w.io, [&] { return next.has_value(); }, patience));
  REQUIRE_MESSAGE(next->has_value(), next->error().text());
  proxy.pass();
  CHECK(session_info(consul[0], (*next)->session).get_string("Node") == own_node);
  CHECK(w.take(store, "n1", patience).has_value());
}

TEST_CASE("health checks need an agent's node: the keys stay locked as long as the lease" *
          no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  consul::Options options;
  options.checks = {"serfHealth"};
  auto& store = w.store(consul.urls(), options);
  CHECK(store.limits().session_ttl_max == 60s);
  const auto lease = w.renew(store, long_ttl, patience);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(lease->valid_until <= w.in(60s));
  const auto info = session_info(consul[0], lease->session);
  CHECK(info.get_string("Node") == consul[0].name());
  CHECK(info.get_string("TTL") == "60s");
  CHECK(info.get_int("LockDelay") == std::chrono::nanoseconds(60s).count());
  CHECK_FALSE(catalogue_has(consul[0], own_node));
  CHECK(w.log.empty());
}

TEST_CASE("the node is registered in the configured data centre, where the sessions are" *
          no_consul) {
  TempDir dir;
  std::vector<std::uint16_t> wan = {free_port(), free_port()};
  const auto member = [&](const std::string& centre, std::size_t i) {
    return std::make_unique<ConsulMember>(
        dir,
        "in-" + centre,
        ConsulMember::Ports(),
        "1s",
        std::vector<std::uint16_t>(),
        fmt::format(R"({{"datacenter":"{}","ports":{{"serf_wan":{}}},)"
                    R"("retry_join_wan":["127.0.0.1:{}"],"retry_interval_wan":"200ms"}})",
                    centre,
                    wan[i],
                    wan[1 - i]));
  };
  const auto east = member("east", 0);
  const auto west = member("west", 1);
  REQUIRE(east->wait_ready());
  REQUIRE(west->wait_ready());
  REQUIRE(wait_until(
      [&] {
        const auto answer = http_call(east->port(), "GET", "/v1/catalog/nodes?dc=west");
        return answer && answer->ok();
      },
      patience));
  ConsulWorld w;
  consul::Options options;
  options.dc = "west";
  auto& store = w.store(std::vector<net::Url>(1, east->url()), options);
  const auto lease = w.renew(store, long_ttl, patience);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(session_info(*west, lease->session).get_string("Node") == own_node);
  CHECK(catalogue_lacks(*east, own_node));
  CHECK(w.take(store, "n1", patience).has_value());
}
