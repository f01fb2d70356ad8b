// An agent starts on a machine that may be a clone of the leader's machine.
#include "node/living_leader.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <map>
#include <string>

#include "spilo/runtime/system_clock.hpp"

using namespace spilo;

namespace {

class KnownPeers final : public Peers {
 public:
  std::map<NodeName, PeerStatus> answers;

  Async<PeerStatus> probe(NodeName node, std::string, TimePoint) override {
    co_return answers[node];
  }
  Async<FailsafeAnswer> ask_failsafe(NodeName, std::string, std::string, TimePoint) override {
    co_return FailsafeAnswer{};
  }
};

}  // namespace

TEST_CASE("node: a replica that receives WAL shows that the leader of our name lives elsewhere") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  KnownPeers peers;
  ClusterView view;
  view.leader = LeaderKey{.holder = NodeName("n1")};
  for (const char* name : {"n1", "n2", "n3"}) {
    Member member;
    member.name = NodeName(name);
    member.api_url = "http://db1:8008/patroni";
    view.members.push_back(std::move(member));
    auto& answer = peers.answers[NodeName(name)];
    answer.reachable = answer.streaming = name == std::string("n3");
  }
  NodeName expected("n3");
  SUBCASE("it receives WAL") {}
  SUBCASE("it has lost its leader") {
    peers.answers[expected].streaming = false;
    expected = NodeName();
  }
  SUBCASE("the leader's agent does not answer at the address of another machine") {
    view.members.front().api_url = "http://10.0.0.1:8008/patroni";
  }
  SUBCASE("it follows another replica") {
    view.members.back().tags.replicatefrom = NodeName("n2");
    expected = NodeName();
  }
  SUBCASE("another node leads") {
    view.leader->holder = NodeName("n2");
    expected = NodeName();
  }
  NodeName found("nobody");
  boost::asio::co_spawn(io,
                        node::receiver_of(NodeName("n1"), view, peers, clock),
                        [&](std::exception_ptr failure, Result<NodeName> name) {
                          CHECK(!failure);
                          found = name.value();
                        });
  io.run();
  CHECK(found == expected);
}

TEST_CASE("node: only a refused connection shows that no agent runs at an address") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  using boost::asio::ip::tcp;
  tcp::acceptor hung(io, tcp::endpoint(boost::asio::ip::address_v4::loopback(), 0));
  const auto url =
      net::Url::parse("http://127.0.0.1:" + std::to_string(hung.local_endpoint().port()));
  bool expected = true;
  SUBCASE("an agent hangs there") {}
  SUBCASE("nothing listens there") {
    hung.close();
    expected = false;
  }
  bool lives = !expected;
  boost::asio::co_spawn(io,
                        node::may_live_at(url.value(), clock),
                        [&](std::exception_ptr failure, Result<bool> answer) {
                          CHECK(!failure);
                          lives = answer.value();
                        });
  io.run();
  CHECK(lives == expected);
}
