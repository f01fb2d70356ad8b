// Decides on this client's clock when the session of any client may be ended. No I/O.
//
// A holder's lease ends one ttl after it sent a renewal. An observer sees that renewal later, and
// then waits for more than the ttl. Its write fails if another renewal has arrived meanwhile. So
// only the rates of the clocks matter.
#pragma once

#include <map>
#include <string>

#include "state.hpp"

namespace spilo::kubernetes {

class Expiry {
 public:
  // Notes the renewals in the newest state that this client knows.
  void observe(const State& state, TimePoint now);
  // After half a ttl without the server, a session's time starts again: its holder may have been
  // unable to renew it, too.
  void answered(TimePoint asked, TimePoint now);
  void unanswered() noexcept { failed_ = true; }

  // Ends the expired sessions in `draft`, except `spared`.
  void end_expired(State& draft, const std::string& spared, TimePoint now) const;
  TimePoint next(TimePoint after = TimePoint::min()) const;  // when the next session expires

 private:
  struct Seen {
    State::Session session;
    TimePoint since;
    TimePoint expires() const;
  };
  std::map<std::string, Seen> seen_;
  TimePoint answered_at_{};
  bool failed_ = false;
};

}  // namespace spilo::kubernetes
