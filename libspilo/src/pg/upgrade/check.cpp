// Finds what would make an upgrade fail, while the old server still serves its clients.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <set>
#include <thread>

#include "archive/unarchived_wal.hpp"
#include "base/background.hpp"
#include "base/files.hpp"
#include "base/library_search.hpp"
#include "base/long_disk_work.hpp"
#include "base/versions.hpp"
#include "datadir/linked_places.hpp"
#include "model/codec.hpp"
#include "server/postmaster.hpp"
#include "server/server_module.hpp"
#include "upgrade/backup_trial.hpp"
#include "upgrade/new_server.hpp"

namespace spilo::pg {
namespace {

// Each query returns sentences for the operator.
constexpr const char* leaders_problems = R"(
  SELECT format('%s lags by %s, and clients would wait until it has caught up: try again later',
                application_name, pg_size_pretty(pg_current_wal_lsn() - replay_lsn))
    FROM pg_stat_replication WHERE application_name = ANY (ARRAY[{}])
     AND pg_current_wal_lsn() - replay_lsn > 64 * 1024 * 1024
  UNION ALL
  SELECT format('%s files wait for the archive, and the new version can''t archive them: '
                'check archive_command, or try again later', count(*))
    FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'
  HAVING current_setting('archive_mode') <> 'off'
     AND min(modification) < greatest(now() - interval '1 minute',
           (SELECT last_failed_time FROM pg_stat_archiver
             WHERE last_failed_time > coalesce(last_archived_time, '-infinity'))))";
constexpr const char* replicas_problems = R"(
  SELECT 'its replay is paused: run pg_wal_replay_resume()' WHERE pg_is_wal_replay_paused()
  UNION ALL
  SELECT 'it delays its replay: remove recovery_min_apply_delay, or stop its agent'
   WHERE current_setting('recovery_min_apply_delay') <> '0')";
constexpr const char* notes_before_17 = R"(
  SELECT format('the logical slot %s will be lost: let its reader catch up while no client writes, '
                'or copy its data anew afterwards', slot_name)
    FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary
  UNION ALL
  SELECT format('the subscription %s will be disabled, and lose its position', subname)
    FROM pg_subscription)";
constexpr const char* notes_since_17 = R"(
  SELECT format('the logical slot %s has no reader: the upgrade goes back if this slot has unread '
                'changes', slot_name)
    FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary AND NOT active)";
// Name, version, provider and locale of each collation that an index or a partition key uses, and of
// the default collation. The column with the locale differs between versions.
constexpr const char* collation_versions = R"(
  SELECT 'the collation ' || collname, pg_collation_actual_version(c.oid), collprovider,
         coalesce(j ->> 'colllocale', j ->> 'colliculocale', j ->> 'collcollate')
    FROM pg_collation c, to_json(c) j
   WHERE collprovider <> 'd' AND c.oid IN (SELECT unnest(indcollation) FROM pg_index UNION
                                           SELECT unnest(partcollation) FROM pg_partitioned_table))";
constexpr const char* default_collation_version = R"(
  UNION SELECT 'the default collation', pg_database_collation_actual_version(oid), datlocprovider,
               coalesce(j ->> 'datlocale', j ->> 'daticulocale', j ->> 'datcollate')
    FROM pg_database d, to_json(d) j WHERE datname = current_database())";
// The version of a provider's locale in the trial cluster, which is thrown away. CREATE COLLATION
// would need a database with a fitting encoding.
constexpr const char* version_of_locale = R"(
  DELETE FROM pg_collation WHERE oid = 2000000000;
  INSERT INTO pg_collation SELECT * FROM json_populate_record(NULL::pg_collation, json_build_object(
    'oid', 2000000000, 'collname', 'spilo trial', 'collnamespace', 11, 'collowner', 10,
    'collisdeterministic', true, 'collencoding', -1, 'collprovider', {0},
    'collcollate', {1}, 'collctype', {1}, 'colliculocale', {1}, 'colllocale', {1}));
  SELECT pg_collation_actual_version(2000000000))";
