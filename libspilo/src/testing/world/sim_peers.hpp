// The Peers port over the simulated network. The node that is asked computes its answer itself, as
// in its REST handler, so a frozen node does not answer.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "ports/peers.hpp"
#include "testing/world/sim_network.hpp"
#include "testing/world/sim_world.hpp"

namespace spilo::testing {

// The name of the machine in an address: "n1" for http://n1:8008/patroni.
std::string machine_in(const std::string& api_url);

// The agents to which SimPeers can send questions, by machine. An agent is added when it starts,
// and removed when it ends. A frozen agent stays in the list but does not answer.
class SimPhoneBook {
 public:
  struct Line {
    NodeId node{};
    std::size_t host = 0;
    // `status` answers a question about the agent's state. `failsafe` answers a request for a
    // promise. Both functions run on `node`.
    std::function<boost::asio::awaitable<PeerStatus>()> status;
    std::function<boost::asio::awaitable<FailsafeAnswer>(std::string body)> failsafe;
  };
  void enter(const std::string& machine, Line line) {
    hosts_[machine] = line.host;
    lines_[machine] = std::move(line);
  }
  // The host of a machine on which an agent runs or has run.
  std::optional<std::size_t> host_of(const std::string& machine) const {
    const auto found = hosts_.find(machine);
    return found == hosts_.end() ? std::nullopt : std::optional(found->second);
  }
  void remove(const std::string& machine) { lines_.erase(machine); }
  const Line* find(const std::string& machine) const {
    const auto found = lines_.find(machine);
    return found == lines_.end() ? nullptr : &found->second;
  }

  // Records whether the agent on `machine` answered the latest question of `asker` about its state.
  void note_answer(const std::string& asker, const std::string& machine, bool answered) {
    answered_[{asker, machine}] = answered;
  }
  bool answered(const std::string& asker, const std::string& machine) const {
    const auto found = answered_.find({asker, machine});
    return found != answered_.end() && found->second;
  }

 private:
  std::map<std::string, Line> lines_;
  std::map<std::pair<std::string, std::string>, bool> answered_;
  std::map<std::string, std::size_t> hosts_;
};

class SimPeers final : public Peers {
 public:
  SimPeers(SimWorld& world, SimNetwork& network, SimPhoneBook& book, NodeId node, std::size_t host)
      : world_(world), network_(network), book_(book), node_(node), host_(host) {}
  Async<PeerStatus> probe(NodeName node, std::string api_url, TimePoint deadline) override;
  Async<FailsafeAnswer> ask_failsafe(NodeName node,
                                     std::string api_url,
                                     std::string body,
                                     TimePoint deadline) override;
  Async<bool> handshake(std::string host, std::uint16_t port, TimePoint deadline) override;

 private:
  template <class T>
  boost::asio::awaitable<T> ask(
      NodeName name,
      const std::string& api_url,
      TimePoint deadline,
      std::function<boost::asio::awaitable<T>(const SimPhoneBook::Line&)> question);

  SimWorld& world_;
  SimNetwork& network_;
  SimPhoneBook& book_;
  NodeId node_;
  std::size_t host_;
};

}  // namespace spilo::testing
