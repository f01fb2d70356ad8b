// Asks the kernel which user has made a TCP connection from this machine.
#pragma once

#include <sys/types.h>

#include <boost/asio/ip/tcp.hpp>
#include <optional>

namespace spilo::rest {

// Returns the owner of the socket at `client` that is connected to `server`. Returns nothing if no
// process of this network namespace has such a socket open. The kernel names root as the owner of
// each closed socket, so a closed one does not count.
std::optional<uid_t> socket_owner(const boost::asio::ip::tcp::endpoint& client,
                                  const boost::asio::ip::tcp::endpoint& server);

// The same from /proc/net, which lists all sockets and so is slow on a busy machine. socket_owner()
// uses it where the kernel or a sandbox offers no sock_diag.
std::optional<uid_t> socket_owner_in_proc(const boost::asio::ip::tcp::endpoint& client,
                                          const boost::asio::ip::tcp::endpoint& server);

}  // namespace spilo::rest
