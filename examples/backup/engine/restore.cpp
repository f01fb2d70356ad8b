#include "backup/engine/restore.hpp"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <utility>
#include <variant>

#include "backup/engine/last_commit.hpp"
#include "backup/engine/repository_use.hpp"
#include "backup/engine/tools.hpp"
#include "backup/engine/wal.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/lookup.hpp"
#include "config/archiving.hpp"
#include "model/session_timeouts.hpp"
#include "spilo/core/ids.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
using Role = RestoreOptions::Role;

constexpr const char* fetched_segment = "/pg_wal/RECOVERYXLOG";

// ---- the arguments

struct RestoreOption {
  std::string_view name;
  std::variant<std::monostate,  // is accepted, and not needed here
               std::string RestoreOptions::*,
               std::int64_t RestoreOptions::*,
               bool RestoreOptions::*,
               Role RestoreOptions::*>
      field;
};
constexpr RestoreOption restore_options[] = {{"role", &RestoreOptions::role},
                                             {"config", &RestoreOptions::config},
                                             {"datadir", &RestoreOptions::datadir},
                                             {"waldir", &RestoreOptions::waldir},
                                             {"connstring", &RestoreOptions::connstring},
                                             {"megabytes", &RestoreOptions::megabytes},
                                             {"percent", &RestoreOptions::percent},
                                             {"program", &RestoreOptions::program},
                                             {"address", &RestoreOptions::address},
                                             {"own", &RestoreOptions::own},
                                             {"in_place", &RestoreOptions::in_place},
                                             {"walg", &RestoreOptions::walg},
                                             {"majors", &RestoreOptions::majors},
                                             {"unclear", &RestoreOptions::unclear},
                                             {"time", &RestoreOptions::time},
                                             {"exclusive", &RestoreOptions::exclusive},
                                             {"timeline", &RestoreOptions::timeline},
                                             {"scope", {}},
                                             {"wording", {}}};

// Sets one field of `out`. Each call returns what the value must be, or null if the value is right.
struct OptionReader {
  RestoreOptions& out;
  const std::string& value;

  const char* operator()(std::monostate /*ignored*/) const { return nullptr; }
  const char* operator()(std::string RestoreOptions::* field) const {
    out.*field = value;
    return nullptr;
  }
  const char* operator()(std::int64_t RestoreOptions::* field) const {
    const auto* end = value.data() + value.size();
    const auto read = std::from_chars(value.data(), end, out.*field);
    return read.ec == std::errc() && read.ptr == end ? nullptr : "a whole number";
  }
  const char* operator()(bool RestoreOptions::* field) const {
    const auto flag = flag_of(value);
    out.*field = flag.value_or(false);
    return flag ? nullptr : "yes or no";
  }
  const char* operator()(Role RestoreOptions::* field) const {
    out.*field = value == "new" ? Role::empty_cluster : Role::replica;
    return value == "new" || value == "replica" ? nullptr : "replica or new";
  }
};

// Returns the target as PostgreSQL reads it. WallTime lacks the microseconds of the text.
std::string postgres_time(const std::string& text) {
  const auto time = time_with_zone(text);
  if (!time) fail("the recovery target {}, but is \"{}\"", needs_time_zone, text);
  auto out = utc_text(std::chrono::floor<std::chrono::seconds>(*time).time_since_epoch().count());
  if (const auto point = text.find_first_of(".,", text.find(':')); point != text.npos) {
    const auto digits = text.find_first_not_of("0123456789", point + 1) - point - 1;
    out.insert(out.find('+'), "." + text.substr(point + 1, digits));
  }
  return out;
}

// Returns the latest time of a commit that the recovery includes.
CommitTime last_commit_time(const RestoreOptions& options) {
  const auto text = postgres_time(options.time);
  const auto point = text.find('.');
  auto digits = point == text.npos ? "" : text.substr(point + 1, text.find('+') - point - 1);
  digits.resize(6, '0');
  return std::chrono::floor<std::chrono::seconds>(time_with_zone(options.time).value()) +
         std::chrono::microseconds(std::stol(digits) - (options.exclusive ? 1 : 0));
}

// ---- the choice of the backup

