// Fills most of the current WAL segment before a planned stop of the primary.
//
// A server that archives ends its segment in the shutdown. It then writes the unused rest, and sends it
// to each standby, while no client can write. The filler moves this work to the time before the stop.
#pragma once

#include "server/local_session.hpp"

namespace spilo::pg {

// Does nothing without an archive or a standby. Ends early if a standby does not keep up.
boost::asio::awaitable<void> fill_segment(LocalSession& session, Clock& clock, TimePoint deadline);

}  // namespace spilo::pg