constexpr const char* contents_of_database = R"(
  SELECT 'extension', extname::text FROM pg_extension
  UNION SELECT 'library', probin FROM pg_proc WHERE prolang = 13 AND oid >= 16384
  UNION SELECT 'bytes', sum(pg_total_relation_size(oid))::text FROM pg_class
   WHERE relkind = 'r' AND oid < 16384 AND relname <> 'pg_largeobject'
  UNION SELECT 'tables', count(*)::text FROM pg_class WHERE relkind IN ('r', 'p'))";
constexpr const char* limits_of_server = R"(
  SELECT current_setting('max_connections'), current_setting('max_locks_per_transaction'))";

class Examination {
 public:
  explicit Examination(const UpgradeWork& work) : work_(work), old_(work.clock, work.options) {}
  Findings found;
  std::vector<std::string> losses;  // of slots and subscriptions; wrong query results are graver

  // Returns the first problem after which no other check can run.
  Async<void> run() {
    found.major = major_of_data(work_.space.data());
    if (found.major >= work_.record.to)
      co_return Error(errc::invalid_argument,
                      fmt::format("it runs PostgreSQL {}: choose a newer version", found.major));

    count(look_at_data());
    count(co_await read_databases());
    count(co_await ask_about_replication());
    if (work_.leads()) count(co_await choose_jobs());
    const auto room = look_at_space();
    count(room);

    const auto programs = co_await find_both_versions(work_);
    if (programs.has_error()) co_return programs.error();
    if (find_module(found.major).has_value()) count(find_module(work_.record.to));
    const auto usable = look_at_paths(*programs);
    if (usable.has_error() || room.has_error()) co_return usable;
    NewServer server(work_, *programs);
    co_return co_await try_new_version(server);
  }

 private:
  Async<void> try_new_version(NewServer& server) {
    auto done = co_await server.create(old_);
    if (done.has_error()) co_return done;
    count(work_.space.check_tablespaces());
    count(co_await try_pgbackrest(work_));
    count(co_await try_configuration(server));
    if (work_.leads()) count(co_await run_pg_upgrade(server));

    done = co_await server.start(NewServer::Access::agent);
    if (done.has_error()) co_return done;
    count(co_await look_for_extensions(server.sessions()));
    count(co_await load_libraries(server.sessions()));
    if (work_.leads()) count(co_await compare_collations(server.sessions()));

    done = co_await server.stop();
    if (done.has_value() && work_.leads()) {
      count(co_await try_schema(server));
      done = co_await server.stop();
    }
    const bool goes_on = work_.leads() && !work_.record.only_check && found.report.problems.empty();
    if (done.has_value() && goes_on) done = co_await server.create(old_);
    co_return done;
  }

  Async<void> try_configuration(NewServer& server) {
    const auto started = co_await server.start(NewServer::Access::real_rules);
    if (started.has_error()) server.use_defaults();
    count(started);
    co_return co_await server.stop();
  }

  // A check that fails is a problem, and the other checks still run.
  template <class T>
  void count(const Result<T>& checked) {
    if (checked.has_error()) found.report.problems.push_back(checked.error().detail());
  }
  template <class... Args>
  void warn(fmt::format_string<Args...> text, Args&&... args) {
    found.report.warn(fmt::format(text, std::forward<Args>(args)...));
  }
  template <class... Args>
  void problem(fmt::format_string<Args...> text, Args&&... args) {
    found.report.problems.push_back(fmt::format(text, std::forward<Args>(args)...));
  }
  template <class... Args>
  void note(fmt::format_string<Args...> text, Args&&... args) {
    found.report.notes.push_back(fmt::format(text, std::forward<Args>(args)...));
  }

  Result<void> look_at_paths(const BothVersions& programs) {
    const auto& data = work_.space.data();
    // pg_upgrade passes these paths to a shell without protecting these characters.
    for (const auto& path :
         {data, work_.options.config_dir, programs.old_programs, programs.new_programs})
      if (path.find_first_of("\"'`$\\\n") != std::string::npos)
        return Error(errc::unsupported, "pg_upgrade can't use the path " + path + ": rename it");
    return {};
  }

