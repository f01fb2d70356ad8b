// The registry port: a service catalogue, such as Consul's, in which a node publishes its addresses
// and its role for clients. No decision of libspilo depends on the catalogue.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <string>

#include "spilo/core/time.hpp"
#include "spilo/ports/async.hpp"

namespace spilo {

// The entry of a node in the catalogue. A class with a constructor, not an aggregate, so that a
// temporary is safe beside co_await (see ports/async.hpp).
class ServedNode {
 public:
  ServedNode() = default;
  std::string conn_url;  // "postgres://10.0.0.1:5432/postgres"
  std::string api_url;   // "http://10.0.0.1:8008/patroni"
  std::string role;      // as in the member key: "primary", "replica", "standby_leader", …
  std::string state;     // as in the member key: "running", "stopped", …
  Duration ttl{};
  bool operator==(const ServedNode&) const = default;
};

// Use it from one strand only.
class ServiceRegistry {
 public:
  virtual ~ServiceRegistry() = default;
  // Sets the entry to publish, in place of the previous one. If the entry has not changed, no
  // request is sent. Never blocks.
  virtual void show(ServedNode node) = 0;
  // Sends each new entry to the catalogue, and repeats failed requests. Runs until it is cancelled
  // with cancellation_type::terminal. Call it once.
  virtual boost::asio::awaitable<void> run() = 0;
  // Removes the node's entry. Call this when the node ends. Successful if the catalogue has no such
  // entry.
  virtual Async<void> withdraw(TimePoint deadline) = 0;
};

}  // namespace spilo
