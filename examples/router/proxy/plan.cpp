#include "proxy/plan.hpp"

#include <algorithm>

namespace router::proxy {

const Upstream& Plan::server(const Endpoint& endpoint) const {
  static const Upstream unknown;
  const auto found = servers.find(endpoint);
  return found == servers.end() ? unknown : found->second;
}

std::optional<std::string> Plan::secret_of(const std::string& role) const {
  if (logins->logins.contains(role) == logins_are_refused) return std::nullopt;
  return logins_are_refused ? "" : logins->logins.at(role);
}

Order Plan::order_for(Service service, const Endpoint& endpoint) const {
  const auto& wanted = route(service);
  if (!wanted.paused() && wanted.servers.contains(endpoint)) return Order::go;
  if (wanted.paused() && server(endpoint).hold != 0) return Order::drain;
  if (wanted.paused()) return Order::wait;
  return reads(service) && server(endpoint).alive ? Order::leave : Order::abandon;
}

bool Plan::is_calm() const {
  return !closing && std::ranges::all_of(servers, [](const auto& entry) {
    return entry.second.hold == 0 && entry.second.survey == 0;
  });
}

}  // namespace router::proxy
