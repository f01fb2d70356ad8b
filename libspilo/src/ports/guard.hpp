// The guard port: a process that ends PostgreSQL at a deadline, also if the agent hangs or has
// died.
#pragma once

#include <functional>

#include "spilo/core/error.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

class Guard {
 public:
  virtual ~Guard() = default;
  // Makes sure that a guard process watches this data directory. If the guard of an earlier agent
  // still runs, it is used again and keeps its deadline. Called before the server becomes writable,
  // and again after the guard has died. Takes milliseconds at most.
  virtual Result<void> ensure() = 0;
  // The guard ends PostgreSQL at `deadline` (boot-time clock), unless another call moves the
  // deadline first. Never blocks.
  virtual Result<void> hold_until(TimePoint deadline) = 0;
  // Moves the deadline to `limit` if the deadline is later than `limit`. An earlier deadline stays,
  // even if it has passed.
  virtual Result<void> hold_no_longer_than(TimePoint limit) = 0;
  // Removes the deadline. Called when the server is no longer writable, or when the cluster is
  // paused: during a pause the server keeps running even if the lease expires.
  virtual Result<void> stand_down() = 0;
  // Tells the guard which server to end at the deadline. The guard ends this server even if its
  // data directory has been moved or replaced. 0: no server. The value is 0 during a pause, because
  // the guard must not end a server then.
  virtual void watch_server(int /*postmaster_pid*/) {}
  // The current deadline, even if the guard has died since. Zero: there is no deadline, or it is
  // unknown.
  virtual TimePoint deadline() const noexcept { return {}; }
  // Registers the function to call when the guard process has died.
  virtual void on_death(std::function<void()> wake) = 0;
  // Tells the guard which postmaster has opened its port. 0: none. If the agent ends while the
  // guard has a deadline, the guard kills any other server at once. The standbys revoke the lock
  // of a leader whose two ports refuse them, so that server could open beside the next primary.
  virtual void note_listener(int /*postmaster_pid*/) {}
};

// For `guard: off`: does nothing and always succeeds.
class NoGuard final : public Guard {
 public:
  Result<void> ensure() override { return {}; }
  Result<void> hold_until(TimePoint) override { return {}; }
  Result<void> hold_no_longer_than(TimePoint) override { return {}; }
  Result<void> stand_down() override { return {}; }
  void on_death(std::function<void()>) override {}
};

// /dev/watchdog, a device that resets the machine if the agent stops writing to it. It is used in
// addition to the guard, and also helps if the whole machine has frozen.
class Watchdog {
 public:
  virtual ~Watchdog() = default;
  // Called before a promotion and after each renewal of the lease, so that the device does not
  // reset the machine. Fails if the device is required and can't be used.
  virtual Result<void> activate(Duration ttl, Duration loop_wait) = 0;
  virtual void disable() = 0;
  // For a lease of length `ttl`: how long before the end of the lease an active device resets the
  // machine. Zero: no device can be used.
  virtual Duration margin(Duration /*ttl*/, Duration /*loop_wait*/) const noexcept { return {}; }
  virtual bool required() const noexcept = 0;  // `mode: required`: no promotion without the device
};

class NoWatchdog final : public Watchdog {
 public:
  Result<void> activate(Duration, Duration) override { return {}; }
  void disable() override {}
  bool required() const noexcept override { return false; }
};

}  // namespace spilo
