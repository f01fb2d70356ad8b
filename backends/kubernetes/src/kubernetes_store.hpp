// The store port on Kubernetes' API.
//
// One object decides: the ConfigMap SCOPE-leader, or the Endpoints SCOPE. Its annotations hold all
// keys and sessions, and each write names the resourceVersion that it is based on. The API server
// lets nothing expire. So a client ends a session by a write, once it has seen no renewal for the
// session's ttl on its own clock.
//
// The adapter also keeps Patroni's annotations up to date, in this object and in SCOPE-config,
// SCOPE-failover and SCOPE-sync, and takes over what other programs write there.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "access.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"
#include "spilo/ports/registry.hpp"

namespace spilo::kubernetes {

using Labels = std::map<std::string, std::string>;

struct EndpointPort {
  std::string name;  // as in the Service
  int port = 5432;
  std::string protocol = "TCP";
};

// The members have the meaning of the settings with the same names (libspilo/manual/reference/settings.md).
struct Options {
  Access access;
  std::string name_space = "default";
  Scope scope;
  std::string pod;  // the name of this node and of its Pod; empty: this client is no node
  Labels labels;
  std::string scope_label = "cluster-name";
  std::string role_label = "role";
  std::string leader_label_value = "primary";
  std::string follower_label_value = "replica";
  std::string standby_leader_label_value = "primary";
  std::string tmp_role_label;
  Labels bootstrap_labels;
  bool use_endpoints = false;
  std::string pod_ip;  // empty: the Endpoints get no address while this node leads
  std::vector<EndpointPort> ports = {EndpointPort{}};
  std::uint64_t seed = 0;  // for the jitter of repeated attempts
  Logger logger;
  // read() and changed_since() write nothing. They show changes of other programs and expired sessions
  // without storing them, so a client that competes for a lock must not set this.
  bool passive_reads = false;
};

// Does not connect before the first operation. Destroy it only after all operations have ended.
class KubernetesStore final : public dcs::Store {
 public:
  KubernetesStore(boost::asio::any_io_executor executor, Clock& clock, Options options);
  ~KubernetesStore() override;

  dcs::Limits limits() const noexcept override;
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;
  // A key that was written several times appears only with its last value.
  std::vector<dcs::Entry> reported_writes(dcs::Index seen, dcs::Index reported) override;

  // The names of the clusters in the same name space.
  Async<std::set<std::string>> clusters(TimePoint deadline);

  // Deletes the objects of the scope: see OpenedStore::discard.
  Async<void> discard(TimePoint deadline);

  // Replaces Options::access, except its server. The session goes on.
  void use_credentials(Access access);

  // Returns the part that writes the role label and Patroni's annotation `status` to the Pod
  // Options::pod. A leader first removes the leader's label from all other Pods. Call this once.
  std::unique_ptr<ServiceRegistry> label_pod();

  // Runs the kubeconfig's login plugin, unless its last credentials are still valid.
  Async<void> log_in(TimePoint deadline);

  struct Impl;

 private:
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo::kubernetes
