// Asks the routers to hold new transactions before a planned stop of the server, so that their clients
// wait instead of failing. README.md in this folder has the protocol.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ha/task.hpp"
#include "model/hold_times.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

// The two steps are independent. The destruction of this object ends the hold that drain() has begun.
//
// On a primary, both steps end before the lease does. They fail only with `cancelled`, and the server must
// then keep running: the task was cancelled, or HoldMode::no_terminate has called the stop off.
class Hold {
 public:
  struct Server : Context {
    const TimePoint& may_write_until;
    std::function<void(std::string)> announce;  // gets each step; can be empty
  };

  Hold(const Server& server, ha::HoldMode mode, bool primary)
      : server_(server), mode_(mode), primary_(primary) {}

  // Does the work that shortens the drain while all clients still work. Names the long transactions,
  // and gives them time to end. Lets the routers check their sessions, and log in for them on
  // the `candidates` of a handover.
  Async<void> prepare(std::optional<PostmasterFile> postmaster,
                      std::vector<std::string> candidates);
  // Begins the hold, and waits until no router has an open transaction.
  Async<void> drain(PostmasterFile postmaster);
  // After drain(): the sessions that the routers will close. Empty: none.
  const std::string& closed_sessions() const noexcept { return closed_sessions_; }

 private:
  Async<void> await_long_transactions(bool waits);
  Async<bool> await_spares(TimePoint end);
  Async<bool> routers_work();
  Async<std::string> long_transactions();
  Async<std::string> stuck_sessions();
  Async<int> serving_routers();
  Async<void> notify_routers(PostmasterFile postmaster);
  Async<void> await_routers();
  Duration longest_drain() const;
  Async<void> stop_despite(std::string obstacle);

  Duration configured(const HoldTime& time) const;
  TimePoint lease_end() const;
  TimePoint within_lease(TimePoint wanted) const;
  TimePoint answer_deadline() const;
  void say(std::string sentence, LogLevel level = LogLevel::info) const;

  const Server& server_;
  const ha::HoldMode mode_;
  const bool primary_;
  std::unique_ptr<Connection> holder_;  // the session that has the lock HOLD
  std::string closed_sessions_;
};

}  // namespace spilo::pg
