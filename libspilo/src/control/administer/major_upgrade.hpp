// Starts, follows and aborts a major upgrade. The agents do its work, so it needs no caller.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "control/members/spared_work.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {

// A store that has fallen silent reports no change either, so it is read at least this often.
inline constexpr Duration upgrade_reads_after = std::chrono::seconds(10);

struct UpgradeReport : Report {
  upgrade::Record record = {};  // as it was read last
};

// The members' problems or notes as "n1, n2: text". A text that several members have occurs once.
std::vector<std::string> problems_of(const upgrade::Record& record);
std::vector<std::string> notes_of(const upgrade::Record& record);
// The replicas that have linked their data, or those that get a full copy.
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
  // Leaves this member on the old version in the following runs.
  void keep(const std::string& member) { keep_ = NodeName(member); }

  // Orders the rollback of the run in `before`, or follows it. Waits until the old version leads.
  Report roll_back(const ClusterView& before);

  Patience patience;  // with the work on the leader

 private:
  UpgradeReport begin_after_work(const ClusterView& view,
                                 const Member& leader,
                                 std::string last_id);
  UpgradeReport begin_and_follow(const std::string& last_id, bool only_check);
  UpgradeReport follow(upgrade::Record record);
  Report follow_rollback(upgrade::Record record);
  Result<ClusterView> await_store(TimePoint until);
  void tell_steps(const upgrade::Record& record);
  void tell_findings(const upgrade::Record& record);

  Caller& caller_;
  Cluster& cluster_;
  int to_;
  Duration limit_;
  NodeName keep_;
  TimePoint until_{};
  Spares spares_ = Spares::nothing;
  std::size_t steps_told_ = 0;  // of the run that follow() watches
  std::set<std::string> findings_told_;
};

// Returns the record of the running upgrade. Throws Stop if none runs.
upgrade::Record require_upgrade(const Cluster& cluster, const ClusterView& view);
// Ends the upgrade that runs in `before`.
Report abort_upgrade(Cluster& cluster, const ClusterView& before);

// ---- upgrade_choice.cpp
// Says which commits a rollback gives up. Empty: the rollback has begun already. Throws Stop if
// it can't begin.
std::string loss_of_rollback(const ClusterView& view);
Report finalize_upgrade(Cluster& cluster);

}  // namespace spilo::control
