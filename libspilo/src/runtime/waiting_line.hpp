// The order in which the participants of an election try to take the lock. No I/O.
//
// Each waiter binds a key of its own to its session, and the keys' eras give the order. A place grants
// no right: only the condition on the lock's key keeps two holders apart.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "spilo/ports/dcs.hpp"

namespace spilo {

// The pointers refer to a snapshot. A participant without a key stands behind all others.
struct PlaceInLine {
  std::size_t ahead = 0;
  const dcs::Entry* own = nullptr;
  const dcs::Entry* first = nullptr;  // null if no waiter is ahead, like `predecessor`
  const dcs::Entry* predecessor = nullptr;
};

class WaitingLine {
 public:
  // The first waiter has this time to take a free lock. Then it counts as dead or frozen.
  static constexpr Duration grace = std::chrono::seconds(3);
  // In a store that can only watch the whole scope, this many waiters do so. The others poll.
  static constexpr std::size_t watchers = 3;

  explicit WaitingLine(const std::string& lock) : prefix_(lock + "-next") {}

  // The name of a session can have characters that a key must not have.
  std::string key_of(const SessionId& session) const {
    return prefix_ + "-" + std::to_string(std::hash<std::string>{}(session.str()));
  }

  PlaceInLine place_of(const SessionId& session, const dcs::Snapshot& snapshot) const {
    std::vector<const dcs::Entry*> line;
    for (const auto& entry : snapshot.under(prefix_))
      if (is_place(entry.key)) line.push_back(&entry);
    std::ranges::sort(line, {}, [](auto* one) { return std::tie(one->version.era, one->key); });

    PlaceInLine out;
    out.own = snapshot.find(key_of(session));
    out.ahead = static_cast<std::size_t>(std::ranges::find(line, out.own) - line.begin());
    if (out.ahead == 0) return out;
    out.first = line.front();
    out.predecessor = line[out.ahead - 1];
    return out;
  }

  // Call this after each read, which began at `asked`. `due` is the first waiter, if the lock is free
  // and that waiter is another participant. True if this waiter has let its grace pass.
  bool has_missed_turn(const dcs::Entry* due, TimePoint asked, TimePoint now) {
    if (due == nullptr) {
      due_.reset();
      return false;
    }
    if (due_ != *due) {
      due_ = *due;
      due_since_ = now;
    }
    return asked >= due_since_ + grace;
  }

  // The pause of a waiter that polls. It shrinks as the turn comes nearer, and grows while the line
  // stands still. It always ends within the grace.
  Duration next_pause(std::size_t ahead) {
    const Duration by_place = static_cast<int>(ahead) * std::chrono::milliseconds(50);
    pause_ = std::min(ahead == last_ahead_ ? 2 * pause_ : by_place, grace * 2 / 3);
    last_ahead_ = ahead;
    return pause_;
  }

 private:
  // One waiter of 0.5.0 binds the bare prefix. Other keys with this prefix belong to the application.
  bool is_place(std::string_view key) const {
    const auto rest = key.substr(prefix_.size());
    return rest.empty() || (rest.size() > 1 && rest.front() == '-' &&
                            rest.find_first_not_of("0123456789", 1) == rest.npos);
  }

  std::string prefix_;
  std::optional<dcs::Entry> due_;
  TimePoint due_since_{};
  std::size_t last_ahead_ = 0;
  Duration pause_{};
};

}  // namespace spilo
