// Measures how long the replay of a standby has stood still for a certain reason.
#pragma once

#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"

namespace spilo::pg {

class Standstill {
 public:
  // `present`: the reason exists now. Returns for how long it has existed without any progress of
  // the replay. An observation can miss the reason, for example while restore_command runs or the
  // WAL receiver connects once more. So the time goes on after that.
  Duration lasts(bool present, Lsn replayed, TimePoint now) noexcept {
    // While the reason exists, this function is called at least every half minute. So if it has
    // last existed more than two minutes ago, it had ceased in between.
    constexpr Duration between_checks = std::chrono::minutes(2);
    if (!present) return {};
    if (replayed != at_ || now >= seen_ + between_checks) since_ = now;
    at_ = replayed;
    seen_ = now;
    return now - since_;
  }

 private:
  Lsn at_{};
  TimePoint since_{};
  TimePoint seen_{};
};

}  // namespace spilo::pg
