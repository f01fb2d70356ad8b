#include "client_list.hpp"

#include <netinet/in.h>

#include <cstring>
#include <map>
#include <mutex>

#include "sockets.hpp"

namespace router {
namespace {

struct ClientList {
  std::mutex mutex;
  std::map<const ListedClient*, std::pair<Endpoint, ClientLocks>> entries;
};

// It is never destroyed, because the thread of a link can outlive main().
ClientList& client_list() {
  static auto* const list = new ClientList;
  return *list;
}

}  // namespace

ClientLocks locks_of_clients(const Endpoint& server) {
  const std::lock_guard lock(client_list().mutex);
  ClientLocks all;
  for (const auto& [client, entry] : client_list().entries)
    if (entry.first == server) all.insert(entry.second.begin(), entry.second.end());
  return all;
}

void ListedClient::clear() {
  const std::lock_guard lock(client_list().mutex);
  client_list().entries.erase(this);
}

void ListedClient::set(const Endpoint& server, int process, int socket) {
  ClientLocks locks;
  SocketAddress peer;
  if (process > 0 && process < 1 << 24 && ::getpeername(socket, peer.get(), &peer.size) == 0) {
    const auto address = peer.ip_bytes();
    int part = address.size() == 4 ? 0 : 1;
    for (std::size_t at = 0; at < address.size(); at += 4) {
      std::uint32_t word = 0;
      std::memcpy(&word, address.data() + at, sizeof word);
      locks.emplace(part++ << 24 | process, static_cast<std::int32_t>(ntohl(word)));
    }
    // Both kinds of IP addresses have their port at the same place.
    const auto port = reinterpret_cast<const sockaddr_in*>(peer.get())->sin_port;
    locks.emplace(5 << 24 | process, address.empty() ? 0 : ntohs(port));
  }
  const std::lock_guard lock(client_list().mutex);
  client_list().entries[this] = {server, std::move(locks)};
}

}  // namespace router
