#include "backup/tool/target.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "backup/engine/tools.hpp"
#include "backup/tool/backup_contents.hpp"
#include "common/system/failure.hpp"
#include "spilo/core/ids.hpp"

namespace backup {
namespace {

using namespace common;

// pgBackRest gives out WAL only for a data directory of the same cluster. This one has empty files in
// place of the users' databases.
void restore_skeleton(const std::string& config, const Backup& backup, const std::string& place) {
  Words arguments{"--pg1-path=" + place + "/data",
                  "--tablespace-map-all=" + place + "/tablespaces",
                  "--set=" + backup.label,
                  "--type=none"};
  for (const auto& [oid, name] : BackupContents(config, backup).databases)
    if (!is_system_database(name)) arguments.push_back("--db-exclude=" + oid);
  arguments.emplace_back("restore");
  std::filesystem::create_directory(place);
  if (const auto copied = run(pgbackrest(config, arguments), std::chrono::hours(24 * 7));
      !copied.ok())
    fail("the backup {} can't be restored: {}", backup.label, copied.words());
}

// Returns the start of the newest record that the target names, or 0.
std::uint64_t find_record(const RecoveryTarget& target,
                          const RestorePlan& plan,
                          const FetchSegment& fetch) {
  const auto size = std::filesystem::file_size(fetch(plan.route.backup.first_wal));
  const int major = std::stoi(plan.route.backup.version);
  const auto is_target = [&](const WalRecord& record) {
    return target.xid == 0 ? record.is_restore_point(target.restore_point)
                           : record.ends_transaction(static_cast<std::uint32_t>(target.xid), major);
  };

  const auto last = last_segment(plan.archive, plan.route.timeline);
  std::string gap;
  std::uint64_t out = 0;
  auto searched = UINT64_MAX;  // the first segment of the last backup that was searched
  for (auto backups = plan.backups; !backups.empty() && out == 0; backups.pop_back()) {
    const auto route = choose_route({backups.back()}, plan.archive, {}, plan.route.timeline);
    if (!route) continue;
    std::string missing;
    auto names = segments_on(plan.archive, *route, size, &missing);
    std::erase_if(names,
                  [&](const auto& name) { return number_of_segment(name, size) > searched; });
    if (gap.empty() && !last.empty() &&
        number_of_segment(missing, size) < std::min(searched, number_of_segment(last, size)))
      gap = missing;
    searched = number_of_segment(route->backup.first_wal, size);
    read_records(names, fetch, [&](const WalRecord& record) {
      if (is_target(record)) out = record.start;
      return out == 0 || target.xid == 0;
    });
  }
  if (out == 0 && !gap.empty())
    fail(
        "the target is not found, and the archive has a gap: it lacks {}. Put that "
        "file back, or choose an earlier target",
        gap);
  return out;
}

}  // namespace

void check_target(const RecoveryTarget& target) {
  const auto time = time_with_zone(target.time);
  if (!target.time.empty() && !time) fail("--time {}", needs_time_zone);
  if (time && *time > std::chrono::system_clock::now())
    fail("--time is in the future; check its zone, or leave it out for the end of the archive");
  if (!target.lsn.empty() && to_int(spilo::parse_lsn(target.lsn).value_or(spilo::Lsn{})) == 0)
    fail("--lsn must be a position in the WAL, such as 0/3000148");
  if (target.xid != 0 && static_cast<std::uint32_t>(target.xid) < 3)
    fail("--xid must be the ID of a user's transaction");
  if (target.exclusive && target.time.empty() && target.xid == 0)
    fail("--exclusive applies only to --time and --xid");
}

void resolve_target(const RecoveryTarget& target,
                    RestoreOptions& options,
                    const std::string& scratch) {
  options.time = target.time;
  options.exclusive = target.exclusive;
  options.timeline = target.timeline;
  options.major = target.major;
  if (!target.lsn.empty()) options.lsn = to_int(spilo::parse_lsn(target.lsn).value());
  if (target.xid == 0 && target.restore_point.empty()) return;

  const auto wanted = target.xid == 0
                          ? fmt::format("the restore point \"{}\"", target.restore_point)
                          : fmt::format("the end of transaction {}", target.xid);
  const auto plan = plan_restore(options);
  fmt::print("searching the WAL for {}\n", wanted);
  restore_skeleton(options.config, plan.route.backup, scratch);
  const auto start = find_record(target, plan, segment_fetcher(options.config, scratch + "/data"));
  std::filesystem::remove_all(scratch);
  if (start == 0)
    fail(
        "the WAL that the backups of PostgreSQL {} reach along timeline {} lacks {}. If the target "
        "is before a rollback, add --timeline; if it is before an upgrade, add --major",
        plan.route.backup.version,
        plan.route.timeline,
        wanted);
  fmt::print("{} is at {}\n", wanted, spilo::to_text(spilo::Lsn{start}));
  options.lsn = target.xid == 0 || target.exclusive ? start : start + 1;
}

}  // namespace backup
