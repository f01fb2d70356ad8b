// Tests of the service that a node registers in Consul's catalogue. It exists while the node runs,
// and its tags show the role of the node. It is registered again if the Consul agent was away.
#include <doctest/doctest.h>

#include <optional>

#include "consul/consul_world.hpp"
#include "consul/src/service_registration.hpp"
#include "runtime/call_set.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

ServedNode node(std::string role, std::string state) {
  ServedNode out;
  out.conn_url = "postgres://127.0.0.1:5433/postgres";
  out.api_url = "http://127.0.0.1:8008/patroni";
  out.role = std::move(role);
  out.state = std::move(state);
  out.ttl = 30s;
  return out;
}

// Returns the service of our node as the Consul agent lists it; nullopt if there is none.
std::optional<json::Value> listed(const ConsulMember& member) {
  const auto services = json::parse(consul_call(member, "GET", "/v1/agent/services"));
  REQUIRE(services.has_value());
  const auto* one = services->find("batman/n1");
  if (one == nullptr) return {};
  return *one;
}

std::string tags(const ConsulMember& member) {
  const auto one = listed(member);
  const auto* list = one ? one->find("Tags") : nullptr;
  return list != nullptr ? json::dump(*list) : "";
}

}  // namespace

TEST_CASE("the service registration follows the state of the node" *
          doctest::skip(!have_consul())) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy proxy(w.io, consul[0].port());
  consul::RegistrationOptions options;
  options.agent = net::Url("127.0.0.1", proxy.port());
  options.scope = Scope("batman");
  options.node = NodeName("n1");
  options.tags.emplace_back("blue");
  options.logger = Logger(LogLevel::debug, [&](LogLevel level, std::string_view text) {
    w.log.append(to_text(level)).append(" ").append(text).append("\n");
  });
  consul::ServiceRegistration registration(w.io.get_executor(), w.clock, options);
  auto running = std::make_shared<CallSet>(
      w.io.get_executor(),
      [](std::exception_ptr failure) { std::rethrow_exception(failure); },
      [] {});
  running->start(registration.run());
  const auto becomes = [&](const std::string& expected) {
    return run_until(w.io, [&] { return tags(consul[0]) == expected; }, 60s);
  };
  registration.show(node("replica", "starting"));
  registration.show(node("replica", "running"));
  REQUIRE(becomes(R"(["blue","replica"])"));
  const auto one = listed(consul[0]);
  CHECK(one->get_string("Service") == "batman");
  CHECK(one->get_string("Address") == "127.0.0.1");
  CHECK(one->get_int("Port") == 5433);
  CHECK(one->get_bool("EnableTagOverride"));
  const auto checks = consul_call(consul[0], "GET", "/v1/agent/checks");
  CHECK(checks.find("service:batman/n1") != std::string::npos);

  registration.show(node("primary", "running"));
  CHECK(becomes(R"(["blue","primary","master"])"));
  registration.show(node("standby_leader", "running"));
  CHECK(becomes(R"(["blue","standby-leader"])"));
  // These states change neither the service nor its tags, so the client must not call Consul.
  const auto requests = proxy.requests();
  registration.show(node("replica", "restarting"));
  registration.show(node("promoted", "running"));
  registration.show(node("standby_leader", "running"));
  CHECK_FALSE(run_until(w.io, [&] { return proxy.requests() > requests; }, 200ms));

  // While the Consul agent is away, the client logs one warning. It repeats the registration later.
  proxy.refuse();
  registration.show(node("replica", "running"));
  CHECK(run_until(
      w.io,
      [&] { return w.log.find("registering the service in Consul failed") != std::string::npos; },
      30s));
  proxy.pass();
  CHECK(becomes(R"(["blue","replica"])"));

  // If Consul has lost the service, the client registers it again.
  consul_call(consul[0], "PUT", "/v1/agent/service/deregister/batman/n1");
  CHECK_FALSE(listed(consul[0]));
  CHECK(becomes(R"(["blue","replica"])"));

  registration.show(node("replica", "stopped"));
  CHECK(becomes(""));
  registration.show(node("replica", "running"));
  CHECK(becomes(R"(["blue","replica"])"));
  running->cancel_all();
  CHECK(run_until(w.io, [&] { return running->idle(); }, 30s));
  CHECK(run(w.io, registration.withdraw(w.in(30s))).has_value());
  CHECK_FALSE(listed(consul[0]));
  CHECK(run(w.io, registration.withdraw(w.in(30s))).has_value());
}
