#include "backup/engine/keeper/repository_watch.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <sstream>
#include <utility>

#include "backup/engine/archive.hpp"
#include "backup/engine/repository_id.hpp"
#include "backup/engine/repository_use.hpp"
#include "backup/engine/tools.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

constexpr auto look_pace = 60s;           // between two looks at the repository
constexpr auto troubled_look_pace = 10s;  // the same, while the repository has a problem
constexpr auto late_wal_patience = 55s;   // for the last WAL of a leader that was shut down
constexpr int inspections_per_look = 20;  // the keeper must not be blind to the server for long
constexpr int other_cluster_status = 28;  // pgBackRest: the stanza belongs to other data

}  // namespace

bool RepositoryWatch::update(const ServerState& state, bool busy) {
  const Premises now{state.system_id, state.timeline, saved_repository_id(plan_.server.data_dir)};
  if (now != premises_) {
    if (now.system_id != premises_.system_id || now.repository_id.empty()) prepared_ = false;
    if (now.system_id != premises_.system_id) preparation_tried_ = false;
    premises_ = now;
    look_soon();
  }
  if (Clock::now() < look_at_) return false;

  const bool was_usable = std::exchange(usable_, false);
  look(state, busy);
  if (usable_ && !was_usable) usable_since_ = Clock::now();
  // A new cluster's first primary waits for its stanza, and gets the lock a moment later.
  if (state.primary && !preparation_tried_ && read_problem_.empty() && !usable_) return true;
  const bool troubled = !access_problem().empty() || (state.primary && !prepared_);
  look_at_ = Clock::now() + (troubled ? troubled_look_pace : look_pace);
  return true;
}

void RepositoryWatch::look(const ServerState& state, bool busy) {
  read_problem_ = {};
  if (!state.primary) preparation_problem_ = {};
  const bool needs_catalog = state.primary || plan_.options.from_replica;
  if (!needs_catalog && premises_.repository_id.empty()) return;

  const auto id = read_repository_id(conf());
  if (!id) {
    read_problem_ = {"unreadable", plan_.own.address + " can't be read: " + id.error().detail()};
    return;
  }
  if (!is_expected(*id, premises_.repository_id) || !needs_catalog) return;
  if (state.primary && !prepared_ && !busy) prepare(state, *id);
  if (!read_problem_.empty()) return;

  auto listed = list();
  if (!listed) {
    read_problem_ = {"unreadable", plan_.own.address + " " + listed.error().detail()};
    return;
  }
  catalog_ = std::move(*listed);
  usable_ = catalog_.system_id == state.system_id;
  if (!usable_) prepared_ = false;  // the stanza was deleted
  if (!usable_ || !state.primary) return;

  inspect_backups();
  look_for_lost_wal(state);
  look_for_later_timeline(state);
}

bool RepositoryWatch::is_expected(const std::string& found, const std::string& expected) {
  if (expected.empty() || found == expected) return true;
  read_problem_ = {"foreign", foreign_repository_problem(plan_)};
  return false;
}

spilo::Result<Catalog> RepositoryWatch::list() const {
  return read_catalog(conf(), plan_.names[BackupField::passphrase]);
}

// ---- preparing the repository

// Nothing is created before this node is the leader. Until then the creation of a new cluster can
// still fail, and the stanza would belong to data that is deleted.
void RepositoryWatch::prepare(const ServerState& state, const std::string& found_id) {
  if (!leads(plan_.server)) return;
  preparation_tried_ = true;
  preparation_problem_ = {};

  // The agent saves a change of the configuration a moment later. So only the store can tell that
  // the cluster has no repository yet.
  spilo::Result<std::string> expected = premises_.repository_id;
  if (expected->empty()) expected = stored_repository_id(plan_.server);
  if (!expected) {
    preparation_problem_ = {"store", expected.error().detail()};
    return;
  }
  if (!is_expected(found_id, *expected) || !create_stanza(state)) return;

  if (expected->empty()) remember(found_id);
  prepared_ = preparation_problem_.empty();
}

// If the repository has backups of another cluster, pgBackRest refuses to create the stanza and to
// archive WAL.
bool RepositoryWatch::create_stanza(const ServerState& state) {
  auto made = run(pgbackrest(conf(), {"stanza-create"}), 5min);
  std::string other_id;
  if (made.status == other_cluster_status) {
    // Only an upgrade changes the system identifier within one data directory.
    const auto listed = list();
    if (listed) other_id = listed->system_id;
    if (!listed) {
      made = {.output = listed.error().detail()};
    } else if (had_system_id(plan_.server.data_dir, other_id)) {
      made = run(pgbackrest(conf(), {"stanza-upgrade"}), 5min);
      if (made.ok()) log_.say("", plan_.own.address + " now belongs to the upgraded data");
    }
  }

  if (made.status == other_cluster_status)
    preparation_problem_ = {
        "other cluster",
        fmt::format("{} holds backups of another cluster (system identifier {}, here it is {}), so "
                    "nothing is archived or backed up. To keep those backups, set another {}, such "
                    "as -2, on each node and restart the nodes. To restore them, see \"Backups\" "
                    "in the manual",
                    plan_.own.address,
                    other_id,
                    state.system_id,
                    plan_.names[BackupField::suffix])};
  else if (!made.ok() && !is_locked(made))
    preparation_problem_ = {"unusable",
                            fmt::format("{} can't be used: {}", plan_.own.address, made.words())};
  return made.ok();
}