  Result<void> look_at_data() {
    const auto& data = work_.space.data();
    for (const auto name : cluster_entries)
      if (const auto path = fmt::format("{}/{}", data, name); is_mount_point(path))
        problem("{} is a mount point: mount the volume elsewhere, and create a link to it", path);
    for (const auto& name : names_in(data + "/pg_tblspc"))
      if (link_text(fmt::format("{}/pg_tblspc/{}", data, name)).empty())
        problem("the tablespace {} has no place of its own: move its tables elsewhere", name);
    if (!waiting_files(work_.space.unarchived(), "").empty())
      problem(
          "{} has WAL that the new version can't archive: check archive_command, or try again "
          "later",
          work_.space.unarchived());
    const auto probe = work_.space.path("link");
    if (::link((data + "/PG_VERSION").c_str(), probe.c_str()) != 0) {
      const auto error = file_error("create the hard link", probe);
      if (work_.leads()) return error.in("the file system must have hard links");
      note("it will get a full copy: {}", error.detail());
    }
    ::unlink(probe.c_str());
    return {};
  }

  Async<void> add_answers(std::string sql, std::vector<std::string>* list) {
    const auto sentences = co_await old_.list(std::move(sql));
    if (sentences.has_error()) co_return sentences.error();
    list->insert(list->end(), sentences->begin(), sentences->end());
    co_return Result<void>{};
  }

  Async<void> read_databases() {
    auto names = co_await old_.databases();
    if (names.has_error()) co_return names.error();
    databases_ = std::move(*names);
    for (const auto& database : databases_) {
      const auto rows = co_await old_.ask(contents_of_database, database);
      count(rows);
      if (rows.has_error()) continue;
      for (std::size_t row = 0; row < rows->size(); ++row) {
        const std::string value(rows->text(row, 1));
        const auto kind = rows->text(row, 0);
        if (kind == "bytes") catalog_bytes_ += std::strtoull(value.c_str(), nullptr, 10);
        if (kind == "tables") tables_.insert(std::strtoull(value.c_str(), nullptr, 10));
        if (kind == "extension") extensions_[value].push_back(database);
        if (kind == "library") libraries_[value].push_back("database " + database);
      }
    }

    const auto preloaded = co_await old_.list(libraries_of_logins);
    if (preloaded.has_error()) co_return preloaded.error();
    for (const auto& name : *preloaded) libraries_[name].emplace_back("a setting that preloads it");
    co_return Result<void>{};
  }

  // Each job of pg_upgrade dumps one database, and locks all its tables. The old server's limits
  // must stay, because after a failure the replicas would replay the higher values.
  Async<void> choose_jobs() {
    const auto limits = co_await old_.ask(limits_of_server);
    if (limits.has_error()) co_return limits.error();
    const auto connections = std::stoull(std::string(limits->text(0, 0)));
    const auto locks = connections * std::stoull(std::string(limits->text(0, 1)));
    const auto most =
        std::min<std::uint64_t>({std::thread::hardware_concurrency(), connections / 4, 16});

    std::uint64_t jobs = 0;
    std::uint64_t locked = 0;
    for (auto largest = tables_.rbegin(); largest != tables_.rend() && jobs < most; ++largest) {
      locked += *largest;
      if (locked > locks) break;
      ++jobs;
    }
    co_return write_unsynced(work_.space.path("jobs"),
                             std::to_string(std::max<std::uint64_t>(jobs, 1)));
  }

