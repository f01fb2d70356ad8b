// Checks whether a server accepts new connections. Needs no account.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <string>
#include <vector>

#include "pg/base/connection.hpp"

namespace spilo::pg {

// Sends an SSLRequest to see whether the server would take a new connection. This is the cheapest
// request for which the postmaster must fork a backend, and the server does not log it. False: no
// answer by the deadline. An Error: the connection was refused, or the server can't be reached.
Async<bool> probe_new_connection(Clock& clock, std::string host, int port, TimePoint deadline);

using Addresses = std::vector<boost::asio::ip::tcp::endpoint>;
// Looks up the addresses of a host in the system's name service.
Async<Addresses> find_addresses(std::string host, std::string port);

// True if a server accepts TCP connections at the address `where`; false if it refuses them. Any
// other failure is an Error. The time for the name lookup is added to the deadline, because a slow
// name service says nothing about the server. If this process was frozen past the deadline, the
// function tries once more.
Async<bool> accepts_connections(Clock& clock,
                                ConnectParams where,
                                TimePoint deadline,
                                Async<Addresses> (*find)(std::string host,
                                                         std::string port) = find_addresses);

}  // namespace spilo::pg
