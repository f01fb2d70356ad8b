// Registers a node in Consul's service catalogue, like Patroni's `register_service: true`. The
// service is named after the scope and tagged with the node's role, so that
// "primary.batman.service.consul" is the primary's address. Consul's agent checks the node's REST
// interface.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <memory>
#include <string>
#include <vector>

#include "net/http.hpp"
#include "ports/checked_registry.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/registry.hpp"

namespace spilo::consul {

struct RegistrationOptions {
  // The Consul agent on this machine. It registers the service and checks it.
  net::Url agent;
  std::string token;
  Scope scope;
  NodeName node;
  std::vector<std::string> tags;  // in addition to the role
  std::string check_interval = "5s";
  std::string check_tls_server_name;
  net::TlsOptions tls;
  Logger logger;
};

// The service is registered while PostgreSQL runs as a primary, replica or standby leader, and
// removed when PostgreSQL has stopped. While PostgreSQL starts, stops or changes its role, the
// registration stays as it is.
//
// The service has all tags in `tags`, and the node's role as another tag, with "-" instead of "_".
// A primary also has the tag "master". Operators may change the tags by hand (EnableTagOverride).
// The service is registered again if it is missing, or if its tags name another role.
// If the node vanishes, the agent removes the service after its check has failed for five ttls, but
// at least for a minute.
//
// Between two agents, a check with a TTL bridges the gap in place of the HTTP check.
// FailuresBeforeCritical would not do: Consul ignores it until a check has passed once.
class ServiceRegistration final : public ServiceRegistry, public CheckedRegistry {
 public:
  ServiceRegistration(boost::asio::any_io_executor executor,
                      Clock& clock,
                      RegistrationOptions options);
  ~ServiceRegistration() override;
  ServiceRegistration(const ServiceRegistration&) = delete;
  ServiceRegistration& operator=(const ServiceRegistration&) = delete;

  void show(ServedNode node) override;
  boost::asio::awaitable<void> run() override;
  Async<void> withdraw(TimePoint deadline) override;
  Async<void> await_next_agent(TimePoint deadline) override;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace spilo::consul
