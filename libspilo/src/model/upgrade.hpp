// The key `upgrade`: the record of a major upgrade of PostgreSQL.
//
// Invariant: the key `initialize` names the data that the cluster uses. Until the new primary has
// run, each node keeps its old data, so one transaction can take the cluster back to them.
//
// The new cluster continues the old one's WAL positions on a new timeline. So no position in the
// store goes back, and no name of a WAL file occurs in both versions.
//
// A kept member stays on the old data, with its server stopped. Its key has Member::left, so the
// other members take it for a stopped replica. A rollback changes the store back to its data.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/running_work.hpp"

namespace spilo::upgrade {

// An upgrade passes the phases from `check` to `done` in this order.
enum class Phase {
  none,     // the cluster has had no upgrade
  check,    // each member examines itself, and clients still work
  stop,     // the leader stops its server, and keeps the lock
  convert,  // the leader runs pg_upgrade, and the replicas stop at the same checkpoint
  link,     // each replica gets the new catalogs, and links its own tables to them
  start,    // `initialize` names the new cluster, and the leader starts it
  finish,   // the new primary has run, so only a kept member leads back; it rebuilds the statistics
  done,
  checked,  // the end of a run that was only to check, and has found no problem
  refused,  // the end of a run that has not left the phase `check`
  undone,   // the end of a run that has gone back to the old version
  // A rollback follows `finish` or `done`. If it is called off, the record returns to that phase.
  rollback_check,  // the kept member examines its data, and clients still work
  rollback_stop,   // the leader stops its server, and keeps the lock
  rolled_back,     // `initialize` names the old cluster again, and the kept member can be elected
};
std::string_view to_text(Phase phase) noexcept;
// What happens in the phase, for people: "converting the leader's data".
std::string_view meaning_of(Phase phase) noexcept;

// The state of a member while its agent works on the upgrade instead of supervising PostgreSQL.
inline constexpr std::string_view member_state = "upgrading";
// The state of the kept member while it has the old data.
inline constexpr std::string_view kept_state = "kept";
// ha::Exit::status if the supervisor leaves the node to the upgrade. The agent does not end.
inline constexpr int yields = -1;

// What one member has found and done.
struct Report {
  // How a replica gets the new version's data.
  enum class Data { pending, linked, copied, kept };
  bool checked = false;
  std::vector<std::string> problems;  // each prevents the upgrade, and names its cure
  std::vector<std::string> notes;     // what will be lost, or must be done by hand
  Data data = Data::pending;
  // The first notes are grave: they are about wrong query results, lost data or a rollback.
  std::size_t grave = 0;

  // Adds a grave note, unless the report has it.
  void warn(std::string note);
  bool operator==(const Report&) const = default;
};

struct Step {
  Phase phase = Phase::none;
  WallTime began{};  // on the clock of the node that has recorded it
  bool operator==(const Step&) const = default;
};

struct Record {
  std::string id;  // differs for each run
  int to = 0;      // the major version
  int from = 0;    // 0: the leader has not reported yet
  bool only_check = false;
  Spares spares =
      Spares::nothing;  // the leader refuses the run if it has such work after the checks
  NodeName leader;
  std::map<NodeName, Report> members;  // all that take part, with the leader
  std::vector<Step> steps;             // the last one is the present phase
  std::string reason;                  // why the run was refused or undone

  std::vector<std::string> slots;  // the leader's physical slots
  // From the phase `convert` on.
  std::uint64_t grant = 0;  // Term::number, under which the leader has stopped its server
  SystemId old_id;
  LogPosition old_checkpoint;  // the shutdown checkpoint of the old primary
  // From the phase `link` on.
  SystemId new_id;
  LogPosition new_checkpoint;
  std::string secret;       // encrypts the files that the leader offers to the replicas
  std::uint64_t parts = 0;  // in how many parts it offers them
  // The leader's tables were written after `old_checkpoint`, so no replica can link its own.
  bool relations_changed = false;
  // In the phase `start`: values that the new primary overwrites, and that the way back needs.
  std::string old_term;
  std::string old_sync;

