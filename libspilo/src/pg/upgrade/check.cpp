// Finds what would make an upgrade fail, while the old server still serves its clients.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <set>

#include "base/background.hpp"
#include "base/files.hpp"
#include "base/long_disk_work.hpp"
#include "datadir/linked_places.hpp"
#include "server/postmaster.hpp"
#include "spilo/model/codec.hpp"
#include "upgrade/new_server.hpp"
#include "upgrade/versions.hpp"
#include "wal/unarchived_wal.hpp"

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
// The version that this server's libraries give for the default collation, and for each other
// collation that an index uses.
constexpr const char* collation_versions = R"(
  SELECT DISTINCT 'the collation ' || collname, pg_collation_actual_version(c.oid)
    FROM pg_index JOIN pg_collation c ON c.oid = ANY (indcollation) WHERE collname <> 'default')";
constexpr const char* default_collation_version = R"(
  UNION SELECT 'the default collation', pg_database_collation_actual_version(oid)
    FROM pg_database WHERE datname = current_database())";
constexpr const char* contents_of_database = R"(
  SELECT 'extension', extname::text FROM pg_extension
  UNION SELECT 'library', probin FROM pg_proc WHERE prolang = 13 AND oid >= 16384
  UNION SELECT 'bytes', sum(pg_total_relation_size(oid))::text FROM pg_class
   WHERE relkind = 'r' AND oid < 16384 AND relname <> 'pg_largeobject')";

class Examination {
 public:
  explicit Examination(const UpgradeWork& work) : work_(work), old_(work.clock, work.options) {}
  Findings found;

  // Returns the first problem after which no other check can run.
  Async<void> run() {
    found.major = major_of_data(work_.space.data());
    if (found.major >= work_.record.to)
      co_return Error(errc::invalid_argument,
                      fmt::format("it runs PostgreSQL {}: choose a newer version", found.major));
    const auto programs = co_await find_both_versions(work_);
    if (programs.has_error()) co_return programs.error();
    auto done = look_at_paths(*programs);
    if (done.has_value()) done = co_await ask_old_server();
    if (done.has_value()) done = look_at_space();
    if (done.has_error()) co_return done;
    NewServer server(work_, *programs);
    done = co_await server.create(old_);
    if (done.has_value()) done = work_.space.check_tablespaces();
    if (done.has_value()) done = co_await server.start(NewServer::Access::real_rules);
    if (done.has_value()) done = co_await server.stop();
    if (done.has_value() && work_.leads()) done = co_await run_pg_upgrade(server);
    if (done.has_value()) done = co_await server.start(NewServer::Access::agent);
    if (done.has_value()) done = co_await look_for_extensions(server.sessions());
    const bool goes_on = work_.leads() && found.report.problems.empty();
    if (done.has_value() && goes_on) done = co_await try_schema(server);
    if (done.has_value()) done = co_await server.stop();
    if (done.has_value() && goes_on && !work_.record.only_check)
      done = co_await server.create(old_);
    co_return done;
  }

 private:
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

  Async<void> ask_old_server() {
    auto names = co_await old_.databases();
    if (names.has_error()) co_return names.error();
    databases_ = std::move(*names);
    for (const auto& database : databases_) {
      const auto rows = co_await old_.ask(contents_of_database, database);
      if (rows.has_error()) co_return rows.error();
      for (std::size_t row = 0; row < rows->all().size(); ++row) {
        const std::string value(rows->text(row, 1));
        const auto kind = rows->text(row, 0);
        if (kind == "bytes") catalog_bytes_ += std::strtoull(value.c_str(), nullptr, 10);
        if (kind == "extension") extensions_.emplace(value, database);
        if (kind == "library") libraries_.emplace(value, database);
      }
    }
    auto& report = found.report;
    if (!work_.leads()) co_return co_await add_answers(replicas_problems, &report.problems);
    std::vector<std::string> members;
    for (const auto& member : work_.record.members)
      members.push_back(sql_literal(member.first.str()));
    const auto problems = fmt::format(leaders_problems, fmt::join(members, ","));
    const std::string notes = found.major < 17 ? notes_before_17 : notes_since_17;
    const std::string slots =
        "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary";
    auto done = co_await add_answers(problems, &report.problems);
    if (done.has_value()) done = co_await add_answers(notes, &report.notes);
    if (done.has_value()) done = co_await add_answers(slots, &found.slots);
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
    struct statvfs disk {};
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
    if (outcome.has_value()) co_return Result<void>{};
    const auto error = outcome.error();
    if (error.is(errc::cancelled)) co_return error;
    const bool refused = error.detail().find("pg_hba.conf") != std::string::npos ||
                         error.detail().find("authentication failed") != std::string::npos;
    problem("{}{}",
            error.detail(),
            refused ? ". Admit the superuser by a line `local all ...` in pg_hba.conf" : "");
    co_return Result<void>{};
  }

