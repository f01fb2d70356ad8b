// Which simulated hosts can reach each other, in each direction, and how long a message takes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <utility>

#include "testing/world/sim_world.hpp"

namespace spilo::testing {

// Hosts are identified by numbers that the caller chooses. Simulation numbers them in the order of
// its nodes.
class SimNetwork {
 public:
  explicit SimNetwork(SimWorld& world) : rng_(world.rng().fork("network")) {}

  bool reaches(std::size_t from, std::size_t to) const { return !cut_.contains({from, to}); }
  // Whether a TCP connection between the two hosts works. It needs both directions.
  bool connected(std::size_t a, std::size_t b) const { return reaches(a, b) && reaches(b, a); }
  void cut(std::size_t from, std::size_t to) { cut_.insert({from, to}); }
  void cut_both(std::size_t a, std::size_t b) {
    cut(a, b);
    cut(b, a);
  }
  // A firewall refuses new connections from `from` to the agent and the server of `to`. A stream of
  // WAL that exists goes on.
  void refuse(std::size_t from, std::size_t to) { refused_.insert({from, to}); }
  bool refuses(std::size_t from, std::size_t to) const { return refused_.contains({from, to}); }
  void heal() {
    cut_.clear();
    refused_.clear();
    lost_handshakes_permille = 0;
  }
  bool whole() const noexcept { return cut_.empty() && refused_.empty(); }

  Duration latency_min = std::chrono::microseconds(100);
  Duration latency_max = std::chrono::milliseconds(2);
  Duration delay() { return rng_.between(latency_min, latency_max); }

  // Until this time all links between the agents stall. TCP delivers their messages afterwards, but
  // a handshake is lost, because TCP repeats it only after a second.
  TimePoint stalls_until{};
  unsigned lost_handshakes_permille = 0;
  std::uint64_t handshakes = 0;  // the number of calls of Peers::handshake()
  bool loses_handshake() { return rng_.chance(lost_handshakes_permille); }

 private:
  Rng rng_;
  std::set<std::pair<std::size_t, std::size_t>> cut_;
  std::set<std::pair<std::size_t, std::size_t>> refused_;
};

}  // namespace spilo::testing
