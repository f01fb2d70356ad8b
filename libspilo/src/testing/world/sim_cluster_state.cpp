// Whether a simulated cluster is healthy, and which of its nodes lead.
#include <fmt/format.h>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "testing/world/simulation.hpp"

namespace spilo::testing {

std::optional<std::size_t> Simulation::leader() const {
  const auto holder = truth_.holder();
  for (std::size_t i = 0; i < size(); ++i)
    if (name(i) == holder && hosts_[i]->server->writable()) return i;
  return {};
}

std::optional<std::size_t> Simulation::standby_leader() const {
  const auto holder = truth_.holder();
  std::optional<std::size_t> found;
  for (std::size_t i = 0; i < size(); ++i)
    if (name(i) == holder) found = i;
  if (!found) return {};
  for (std::size_t i = 0; i < size(); ++i) {
    const auto& server = *hosts_[i]->server;
    const auto* upstream = i == *found ? outside_ : hosts_[*found]->server;
    if (!server.running() || !server.in_recovery() || !server.streaming() ||
        server.upstream() != upstream)
      return {};
  }
  return found;
}

std::string Simulation::unhealthy() const {
  const auto first = leader();
  if (!first) return fmt::format("no primary with the lock; it is held by '{}'", truth_.holder());
  for (std::size_t i = 0; i < size(); ++i) {
    const auto& server = *hosts_[i]->server;
    if (!hosts_[i]->agent) return name(i) + " has no agent";
    // After the end of another machine with the same name, its session can last for another ttl.
    const auto key = dcs_.peek(truth_.scope, keys::member(NodeName(name(i))));
    const auto owner = key ? dcs_.owner_of(key->owner) : std::nullopt;
    if (owner && *owner != hosts_[i]->node) return name(i) + " waits until its name is free";
    if (i == *first) continue;
    if (!server.running() || !server.in_recovery()) return name(i) + " is no running standby";
    if (!server.streaming()) return name(i) + " does not stream";
    if (server.data().timeline() != hosts_[*first]->server->data().timeline())
      return name(i) + " is on another timeline";
  }
  if (options_.commit_interval > Duration(0) &&
      world_.now() - commits_.last_acknowledged() > options_.commit_interval * 20)
    return "clients can't commit";
  return {};
}

std::vector<NodeName> Simulation::sync_standbys() const {
  const auto entry = dcs_.peek(truth_.scope, keys::sync);
  return entry ? codec::parse_sync(entry->value).voters : std::vector<NodeName>{};
}

bool Simulation::run_until_healthy(Duration at_most) {
  const auto end = world_.now() + at_most;
  while (world_.now() < end && world_.violations().empty()) {
    if (unhealthy().empty()) return true;
    world_.run_for(std::chrono::milliseconds(100));
  }
  return unhealthy().empty();
}

}  // namespace spilo::testing
