// dcs::Store on Consul 1.8 or later, through the HTTP interface of its agents and servers.
//
// A dcs::Version is the CreateIndex and ModifyIndex of a key. A dcs::Index is the X-Consul-Index of
// all keys below the scope. A SessionId is the ID of a Consul session. The keys have the layout
// that Patroni uses in Consul, so nodes of both kinds can share one cluster.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/http.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::consul {

// The prefix of all keys of a cluster: "<name_space>/<scope>/". Repeated slashes are collapsed and
// leading slashes removed. With an empty name space the prefix is "<scope>/".
std::string base_path(std::string_view name_space, const Scope& scope);

struct Options {
  std::vector<net::Url> servers;  // agents or servers of one data centre
  std::string base;               // from base_path(); ends with a slash
  std::string token;              // ACL token; empty: the anonymous one
  std::string dc;                 // data centre; empty: that of the servers
  // Consul's consistency mode for reads with Freshness::local_replica: "default", "consistent" or
  // "stale". Linearizable reads always use "consistent".
  std::string consistency = "default";
  // Name of our sessions for people who list them in Consul: "batman-n1". If empty, `base` is used.
  // The node on which the sessions live is named after it, too; see "Nodes" below.
  std::string session_name;
  std::vector<std::string> checks;  // health checks that end the session; none is best, see below
  net::TlsOptions tls;
  std::uint64_t seed = 0;  // for the jitter of repeated attempts; different on every node
  Logger logger;
};

// Use a store only on the executor it was made with. The clock must outlive the store. Destroy the
// store after its operations have completed.
//
// An operation tries the servers in turn until its deadline, beginning with the server that
// answered most recently. Each server gets a share of the time. A commit is sent a second time only
// if the first attempt certainly had no effect. While no server can be reached, reads, renewals and
// commits that were not sent yet are repeated until their deadline, with growing, jittered pauses.
//
// The ttl. Consul promises to keep a session for one ttl after a renewal. In fact Consul's leader
// ends the session exactly two ttls after the renewal. A new leader counts two ttls from its
// election, so the session lasts even longer: 8.9 s were measured for a ttl of 3 s. So with a ttl
// of T:
//  - Our lease ends T after the renewal was sent. Consul never ends the session sooner.
//  - Once in each T, a consistent read follows the renewal. It shows that Consul's leader still has a
//    quorum.
//  - If the holder of a key dies, the key is free 2T after the holder's last renewal reached
//    Consul's leader. Renewals are sent every T/3, so this is 5/3 T to 2T after the death.
//    Measured: 6.00 s for T = 3 s.
//  - Our sessions have no lock-delay, unless they can end early (see "Nodes"). A lock-delay is the
//    time for which Consul keeps a key locked after the end of its session. It protects against
//    holders that do not know when to stop, but ours do. If a key is still locked by the lock-delay
//    of another session, a commit waits until the key is free, but not beyond its deadline.
//
// Patroni sends half of its ttl to Consul, so that the key is free after one ttl. This store sends
// the whole ttl. Otherwise the lease would be half as long as other settings assume: renewals every
// third of the ttl, the time to stop a server before the lease ends, and loop_wait +
// 2*retry_timeout <= ttl. To replace a dead node as fast as Patroni with `ttl: 30`, set `ttl: 15`
// with `loop_wait: 5` and `retry_timeout: 5`. A switchover and an orderly stop free the key
// immediately, whatever the ttl.
//
// limits(): a value can have up to 380 KB. Consul limits a transaction to 512 KB of text, which all
// values of the transaction share. The ttl of a session can be 1 s to 24 h. If a server refuses a
// ttl as too short, the server's session_ttl_min (10 s by default) becomes the lower limit. The
// store then uses this limit instead of shorter ttls and logs one warning, and the lease has the
// granted length. A changed ttl opens another session.
//
// Nodes. A session is created on a node of Consul's catalogue and ends when that node is removed,
// whatever its ttl. By default this is the node of the Consul agent or server that answered, and
// Consul removes that node some seconds after the agent or server has died. So our sessions live on
// a node of their own, "spilo-batman-n1". This node is only an entry in the catalogue, without
// health checks. It is registered before each session. The store never removes it, because a later
// process with the same name can use it. When the cluster is gone for good, remove the node: PUT
// /v1/catalog/deregister {"Node": "spilo-batman-n1"}.
//
// The ACL token needs key:write for `base`, and session:write and node:write for our own node.
// node:write is not needed if the node is already registered. If Consul refuses a session on our
// own node, the session lives on the node of the agent or server that answers, and one warning
// tells which permissions are missing. Such a session can end at any time. Its keys then stay
// locked for one ttl (its lock-delay), so no other client gets them before our lease has expired.
// This has a price:
//  - Consul limits a lock-delay to 60 s, so that is the longest ttl.
//  - The key of a dead holder is free after up to 3T: 2T until the session ends, then the
//    lock-delay.
//  - A renewal takes two calls, because the store also checks that the session still exists.
//  - Consul's snapshots do not contain lock-delays. If Consul's leader dies during a lock-delay,
//    and the next leader has started from a snapshot, the key is free too early.
//
// end_session() deletes the keys first, so they are free immediately.
//
// Health checks. Without `checks` only the ttl ends a session. Health checks belong to the node of
// an agent, so a session with `checks` lives on that node and has the disadvantages listed above.
// The session ends when gossip loses the agent's node for some seconds (check "serfHealth"). Even
// then no other client gets the lock before our lease has expired.
//
// Errors besides those of dcs::Store: `denied` if the token is unknown or lacks a permission. A
// read also fails with `denied` if it finds no keys because the token may not see them.
//
// The store sends nothing between operations. changed_since() is one blocking query, which is sent
// again after each ttl (at least 10 s), or every five minutes if there is no session. If the server
// stops answering during this query, the next other operation notices it. If the server's host is
// gone, TCP keepalive notices it. If only this query is never answered, the next one replaces it.
// For a minute after the failure of a server, each query waits for at most 10 s.
class ConsulStore final : public dcs::Store {
 public:
  ConsulStore(boost::asio::any_io_executor executor, Clock& clock, Options options);
  ~ConsulStore() override;
  ConsulStore(const ConsulStore&) = delete;
  ConsulStore& operator=(const ConsulStore&) = delete;

  dcs::Limits limits() const noexcept override;
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;

  // The names of the clusters in the same name space.
  Async<std::set<std::string>> clusters(TimePoint deadline);

  // Replaces these options. The session goes on. Fails if the certificates can't be read.
  Result<void> use_credentials(std::string token, net::TlsOptions tls);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace spilo::consul
