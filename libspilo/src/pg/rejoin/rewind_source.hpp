// Questions to the source server of pg_rewind. A positive answer saves a long step. After an error
// the answer is negative.
#pragma once

#include "upstream/other_servers.hpp"

namespace spilo::pg {

// Whether pg_rewind's account can read each file of the source.
boost::asio::awaitable<bool> has_only_readable_files(Clock& clock, ConnectParams source);

}  // namespace spilo::pg
