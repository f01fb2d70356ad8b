// Shares the connections of a server among more sessions than it admits. When they run short, the
// sessions that have been idle longest give theirs up, and sleep until their next request.
#pragma once

#include "proxy/hub.hpp"
#include "proxy/login.hpp"

namespace router::proxy {

// The server has `left` free connections. Returns that number after sessions have made room.
long note_free_connections(Hub& hub, const Endpoint& server, long left);
// A session is about to take a connection without a count.
void take_connection(Hub& hub, const Endpoint& server);

enum class Limit { server, role, database };
// The server has refused this login with 53300. Returns true if a session has made room.
bool make_room(Hub& hub, const Endpoint& server, Limit limit, const Identity& identity);

}  // namespace router::proxy
