#include "proxy/room.hpp"

#include <algorithm>

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

constexpr Duration shortage_lasts = std::chrono::seconds(10);

bool put_one_to_sleep(Hub& hub, const Endpoint& server, const Identity* like = nullptr) {
  const auto found = std::ranges::find_if(hub.awake, [&](const Relay* relay) {
    const auto& its = relay->identity();
    return relay->backend().endpoint == server && relay->can_sleep() &&
           (like == nullptr || (its.user == like->user && its.database == like->database));
  });
  if (found == hub.awake.end()) return false;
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

void note_full_server(Hub& hub, const Endpoint& server, const Identity& identity) {
  auto& room = hub.rooms[server];
  room.short_until = clock_now() + shortage_lasts;
  if (put_one_to_sleep(hub, server, &identity) || put_one_to_sleep(hub, server)) return;
  if (!room.full_since) room.full_since = clock_now();
}

}  // namespace router::proxy
