// Decides when a router's machine counts as lost. This code has no clock and no socket.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "rollout/plan.hpp"

namespace rollout {

// A Pod that has an address, and is not terminating.
struct Peer {
  std::string name, uid, machine, address;
  bool ready = false;
};
using Addresses = std::set<std::string>;

std::vector<Peer> peers_in(const json::Value& pod_list);

class Silences {
 public:
  // So many probes in a row must fail. The watcher then checks its own network, and probes again.
  static constexpr int limit = 3;

  // Counts one round of probes, and forgets all other Pods.
  void count(const std::vector<Peer>& probed, const Addresses& answered);
  // True if the Pod is in its Service and has fallen silent. A Pod that has never answered is not
  // silent: a NetworkPolicy may drop the probes.
  bool is_lost(const Peer& peer) const;

 private:
  std::map<std::string, int> misses_;  // by the uid and address of each Pod that has answered
};

// The addresses of the nodes on third machines. If none of them answers, the fault may lie in the
// network of `own_machine`.
Addresses witnesses(const std::vector<Peer>& nodes,
                    const std::string& own_machine,
                    const Peer& lost);

}  // namespace rollout