// Returns the catalog as it was when the repository last belonged to this version of PostgreSQL.
Catalog catalog_for_version(const Catalog& catalog, int major, const std::string& source) {
  Catalog out;
  for (const auto& backup : catalog.all())
    if (backup.version == std::to_string(major)) out.backups.push_back(backup);
  if (out.backups.empty()) fail("{} has no backup of PostgreSQL {}", source, major);
  return out;
}

// Returns the newest backup from before the target. `source` names the repository in messages.
const Backup& newest_usable(const RestoreOptions& options,
                            const Catalog& catalog,
                            const std::string& source) {
  if (!catalog.has_backups())
    fail("{} has no backup; are {} and the repository right?",
         source,
         options.names[BackupField::source_scope]);
  const auto time = time_with_zone(options.time);
  // The recovery of an earlier backup ends at the upgrade, so the clone would silently lack changes.
  if (!time && catalog.backups.empty())
    fail(
        "{} has no backup since its major upgrade; wait for that backup, or set {} to a time "
        "before the upgrade",
        source,
        options.names[BackupField::target_time]);
  const auto* backup = time ? backup_before(catalog, *time) : &catalog.backups.back();
  // Without an earlier backup, try one in its last second. PostgreSQL fails if the target is too early.
  if (backup == nullptr) backup = backup_before(catalog, *time + 1s);
  if (backup == nullptr)
    fail("{} is {}, but the first backup in {} was complete at {}",
         options.names[BackupField::target_time],
         options.time,
         source,
         utc_text(catalog.all().front().stop));
  return *backup;
}

// Returns 0 if choose_route() shall decide.
Timeline wanted_timeline(const std::string& text, const Backup& newest) {
  if (text.empty() || text == "latest") return 0;
  if (text == "current") return timeline_of(newest.first_wal);
  char* end = nullptr;
  const auto number = std::strtoull(text.c_str(), &end, 0);  // as PostgreSQL reads it
  if (*end != '\0' || number == 0 || number > UINT32_MAX)
    fail("the timeline must be a number, latest or current, but is \"{}\"", text);
  return static_cast<Timeline>(number);
}

// Removes each backup that lacks a file, and those that may build on it. Returns the reason if the
// newest backup is among them.
std::string drop_broken(std::vector<Backup>& backups) {
  const auto all = std::exchange(backups, whole_backups(backups));
  if (!backups.empty() && backups.back() == all.back()) return {};
  const auto broken = std::find_if(
      all.rbegin(), all.rend(), [](const Backup& backup) { return !backup.missing_file.empty(); });
  return fmt::format("the backup {} lacks {}", broken->label, broken->missing_file);
}

RestorePlan plan_with(const RestoreOptions& options, const Catalog& catalog) {
  const auto offered =
      options.major == 0 ? catalog : catalog_for_version(catalog, options.major, options.address);
  const auto& newest = newest_usable(options, offered, options.address);
  RestorePlan out;
  out.route.backup = newest;
  out.catalog = catalog;
  if (newest.first_wal.empty()) return out;  // an offline backup names no timeline

  const auto wanted = wanted_timeline(options.timeline, newest);
  out.archive = or_throw(read_archive(options.config, newest, wanted));

  auto& backups = out.backups = catalog.all();
  std::erase_if(backups, [&](const Backup& backup) {
    const auto end = to_int(spilo::parse_lsn(backup.stop_lsn).value_or(spilo::Lsn{}));
    return backup.system_id != newest.system_id || backup.stop > newest.stop ||
           (options.lsn != 0 && end > options.lsn);
  });
  if (backups.empty())
    fail("the target is at {}, before the end of the first backup of PostgreSQL {} in {}",
         spilo::to_text(spilo::Lsn{options.lsn}),
         newest.version,
         options.address);
  out.broken = drop_broken(backups);
  if (backups.empty()) fail("{}", out.broken);
  const auto time = options.timeline == "latest" ? std::nullopt : time_with_zone(options.time);
  out.route = or_throw(choose_route(backups, out.archive, time, wanted));
  return out;
}

Words copy_arguments(const RestoreOptions& options, const Backup& backup) {
  Words out{"--pg1-path=" + options.datadir, "--set=" + backup.label};
  if (!options.waldir.empty()) out.push_back("--link-map=pg_wal=" + free_wal_place(options.waldir));
  return out;
}

