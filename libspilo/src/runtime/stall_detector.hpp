// Finds out whether the leader's server or its disk hangs, while its machine answers. Private to
// runtime/.
//
// A replica asks that server once a second for how long a write of its WAL has made no progress. The
// leader is suspected after 1 s of such a wait, or without an answer. It is stalled after 3 s, if
// this node's own disk has worked meanwhile.
#pragma once

#include <functional>
#include <optional>

#include "supervisor_context.hpp"

namespace spilo {

class StallDetector : SupervisorContext {
 public:
  // `changed` is called for each new finding.
  StallDetector(const SupervisorContext& context, std::function<void()> changed)
      : SupervisorContext(context), changed_(std::move(changed)) {}

  // Starts, changes or ends the questions. A missing answer counts only while the probes of the
  // leader's machine are armed.
  void update(bool is_armed);
  // Its result is `off`, `suspected` or `silent`.
  const ha::LeaderProbed& finding() const noexcept { return finding_; }

 private:
  struct Target {
    std::uint64_t grant = 0;
    NodeName name;
    std::string conn_url;
    Duration silence_timeout{};
    bool operator==(const Target&) const = default;
  };

  boost::asio::awaitable<void> run(std::uint64_t round);
  boost::asio::awaitable<void> watch_own_disk(std::uint64_t round);
  void note_wait(ha::LeaderFault fault, Duration length);

  std::function<void()> changed_;
  std::optional<Target> target_;
  std::uint64_t round_ = 0;  // counts the targets; the calls of an earlier one end by themselves
  bool is_armed_ = false;
  ha::LeaderProbed finding_;
  Duration unanswered_{};  // as far as questions were open
  bool watches_own_disk_ = false;
  TimePoint own_disk_works_since_ = TimePoint::max();
  TimePoint rests_until_{};
};

}  // namespace spilo
