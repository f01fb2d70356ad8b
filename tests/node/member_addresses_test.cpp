// Members whose addresses must be known before the name service fails.
#include "node/member_addresses.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>
#include <functional>
#include <memory>
#include <vector>

#include "runtime/call_set.hpp"
#include "spilo/runtime/system_clock.hpp"

using namespace spilo;

namespace {

class AskedPeers final : public Peers {
 public:
  std::vector<std::string> asked;
  std::function<void()> on_question;

  Async<PeerStatus> probe(NodeName node, std::string, TimePoint) override {
    asked.push_back(node.str());
    if (on_question) on_question();
    co_return PeerStatus{};
  }
  Async<FailsafeAnswer> ask_failsafe(NodeName, std::string, std::string, TimePoint) override {
    co_return FailsafeAnswer{};
  }
};

ClusterView five_members() {
  ClusterView view;
  const auto add = [&](const char* name, const char* api_url) {
    Member member;
    member.name = NodeName(name);
    member.api_url = api_url;
    view.members.push_back(std::move(member));
  };
  add("self", "http://db1:8008/patroni");
  add("silent", "http://db2:8008/patroni");
  add("by-number", "http://10.0.0.3:8008/patroni");
  add("unpublished", "");
  add("last", "https://db5.example:8008/patroni");
  return view;
}

}  // namespace

TEST_CASE("node: a member with a host name is asked while the name service works") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  AskedPeers peers;
  const auto view = five_members();
  boost::asio::co_spawn(
      io, node::ask_named_members(view, NodeName("self"), peers, clock), boost::asio::detached);
  io.run();
  CHECK(peers.asked == std::vector<std::string>{"silent", "last"});
}

TEST_CASE("node: an agent that ends asks no further member") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  AskedPeers peers;
  const auto calls = std::make_shared<CallSet>(io.get_executor(), nullptr, nullptr);
  const auto call =
      calls->start(node::ask_named_members(five_members(), NodeName("self"), peers, clock));
  peers.on_question = [&] { calls->cancel(call); };
  io.run();
  CHECK(peers.asked == std::vector<std::string>{"silent"});
}