// The agent sees the tool's progress.
bool run_visibly(const Words& command) {
  const pid_t child = start_process(command, {.ends_with_parent = true});
  int status = 0;
  return child > 0 && ::waitpid(child, &status, 0) == child && status == 0;
}

void add_recovery_settings(const std::string& directory, const std::string& settings) {
  std::ofstream file(directory + "/postgresql.auto.conf", std::ios::app);
  // The line break ends the last line of the restored file.
  if (!(file << '\n' << settings).flush() || !std::ofstream(directory + "/recovery.signal"))
    fail("the settings for the recovery can't be written to {}", directory);
}

// pgBackRest replaces this process, so that the agent sees pgBackRest's progress and can end it.
[[noreturn]] void become_restore(const RestoreOptions& options, Words arguments) {
  arguments.emplace_back("restore");
  become(pgbackrest(options.config, arguments, true));
}

// ---- the data directory of a replica

// Refuses the backup if it belongs to another cluster, or if the leader has written much WAL since
// the backup was made. A copy of the leader is then faster than the replay of this WAL.
void compare_with_leader(const RestoreOptions& options,
                         const Backup& backup,
                         const std::string& system_id) {
  const auto query = fmt::format(
      "SELECT CASE WHEN system_identifier::text <> '{}' THEN 'other' ELSE pg_wal_lsn_diff(CASE "
      "WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, "
      "'{}')::bigint::text END FROM pg_control_system()",
      system_id,
      backup.stop_lsn);
  // A leader that waits for this standby answers only an internal session.
  ::setenv("PGOPTIONS", spilo::internal_session_options(0).c_str(), 1);
  const auto asked =
      run({"psql", "-XAtqw", "-d", options.connstring + " dbname=postgres", "-c", query}, 20s);
  if (!asked.ok()) fail("the leader does not tell its position: {}", asked.words());
  if (asked.last_line().starts_with("other"))
    fail("the backups belong to another cluster or version than the leader's data");
  const auto since = std::atoll(asked.last_line().c_str());
  if (since < 0) fail("the last backup has changes that the leader does not have");
  const auto most = std::min(options.megabytes << 20, backup.size / 100 * options.percent);
  if (since > most)
    fail(
        "the leader has written {} MB since the last backup, so a copy of the "
        "leader is faster",
        since >> 20);
}

[[noreturn]] void restore_replica(const RestoreOptions& options) {
  const auto catalog =
      catalog_of(options.config, "the repository", options.names[BackupField::passphrase]);
  if (catalog.backups.empty()) fail("there is no backup of the present data yet");
  const auto backup = plan_with(options, catalog).route.backup;
  if (!options.connstring.empty()) compare_with_leader(options, backup, catalog.system_id);
  auto arguments = copy_arguments(options, backup);
  // Without a timeline, pgBackRest 2.55 requires that the backup leads to the archive's highest one,
  // whose number may only be reserved. The agent replaces these recovery settings by its own.
  arguments.insert(
      arguments.end(),
      {"--type=standby", "--target-timeline=current", "--recovery-option=restore_command=false"});
  become_restore(options, std::move(arguments));
}

// ---- the data directory of a new cluster

// Ends this program if the new cluster's own repository is already in use. A clone has the same
// system identifier as its source, so pgBackRest can't tell the WAL of two clones apart. It would
// refuse the WAL of the second clone.
void refuse_used_repository(const RestoreOptions& options) {
  if (options.own.empty()) return;
  const auto own = catalog_of(options.own,
                              "the repository for the new cluster's own backups",
                              options.names[BackupField::passphrase]);
  if (own.has_backups() || own.has_wal)
    fail(
        "the repository for the new cluster's own backups already holds those of an "
        "earlier cluster. Set another {} or another {}, such as -2, on each node. To "
        "restore that cluster, set {} to the suffix that it had",
        options.names[BackupField::scope],
        options.names[BackupField::suffix],
        options.names[BackupField::source_suffix]);
}

