// The Guard port, and the guard itself: a separate process that ends one simulated server if its
// agent fails. The agent gives the guard a deadline, and moves it regularly. When the deadline has
// passed on the host's boot clock, the guard kills the server. It also kills each server that is
// started later, until the deadline is moved. The guard keeps running while its agent is frozen. If
// the agent has ended, the guard ends too: at once without a deadline, otherwise at the deadline.
#pragma once

#include <functional>
#include <optional>

#include "ports/guard.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {

class SimGuard final : public Guard {
 public:
  // `agent` is the node whose clock and executor are used. With `absent` every call is successful,
  // but the guard never ends a server. Tests use this to show that the checkers notice a missing
  // guard.
  SimGuard(SimWorld& world, NodeId agent, SimServer& server, bool absent = false);
  SimGuard(const SimGuard&) = delete;
  SimGuard& operator=(const SimGuard&) = delete;

  Result<void> ensure() override;
  Result<void> hold_until(TimePoint deadline) override;
  Result<void> hold_no_longer_than(TimePoint limit) override;
  Result<void> stand_down() override;
  void watch_server(int postmaster_pid) override { watches_ = postmaster_pid != 0; }
  void note_listener(int postmaster_pid) override { listener_ = postmaster_pid; }
  bool alive() const noexcept { return alive_; }
  void on_death(std::function<void()> wake) override { wake_ = std::move(wake); }

  // Call this when the agent has ended. The guard keeps running, and keeps its deadline.
  void forget_agent();
  // The guard's process ends. If its agent still runs, the agent knows the deadline and gives it to
  // the next guard.
  void die();
  // The guard's process is stopped, as by SIGSTOP. It continues when the agent moves the deadline.
  void freeze();
  void thaw();
  bool frozen() const noexcept { return frozen_; }
  // Call this before the next agent starts with another data directory. That agent does not find
  // this guard, which stays beside the server of the old directory until its deadline.
  void leave_behind();
  // Between suspend() and wake_up() the guard does nothing, because its host is suspended. The
  // host's clock continues.
  void suspend();
  void wake_up();
  // The guard's deadline on the host's clock; zero if there is none.
  TimePoint deadline() const noexcept override { return deadline_.value_or(TimePoint{}); }
  // The time at which a guard ends the server that runs now. This can be the deadline of a guard
  // that was left behind: see leave_behind().
  TimePoint ends_server_at() const noexcept;
  bool server_lives() const;
  bool broken = false;                                 // no guard can be started
  Duration kill_max = std::chrono::milliseconds(150);  // how long a hard stop takes
  // The guard runs again at most this long after its suspended host has woken up. The time is short
  // because the guard is a realtime process whose timer has already expired.
  Duration wake_up_max = std::chrono::milliseconds(10);
  std::uint64_t fired() const noexcept { return fired_; }

 private:
  void cancel();
  void arm();
  void fire();
  void end_left_behind();
  void end_abandoned_start();

  SimWorld& world_;
  NodeId agent_;
  SimServer& server_;
  bool absent_;
  Rng rng_;
  bool alive_ = false;
  bool orphan_ = true;
  bool frozen_ = false;
  bool suspended_ = false;
  bool watches_ = false;
  std::optional<TimePoint> deadline_;
  std::optional<TimePoint> left_behind_;  // the deadline of a guard that was left behind
  std::optional<SimWorld::WaitId> timer_;
  std::uint64_t fired_ = 0;
  std::function<void()> wake_;
  std::optional<int> listener_;
};

}  // namespace spilo::testing
