#include "proxy/room.hpp"

#include <algorithm>

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr Duration shortage_lasts = std::chrono::seconds(10);

// Takes only a session that counts against the same limit as `like`.
bool put_one_to_sleep(Hub& hub,
                      const Endpoint& server,
                      Limit limit = Limit::server,
                      const Identity* like = nullptr) {
  const auto found = std::ranges::find_if(hub.scheduler.awake(), [&](const Relay* relay) {
    const auto& its = relay->identity();
    return relay->backend().endpoint == server && relay->can_sleep() &&
           (limit != Limit::role || its.user == like->user) &&
           (limit != Limit::database || its.database == like->database);
  });
  if (found == hub.scheduler.awake().end()) return false;
  (*found)->fall_asleep();
  hub.rooms[server].full_since.reset();
  return true;
}

}  // namespace

long note_free_connections(Hub& hub, const Endpoint& server, long left) {
  auto& room = hub.rooms[server];
  const long reserve = hub.plan.server(server).reserve;
  if (left < reserve) room.short_until = clock_now() + shortage_lasts;
  while (left < reserve && put_one_to_sleep(hub, server)) ++left;
  if (left > 0) room.full_since.reset();
  return room.left = left;
}

void take_connection(Hub& hub, const Endpoint& server) {
  auto& left = hub.rooms[server].left;
  if (left > hub.plan.server(server).reserve || !put_one_to_sleep(hub, server)) --left;
}

bool make_room(Hub& hub, const Endpoint& server, Limit limit, const Identity& identity) {
  const bool has_made_room = put_one_to_sleep(hub, server, limit, &identity);
  if (limit != Limit::server) return has_made_room;

  auto& room = hub.rooms[server];
  room.short_until = clock_now() + shortage_lasts;
  if (!has_made_room && !room.full_since) room.full_since = clock_now();
  return has_made_room;
}

}  // namespace router::proxy
