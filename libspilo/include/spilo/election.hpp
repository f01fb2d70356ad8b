/// \file
/// Leader election for any program, without PostgreSQL. Link `spilo::election` and a
/// store, such as `spilo::sqlite`.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>

#include "spilo/expected.hpp"
#include "spilo/guard/place.hpp"

namespace spilo {

/// One participant of an election. At most one participant holds the lock at a time, whatever
/// happens to processes, the network or the store, as long as clocks run at nearly the same rate.
///
/// Waiters get the lock in their order of arrival. hold() tells your work when it must end.
///
/// A process can be frozen just after it has checked the lock. So also send the token to the service
/// that you change. The token grows with each grant of the lock, so the service can refuse an older one.
///
/// **Threads.** The election runs on a thread of its own, which receives none of your signals. Any
/// thread can call any function at any time, also the callback. Only a move or the destruction must
/// not overlap with the begin of a call on another thread of yours. After a move, the old object
/// answers with Code::cancelled and zero.
///
/// Only the callback runs with your signal mask: that of the thread that has called start(). A
/// process that the callback starts inherits it. If you use `sigwait()`, block the signals first.
class LeaderElection {
 public:
  /// Each grant of the lock has `acquired` once, `at_risk` any number of times, and `lost` once.
  enum class Event {
    acquired,  ///< This participant has got the lock.
    at_risk,   ///< The lease was not renewed in time, and only a third of it is left.
    lost,      ///< The lease has expired, or this participant has given the lock up.
  };

  /// Is called for each event with the token of its grant, in order, on a thread that does nothing
  /// else. A slow callback delays only later callbacks, so the event can be old: token() is not.
  /// The callback can destroy the election. An exception from it ends the process.
  using OnEvent = std::function<void(Event event, std::uint64_t token)>;

  /// Gets the name of the participant that holds the lock. Empty: no holder is known.
  using OnLeader = std::function<void(const std::string& leader)>;

  /// The right to work under the lock.
  struct Hold {
    std::uint64_t token = 0;  ///< The token of the grant.
    /// Is stopped when the lock is given up or lost, or when only a third of the lease is left. That
    /// depends neither on the store nor on your other callbacks. A std::stop_callback must not block.
    std::stop_token ended;
  };

  /// Prepares the election. It contacts no server yet.
  /// \param store A URL, such as `sqlite:///var/lib/app.db` or `etcd3://10.0.0.1:2379`. For TLS and
  ///   passwords, the path of a YAML file with the store's section, as a node has it.
  /// \param election The name that all participants share.
  /// \param self The name of this participant. No other participant may have it.
  /// \param ttl The length of the lease: the lock of a dead holder is free after this time.
  /// \return Code::unsupported if the program has not linked this store.
  static Expected<LeaderElection> open(const std::string& store,
                                       const std::string& election,
                                       const std::string& self,
                                       std::chrono::milliseconds ttl = std::chrono::seconds(10));

  /// @{
  /// Moves the election, which goes on. The assignment first destroys the election that it replaces.
  LeaderElection(LeaderElection&& other) noexcept;
  LeaderElection& operator=(LeaderElection&& other) noexcept;
  /// @}

  /// Does what stop() does, with a limit of two seconds, but begins no further callback. It waits for
  /// a callback that runs on another thread, so do not hold a mutex that the callback needs.
  ~LeaderElection();

  /// Reports the holder when the store first answers, and after each change, in order with the
  /// events and on their thread. While the store is unavailable, another participant's name can be
  /// outdated. Call it before start(), else Code::conflict.
  Expected<void> on_leader(OnLeader callback);

  /// Takes part from now on, also while the store is away and after a loss of the lock. It does not
  /// wait. Code::conflict: the election was started or stopped before.
  Expected<void> start(OnEvent on_event = {});

  /// Waits until this participant holds the lock, and returns the token. With Code::timed_out the
  /// message names the holder or the store's problem. Code::cancelled: the election was stopped.
  Expected<std::uint64_t> wait_for_lock(TimeLimit limit) const;

  /// Like wait_for_lock(), but also waits while the lease is at risk. The lock can outlast a hold:
  /// if the store answers again in time, the next call gives a new hold with the same token.
  Expected<Hold> hold(TimeLimit limit) const;

  /// The token if this participant holds the lock at this moment, else 0. It does not wait, and
  /// reads the clock: so it becomes 0 at the end of the lease even if the election's thread hangs.
  std::uint64_t token() const;

  /// No other participant can get the lock within this time, unless this one gives it up. Zero
  /// without the lock. It does not wait.
  std::chrono::milliseconds time_left() const;

  /// Asks the store for the name of the holder. Empty: the lock is free. It needs no start().
  Expected<std::string> leader(TimeLimit limit) const;

  /// Gives the lock up, and leaves it to the others for one ttl. Successful without the lock, too.
  /// After a failure the others may have to wait until the store answers.
  Expected<void> resign(TimeLimit limit);

  /// Gives the lock up and leaves the election for good. Outside of callbacks it also waits for the
  /// last callback. After a failure the lock is free when its lease expires.
  Expected<void> stop(TimeLimit limit);

  /// Ends the running and all later calls of this object that have a time limit. Such a call gives
  /// Code::cancelled if it has changed nothing, and Code::ambiguous if its change goes on. The election
  /// keeps running: stop it through a clone, or destroy it. This function does not wait, and is safe
  /// in any thread and in a signal handler.
  void cancel() const noexcept;

  /// A further handle of the same election, which is not cancelled and has its own cancel(). Make a
  /// call on a clone to cancel that call alone. Only the destruction of the original ends the
  /// election; a clone can outlive it.
  [[nodiscard]] LeaderElection clone() const;

 private:
  struct Impl;
  struct Handle;
  explicit LeaderElection(std::shared_ptr<Impl> impl);
  std::shared_ptr<Impl> impl_;
  std::shared_ptr<Handle> handle_;
};

}  // namespace spilo