  Async<void> ask_about_replication() {
    auto& report = found.report;
    if (!work_.leads()) co_return co_await add_answers(replicas_problems, &report.problems);
    std::vector<std::string> members;
    for (const auto& member : work_.record.members)
      members.push_back(sql_literal(member.first.str()));
    const auto problems = fmt::format(leaders_problems, fmt::join(members, ","));
    const std::string notes = found.major < 17 ? notes_before_17 : notes_since_17;
    const std::string slots =
        "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary";
    count(co_await add_answers(problems, &report.problems));
    count(co_await add_answers(notes, &losses));

    const auto done = co_await add_answers(slots, &found.slots);
    for (const auto& slot : found.slots) {
      const auto owns = [&](const auto& member) { return codec::slot_name(member.first) == slot; };
      if (std::ranges::none_of(work_.record.members, owns))
        note("the slot {} stays, and keeps WAL: a standby that reads it needs a new copy", slot);
    }
    co_return done;
  }

  // The catalogs exist in the new cluster, in its WAL, and in the offer to the replicas.
  Result<void> look_at_space() const {
    const auto needed = 3 * catalog_bytes_ + (128U << 20);
    struct statvfs disk{};
    if (::statvfs(work_.space.root().c_str(), &disk) != 0 || disk.f_blocks == 0) return {};
    const auto room = std::uint64_t{disk.f_bavail} * disk.f_frsize;
    if (room >= needed) return {};
    return Error(errc::command_failed,
                 fmt::format("the disk of {} has {} MB free, and the upgrade needs {} MB",
                             work_.space.data(),
                             room >> 20,
                             needed >> 20));
  }

  Async<void> run_pg_upgrade(NewServer& server) {
    const auto file = read_postmaster_file(work_.space.data()).value_or(PostmasterFile{});
    if (file.socket_dir.empty())
      co_return Error(errc::unsupported,
                      "pg_upgrade checks a server through its socket: set unix_socket_directories");
    const int other_port = file.port == NewServer::port ? NewServer::port + 1 : NewServer::port;
    auto command = server.pg_upgrade();
    command.arg("--check").arg(fmt::format("--old-port={}", file.port));
    command.arg(fmt::format("--new-port={}", other_port));
    if (const auto written = server.configure(NewServer::Access::upgrade); !written)
      co_return written;
    const auto outcome = co_await server.run_pg_upgrade(command);
    for (const auto& warning : server.warnings()) found.report.warn(warning);
    if (outcome.has_value()) co_return Result<void>{};
    const auto error = outcome.error();
    if (error.is(errc::cancelled)) co_return error;
    const bool refused =
        error.detail().contains("pg_hba.conf") || error.detail().contains("authentication failed");
    problem("{}{}",
            error.detail(),
            refused ? ". Admit the superuser by a line `local all ...` in pg_hba.conf" : "");
    co_return Result<void>{};
  }

  Async<void> look_for_extensions(Sessions fresh) {
    const auto available = co_await fresh.list("SELECT name FROM pg_available_extensions");
    if (available.has_error()) co_return available.error();
    for (const auto& [name, databases] : extensions_)
      if (!std::ranges::contains(*available, name))
        problem("PostgreSQL {} lacks the extension {} of database {}: install it, or drop it",
                work_.record.to,
                name,
                fmt::join(databases, ", "));
    co_return Result<void>{};
  }

  Async<void> load_libraries(Sessions fresh) {
    for (const auto& library : libraries_) {
      const auto loaded = co_await fresh.ask("LOAD " + sql_literal(library.first));
      if (loaded.has_error())
        problem("PostgreSQL {} can't load the library {}: {}. Install it, or remove it from {}",
                work_.record.to,
                library.first,
                loaded.error().detail(),
                fmt::join(library.second, ", "));
    }
    co_return Result<void>{};
  }

