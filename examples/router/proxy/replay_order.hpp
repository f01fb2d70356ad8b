// Lets the replays after a crash run before the new work, which could change their rows. Replays with
// row locks run one after the other, so that each gets the rows of a job queue that it had before.
#pragma once

#include <algorithm>
#include <set>

#include "system.hpp"

namespace router::proxy {

class ReplayOrder {
 public:
  // Stands for a transaction that awaits its verdict or its replay.
  class Ticket {
   public:
    // `locked`: when the transaction got its first row lock, if it has one.
    Ticket(ReplayOrder& order, Time locked) : order_(order), rank_(order.ranks_.insert(locked)) {
      order.ends_ = Time::max();
    }
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;
    ~Ticket() { order_.ranks_.erase(rank_); }
    bool may_begin() const { return *rank_ == Time::max() || rank_ == order_.ranks_.begin(); }

   private:
    ReplayOrder& order_;
    std::multiset<Time>::iterator rank_;
  };

  // The new primary has answered a replay's restore. Until then it would answer no new work either.
  void note_answer(Time now) { ends_ = std::min(ends_, now + longest_wait); }
  void note_new_work(Time now) { ends_ = std::min(ends_, now + longest_wait_for_answer); }
  // From this time on, no session waits for a replay.
  Time ends() const { return ranks_.empty() ? Time() : ends_; }

 private:
  static constexpr Duration longest_wait{100}, longest_wait_for_answer{500};

  std::multiset<Time> ranks_;
  Time ends_{};
};

}  // namespace router::proxy
