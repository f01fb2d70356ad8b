// What the keeper knows about the repository. On the leader, this class also prepares the
// repository, and checks its backups.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "backup/engine/inspection.hpp"
#include "backup/engine/keeper/reporter.hpp"
#include "backup/engine/server_state.hpp"

namespace backup {

class RepositoryWatch {
 public:
  using Clock = std::chrono::steady_clock;

  RepositoryWatch(const Backups& plan, const Reporter& log) : plan_(plan), log_(log) {}

  // Reads the repository if the last look is old, and returns true then. `busy`: a command of this
  // node holds pgBackRest's lock.
  bool update(const ServerState& state, bool busy);
  void look_soon() { look_at_ = {}; }

  // True if the repository is this cluster's, and catalog() describes the server's data.
  bool is_usable() const { return usable_; }
  Clock::duration usable_for() const { return Clock::now() - usable_since_; }
  const Catalog& catalog() const { return catalog_; }
  // True if each backup since the last full one was checked, so that older ones can expire.
  bool newest_backups_are_checked() const;
  // True if no backup can be recovered up to the present.
  bool needs_backup() const;
  // True until this node has tried to prepare the repository for the server's data.
  bool awaits_preparation() const { return !preparation_tried_; }

  const Problem& access_problem() const;
  std::vector<Problem> backup_problems() const;

 private:
  void look(const ServerState& state, bool busy);
  bool is_expected(const std::string& found, const std::string& expected);
  void prepare(const ServerState& state, const std::string& found_id);
  bool create_stanza(const ServerState& state);
  void remember(const std::string& found_id);
  void inspect_backups();
  void look_for_lost_wal(const ServerState& state);
  void look_for_later_timeline(const ServerState& state);
  std::string history(const ServerState& state) const;
  spilo::Result<Catalog> list() const;
  std::string conf() const { return own_conf(plan_.server.run_dir); }

  const Backups& plan_;
  const Reporter& log_;

  // A change of one of these facts outdates the last look.
  struct Premises {
    std::string system_id, timeline, repository_id;
    bool operator==(const Premises&) const = default;
  } premises_;
  Clock::time_point look_at_{};

  bool prepared_ = false, preparation_tried_ = false;
  bool usable_ = false;
  Clock::time_point usable_since_{};
  Catalog catalog_;
  std::map<std::string, Inspection> inspections_;  // by label

  std::string route_without_gap_;  // a backup and a history for which the archive has all WAL
  std::string missing_wal_;        // a file that an earlier leader had not archived
  Clock::time_point missing_since_{};
  bool wal_is_lost_ = false;
  bool left_backups_timeline_ = false;
  // The newest backup when the cluster has returned to this repository. WAL after it can be missing.
  std::string last_before_return_;

  Problem read_problem_, preparation_problem_, inspection_problem_, timeline_problem_;
};

}  // namespace backup