void RepositoryWatch::remember(const std::string& found_id) {
  spilo::Result<std::string> id = found_id;
  if (found_id.empty())
    id = create_repository_id(plan_.server);
  else if (const auto listed = list(); listed && !listed->backups.empty())
    last_before_return_ = listed->backups.back().label;

  const auto stored = id ? store_repository_id(plan_.server, *id) : id.error();
  if (stored) return log_.say("", plan_.own.address + " is now the repository of this cluster");
  preparation_problem_ = {"store",
                          fmt::format("the cluster can't remember {} as its repository: {}",
                                      plan_.own.address,
                                      stored.error().detail())};
}

// ---- checking the backups

// Each backup is checked once, the newest one first. An incomplete one is checked at each look,
// because its listing may have been cut short.
void RepositoryWatch::inspect_backups() {
  inspection_problem_ = {};
  std::map<std::string, Inspection> known;
  int left = inspections_per_look;
  for (auto at = catalog_.backups.rbegin(); at != catalog_.backups.rend(); ++at) {
    auto& backup = *at;
    if (auto earlier = inspections_.extract(backup.label)) known.insert(std::move(earlier));
    const bool whole = known.contains(backup.label) && known[backup.label].missing_file.empty();
    if (!whole && left-- > 0) {
      if (auto found = inspect_backup(plan_, backup))
        known[backup.label] = std::move(*found);
      else
        inspection_problem_ = {"unchecked", found.error().detail()};
    }
    if (!known.contains(backup.label)) continue;
    annotate_backup(plan_, backup, known[backup.label]);
    backup.missing_file = known[backup.label].missing_file;
  }
  inspections_ = std::move(known);
}

bool RepositoryWatch::newest_backups_are_checked() const {
  return std::ranges::all_of(newest_backups(catalog_), [&](const Backup& backup) {
    return inspections_.contains(backup.label);
  });
}

// Looks for WAL files that an earlier leader had not archived when its machine failed. These files
// can arrive a little later: from that leader, or from this server if it still has them.
void RepositoryWatch::look_for_lost_wal(const ServerState& state) {
  std::string missing;
  left_backups_timeline_ = false;
  if (!catalog_.backups.empty()) {
    const auto& last = catalog_.backups.back();
    const auto lines = history(state);
    left_backups_timeline_ = is_on_abandoned_timeline(last, state.timeline, lines);
    if (const auto route = last.label + lines; route != route_without_gap_) {
      const auto found = missing_in_archive(
          conf(), catalog_.archive, wal_of_earlier_leaders(last, lines, state.segment_size));
      if (found && found->empty()) route_without_gap_ = route;
      if (found && !found->empty()) missing = found->front();
    }
  }

  if (std::exchange(missing_wal_, missing) != missing) missing_since_ = Clock::now();
  const bool lost = !missing.empty() && Clock::now() >= missing_since_ + late_wal_patience;
  if (lost && !wal_is_lost_)
    log_.say("warning: ",
             fmt::format("{} is missing in {}, because an earlier leader was lost before it had "
                         "archived this file. Older backups can't be restored beyond this point, "
                         "so a new backup begins",
                         missing,
                         plan_.own.address));
  wal_is_lost_ = lost;
}

// A copy that was restored while this cluster was down can have begun a timeline in the archive.
void RepositoryWatch::look_for_later_timeline(const ServerState& state) {
  const auto directory = fmt::format("archive/{}/{}", stanza, catalog_.archive);
  const auto listed =
      run(pgbackrest(conf(), {"--filter=^[0-9A-F]{16}$", "repo-ls", directory}), 1min);
  if (!listed.ok()) return;

  const auto own = timeline_of(state.timeline);
  std::set<Timeline> later;
  std::istringstream names(listed.output);
  for (std::string name; std::getline(names, name);)
    if (name.size() == 16 && timeline_of(name) > own) later.insert(timeline_of(name));
  timeline_problem_ = {};
  if (later.empty()) return;
  // The later timeline can also be that of this node's successor.
  const auto now = ask_server(plan_.server);
  if (!now || now->timeline != state.timeline || !leads(plan_.server)) return;

  for (const auto timeline : later) note_contested_timeline(plan_, timeline);
  timeline_problem_ = {
      "later timeline",
      fmt::format("another cluster has archived timeline {0} in {1}, so a restore must name "
                  "timeline {2}. Stop that cluster, and run `spiloctl switchover`, which begins a "
                  "later timeline",
                  *later.rbegin(),
                  plan_.own.address,
                  own)};
}

std::string RepositoryWatch::history(const ServerState& state) const {
  return read_text(fmt::format("{}/pg_wal/{}.history", plan_.server.data_dir, state.timeline));
}

bool RepositoryWatch::needs_backup() const {
  return wal_is_lost_ || left_backups_timeline_ ||
         (!catalog_.backups.empty() && catalog_.backups.back().label == last_before_return_);
}

// ---- problems

const Problem& RepositoryWatch::access_problem() const {
  return read_problem_.empty() ? preparation_problem_ : read_problem_;
}

std::vector<Problem> RepositoryWatch::backup_problems() const {
  if (!usable_ || catalog_.backups.empty()) return {};
  const auto inspection = [&](const Backup& backup) {
    const auto found = inspections_.find(backup.label);
    return found == inspections_.end() ? Inspection() : found->second;
  };

  const auto& last = catalog_.backups.back();
  std::vector<Problem> out{timeline_problem_,
                           inspection_problem_,
                           {"damaged", damaged_page_problem(last, inspection(last))}};
  const auto holed = std::ranges::find_if(
      catalog_.backups, [](const Backup& backup) { return !backup.missing_file.empty(); });
  if (holed != catalog_.backups.end())
    out.push_back({"incomplete", missing_file_problem(*holed, {holed->missing_file, {}})});
  return out;
}

}  // namespace backup
