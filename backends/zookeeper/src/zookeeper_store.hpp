// dcs::Store on ZooKeeper 3.5 or later, through ZooKeeper's single-threaded C client.
//
// A key is a znode, and its dcs::Version is (czxid, dataVersion). A session is a ZooKeeper session,
// and its SessionId is the session's number in hexadecimal. Keys that are bound to a session are
// ephemeral znodes. The keys have the layout that Patroni uses in ZooKeeper, so nodes of both kinds
// can share one cluster.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "ports/key_watch.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::zookeeper {

// The path of the scope's own znode, above all keys: "/<chroot>/<name_space>/<scope>". Empty parts
// and repeated slashes are left out.
std::string base_path(std::string_view chroot, std::string_view name_space, const Scope& scope);

struct Server {
  std::string host;  // a name or an address; IPv6 without brackets
  std::uint16_t port = 2181;
};

struct Acl {           // permissions for the znodes that this client creates
  std::string scheme;  // "digest", "x509", "ip", …
  std::string id;      // in the scheme's form; for digest user:base64(sha1(user:password))
  enum Permission { read = 1, write = 2, create = 4, erase = 8, admin = 16, all = 31 };
  int permissions = all;
};

struct Auth {  // credentials that this client shows to every server
  std::string scheme;
  std::string credential;  // for digest user:password
  bool operator==(const Auth&) const = default;
};

struct Options {
  std::vector<Server> servers;
  std::string base;       // from base_path()
  std::vector<Acl> acls;  // empty: all clients may do everything
  std::vector<Auth> auths;
  Logger logger;
};

// Thread-safety: all stores of a process must be used on one thread, because the C client numbers
// the requests of all its handles with one plain counter. Use a store on the executor it was made
// with. The clock must outlive the store. A store may be destroyed while operations are in flight,
// if their coroutines are not resumed any more.
//
// No operation blocks the thread. Asio looks up the names of the servers, and a session is closed
// only when the C client has no reason left to wait (see zk_link.hpp). While no server can be
// reached, reads, renewals and commits that were not sent yet wait for a server until their
// deadline. No request is ever queued in the C client, so none is carried out after its caller has
// given up. If the connection breaks during a commit, the commit fails with `ambiguous` and is not
// repeated.
//
// The lease. A renewal is a transaction, because only a quorum can confirm that the session is
// alive. Other requests do not prove it. ZooKeeper's followers answer pings and reads by
// themselves, for up to tickTime * syncLimit after they were cut off from the leader. A leader that
// has lost its quorum still answers a `sync`, for up to syncLimit ticks.
//
// Even the answer to a transaction does not prove that the leader knows of this renewal. Followers
// tell the leader only about twice a tick which sessions they have heard from. So the answer proves
// only that the leader knows of messages that our server received at least 3/10 of the session's
// timeout earlier (by default a timeout is at least two ticks). valid_until is the moment just
// before the newest such message was sent, plus the timeout that the server granted. With a renewal
// every third of the timeout, this message is the previous renewal, and the lease lasts for two
// thirds of the timeout after each renewal. If the previous renewal reached the server late, the
// next one is sent a moment later, so that it still proves the previous one.
//
// The C client sends pings by itself, which would keep a session and its locks alive for ever. So
// if the caller stops renewing, this store ends the session soon after the lease has expired. If that
// fails, the store lets the session expire, and the next renewal returns session_lost. If no
// answers arrive any more, the store closes the connection instead. It resumes the session only
// after a server has answered the command `ruok`: a client that hears no answers must not keep its
// lock.
//
// Transactions. ZooKeeper can check the dataVersion of a znode, but not its czxid. If a key is
// deleted and created again, its dataVersion starts again, so this check alone could miss the
// change. So each of our transactions that creates a znode also rewrites the scope's own znode. A
// transaction that must fail if a key was recreated checks that the scope's znode was not rewritten
// since the key was read. This makes (czxid, dataVersion) exact between clients of this library. If
// another program recreates a key, a watch reports it one round trip later.
//
// Errors besides those of dcs::Store: `denied` if an ACL does not allow the operation, or if the
// credentials were refused; `unsupported` if the server has no transactions.
//
// limits(): the shortest and the longest ttl that a server can be configured to grant. By default a
// server grants 2 to 20 of its ticks (4 s to 40 s), and the lease has the length that was granted.
// The store opens another session if the ttl changes, or if a server shortens the timeout. A value
// can have 1,000,000 bytes and a transaction 1,040,000, unless jute.maxbuffer was lowered on the
// servers.
class ZookeeperStore final : public dcs::Store, public dcs::KeyWatch {
 public:
  ZookeeperStore(boost::asio::any_io_executor executor, Clock& clock, Options options);
  // Does not end the session. The keys bound to the session live until it expires.
  ~ZookeeperStore() override;
  ZookeeperStore(const ZookeeperStore&) = delete;
  ZookeeperStore& operator=(const ZookeeperStore&) = delete;

  dcs::Limits limits() const noexcept override;
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;
  Async<dcs::Snapshot> read_unwatched(TimePoint deadline) override;
  Async<void> key_changed(dcs::Entry entry, dcs::Index seen, TimePoint deadline) override;

  // The names of the clusters in the same name space.
  Async<std::set<std::string>> clusters(TimePoint deadline);

  // Deletes the empty folders of the scope: see OpenedStore::discard.
  Async<void> discard(TimePoint deadline);

  // Replaces these options. The session goes on, and also keeps its earlier credentials: ZooKeeper can
  // only add some. Existing znodes keep their ACL.
  void use_credentials(const std::vector<Auth>& auths, const std::vector<Acl>& acls);

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo::zookeeper
