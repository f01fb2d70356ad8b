// Starts, follows and aborts a major upgrade. The agents do its work, so it needs no caller.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "control/members/spared_work.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {

struct UpgradeReport : Report {
  upgrade::Record record = {};  // as it was read last
};

// The members' problems or notes as "n1, n2: text". A text that several members have occurs once.
std::vector<std::string> problems_of(const upgrade::Record& record);
std::vector<std::string> notes_of(const upgrade::Record& record);
// The replicas that have linked their data, or the other replicas, which get a full copy.
std::vector<std::string> replicas_of(const upgrade::Record& record, bool linked);
// The time from the stop of the old primary until the new one has run. Zero: it has not run.
std::chrono::milliseconds outage_of(const upgrade::Record& record);

// Reports phases, problems and notes to the cluster's caller, each of them once.
class MajorUpgrade {
 public:
  // `limit` is the time for each run; zero: no limit. Throws Stop if libspilo can't run `to`.
  MajorUpgrade(Cluster& cluster, int to, Duration limit = {});

  // Starts a run, and waits for its end. If an upgrade to the same version runs, follows that one.
  // `before` is a recent view.
  UpgradeReport run(const ClusterView& before, bool only_check);

  Patience patience;  // with the work on the leader

 private:
  UpgradeReport begin_after_work(const Member& leader, std::string last_id);
  UpgradeReport begin_and_follow(const std::string& last_id, bool only_check);
  UpgradeReport follow(upgrade::Record record);
  Result<ClusterView> await_store(TimePoint until);
  void tell_steps(const upgrade::Record& record);
  void tell_findings(const upgrade::Record& record);

  Caller& caller_;
  Cluster& cluster_;
  int to_;
  Duration limit_;
  TimePoint until_{};
  Spares spares_ = Spares::nothing;
  std::size_t steps_told_ = 0;  // of the run that follow() watches
  std::set<std::string> findings_told_;
};

// Returns the record of the running upgrade. Throws Stop if none runs.
upgrade::Record require_upgrade(const Cluster& cluster, const ClusterView& view);
// Ends the upgrade that runs in `before`.
Report abort_upgrade(Cluster& cluster, const ClusterView& before);

}  // namespace spilo::control
