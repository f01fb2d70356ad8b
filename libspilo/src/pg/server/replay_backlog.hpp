// Lets the standbys catch up before a planned stop of the primary. A promotion replays all received
// WAL first, and no client can write meanwhile.
#pragma once

#include "server/local_session.hpp"

namespace spilo::pg {

// Returns when each standby has replayed nearly all WAL, or no longer gains on the primary.
boost::asio::awaitable<void> await_replay_of_standbys(LocalSession& session,
                                                      Clock& clock,
                                                      TimePoint deadline);

}  // namespace spilo::pg