void clone_from_walg(const RestoreOptions& options) {
  const auto& variables = options.walg;
  const auto source =
      fmt::format("wal-g's repository ({} has no backup of pgBackRest)", options.address);
  const auto listed = run(wal_g(variables, {"backup-list", "--detail", "--json"}), 2min);
  if (!listed.ok()) fail("{} does not answer: {}", source, listed.words());
  const auto catalog = or_throw(parse_walg_catalog(listed.output), source + " can't be read: ");
  const auto name = newest_usable(options, catalog, source).label;
  std::printf("restoring %s from %s\n", name.c_str(), source.c_str());
  const auto& directory = options.datadir;
  if (!run_visibly(wal_g(variables, {"backup-fetch", directory, name})))
    fail("wal-g could not restore the backup {}", name);
  auto settings = fmt::format("restore_command = '{}'\n", walg_restore_command(variables));
  if (!options.time.empty())
    settings += fmt::format("recovery_target_time = '{}'\nrecovery_target_inclusive = {}\n",
                            postgres_time(options.time),
                            options.exclusive ? "off" : "on");
  if (!options.timeline.empty())
    settings += fmt::format("recovery_target_timeline = '{}'\n", options.timeline);
  add_recovery_settings(directory, settings);
}

// The WAL with the target may have arrived during the copy. The recovery must not read still later WAL,
// in which pin_recovery_target() has not searched.
void end_at_present_wal(const RestoreOptions& options, RestorePlan& plan) {
  const auto& backup = plan.route.backup;
  if (backup.first_wal.empty()) return;
  auto present = or_throw(list_archive(options.config, backup.version, backup.system_id));
  present.histories = std::move(plan.archive.histories);
  plan.archive = std::move(present);
  const auto file = RecoveryFiles(options.config).last;
  if (!write_private(file, last_segment(plan.archive, plan.route.timeline)))
    fail("{} can't be written", file);
}

// No commit of the old version may follow a target just before an upgrade. The archive is complete
// nevertheless if the new version's history begins in the segment after its last one.
bool precedes_upgrade(const RestoreOptions& options, const RestorePlan& plan, CommitTime target) {
  const auto& archive = plan.archive;
  const auto last = archive.archived.find(last_segment(archive, plan.route.timeline));
  const auto history = archive.first_histories.find(plan.route.backup.data_id + 1);
  if (last == archive.archived.end() || history == archive.first_histories.end() ||
      history->second.empty() ||
      std::chrono::sys_seconds(std::chrono::seconds(last->second)) < target)
    return false;

  const auto forks = or_throw(read_forks(options.config, history->second));
  const auto size =
      std::filesystem::file_size(segment_fetcher(options.config, options.datadir)(last->first));
  return !forks.empty() &&
         name_of_segment(forks.back().parent, forks.back().lsn / size - 1, size) == last->first;
}

void restore_clone(const RestoreOptions& options) {
  if (options.unclear)
    fail(
        "{} is not set. Set it to the {} of the source, or to an empty text if the source had none",
        options.names[BackupField::source_suffix],
        options.names[BackupField::suffix]);
  refuse_used_repository(options);
  const auto catalog =
      catalog_of(options.config, options.address, options.names[BackupField::source_passphrase]);
  if (!catalog.has_backups() && !options.walg.empty()) return clone_from_walg(options);

  auto plan = plan_with(options, catalog);
  const auto& route = plan.route;
  const auto& backup = route.backup;
  if (!options.majors.empty() && !backup.version.empty() &&
      !(" " + options.majors + " ").contains(" " + backup.version + " "))
    fail(
        "the backup belongs to PostgreSQL {0}, but this image has {1}; use an image with "
        "PostgreSQL {0}",
        backup.version,
        options.majors);
  if (options.in_place)
    RepositoryUse(options.config, catalog.archive, options.address).require_unused();
  fmt::print("{}\n", restore_sentence(options, route));
  auto arguments = restore_arguments(options, route);
  if (options.time.empty()) become_restore(options, std::move(arguments));
  arguments.emplace_back("restore");
  if (!run_visibly(pgbackrest(options.config, arguments, true)))
    fail("pgBackRest could not restore the backup {}", backup.label);
  end_at_present_wal(options, plan);
  pin_recovery_target(options, plan, segment_fetcher(options.config, options.datadir));
}

}  // namespace

