// What one member has told about itself.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "model/reported_decisions.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"

namespace spilo::page {

struct Report {
  // A key below "spilo" in `status`. Members that run Patroni have none.
  bool tells(std::string_view key) const { return own().find(key) != nullptr; }
  std::string told(std::string_view key) const { return own().get_string(key); }

  bool runs_as_primary() const {
    const auto role = status.get_string("role");
    return role == "primary" || role == "master";
  }
  // True for a primary that runs, and for a replica that receives WAL.
  bool works() const {
    return status.get_string("state") == "running" &&
           (runs_as_primary() || status.find("replication_state") != nullptr);
  }
  // A position below "xlog" in `status`. Zero: unknown.
  Lsn position(std::string_view key) const {
    const auto* xlog = status.find("xlog");
    return Lsn{static_cast<std::uint64_t>(xlog != nullptr ? xlog->get_int(key).value_or(0) : 0)};
  }
  // Zero for a primary.
  Lsn end_of_wal() const {
    return std::max(position("received_location"), position("replayed_location"));
  }

  NodeName name;
  std::string api_url;
  json::Value status;                       // its answer to GET /patroni; null: it does not answer
  std::string problem;                      // why it does not answer
  std::vector<ReportedDecision> decisions;  // oldest first; they outlive the member
  bool listed = true;                       // false: it is no member any more, and is not asked

 private:
  const json::Value& own() const {
    const auto* part = status.find("spilo");
    return part != nullptr ? *part : status;
  }
};

}  // namespace spilo::page
