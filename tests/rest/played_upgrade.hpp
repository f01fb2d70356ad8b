// Lets a test play the agents' part in an upgrade from PostgreSQL 15.
#pragma once

#include <string>

#include "runtime/upgrade_keys.hpp"

namespace spilo::test {

// The key of a member that can take part.
inline std::string upgradable_member(bool leads) {
  return std::string(R"({"level":2,"state":"running",)") +
         (leads ? R"("role":"primary"})" : R"("role":"replica","replication_state":"streaming"})");
}

inline constexpr const char* kept_member_key = R"({"state":"kept","role":"replica","left":true})";

// Enters `next` with the facts that the leader records. Each phase takes a second.
inline upgrade::Change entering(upgrade::Phase next) {
  return [next](upgrade::Record& record, const ClusterView& view) {
    record.from = 15;
    if (next == upgrade::Phase::convert) {
      record.grant = view.term.number;
      record.old_id = SystemId(view.initialize.value_or(""));
      record.old_checkpoint = {TimelineId{2}, Lsn{5000}};
    }
    if (next == upgrade::Phase::link) {
      record.new_id = SystemId("777");
      record.new_checkpoint = {TimelineId{3}, Lsn{9000}};
      record.secret = "the-secret";
    }
    const auto began = record.steps.back().began + std::chrono::seconds(1);
    upgrade::enter(record, next);
    record.steps.back().began = began;
    return Result<void>();
  };
}

inline upgrade::Phase phase_after(upgrade::Phase phase) {
  return static_cast<upgrade::Phase>(static_cast<int>(phase) + 1);
}

}  // namespace spilo::test
