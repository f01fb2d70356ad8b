// The header with which a load balancer names its client: the PROXY protocol, version 2.
#pragma once

#include <string_view>

#include "router/access.hpp"

namespace router::proxy {

inline constexpr std::size_t longest_balancer_header = 4096;

// The number of bytes that this beginning of a header lacks at least. Throws a Refusal.
std::size_t missing_in_header(std::string_view bytes);

// Gives `peer` the client in a whole header. The balancer stays the peer if it has connected on its
// own behalf, or if the client is on the balancer's machine. Throws a Refusal.
void take_client_of_header(std::string_view header, Peer& peer);

}  // namespace router::proxy
