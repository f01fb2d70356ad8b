// The store port: the operations that libspilo needs of a consensus store. Each backend implements
// them. The conformance suite (spilo/testing/dcs_conformance.hpp) tests their exact behaviour.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"
#include "spilo/core/version.hpp"
#include "spilo/ports/async.hpp"

namespace spilo::dcs {

class Condition {
 public:
  static Condition absent() { return Condition(Kind::absent, Version{}); }
  static Condition at(Version version) { return Condition(Kind::version, version); }
  enum class Kind { absent, version };
  Kind kind() const noexcept { return kind_; }
  Version version() const noexcept { return version_; }

 private:
  Condition(Kind kind, Version version) : kind_(kind), version_(version) {}
  Kind kind_;
  Version version_;
};

enum class Binding { permanent, session };  // session: the key is deleted with our session
// local_replica: the answer may be stale, which is good enough for display.
enum class Freshness { linearizable, local_replica };

class Entry {
 public:
  Entry(std::string name, std::string content, Version at, SessionId bound_to = {})
      : key(std::move(name)), value(std::move(content)), version(at), owner(std::move(bound_to)) {}
  std::string key;  // relative to the scope: "leader", "members/n1"
  std::string value;
  Version version;
  SessionId owner;  // empty if the key is not bound to a session
  bool operator==(const Entry&) const = default;
};

class Snapshot {
 public:
  Snapshot() = default;
  // Sorts the entries by key.
  Snapshot(std::vector<Entry> entries, Index index, bool atomic);
  const Entry* find(std::string_view key) const noexcept;
  // The entries whose keys begin with `prefix`.
  std::span<const Entry> under(std::string_view prefix) const noexcept;
  std::span<const Entry> all() const noexcept { return entries_; }
  Index index() const noexcept { return index_; }   // for changed_since()
  bool atomic() const noexcept { return atomic_; }  // false on ZooKeeper: keys were read one by one

 private:
  std::vector<Entry> entries_;
  Index index_;
  bool atomic_ = true;
};

class Lease {
 public:
  Lease() = default;
  Lease(SessionId id, TimePoint until) : session(std::move(id)), valid_until(until) {}
  SessionId session;
  // The moment just before the renewal was sent, plus the granted ttl. Until then, no other session
  // can own the leader key if the key is bound to this session.
  // The same is true for any key if the commit that bound the key also had a condition on the key.
  // After such a commit, the guarantee also applies to the `valid_until` of earlier renewals. For
  // all other keys, such as a member's own key, a store may guarantee less if the full guarantee
  // costs more.
  TimePoint valid_until{};
};

class Committed {  // the keys that a commit wrote, with their new versions
 public:
  Committed() = default;
  explicit Committed(std::vector<std::pair<std::string, Version>> versions)
      : versions_(std::move(versions)) {}
  std::optional<Version> version_of(std::string_view key) const noexcept;

 private:
  std::vector<std::pair<std::string, Version>> versions_;
};

struct Limits {  // trivially destructible, so a temporary is safe beside co_await, too
  Duration session_ttl_min{};
  Duration session_ttl_max{};
  std::size_t value_bytes_max = 0;
};

// A set of conditions and changes. If all conditions hold, all changes are made, otherwise none.
//
// Build it in a named variable, because temporary aggregates are unsafe beside co_await (see
// ports/async.hpp).
//
// Each write of a leader must have the condition that the key `leader` still has the version with
// which this leader took the lock. Once another node leads, the write then fails with
// errc::conflict.
class Transaction {
 public:
  struct Requirement {
    std::string key;
    Condition condition;
  };
  struct Change {
    std::string key;
    std::optional<std::string> value;  // absent: the key is deleted
    Binding binding = Binding::permanent;
  };
  Transaction() = default;
  Transaction& require(std::string key, Condition condition) &;
  Transaction& put(std::string key, std::string value, Binding binding = Binding::permanent) &;
  Transaction& erase(std::string key) &;  // no error if the key does not exist

  const std::vector<Requirement>& requirements() const noexcept { return requirements_; }
  const std::vector<Change>& changes() const noexcept { return changes_; }

 private:
  std::vector<Requirement> requirements_;
  std::vector<Change> changes_;
};

// A small, ordered key-value tree rooted at one scope, with sessions, transactions and change
// notification.
//
// Use an instance from one strand only; operations may overlap. Every operation ends at its
// deadline, or when it is cancelled with cancellation_type::terminal. The store stays usable
// afterwards.
//
// errc (core/error.hpp) defines the meaning of each error. A write that might have reached the
// server but got no answer fails with errc::ambiguous. A read that was refused, reset or too slow
// fails with errc::unavailable or errc::timed_out. An adapter must not conclude from the text of a
// server's message that a write was certainly not done.
//
// If libspilo uses a key with Condition::at, it never deletes the key, but writes an empty value.
// The reason is ZooKeeper, where the version of a recreated key starts from the beginning, so that
// an old condition could hold again. The only exception is the leader key. There the era of the
// version (czxid on ZooKeeper) is different for each grant of the lock.
class Store {
 public:
  virtual ~Store() = default;
  virtual Limits limits() const noexcept = 0;

  // Reads everything below the scope. On ZooKeeper this also sets the watches that changed_since()
  // needs.
  virtual Async<Snapshot> read(Freshness freshness, TimePoint deadline) = 0;

  // Makes all changes or none. Binding::session binds the key to our current session in the same
  // step, even if the key existed before.
  //   conflict      a condition did not hold, and nothing was changed
  //   session_lost  a key was to be bound to our session, but we have no session (any more)
  virtual Async<Committed> commit(Transaction transaction, TimePoint deadline) = 0;

  // The first call opens the session, and each later call extends it.
  //   session_lost  the session has ended, and all keys bound to it are gone; the next call opens a
  //                 new session (ZooKeeper may delete the keys a moment after this answer)
  // If `ttl` has changed, the store applies it immediately or opens another session. In the second
  // case, keys stay bound to the old session, which expires by itself. The store may also open
  // another session after a server has shortened the lease.
  // A shorter ttl never shortens a lease that was already granted. The caller might die before it
  // reads the answer, and its guard then still relies on the earlier lease.
  virtual Async<Lease> renew(Duration ttl, TimePoint deadline) = 0;

  // Ends the session and deletes the keys bound to it. Successful if there is no session. After an
  // uncertain error (see is_certain()) the store might still end the session later, so the session
  // is not used again. The next renew() first makes sure that the session has ended, and returns
  // session_lost.
  virtual Async<void> end_session(TimePoint deadline) = 0;

  // Returns when something below the scope might have changed since `seen`, and fails with
  // errc::timed_out at the deadline. The caller then reads again. The call can return without a
  // change, but never misses one.
  virtual Async<Index> changed_since(Index seen, TimePoint deadline) = 0;

  // Optional, for a store whose watch delivers values. Call it when changed_since(seen) has returned
  // `reported`. Returns all writes between the two in their order, without a call to the server.
  // A key that was written several times may have only its last value.
  // Empty: a key was deleted, or the store does not know all changes. The caller must then read.
  virtual std::vector<Entry> reported_writes(Index /*seen*/, Index /*reported*/) { return {}; }
};

}  // namespace spilo::dcs
