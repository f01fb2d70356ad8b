// Keeps the addresses of the other members known, so that an election works without the name
// service.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <string>

#include "model/cluster_view.hpp"
#include "ports/peers.hpp"
#include "rest/api.hpp"
#include "runtime/status_board.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::node {

// True if the host in `url` is a name, not an IP address.
bool has_host_name(const std::string& url);

// Asks each other member whose host is a name. The HTTP client behind `peers` then knows the
// address, and goes on to use it if the name service fails.
boost::asio::awaitable<void> ask_named_members(ClusterView view,
                                               NodeName self,
                                               Peers& peers,
                                               Clock& clock);

// Repeats ask_named_members() and RestApi::look_up_names() until it is cancelled. While a cluster is
// healthy, its replicas have no other reason to ask each other.
boost::asio::awaitable<void> keep_addresses(const StatusBoard& board,
                                            Peers& peers,
                                            rest::RestApi& api,
                                            Clock& clock);

}  // namespace spilo::node
