// Keeps the requests of one read session back until its server has each commit that was acknowledged
// before they arrived, and chooses the session's next server. freshness.hpp has the decisions.
#pragma once

#include "proxy/arrival.hpp"

namespace router::proxy {

class FreshRead {
 public:
  // All arguments outlive this object. `backend` is the session's present one.
  FreshRead(Hub& hub,
            Task& owner,
            const Client& client,
            const Backend& backend,
            const Conversation& conversation)
      : hub_(hub), owner_(owner), client_(client), backend_(backend), conversation_(conversation) {}

  // The session has a new backend.
  void join();
  // Changes the plan's order if the session must leave a late replica, or must not return to one.
  Order amend(Order order);
  // `piece` lies in the client's buffer. After false, the owner gets a call when the wait may be over.
  // These two functions throw an Obstacle at the limit of the wait.
  bool admits(const Piece& piece);
  // The same for the open requests, which the session is about to send again to `next`.
  bool admits_repetition(const Backend& next);
  // True if admits() has kept the client's next request back.
  bool holds_request() const { return ticket_ && client_.framer.offset() < ticket_->end; }
  const Endpoints& servers_for_login() const;

 private:
  // The bytes that the client had sent at a certain time.
  struct Ticket {
    Time began;
    std::uint64_t end;  // as Framer::offset()
  };

  Duration staleness() const;
  bool needs_timely() const { return !is_dump_ && (is_detoured_ || staleness() == Duration(0)); }
  bool is_fresh(const std::shared_ptr<Positions::Station>& station, Time joined);
  void follow_detour(Time now);
  bool begins_to_leave(Time now);

  Hub& hub_;
  Task& owner_;
  const Client& client_;
  const Backend& backend_;
  const Conversation& conversation_;
  const bool is_dump_ = is_dump(client_.identity.startup);

  std::shared_ptr<Positions::Station> station_;
  Time joined_{};
  std::uint64_t cleared_ = 0;  // a message that begins before this offset may pass
  std::optional<Ticket> ticket_;
  std::optional<Time> since_;  // as in Read, for all requests so far; none: any server will do
  std::optional<Positions::Wait> wait_;
  std::string next_key_;  // the cancel key of the backend that admits_repetition() has examined
  bool is_next_fresh_ = false;
  bool is_detoured_ = false;  // the session allows a staleness, but its replica has exceeded it
  Time leaves_until_{}, next_move_{};
};

}  // namespace router::proxy
