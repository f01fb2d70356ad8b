// What the commands, the REST interface and the status page conclude from the record of an upgrade.
#pragma once

#include <string>

#include "../model/upgrade.hpp"
#include "host_programs.hpp"

namespace spilo::upgrade {

// Says why no cluster can be upgraded to this version. Empty: libspilo can run it.
inline std::string problem_of_target(int to) {
  const auto problem = postgres_version_problem(to);
  // The second sentence of that text is advice for the file of a node.
  return problem.substr(0, problem.find(". "));
}

inline bool stops_writes(const Record& record) noexcept {
  return record.phase() == Phase::stop || record.holds_replicas();
}

// Whether only an abort or the leader's return ends the wait. An abort can then lose commits.
inline bool waits_for_operator(const Record& record, const ClusterView& view) {
  return record.phase() == Phase::start && !view.leader && !is_abandoned(record, view);
}

// Says why no switchover and no failover can be carried out now. Empty: no upgrade prevents them.
inline std::string obstacle_of_handover(const ClusterView& view) {
  const auto record = parse_record(view.upgrade);
  if (!stops_writes(record)) return {};
  return "the leader can't change during a major upgrade. Now: " + describe(record, view);
}

}  // namespace spilo::upgrade
