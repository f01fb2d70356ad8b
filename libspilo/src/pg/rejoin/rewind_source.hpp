// Questions to the source server of pg_rewind. A positive answer saves a long step. After an error
// the answer is negative.
#pragma once

#include <set>

#include "upstream/other_servers.hpp"

namespace spilo::pg {

// Whether pg_rewind's account can read each file of the source.
boost::asio::awaitable<bool> has_only_readable_files(Clock& clock, ConnectParams source);

// Whether one of `members` streams from the source as a standby, and has all WAL that the source has
// now. `source` needs the superuser's account.
boost::asio::awaitable<bool> has_complete_standby(Clock& clock,
                                                  ConnectParams source,
                                                  std::set<NodeName> members);

}  // namespace spilo::pg
