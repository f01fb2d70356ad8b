// Whether a leader with our name lives on another machine, of which this one is a clone.
#pragma once

#include "model/cluster_view.hpp"
#include "net/http.hpp"
#include "ports/peers.hpp"
#include "spilo/core/time.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::node {

// Returns a member that receives WAL from the server of `leader` now; empty: none answers that it
// does. Call this if no server runs here, and no agent answers at the leader's address. The missing
// answer proves nothing. The leader's agent may just be restarting while its server goes on. And a
// machine's own name often leads to the machine itself (127.0.1.1 in /etc/hosts), and so also on a
// clone of the machine.
Async<NodeName> receiver_of(NodeName leader, ClusterView view, Peers& peers, Clock& clock);

// Whether an agent may run at an address that has not answered. Only a refused connection shows that
// none does: a firewall may drop our packets, and an agent may hang.
Async<bool> may_live_at(net::Url url, Clock& clock);

}  // namespace spilo::node
