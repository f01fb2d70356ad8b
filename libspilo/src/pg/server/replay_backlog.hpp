// Lets the standbys catch up before a planned stop of the primary. A promotion replays all received
// WAL first, and no client can write meanwhile.
#pragma once

#include "server/local_session.hpp"

namespace spilo::pg {

// Returns when each standby has replayed nearly all WAL, or no longer gains on the primary.
boost::asio::awaitable<void> await_replay_of_standbys(LocalSession& session,
                                                      Clock& clock,
                                                      TimePoint deadline);

// Gives a primary a moment to end its recovery from a crash, and then its standbys a moment to connect
// again. After a shutdown without them, they would wait a ttl for a member with all WAL.
boost::asio::awaitable<void> await_return_of_standbys(LocalSession& session, Clock& clock);

}  // namespace spilo::pg
