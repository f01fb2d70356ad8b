#include "client_list.hpp"

#include <fmt/ranges.h>
#include <netinet/in.h>

#include <cstring>
#include <map>
#include <mutex>
#include <vector>

#include "proxy/secrets.hpp"

namespace router {
namespace {

enum Part { first_of_ipv4, first_of_ipv6, port_or_count = 5, role_id, database_id };
constexpr int first_group = 1 << 23;  // above each process id
// The server's lock table must keep room for its clients.
constexpr std::size_t most_groups = 100;

std::int32_t key_of(int part, int number) {
  return part << 24 | number;
}

ClientLocks locks_of_address(const std::string& address, int number) {
  ClientLocks locks;
  int part = address.size() == 4 ? first_of_ipv4 : first_of_ipv6;
  for (std::size_t at = 0; at < address.size(); at += 4) {
    std::uint32_t word = 0;
    std::memcpy(&word, address.data() + at, sizeof word);
    locks.emplace(key_of(part++, number), static_cast<std::int32_t>(ntohl(word)));
  }
  return locks;
}

struct ClientList {
  std::mutex mutex;
  std::map<const ListedClient*, std::pair<Endpoint, ClientLocks>> entries;
  std::map<const ListedClient*, Sleeper> sleepers;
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

std::string statement_for_sleepers() {
  std::map<Sleeper, int> groups;
  {
    const std::lock_guard lock(client_list().mutex);
    for (const auto& [client, sleeper] : client_list().sleepers) ++groups[sleeper];
  }
  if (groups.empty()) return "";

  ClientLocks locks;
  std::vector<std::string> names;
  int number = first_group, unnamed = 0;
  for (const auto& [group, count] : groups) {
    if (names.size() == most_groups) {
      unnamed += count;
      continue;
    }
    locks.merge(locks_of_address(group.address, ++number));
    locks.emplace(key_of(port_or_count, number), count);
    names.push_back(fmt::format("({}, decode('{}', 'hex'), decode('{}', 'hex'))",
                                number,
                                proxy::hex(group.role),
                                proxy::hex(group.database)));
  }
  if (unnamed > 0) locks.emplace(key_of(port_or_count, first_group), unnamed);

  // The names can have any encoding, so the statement compares their bytes.
  return fmt::format(
      "WITH g (number, role, database) AS (VALUES {}) "
      "SELECT pg_try_advisory_lock_shared(key, value::int) FROM (VALUES {} "
      "UNION ALL SELECT {} | number, oid::int FROM g JOIN pg_roles ON namesend(rolname) = role "
      "UNION ALL SELECT {} | number, oid::int FROM g JOIN pg_database ON namesend(datname) = "
      "database"
      ") l (key, value);",
      fmt::join(names, ", "),
      fmt::join(locks, ", "),
      key_of(role_id, 0),
      key_of(database_id, 0));
}

void ListedClient::set_sleeping(Sleeper sleeper) {
  const std::lock_guard lock(client_list().mutex);
  client_list().sleepers[this] = std::move(sleeper);
}

void ListedClient::clear() {
  const std::lock_guard lock(client_list().mutex);
  client_list().entries.erase(this);
  client_list().sleepers.erase(this);
}

void ListedClient::set(const Endpoint& server, int process, const Peer& client) {
  ClientLocks locks;
  if (process > 0 && process < first_group) {
    locks = locks_of_address(client.address, process);
    locks.emplace(key_of(port_or_count, process), client.port);
  }
  const std::lock_guard lock(client_list().mutex);
  client_list().sleepers.erase(this);
  client_list().entries[this] = {server, std::move(locks)};
}

}  // namespace router
