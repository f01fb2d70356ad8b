#include "proxy/passage.hpp"

#include <algorithm>

namespace router::proxy {
namespace {

// A client that is silent for this time in a transaction may be working on another connection.
constexpr Duration shortest_pause{50};
// If no stalled transaction ends for this time, the wrong requests are held.
constexpr Duration standstill{200};

// The time in which requests can pass. A request that passes last still has the whole drain time.
struct Window {
  explicit Window(const Leeway& leeway) {
    const auto length = std::clamp(leeway.longest - leeway.drain, Duration(0), 3 * leeway.drain);
    opens = leeway.began + length / 3;
    second_round = leeway.began + length * 2 / 3;
    closes = leeway.began + length;
  }
  Time opens, second_round, closes;
};

bool has_ended(Hub& hub, const Upstream& server) {
  return server.hold == 0 || server.leeway.settled || hub.reached(Window(server.leeway).closes);
}

}  // namespace

void Passage::follow(Hub& hub, State state) {
  if (state == state_) return;
  const auto now = clock_now();
  if (state_ == State::idle) {
    began_ = now;
    has_paused_ = false;
    follows_stall_.reset();
  }
  has_paused_ |= state_ == State::awaits_client && now - changed_ >= shortest_pause;
  state_ = state;
  changed_ = now;

  if (state != State::idle || !has_paused_) return;
  auto& ends = hub.stall_ends;
  ends = {now < ends.last + standstill ? ends.unclaimed + 1 : 1, now};
}

bool Passage::admits(Hub& hub, const Upstream& server, int process) {
  if (state_ != State::idle || has_ended(hub, server)) return false;
  const auto& leeway = server.leeway;
  // After a later transaction, the session may no longer have the lock.
  if (leeway.blockers.contains(process) && changed_ < leeway.blockers_read) return true;
  auto& ends = hub.stall_ends;
  if (!follows_stall_) follows_stall_ = ends.unclaimed > 0 && ends.unclaimed-- > 0;
  if (!leeway.stalled) return false;

  // The next transaction of a stalled client would stall again. It is probably the very next request.
  if (*follows_stall_ && !hub.reached(ends.last + standstill)) return false;
  // A tool sends it on the same connection. But a pool can give that connection to a stalled client.
  const Window window(leeway);
  const bool was_stalled = changed_ >= window.opens && (began_ < window.opens || has_paused_);
  return !was_stalled || hub.reached(window.second_round);
}

void Passage::report(Hub& hub, const Upstream& server, Progress::Drain& drain) const {
  if (state_ == State::idle) {
    drain.works = true;  // the rest is the router's own work
    return;
  }

  // The agent has given a long transaction its time before the hold.
  const auto& leeway = server.leeway;
  if (leeway.longest == Duration(0) || began_ < leeway.began - leeway.drain) return;
  const bool ended = has_ended(hub, server);
  drain.busy = true;
  drain.works |= !ended || !hub.reached(began_ + leeway.drain);

  const Window window(leeway);
  if (ended || !hub.reached(window.opens)) return;
  drain.stalled |= began_ < window.opens || has_paused_ ||
                   (state_ == State::awaits_client && hub.reached(changed_ + shortest_pause));
}

bool admits_logins(Hub& hub, const Upstream& server) {
  return server.leeway.stalled && !has_ended(hub, server);
}

}  // namespace router::proxy