  Async<void> look_for_extensions(Sessions fresh) {
    const auto available = co_await fresh.list("SELECT name FROM pg_available_extensions");
    if (available.has_error()) co_return available.error();
    const auto before = found.report.problems.size();
    for (const auto& [name, database] : extensions_)
      if (std::ranges::count(*available, name) == 0)
        problem("PostgreSQL {} lacks the extension {} of database {}: install it, or drop it",
                work_.record.to,
                name,
                database);
    if (found.report.problems.size() > before) co_return Result<void>{};
    for (const auto& [name, database] : libraries_) {
      const auto loaded = co_await fresh.ask("LOAD " + sql_literal(name));
      if (loaded.has_value()) continue;
      if (!loaded.error().is(errc::command_failed)) co_return loaded.error();
      problem("database {} needs a library that PostgreSQL {} can't load: {}",
              database,
              work_.record.to,
              loaded.error().detail());
    }
    co_return Result<void>{};
  }

  // pg_upgrade --check does not find a view that uses a removed function, for example. But an
  // extension may be restored in another way during the real upgrade, so errors are only notes.
  Async<void> try_schema(NewServer& server) {
    const auto file = work_.space.path("schema.sql");
    auto dump = server.program("pg_dumpall");
    dump.arg("--schema-only").arg("--no-tablespaces").arg("--no-subscriptions").arg("--no-sync");
    dump.arg("--no-role-passwords").arg("--quote-all-identifiers").arg("--lock-wait-timeout=10s");
    dump.arg("--no-password").arg("--file=" + file).arg("--dbname=" + old_.conninfo());
    auto restore = server.program("psql");
    restore.arg("--no-psqlrc").arg("--quiet").arg("--output=/dev/null").arg("--file=" + file);
    restore.arg("--dbname=" + server.sessions().conninfo());
    auto outcome = co_await server.run(dump);
    if (outcome.has_value()) outcome = co_await server.run(restore);
    if (outcome.has_error()) {
      if (outcome.error().is(errc::cancelled)) co_return outcome.error();
      note("the schema could not be tried on the new version: {}", outcome.error().detail());
      co_return Result<void>{};
    }
    std::vector<std::string> errors;
    const auto& said = outcome->output;
    for (auto at = said.find("ERROR:  "); at != said.npos; at = said.find("ERROR:  ", at + 1)) {
      const auto line = said.substr(at + 8, said.find('\n', at) - at - 8);
      if (errors.size() < 3 && !line.ends_with("already exists")) errors.push_back(line);
    }
    if (!errors.empty())
      note(
          "the upgrade will probably go back, because PostgreSQL {} refuses a part of the "
          "schema: {}",
          work_.record.to,
          fmt::join(errors, "; "));
    co_return co_await compare_collations(server.sessions());
  }

  Async<void> compare_collations(Sessions fresh) {
    std::string sql = collation_versions;
    if (found.major >= 15) sql += default_collation_version;
    std::map<std::string, std::vector<std::string>> changed;  // the databases of each collation
    for (const auto& database : databases_) {
      const auto before = co_await old_.ask(sql, database);
      const auto after = co_await fresh.ask(sql, database);
      if (after.has_error() && after.error().is(errc::cancelled)) co_return after.error();
      if (before.has_error() || after.has_error()) continue;  // the trial has not created it
      for (const auto& old : before->all())
        for (const auto& now : after->all())
          if (old[0] == now[0] && old[1] && now[1] && old[1] != now[1])
            changed[*old[0]].push_back(database);
    }
    for (const auto& [collation, databases] : changed)
      note(
          "{} changes its version in database {}: afterwards REINDEX the indexes that use it, "
          "and refresh its version",
          collation,
          fmt::join(databases, ", "));
    co_return Result<void>{};
  }

  const UpgradeWork& work_;
  const Sessions old_;
  std::vector<std::string> databases_;
  std::map<std::string, std::string> extensions_;  // each with one database that uses it
  std::map<std::string, std::string> libraries_;
  std::uint64_t catalog_bytes_ = 0;
};

// Each read of the store has the report, and some stores have little room.
void shorten(std::vector<std::string>& sentences) {
  constexpr std::size_t most = 10;
  if (sentences.size() <= most) return;
  const auto rest = sentences.size() - most;
  sentences.resize(most);
  sentences.push_back(fmt::format("and {} more", rest));
}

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
  shorten(report.problems);
  shorten(report.notes);
  report.checked = true;
  co_return examination.found;
}

}  // namespace spilo::pg
