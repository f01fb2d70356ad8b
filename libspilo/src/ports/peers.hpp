// The peers port: questions to the other nodes of the cluster, over their REST interface.
#pragma once

#include <cstdint>
#include <string>

#include "model/peer_status.hpp"
#include "spilo/ports/async.hpp"

namespace spilo {

class Peers {
 public:
  virtual ~Peers() = default;
  // Sends GET `api_url`. If the node does not answer, the result is a PeerStatus with reachable ==
  // false, not an error. Several calls may run at the same time.
  virtual Async<PeerStatus> probe(NodeName node, std::string api_url, TimePoint deadline) = 0;
  // Sends POST /failsafe with `body` to the node at `api_url`. If the node refuses or does not
  // answer, the result is a FailsafeAnswer with accepted == false, not an error.
  virtual Async<FailsafeAnswer> ask_failsafe(NodeName node,
                                             std::string api_url,
                                             std::string body,
                                             TimePoint deadline) = 0;
  // Begins a TCP connection, and resets it. True: the machine has accepted or refused it. False: the
  // machine is silent or unreachable. An error says nothing about that machine: this node could not
  // send the probe. The default is errc::unsupported, so silence_timeout has no effect.
  virtual Async<bool> handshake(std::string host, std::uint16_t port, TimePoint deadline);
};

}  // namespace spilo
