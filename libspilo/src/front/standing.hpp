// What an Agent tells its program about the node's last status. Each answer takes the time, so it
// stays right while the agent's thread hangs.
#pragma once

#include <optional>

#include "ha/times.hpp"
#include "role.hpp"

namespace spilo::front {

class Standing {
 public:
  Standing after(const PublicStatus& status, TimePoint now) const {
    Standing next;
    next.role_ = role_after(role_, status, now);
    // A primary that leads on promises has lost its leader key, but still has the latest grant.
    next.token_ = status.token != 0 ? status.token : token_;

    const bool writable = status.holds_lock && status.node && status.node->accepts_writes();
    if (next.role_ != Agent::Role::primary || !writable) return next;

    next.from_ = status.exclusive_from;
    next.until_ = status.exclusive_until;
    if (next.until_ < status.lock_valid_until) {
      const auto read = status.cluster->read_started;
      next.read_due_ = read + ha::times::renewal_period(next.until_ - read);
    }
    return next;
  }

  Agent::Role role() const noexcept { return role_; }
  bool may_write(TimePoint now) const noexcept { return from_ <= now && now < until_; }
  std::uint64_t token(TimePoint now) const noexcept { return now < until_ ? token_ : 0; }
  // When to read the store, if a renewal of the lease does not extend may_write() without a read.
  std::optional<TimePoint> read_due() const noexcept { return read_due_; }

 private:
  Agent::Role role_ = Agent::Role::none;
  std::uint64_t token_ = 0;
  TimePoint from_{};
  TimePoint until_{};
  std::optional<TimePoint> read_due_;
};

}  // namespace spilo::front
