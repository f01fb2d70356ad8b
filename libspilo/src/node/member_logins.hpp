// Tries this node's logins to the servers of the other members. An open stream outlives a change of
// its role or of pg_hba.conf, so only a new login shows whether the next one would work.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "pg/controller.hpp"
#include "runtime/status_board.hpp"

namespace spilo::node {

struct RefusedLogin {
  NodeName server;
  std::string problem;
};

// A major upgrade can replace the controller during a login.
using Controller = std::unique_ptr<pg::PgController>;

enum class Logins { replication, all };

// The other members whose servers run, and which this node follows or may have to follow.
std::vector<Member> possible_upstreams(const PublicStatus& status);

// A server that does not answer refuses nothing.
boost::asio::awaitable<std::vector<RefusedLogin>> refused_logins(const Controller& postgres,
                                                                 pg::PgOptions options,
                                                                 std::vector<Member> servers,
                                                                 Logins logins,
                                                                 TimePoint deadline);

}  // namespace spilo::node
