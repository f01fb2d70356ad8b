// Tells when a backup was last restored as a test. Each node keeps its record in a file beside
// `postgresql.backup_status`, and its agent publishes the record with the report about backups.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "model/cluster_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

inline constexpr const char* verification_key = "verification";
inline constexpr const char* verification_suffix = ".verification";

// All times are in seconds since 1970.
struct Verification {
  std::optional<std::int64_t> last;       // the last success that this node knows of
  std::optional<std::int64_t> failed;     // this node's last failure
  std::string problem;                    // of that failure
  std::optional<std::int64_t> scheduled;  // since when this node follows a schedule
  bool running = false;

  bool operator==(const Verification&) const = default;

  static Verification from(const json::Value* record) {
    if (record == nullptr) return {};
    return {record->get_int("last"),
            record->get_int("failed"),
            record->get_string("problem"),
            record->get_int("scheduled"),
            record->get_bool("running")};
  }
  static Verification of(const Member& member) {
    return from(member.backup.find(verification_key));
  }

  json::Value document() const {
    auto out = json::Value::object();
    if (last) out.set("last", *last);
    if (failed) out.set("failed", *failed).set("problem", problem);
    if (scheduled) out.set("scheduled", *scheduled);
    if (running) out.set("running", true);
    return out;
  }

  // Adds the record of another member.
  void add(const Verification& other) {
    last = std::max(last, other.last);
    if (other.failed > failed) {
      failed = other.failed;
      problem = other.problem;
    }
    scheduled = std::max(scheduled, other.scheduled);
    running = running || other.running;
  }

  // Returns the reason of a failure that no success has followed, unless a new attempt is under way.
  std::string open_problem() const { return failed > last && !running ? problem : ""; }
};

inline Verification cluster_verification(const ClusterView& view) {
  Verification out;
  for (const auto& member : view.members) out.add(Verification::of(member));
  return out;
}

// False if a member's report has nothing but its verification, as that of a replica.
inline bool reports_backups(const json::Value& backup) {
  const auto* keys = backup.as_object();
  return keys != nullptr && (keys->size() != 1 || backup.find(verification_key) == nullptr);
}

}  // namespace spilo
