// Which client each session of this process has, for `spiloctl sessions`. The proxy's thread writes
// the list, and the links read it.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <utility>

#include "access.hpp"
#include "routing.hpp"

namespace router {

// The keys of advisory locks, as libspilo/src/pg/routers/README.md describes them.
using ClientLocks = std::set<std::pair<std::int32_t, std::int32_t>>;
ClientLocks locks_of_clients(const Endpoint& server);

struct Sleeper {
  std::string address, role, database;  // the address is as in Peer
  auto operator<=>(const Sleeper&) const = default;
};
// The statement that takes the locks for the sleeping sessions. Empty if none sleeps.
std::string statement_for_sleepers();

// An entry of the list, for as long as this object exists.
class ListedClient {
 public:
  ListedClient() = default;
  ListedClient(const ListedClient&) = delete;
  ListedClient& operator=(const ListedClient&) = delete;
  ~ListedClient() { clear(); }

  // `process` on `server` serves this client.
  void set(const Endpoint& server, int process, const Peer& client);
  void set_sleeping(Sleeper sleeper);
  void clear();
};

}  // namespace router