  // pg_upgrade --check does not find a view that uses a removed function, for example. The trial
  // restores the schema in pg_upgrade's own mode, in which each extension keeps its old version.
  Async<void> try_schema(NewServer& server) {
    const auto started = co_await server.start(NewServer::Access::upgrade);
    if (started.has_error()) co_return started;
    const auto file = work_.space.path("schema.sql");
    auto dump = server.program("pg_dumpall");
    dump.arg("--binary-upgrade");
    dump.arg("--schema-only").arg("--no-tablespaces").arg("--no-subscriptions").arg("--no-sync");
    dump.arg("--no-role-passwords").arg("--quote-all-identifiers").arg("--lock-wait-timeout=10s");
    dump.arg("--no-password").arg("--file=" + file).arg("--dbname=" + old_.conninfo());
    auto restore = server.program("psql");
    restore.arg("--no-psqlrc").arg("--quiet").arg("--output=/dev/null").arg("--file=" + file);
    restore.arg("--dbname=" + server.sessions().conninfo());

    std::string said;  // ProgramEnd::output lacks the middle of a long text
    const std::function<void(std::string_view)> hear = [&said](auto piece) { said += piece; };
    const auto limit = work_.clock.now() + std::chrono::hours(24);
    auto outcome = co_await server.run(dump);
    if (outcome.has_value()) outcome = co_await run_program(work_.clock, restore, limit, hear);
    if (outcome.has_error() || !outcome->ok()) {
      const auto why = outcome.has_error() ? outcome.error().detail() : outcome->last_words();
      // DDL blocks the dump, and an upgrade that terminates running work must not wait for it.
      if (!work_.record.only_check && work_.record.spares == Spares::nothing)
        warn("the schema could not be tried on the new version: {}", why);
      else
        problem(
            "the schema could not be tried on the new version: {}. If DDL runs, try again later",
            why);
    }

    std::vector<std::string> errors;
    std::set<std::string> seen;
    for (auto at = said.find("ERROR:  "); at != said.npos; at = said.find("ERROR:  ", at + 1)) {
      const auto line = said.substr(at + 8, said.find('\n', at) - at - 8);
      if (!line.ends_with("already exists") && seen.insert(line).second) errors.push_back(line);
    }
    if (!errors.empty())
      problem("PostgreSQL {} refuses a part of the schema. Change or drop these objects:\n{}",
              work_.record.to,
              fmt::join(errors, "\n"));
    co_return Result<void>{};
  }

  Async<void> compare_collations(Sessions fresh) {
    std::string sql = collation_versions;
    if (found.major >= 15) sql += default_collation_version;
    Users changed;
    for (const auto& database : databases_) {
      const auto used = co_await old_.ask(sql, database);
      count(used);
      if (used.has_error()) continue;

      for (std::size_t row = 0; row < used->size(); ++row) {
        const std::string name(used->text(row, 0));
        if (used->text(row, 1).empty()) continue;  // the locale C has no version
        const auto question = fmt::format(
            version_of_locale, sql_literal(used->text(row, 2)), sql_literal(used->text(row, 3)));
        const auto now = co_await fresh.ask(question);
        if (now.has_error())
          warn("{} of database {} could not be checked: {}", name, database, now.error().detail());
        else if (now->text(0, 0) != used->text(row, 1))
          changed[name].push_back(database);
      }
    }

    for (const auto& [collation, databases] : changed)
      warn(
          "{} changes its version in database {}: afterwards REINDEX the indexes that use it, "
          "and refresh its version",
          collation,
          fmt::join(databases, ", "));
    co_return Result<void>{};
  }

  using Users = std::map<std::string, std::vector<std::string>>;  // by the name of what they use

  const UpgradeWork& work_;
  const Sessions old_;
  std::vector<std::string> databases_;
  Users extensions_;
  Users libraries_;
  std::uint64_t catalog_bytes_ = 0;
  std::multiset<std::uint64_t> tables_;  // how many each database has
};

}  // namespace

Async<Findings> examine(const UpgradeWork& work) {
  Examination examination(work);
  LongDiskWork create = [space = work.space, run = work.record.id](const auto&) {
    return space.create(run);
  };
  auto done = co_await run_disk_work(work.clock, create, TimePoint::max());
  if (done.has_value()) done = co_await examination.run();
  if (co_await is_cancelled()) co_return Error(errc::cancelled);
  auto& report = examination.found.report;
  if (done.has_error()) report.problems.push_back(done.error().detail());
  for (auto& loss : examination.losses) report.warn(std::move(loss));
  report.checked = true;
  co_return examination.found;
}

}  // namespace spilo::pg
