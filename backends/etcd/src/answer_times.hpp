// Decides when a call to etcd is overdue. No I/O. Private to the adapter and its tests.
#pragma once

#include <algorithm>
#include <chrono>

#include "spilo/core/time.hpp"

namespace spilo::etcd {

class AnswerTimes {
 public:
  // A call is overdue after three usual answer times. So a slow or distant store gets no repeats.
  Duration patience() const noexcept {
    return std::max<Duration>({std::chrono::milliseconds(100), least_, 3 * usual_});
  }
  void wait_at_least(Duration patience) noexcept { least_ = patience; }
  // How long a repeat stays open. This limits the number of connections.
  Duration repeat_lifetime() const noexcept { return 20 * patience(); }
  // A member is silent if it answers no read for so long, while another member does.
  Duration silence() const noexcept { return 4 * patience(); }

  // Only an answer that needs etcd's leader ends an outage.
  void answered(Duration after, bool linearizable) noexcept {
    // A single stall must not delay the repeats of the next calls.
    usual_ += (std::min(after, patience()) - usual_) / 4;
    if (linearizable) outage_since_ = TimePoint::max();
  }

  // Call this when a call that began at `began` is overdue. Returns the pause until its next repeat.
  // The pause grows during an outage, so that the repeats don't keep a slow etcd overloaded.
  Duration overdue(TimePoint began, TimePoint now) noexcept {
    outage_since_ = std::min(outage_since_, began);
    const auto grown = std::min<Duration>((now - outage_since_) / 8, std::chrono::seconds(1));
    return std::max(patience(), grown);
  }

 private:
  Duration usual_{};
  Duration least_{};
  TimePoint outage_since_ = TimePoint::max();
};

}  // namespace spilo::etcd
