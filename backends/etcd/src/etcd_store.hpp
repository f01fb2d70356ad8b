// dcs::Store on etcd 3.3 or later, through the JSON gateway that every etcd server has built in.
//
// A dcs::Index is a revision of etcd. A dcs::Version is the create_revision and mod_revision of a
// key. A session is an etcd lease, and its SessionId is the lease's ID as a decimal number. The
// keys have the layout that Patroni uses with its section `etcd3`, so nodes of both kinds can share
// one cluster.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/http.hpp"
#include "ports/key_watch.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::etcd {

// The prefix of all keys of a cluster: "/<name_space>/<scope>/". Repeated slashes are collapsed.
// With an empty name space the prefix is "/<scope>/".
std::string base_path(std::string_view name_space, const Scope& scope);

struct Options {
  std::vector<net::Url> endpoints;  // client URLs; a user and password in one of them is used too
  // The domain whose DNS records (type SRV) name the members, instead of `endpoints` or in addition
  // to them. These names are looked up in turn, and the first that has records is used:
  // _etcd-client-ssl._tcp.<srv>, then _etcd-client, _etcd-ssl, _etcd, _etcd-server-ssl and
  // _etcd-server. With a suffix the names are _etcd-client-ssl-<suffix>, and so on. Members under a
  // name with -ssl are addressed with https.
  std::string srv;
  std::string srv_suffix;
  // Set this if the endpoints are proxies or forwarded ports. The client then does not ask for the
  // members' own addresses.
  bool use_proxies = false;
  std::string base;  // from base_path(); begins and ends with a slash
  // Detects agents of this PostgreSQL cluster that still use etcd's API v2. Their keys can't be
  // seen through API v3. Every operation fails with `unsupported` in two cases:
  //  - API v2 has keys below `base` with a ttl, which only running agents renew.
  //  - API v2 has any keys below `base`, and the cluster does not exist in API v3 yet.
  // This check takes a few more requests before the first answer.
  bool refuse_v2_cluster = false;
  // For a client among many that start together. It repeats an overdue call only after a tenth of its
  // ttl, because the repeats of a crowd would keep a busy etcd from answering any call.
  bool in_crowd = false;
  std::string username;  // empty: no authentication
  std::string password;
  net::TlsOptions tls;
  std::uint64_t seed = 0;   // for the jitter of repeated attempts; different on every node
  std::string name_server;  // for SRV records, "127.0.0.1:5300"; empty: see /etc/resolv.conf
  Logger logger;
};

// Use a store only on the executor it was made with. The clock must outlive the store. Destroy the
// store after its operations have completed.
//
// An operation tries the endpoints in turn until its deadline, beginning with the endpoint that
// answered most recently. Each endpoint gets a share of the time. A commit is sent a second time
// only if the first attempt certainly had no effect. While no endpoint can be reached, reads,
// renewals and commits that were not sent yet are repeated until their deadline, with growing,
// jittered pauses.
//
// Members. Unless use_proxies is set, changed_since() also asks etcd for the list of its members:
// at the first call, every ten ttls, and soon after a member has failed, after another one has
// become the leader, or after the list has changed. To notice the end of a member that it does not
// use, it keeps an idle connection to one. The store also uses members that are not among the
// endpoints, so etcd can move to other machines while the client runs. The store does not use
// learners. It uses loopback addresses only if an endpoint has one, and http addresses only if no
// endpoint uses https.
//
// SRV records are read again every five minutes, soon after a member has failed or another one has
// become the leader, and when no member answers. Each lookup runs in a thread of its own. The store
// uses no other threads.
//
// Errors besides those of dcs::Store: `denied` if etcd refuses the user and password, or if the
// user may not access these keys; `unsupported` if the server is older than 3.3. Answers from
// another cluster, or with a lower Raft term than earlier answers, are not believed and count as
// `unavailable`. If all endpoints still give such answers when every lease of the old cluster has
// expired, the cluster was replaced or restored. The store then accepts the new history with a
// warning. An endpoint that does not answer may still belong to the old cluster, so it prevents
// this. Then only a new store object accepts the new history.
//
// Leases. etcd's leader renews leases in its memory. A leader that was frozen or cut off may have
// been replaced without knowing it. It can then confirm a session whose keys already belong to
// another client. So while a lock is bound to the session (see dcs::Lease), each renewal is followed
// by a write that changes nothing. The renewal counts only if both answers have the same Raft term.
// Otherwise it is repeated immediately. If no quorum confirms the write, renew() fails with
// `unavailable` or `timed_out`, and the lease keeps its earlier end. Before a commit that binds a
// lock, the store checks the latest renewal in the same way, unless another commit has confirmed it
// already. A session whose lease has expired is renewed only after etcd has answered a read: a
// client that hears no answers must not keep its lock.
//
// A client can't prevent one case: a leader of etcd before 3.4.31 or 3.5.13 that wakes up after
// more than a ttl may end sessions that were renewed by the new leader (etcd #15247).
//
// limits(): the ttl of a session is at least 2 s. It is rounded up to whole seconds, and the lease
// has the length that etcd granted. All values of a transaction together can have 1.4 MB. A changed
// ttl opens another session.
//
// The store sends nothing between operations, but changed_since() keeps one watch open between its
// calls.
class EtcdStore final : public dcs::Store, public dcs::KeyWatch {
 public:
  EtcdStore(boost::asio::any_io_executor executor, Clock& clock, Options options);
  ~EtcdStore() override;
  EtcdStore(const EtcdStore&) = delete;
  EtcdStore& operator=(const EtcdStore&) = delete;

  dcs::Limits limits() const noexcept override;
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;
  std::vector<dcs::Entry> reported_writes(dcs::Index seen, dcs::Index reported) override;
  Async<dcs::Snapshot> read_unwatched(TimePoint deadline) override;
  Async<void> key_changed(dcs::Entry entry, dcs::Index seen, TimePoint deadline) override;

  // The names of the clusters in the same name space.
  Async<std::set<std::string>> clusters(TimePoint deadline);

  // Replaces these options. The session goes on. Fails if the certificates can't be read.
  Result<void> use_credentials(std::string username, std::string password, net::TlsOptions tls);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace spilo::etcd
