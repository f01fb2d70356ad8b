// Reports the decisions of a node: in its log, and in the list that `spiloctl why` shows. Private
// to runtime/.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "leader_change_log.hpp"
#include "supervisor_context.hpp"

namespace spilo {

class NodeLog : SupervisorContext {
 public:
  explicit NodeLog(const SupervisorContext& context) : SupervisorContext(context) {}

  void report(std::string_view event, const ha::Decision& decision);
  // Reports another member that is registered with an address of this node. This happens if a
  // node's configuration file is copied without changing the addresses. Reports each such member
  // only once.
  void tell_shared_addresses();

 private:
  void write_line(const ha::Decision& decision, bool changed);
  bool step_lasts(const ha::Decision& decision, bool changed);

  LeaderChangeLog leader_change_;
  std::optional<TimePoint> step_since_;  // TimePoint::max(): the log has shown the present step
  std::string last_rule_;
  bool rule_has_concluded_ = false;  // `last_rule_` has made a decision that is not a step
  std::string last_summary_;
  std::string last_conclusion_;  // the last Decision::conclusion of `last_rule_`
  TimePoint said_at_{};          // time of the last status line in the log
  bool alerted_ = false;         // the log has shown that conclusion as an error
  std::uint64_t sequence_ = 0;
  NodeName shares_rest_address_;
  NodeName shares_server_address_;
};

}  // namespace spilo