RestoreOptions parse_restore_options(const Words& arguments) {
  RestoreOptions out;
  for (const auto& word : arguments) {
    const auto equals = word.find('=');
    const auto name = word.substr(0, equals);
    const auto* option = std::ranges::find_if(restore_options, [&](const RestoreOption& known) {
      return name == fmt::format("--{}", known.name);
    });
    if (option == std::end(restore_options) || equals == word.npos)
      fail(
          "restore does not know the argument {}; remove this key from the section of the method. "
          "restore is a command for the agent; \"Backups\" in the manual tells how to restore",
          name);
    const auto value = word.substr(equals + 1);
    if (value.empty()) continue;
    if (const char* right = std::visit(OptionReader{out, value}, option->field))
      fail("{} of restore must be {}, but is \"{}\"", name, right, value);
  }
  if (out.role != Role::empty_cluster && (out.config.empty() || out.datadir.empty()))
    fail("restore is a command for the agent; \"Backups\" in the manual tells how to restore");
  return out;
}

RestorePlan plan_restore(const RestoreOptions& options) {
  return plan_with(
      options,
      catalog_of(options.config, options.address, options.names[BackupField::source_passphrase]));
}

std::string restore_sentence(const RestoreOptions& options, const Route& route) {
  return fmt::format("restoring the {} backup of {} from {}, along timeline {}",
                     route.backup.type,
                     utc_text(route.backup.stop),
                     options.address,
                     route.timeline);
}

Words restore_arguments(const RestoreOptions& options, const Route& route) {
  auto out = copy_arguments(options, route.backup);
  // The restore_command of pgBackRest would also contain the current path of the data directory, but
  // the directory is renamed before the recovery.
  out.push_back(strict_recovery_option(options.program, options.config));
  // PostgreSQL needs a history file for a number. The archive lacks the file of a timeline that is
  // older than the archiving.
  out.push_back(route.timeline == timeline_of(route.backup.first_wal)
                    ? "--target-timeline=current"
                    : fmt::format("--target-timeline={}", route.timeline));
  if (options.lsn != 0)
    out.insert(out.end(),
               {"--type=lsn",
                "--target=" + spilo::to_text(spilo::Lsn{options.lsn}),
                "--target-exclusive",
                "--target-action=promote"});
  if (options.time.empty()) return out;
  out.insert(out.end(),
             {"--type=time", "--target=" + postgres_time(options.time), "--target-action=promote"});
  if (options.exclusive) out.emplace_back("--target-exclusive");
  return out;
}

FetchSegment segment_fetcher(const std::string& config, const std::string& datadir) {
  return
      [config, directory = std::filesystem::absolute(datadir).string()](const std::string& name) {
        auto copy = directory + fetched_segment;
        if (get_wal({config, name, copy, "", directory}) != 0)
          fail("{} can't be read from the repository; put an intact copy back", name);
        return copy;
      };
}

std::optional<std::uint64_t> pin_recovery_target(const RestoreOptions& options,
                                                 const RestorePlan& plan,
                                                 const FetchSegment& fetch) {
  if (!options.has_target()) return {};
  CommitLimit limit;
  if (options.lsn != 0) {
    limit.lsn = options.lsn;
  } else {
    limit.time = last_commit_time(options);
    limit.is_within_archive = precedes_upgrade(options, plan, limit.time);
  }
  const auto& directory = options.datadir;
  const auto position = position_after_last_commit(plan.archive, plan.route, limit, fetch);
  std::remove((directory + fetched_segment).c_str());
  // Without a position, the recovery fails before its target, and names the cause.
  if (position)
    add_recovery_settings(directory,
                          fmt::format("recovery_target_time = ''\nrecovery_target_lsn = '{}'\n"
                                      "recovery_target_inclusive = off\n",
                                      spilo::to_text(spilo::Lsn{*position})));
  return position;
}

std::string strict_recovery_option(const std::string& program, const std::string& config) {
  // pgBackRest puts the value between single quotes, and escapes nothing.
  std::string out = "--recovery-option=restore_command=";
  for (const char letter : spilo::config::get_wal_command(program, config))
    out.append(letter == '\'' || letter == '\\' ? 2 : 1, letter);
  return out;
}

int restore(int count, char** arguments, const FieldNames& names) {
  try {
    auto options = parse_restore_options(Words(arguments, arguments + count));
    options.names = names;
    if (options.role == Role::replica) restore_replica(options);
    if (options.role == Role::clone)
      restore_clone(options);
    else
      refuse_used_repository(options);
    return 0;
  } catch (const std::exception& problem) {
    std::printf("%s\n", problem.what());  // the agent logs the last lines of the output
    return 1;
  }
}

}  // namespace backup
