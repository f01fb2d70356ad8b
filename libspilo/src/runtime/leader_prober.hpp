// Probes the leader's machine for the setting silence_timeout (T), and posts each change of the
// result. While that machine answers, it posts the findings of a StallDetector. Private to runtime/.
//
// A probe is a TCP handshake, which the kernel answers even for a busy or frozen process. The REST
// port is probed every T/5. After 2T/5 without an answer, that port and PostgreSQL's are probed every
// T/20. Only the time in which probes were sent counts, so a stall of this agent is no silence.
#pragma once

#include <optional>

#include "model/codec.hpp"
#include "stall_detector.hpp"

namespace spilo {

class LeaderProber : SupervisorContext {
 public:
  explicit LeaderProber(const SupervisorContext& context)
      : SupervisorContext(context), stalls_(context, [this] { post_result(); }) {}

  // Starts, changes or ends the probes. Call this after each step of the machine.
  void update();

 private:
  struct Target {
    std::uint64_t grant = 0;
    NodeName name;
    std::string api_url;
    std::string conn_url;
    Duration timeout{};
    bool operator==(const Target&) const = default;
  };
  // The time without an answer, as far as probes were sent in it.
  struct Gap {
    TimePoint answered_at{};
    Duration length{};
  };

  boost::asio::awaitable<void> run(std::uint64_t round);
  boost::asio::awaitable<void> probe(std::uint64_t round, codec::HostPort at, bool of_agent);
  Duration next_pause() const;
  void note_pause(Duration pause);
  void note_answer(bool of_agent);
  void report(ha::LeaderProbe result);
  void post_result();
  bool is_urgent() const noexcept;
  Duration ttl() const { return ha::timing(machine.identity(), machine.facts()).ttl; }

  std::optional<Target> target_;
  std::uint64_t round_ = 0;  // counts the targets; the calls of an earlier one end by themselves
  ha::LeaderProbe result_ = ha::LeaderProbe::off;
  StallDetector stalls_;
  ha::LeaderProbed posted_;
  Gap machine_gap_;
  Gap agent_gap_;                          // of the REST port alone
  std::optional<TimePoint> steady_since_;  // since when the REST port answers without a gap of T
};

}  // namespace spilo