  // The next run inherits these.
  int major = 0;                 // the version since the last upgrade; 0: there was none
  std::vector<SystemId> former;  // the system identifiers that the cluster has left

  NodeName kept = {};  // the member that stays on the old version; empty: none, or finalized
  // In the phase `rollback_stop`: the Term::number whose holder has stopped its server. 0: none.
  std::uint64_t stopped = 0;

  Phase phase() const noexcept { return steps.empty() ? Phase::none : steps.back().phase; }
  bool goes_forward() const noexcept { return phase() >= Phase::check && phase() <= Phase::finish; }
  bool rolls_back() const noexcept {
    return phase() == Phase::rollback_check || phase() == Phase::rollback_stop;
  }
  bool runs() const noexcept { return goes_forward() || rolls_back(); }
  // Whether the new version has run, and the operator can still choose the old one.
  bool has_way_back() const noexcept {
    return !kept.empty() && (phase() == Phase::finish || phase() == Phase::done || rolls_back());
  }
  // Whether this member has stopped at `old_checkpoint`, and must stay there.
  bool keeps(const NodeName& member) const;
  // Whether no replica may run under a supervisor now.
  bool holds_replicas() const noexcept {
    return phase() >= Phase::convert && phase() <= Phase::start;
  }
  bool stops_writes() const noexcept {
    return phase() == Phase::stop || phase() == Phase::rollback_stop || holds_replicas();
  }
  // Whether an upgrade has replaced the data with this system identifier.
  bool replaced(const SystemId& data) const noexcept;
  // Whether the cluster has left these data, by an upgrade or by its way back.
  bool disowns(const SystemId& data) const noexcept {
    return replaced(data) || (phase() == Phase::undone && !data.empty() && data == new_id);
  }
  bool operator==(const Record&) const = default;
};

// Shortens a member's report to its share of the key, which each read of the store includes. The
// longest findings are cut first, so one long list hides no other finding. Log all findings before.
void fit_report(Record& record, const NodeName& member);

// A value that can't be understood gives the phase `none`.
Record parse_record(const json::Value& value);
std::string dump_record(const Record& record);
// What operators may see of the record.
json::Value shown(const Record& record);

// Says why this cluster can't be upgraded now, with the cure. Empty: the store shows no reason.
std::vector<std::string> obstacles(const ClusterView& view);
// Says why `member` can't stay on the old version, with the cure. Empty: it can, or it is empty.
std::string obstacle_of_keeping(const NodeName& member, const ClusterView& view);
// The key of the kept member, if its agent runs and has the old data. Otherwise null.
const Member* kept_member(const Record& record, const ClusterView& view);
// Says why no rollback can begin now, with the cure. Empty: the store shows no reason.
std::string obstacle_of_rollback(const Record& record, const ClusterView& view);
// Says which commits a rollback gives up, and what follows it. Needs Record::has_way_back().
std::string loss_of_rollback(const Record& record, const ClusterView& view);
// Whether the leader of a running upgrade has lost the lock before it could start the new version.
// No commit is then lost on the way back, so any member may record that way. A rollback is
// abandoned if the kept member is absent.
bool is_abandoned(const Record& record, const ClusterView& view);
// Whether only an abort or the leader's return ends the wait. An abort can then lose commits.
bool waits_for_operator(const Record& record, const ClusterView& view);
// Says why no switchover and no failover can be carried out now. Empty: no upgrade prevents them.
std::string obstacle_of_handover(const ClusterView& view);
// One sentence about the running upgrade. It names a command if only an operator can end the wait.
// Without one, it describes the open choice of a kept member. Empty: there is neither.
std::string describe(const Record& record, const ClusterView& view);
// Whether describe() asks for such a command.
bool needs_operator(const Record& record, const ClusterView& view);

}  // namespace spilo::upgrade
