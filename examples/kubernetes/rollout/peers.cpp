#include "rollout/peers.hpp"

#include <algorithm>
#include <utility>

#include "rollout/pods.hpp"

namespace rollout {

std::vector<Peer> peers_in(const json::Value& pod_list) {
  std::vector<Peer> out;
  for (const auto& object : list_at(pod_list, "items")) {
    const auto pod = pod_in(text_at(object, "metadata.name"), object, "");
    const auto address = text_at(object, "status.podIP");
    if (!address.empty() && !pod.terminating)
      out.push_back({pod.name, pod.uid, text_at(object, "spec.nodeName"), address, pod.ready});
  }
  return out;
}

void Silences::count(const std::vector<Peer>& probed, const Addresses& answered) {
  std::map<std::string, int> next;
  for (const auto& peer : probed) {
    const auto key = peer.uid + ' ' + peer.address;
    if (answered.contains(peer.address))
      next[key] = 0;
    else if (const auto known = misses_.find(key); known != misses_.end())
      next[key] = std::min(known->second + 1, limit);
  }
  misses_ = std::move(next);
}

bool Silences::is_lost(const Peer& peer) const {
  const auto known = misses_.find(peer.uid + ' ' + peer.address);
  return peer.ready && known != misses_.end() && known->second == limit;
}

Addresses witnesses(const std::vector<Peer>& nodes,
                    const std::string& own_machine,
                    const Peer& lost) {
  Addresses out;
  for (const auto& node : nodes)
    if (node.machine != own_machine && node.machine != lost.machine) out.insert(node.address);
  return out;
}

}  // namespace rollout
