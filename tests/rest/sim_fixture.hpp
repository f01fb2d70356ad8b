// The REST API and the operations on a simulated store, on virtual time and without sockets.
#pragma once

#include <doctest/doctest.h>

#include <map>
#include <string>

#include "model/codec.hpp"
#include "rest/api.hpp"
#include "support/run_simulated.hpp"
#include "testing/world/sim_dcs.hpp"

namespace spilo::test {

// Simulates the other members. A member in `answers` gives the answer that is defined there. The
// others do not answer before the deadline.
class FakePeers final : public Peers {
 public:
  explicit FakePeers(Clock& clock) : clock_(clock) {}
  Async<PeerStatus> probe(NodeName node, std::string, TimePoint deadline) override {
    PeerStatus out;
    out.node = node;
    const auto found = answers.find(node.str());
    if (found == answers.end()) {
      const bool waited = co_await sleep_until(clock_, deadline);
      out.problem = waited ? "timed out" : "cancelled";
      co_return out;
    }
    out = found->second;
    out.node = std::move(node);
    co_return out;
  }
  Async<FailsafeAnswer> ask_failsafe(NodeName, std::string, std::string, TimePoint) override {
    co_return Error(errc::unsupported);
  }
  std::map<std::string, PeerStatus> answers;

 private:
  Clock& clock_;
};

struct SimFixture {
  SimFixture() {
    PeerStatus good;
    good.reachable = true;
    peers.answers["n2"] = good;
    put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4})");
    put("leader", "n1");
    member("n1", "primary");
    member("n2", "replica");
  }
  void put(const std::string& key, std::string value) { dcs.put(scope, key, std::move(value)); }
  void member(const std::string& name, const std::string& role, bool pause = false) {
    put("members/" + name,
        R"({"conn_url":"postgres://10.0.0.)" + name.substr(1) +
            R"(:5432/postgres","api_url":"http://10.0.0.)" + name.substr(1) +
            R"(:8008/patroni","state":"running","role":")" + role + R"(","version":"4.1.4")" +
            (pause ? R"(,"pause":true})" : "}"));
  }
  std::string peek(const std::string& key) const {
    const auto entry = dcs.peek(scope, key);
    return entry ? entry->value : "(absent)";
  }
  template <class T>
  T run(boost::asio::awaitable<T> operation) {
    const auto before = world.now();
    auto out = run_simulated(world, n1, std::move(operation));
    took = world.now() - before;
    return out;
  }

  testing::SimWorld world{7};
  testing::NodeId n1 = world.add_node("n1");
  testing::SimDcs dcs{world};
  Scope scope{"demo"};
  testing::SimStore sim_store{dcs, n1, scope};
  ClusterStore store{sim_store, world.clock(n1)};
  FakePeers peers{world.clock(n1)};
  StatusBoard board;
  Operations operations{store, peers, &board};
  Duration took{};
};

}  // namespace spilo::test
