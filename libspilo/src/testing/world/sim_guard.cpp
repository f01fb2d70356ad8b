#include "testing/world/sim_guard.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>

namespace spilo::testing {
namespace {
constexpr Duration look_again = std::chrono::milliseconds(100);
}

SimGuard::SimGuard(SimWorld& world, NodeId agent, SimServer& server, bool absent)
    : world_(world),
      agent_(agent),
      server_(server),
      absent_(absent),
      rng_(world.rng().fork("guard")) {}

Result<void> SimGuard::ensure() {
  orphan_ = false;
  if (alive_) return {};
  if (broken) return Error(errc::command_failed, "simulated guard: it does not start");
  alive_ = true;
  // The new guard takes over the deadline of the previous one.
  if (deadline_) arm();
  return {};
}

Result<void> SimGuard::hold_until(TimePoint deadline) {
  if (!alive_) {
    deadline_ = deadline;  // for the next guard
    return Error(errc::command_failed, "simulated guard: it is dead");
  }
  cancel();
  deadline_ = deadline;
  frozen_ = false;
  arm();
  return {};
}

Result<void> SimGuard::hold_no_longer_than(TimePoint limit) {
  return !deadline_ || *deadline_ > limit ? hold_until(limit) : Result<void>();
}

bool SimGuard::server_lives() const {
  return !server_.down();
}

void SimGuard::arm() {
  if (absent_ || suspended_ || frozen_) return;
  end_abandoned_start();
  // Killing the server takes up to `kill_max`, counted from the deadline.
  const auto due = std::max(world_.now(), world_.clock(agent_).to_world(*deadline_));
  timer_ = world_.at(due + rng_.between(Duration(0), kill_max), [this] {
    timer_.reset();
    fire();
  });
}

void SimGuard::fire() {
  if (!server_.down()) {
    ++fired_;
    server_.fence("by its guard, at the deadline");
  }
  if (orphan_) {
    alive_ = false;
    deadline_.reset();
    return;
  }
  timer_ = world_.after(look_again, [this] {
    timer_.reset();
    fire();
  });
}

Result<void> SimGuard::stand_down() {
  // If the directory of the running server was moved away, the agent can't find the server to end
  // it. The guard would not end the server later either, because it has no deadline any more. So
  // the guard ends the server now.
  if (alive_ && watches_ && !absent_ && server_.out_of_sight())
    server_.fence("its directory was moved away");
  cancel();
  deadline_.reset();
  return {};
}

void SimGuard::forget_agent() {
  wake_ = {};
  orphan_ = true;
  if (!alive_) {
    // Both the agent and the guard have ended, so no process knows the deadline any more.
    deadline_.reset();
  } else if (!deadline_) {
    alive_ = frozen_ = false;
  }
  end_abandoned_start();
}

// See Guard::note_listener().
void SimGuard::end_abandoned_start() {
  const auto is_due = [this] {
    const bool acts = alive_ && !absent_ && !frozen_ && !suspended_;
    const bool unseen = listener_ && *listener_ != server_.pid() && !server_.down();
    return acts && orphan_ && deadline_ && unseen;
  };
  if (!is_due()) return;

  world_.after(wake_up_max, [this, is_due] {
    if (is_due()) server_.fence("by its guard, because the agent has ended during the start");
  });
}

void SimGuard::die() {
  if (!alive_) return;
  alive_ = frozen_ = false;
  cancel();
  if (orphan_) deadline_.reset();
  world_.trace(server_.name(), "its guard dies");
  if (wake_) boost::asio::post(world_.executor(agent_), wake_);
}

void SimGuard::freeze() {
  if (!alive_) return;
  frozen_ = true;
  cancel();
}

void SimGuard::thaw() {
  if (!frozen_) return;
  frozen_ = false;
  cancel();
  if (deadline_) arm();
}

void SimGuard::leave_behind() {
  cancel();
  const bool works = alive_ && !frozen_ && !absent_;
  left_behind_ = works ? deadline_ : std::nullopt;
  alive_ = frozen_ = watches_ = false;
  deadline_.reset();
  end_left_behind();
}

void SimGuard::end_left_behind() {
  if (!left_behind_) return;
  const auto due = std::max(world_.now(), world_.clock(agent_).to_world(*left_behind_));
  world_.at(due + rng_.between(Duration(0), kill_max), [this] {
    if (suspended_ || !left_behind_ || world_.clock(agent_).now() < *left_behind_) return;
    left_behind_.reset();
    if (!server_.out_of_sight()) return;
    ++fired_;
    server_.fence("by the guard of its directory, at the deadline");
  });
}

TimePoint SimGuard::ends_server_at() const noexcept {
  return server_.out_of_sight() && left_behind_ ? *left_behind_ : deadline();
}

void SimGuard::suspend() {
  suspended_ = true;
  cancel();
}

void SimGuard::wake_up() {
  suspended_ = false;
  cancel();
  end_left_behind();
  if (!alive_ || !deadline_ || absent_) return;
  timer_ = world_.after(rng_.between(Duration(0), wake_up_max), [this] {
    timer_.reset();
    arm();
  });
}

void SimGuard::cancel() {
  if (timer_) world_.cancel(*timer_);
  timer_.reset();
}

}  // namespace spilo::testing
