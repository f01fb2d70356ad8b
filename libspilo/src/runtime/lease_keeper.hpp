// Keeps a session with the store alive. The renewals never wait for SQL, a disk or a child process.
#pragma once

#include <functional>

#include "runtime/signal.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo {

// Renews the session every third of the ttl, counted from the moment when the previous renewal was
// sent. If the store grants a shorter lease, renewals are more frequent. After a failure the next
// attempt follows after ttl/20 (100 ms to 1 s). Supervisor and Election both use this class. Use it
// from one strand only.
class LeaseKeeper {
 public:
  struct Listener {
    // A renewal was successful. No other session can own our lock before Lease::valid_until.
    std::function<void(dcs::Lease)> renewed;
    // A renewal got no definite answer. The lease from the previous renewal is still valid until
    // its end.
    std::function<void(Error)> failed;
    // The session has ended, and all keys bound to it are gone. The next renewal opens a new
    // session.
    std::function<void(Error)> lost;
  };
  LeaseKeeper(boost::asio::any_io_executor executor,
              dcs::Store& store,
              Clock& clock,
              Duration ttl,
              Listener listener)
      : store_(store),
        clock_(clock),
        ttl_(ttl),
        listener_(std::move(listener)),
        wake_(std::move(executor)) {}
  ~LeaseKeeper() { wake_.abandon(); }

  // Renews the session until it is cancelled with cancellation_type::terminal. Does not end the
  // session. The keeper must outlive run().
  boost::asio::awaitable<void> run();
  // The new ttl applies from the next renewal on. A shorter ttl makes that renewal due earlier.
  void set_ttl(Duration ttl);
  // A watchdog device resets the machine this long before the end of the lease. Renewals are then
  // sent earlier, so that they are successful before the reset.
  void set_margin(Duration margin) noexcept { margin_ = margin; }
  // Tells the keeper whether the lock, or another key that must not be lost, depends on the
  // session. The default is true. With false the session is renewed only every half of the ttl,
  // which still leaves time for a second attempt. After a change back to true, the next renewal is
  // sent a third of the ttl after the previous one, or immediately if that time has passed.
  void set_needed(bool needed);
  // With true, a successful renewal is not followed by another one, so the session can expire. A
  // failed renewal is repeated after three ttls, because some stores refuse reads until a renewal succeeds.
  void set_suspended(bool suspended);
  // Sends a renewal immediately. Call this if the store has answered another request with
  // errc::session_lost.
  void ask_now();

 private:
  boost::asio::awaitable<bool> wait_until_due(TimePoint sent, Duration granted);

  dcs::Store& store_;
  Clock& clock_;
  Duration ttl_;
  Duration margin_{};
  Listener listener_;
  Signal wake_;
  bool needed_ = true;
  bool suspended_ = false;
  bool asked_ = false;
};

}  // namespace spilo
