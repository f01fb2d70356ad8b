#include "backup/tool/recovery.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <utility>

#include "backup/engine/repository_id.hpp"
#include "backup/engine/repository_use.hpp"
#include "backup/engine/settings.hpp"
#include "backup/engine/tools.hpp"
#include "backup/engine/wal.hpp"
#include "backup/tool/system_calls.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/resources.hpp"
#include "config/node_options.hpp"
#include "model/session_timeouts.hpp"
#include "os/file_descriptor.hpp"
#include "pg/base/files.hpp"
#include "pg/base/versions.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/datadir/linked_places.hpp"
#include "pg/datadir/places.hpp"
#include "pg/server/postmaster.hpp"
#include "pg/settings/settings.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
namespace fs = std::filesystem;

constexpr auto watch_pace = 100ms;
constexpr auto replay_pace = 5ms;  // the server may wait this long for a prefetched segment

// pgBackRest waits for the disk after each file, which takes most of the time of a small copy. Up to
// this size, one pass over all files follows the copy instead. A larger copy lasts so long that the
// kernel could forget a failed write before that pass.
constexpr std::int64_t small_backup_bytes = 256 << 20;

// The backup has the configuration of a running cluster. These arguments win over its files.
constexpr const char* private_server_settings[] = {
    // Only this user can connect. The socket is in the data directory, whose own path can be too long.
    "listen_addresses=",
    "port=5432",
    "unix_socket_directories=.",
    "unix_socket_permissions=0700",
    "unix_socket_group=",
    "ssl=off",
    // Nothing touches the archive, a publisher or another server.
    "archive_command=",
    "archive_cleanup_command=",
    "recovery_end_command=",
    "max_worker_processes=0",
    "max_logical_replication_workers=0",
    "autovacuum=off",
    "synchronous_standby_names=",
    // The recovery neither waits nor overlooks damage.
    "hot_standby=off",
    "recovery_min_apply_delay=0",
    "recovery_target_action=promote",
    "restart_after_crash=off",
    "ignore_checksum_failure=off",
    "ignore_invalid_pages=off",
    "zero_damaged_pages=off",
    // No attempt continues after a crash, and stop() writes the result to disk. So most restored WAL
    // is deleted before it gets there.
    "fsync=off",
    "wal_recycle=off",
    "wal_init_zero=off",
    // The primary may have raised these since the backup. The agent's server gets the true values.
    "track_commit_timestamp=on",
    "max_replication_slots=4096",  // also limits the replication origins
    // The server may run beside a node.
    "huge_pages=off",
    "max_wal_size=1GB",
    "wal_keep_size=0",
    "cluster_name=recovery",
    // RecoveryLog reads the log.
    "logging_collector=off",
    "log_destination=stderr",
    "log_line_prefix=",
    "log_min_messages=error",
    "log_statement=none",
    "lc_messages=C"};

constexpr const char* claimed_places = "/places";

// Returns `place` if it has no files, and otherwise a new directory on the same volume. The name is
// like those of the agent, which deletes such a directory together with its data.
std::string vacant_place(std::string place, bool may_be_inside) {
  if (spilo::pg::names_in(place).empty()) return place;
  const auto suffix = fmt::format("{}{}", spilo::pg::place_suffix, std::time(nullptr));
  if (spilo::pg::own_place(place))
    return place.erase(place.rfind(spilo::pg::place_suffix)) + suffix;
  if (!may_be_inside || spilo::pg::is_writable(spilo::pg::parent_of(place))) return place + suffix;
  return fmt::format("{}{}{}", place, spilo::pg::place_below, suffix);
}

// Follows the log of a server that recovers.
class RecoveryLog {
 public:
  explicit RecoveryLog(const std::string& path) : file_(path) {}

  // Prints the new lines that are no routine.
  void show_problems() {
    file_.clear();
    for (std::string line; std::getline(file_, line);) {
      const auto begins = [&](const char* word) { return line.starts_with(word); };
      if (line.empty() || std::ranges::any_of(std::array{"LOG:", "DETAIL:", "HINT:"}, begins))
        continue;
      fmt::print(stderr, "{}\n", line);
      // restore_command has just told the reason for this error.
      if (begins("FATAL:  could not restore file") && !previous_.empty())
        cause_ = previous_;
      else if (begins("FATAL:") || begins("PANIC:"))
        cause_ = one_line(line.substr(line.find(':') + 1));
      previous_ = line;
    }
  }
  const std::string& cause() const { return cause_; }

 private:
  std::ifstream file_;
  std::string previous_;
  std::string cause_ = "PostgreSQL has ended";
};

}  // namespace

std::string postgres_of(const spilo::pg::PgOptions& options, int major) {
  const auto named = options.bin_name.find("postgres");
  const auto postgres = named == options.bin_name.end() ? "postgres" : named->second;
  for (const auto& place : spilo::pg::places_of_programs(options.bin_dir, major)) {
    const auto file = fs::path(place) / postgres;
    const auto said = run({file, "--version"}, 1min).output;
    const auto number = said.find(") ");  // postgres (PostgreSQL) 15.4
    if (number != said.npos && std::atoi(said.c_str() + number + 2) == major) return file;
  }
  fail("this command needs PostgreSQL {}; install that version, or set postgresql.bin_dir", major);
}

Recovery::Recovery(const NodeBackups& node,
                   std::string directory,
                   const RecoveryTarget& target,
                   Use use)
    : node_(node), directory_(std::move(directory)), use_(use), target_(target) {
  options_.config = source_conf(directory_);
  options_.datadir = directory_ + "/restored";
  options_.program = node.program;
  options_.address = node.plan.own.address;
  options_.names = node.plan.names;

  auto server = node.plan.server;
  server.run_dir = directory_;
  server.data_dir = data_dir();
  write_or_throw(options_.config, plan_backups(node.plan.options, server).plan.own.conf, unsynced);
  resolve_target(target, options_, directory_ + "/search");
  plan_ = plan_restore(options_);
  compare_repository();
  if (!plan_.broken.empty() && use_ == Use::test) fail("{}; make a full backup", plan_.broken);
  if (!plan_.broken.empty()) fmt::print(stderr, "warning: {}\n", plan_.broken);
  bin_dir_ =
      fs::path(postgres_of(node.config.node->postgresql, std::stoi(plan_.route.backup.version)))
          .parent_path();
}

// After a wrong mount, the repository can be an old copy. An operator may want exactly that one.
void Recovery::compare_repository() const {
  const auto expected = saved_repository_id(node_.plan.server.data_dir);
  if (expected.empty()) return;
  const auto found =
      or_throw(read_repository_id(options_.config), "the repository can't be read: ");
  if (found == expected) return;
  const auto problem = options_.address + " is not the repository to which this cluster archives";
  if (use_ == Use::test) fail("{}; check its mount and its settings", problem);
  fmt::print(stderr, "warning: {}\n", problem);
}

Recovery::~Recovery() {
  for (const auto& [pid, signal] : {std::pair(tool_, SIGTERM), std::pair(server_, SIGQUIT)})
    if (pid > 0 && ::kill(pid, signal) == 0) wait_for(pid, 1min);
}

std::string Recovery::program(const std::string& name) const {
  const auto& names = node_.config.node->postgresql.bin_name;
  const auto named = names.find(name);
  return fs::path(bin_dir_) / (named == names.end() ? name : named->second);
}

Outcome Recovery::run_watched(const Words& command, bool skips_fsync) {
  const spilo::FileDescriptor output(::memfd_create("output", MFD_CLOEXEC));
  Launch how{.output = output.get(), .ends_with_parent = true};
  // A role's own settings must not limit a session, and no event trigger may run.
  how.environment["PGOPTIONS"] =
      spilo::internal_session_options(data_major(data_dir())) +
      " -c default_transaction_read_only=off -c session_replication_role=replica";
  // Without seccomp, the command is only slower.
  if (skips_fsync) how.prepare = [] { replace_system_call(SYS_fsync, 0); };
  tool_ = start_process(command, how);
  std::optional<int> status;
  while (tool_ > 0 && !(status = wait_for(tool_, prefetch_ ? replay_pace : watch_pace))) {
    if (prefetch_) prefetch_->advance();
    watch();
  }
  tool_ = 0;
  return {status && WIFEXITED(*status) ? WEXITSTATUS(*status) : -1,
          read_text(fmt::format("/proc/self/fd/{}", output.get()))};
}

Outcome Recovery::run_program(const std::string& name, Words arguments) {
  arguments.insert(arguments.begin(), program(name));
  return run_watched(arguments);
}

Outcome Recovery::run_client(const std::string& name, Words arguments) {
  arguments.insert(
      arguments.begin(),
      {"-w", "-h", fmt::format("/proc/{}/cwd", server_), "-p5432", "-U", node_.plan.server.user});
  return run_program(name, std::move(arguments));
}

std::string Recovery::ask(const std::string& query) {
  const auto answer = run_client("psql", {"-XAtq", "-d", "postgres", "-c", query});
  if (!answer.ok()) fail("the restored server fails: {}", answer.words());
  return answer.last_line();
}

// A replayed CREATE TABLESPACE uses its original location. A node that lags creates such a tablespace
// later, so this check is repeated during the replay.
void Recovery::protect_tablespaces() const {
  const auto refuse_newer = [&](const std::string& directory) {
    for (const auto& oid : spilo::pg::names_in(directory + "/pg_tblspc"))
      // A tablespace without a link is inside of the data directory.
      if (!contents_.tablespaces.contains(oid) &&
          fs::is_symlink(fs::path(directory) / "pg_tblspc" / oid))
        fail(
            "tablespace {} is newer than the backup {}, and its recovery would overwrite this "
            "node's files; make a new backup, or restore on a machine without data of this cluster",
            oid,
            plan_.route.backup.label);
  };
  const auto& own = node_.plan.server.data_dir;
  refuse_newer(own);
  if (use_ == Use::test || (use_ == Use::copy && spilo::pg::exists(own + "/PG_VERSION")))
    refuse_newer(data_dir());
}

// Records that this recovery fills a vacant place outside of its directory.
std::string Recovery::claim(std::string place) const {
  const auto record = directory_ + claimed_places;
  write_or_throw(record, read_text(record) + place + '\0');
  return place;
}

bool Recovery::has_claimed(const std::string& directory, const std::string& place) {
  return ('\0' + read_text(directory + claimed_places)).contains('\0' + place + '\0');
}

// Gives each tablespace a location that the data of this machine's node do not use.
Words Recovery::tablespace_arguments() const {
  if (use_ != Use::in_place) return {"--tablespace-map-all=" + data_dir() + "-tablespaces"};
  Words out;
  for (const auto& [oid, place] : contents_.tablespaces)
    out.push_back(fmt::format("--tablespace-map={}={}", oid, claim(vacant_place(place, true))));
  return out;
}

void Recovery::copy_backup() {
  const auto wal = spilo::pg::link_text(node_.plan.server.data_dir + "/pg_wal");
  if (use_ == Use::in_place && wal.starts_with('/')) {
    const auto place = vacant_place(wal, false);
    if (spilo::pg::is_writable(spilo::pg::parent_of(place)))
      options_.waldir = claim(place);
    else
      fmt::print(stderr, "warning: {} can't be created, so pg_wal will be in data_dir\n", place);
  }

  contents_ = BackupContents(options_.config, plan_.route.backup);
  protect_tablespaces();
  auto arguments = restore_arguments(options_, plan_.route);
  for (auto& word : tablespace_arguments()) arguments.push_back(std::move(word));
  for (auto& word : database_arguments()) arguments.push_back(std::move(word));
  arguments.emplace_back("restore");
  fmt::print("{}\n", restore_sentence(options_, plan_.route));
  const bool is_small = plan_.route.backup.size <= small_backup_bytes;
  const auto copied = run_watched(pgbackrest(options_.config, arguments), is_small);
  if (!copied.ok())
    fail("the backup {} can't be restored: {}", plan_.route.backup.label, copied.words());
  start_prefetch();
  if (is_small) write_to_disk();
  find_end();
}

void Recovery::start_prefetch() {
  const auto size = or_throw(spilo::pg::read_control_file(data_dir())).wal_segment_size;
  const bool is_offline = plan_.route.backup.first_wal.empty();
  prefetch_.emplace(
      options_.config, is_offline ? Words() : segments_on(plan_.archive, plan_.route, size), size);
  prefetch_->advance();
}

// Finds the position at which the recovery ends.
void Recovery::find_end() {
  const auto fetch = segment_fetcher(options_.config, data_dir());
  const auto end = pin_recovery_target(options_, plan_, [&](const std::string& name) {
    const auto path = prefetch_->peek(name);
    return path.empty() ? fetch(name) : path;
  });
  if (end) prefetch_->end_at(*end);
}

void Recovery::prepare_server() {
  // The recovery ends where the archive ended before the check of the tablespaces.
  const RecoveryFiles files(options_.config);
  write_or_throw(files.last, last_segment(plan_.archive, plan_.route.timeline), unsynced);
  if (target_.until_gap) write_or_throw(files.ends_at_gap, "", unsynced);

  // The first value applies if the node keeps its configuration outside of the data directory.
  const auto control = or_throw(spilo::pg::read_control_file(data_dir()));
  const auto& base_name = node_.config.node->postgresql.config_base_name;
  write_or_throw(
      directory_ + "/recovery.conf",
      fmt::format("wal_log_hints = {}\n{}",
                  control.wal_log_hints,
                  spilo::pg::conf_line("include_if_exists",
                                       fmt::format("{}/{}.conf", data_dir(), base_name))),
      unsynced);
  raise_limits();
  write_or_throw(directory_ + "/recovery.hba", "local all all trust\n", unsynced);
  write_or_throw(directory_ + "/recovery.ident", "", unsynced);
}

// The replay writes the primary's values into the control file. Returns true if one has risen.
bool Recovery::raise_limits() {
  const auto control = spilo::pg::read_control_file(data_dir());
  if (!control) return false;
  const auto before = limits_;
  for (const auto& [name, value] :
       {std::pair("max_connections", control->max_connections),
        std::pair("max_prepared_transactions", control->max_prepared_xacts),
        std::pair("max_locks_per_transaction", control->max_locks_per_xact)})
    limits_[name] = std::max(limits_[name], value);
  return limits_ != before;
}

// The repository's notes can be some seconds late, and earlier releases have written none.
std::vector<spilo::json::Value> Recovery::parameters_of_cluster() const {
  auto out = noted_libraries(options_.config, plan_.archive);
  for (const auto& settings :
       {saved_cluster_settings(node_.plan.server.data_dir), node_.config.document})
    if (const auto* parameters = settings.find_path("postgresql.parameters"))
      out.push_back(*parameters);
  return out;
}

bool Recovery::adapt_libraries(const std::string& cause) {
  const auto of_backup = [&](const char* parameter) {
    auto command = server_command();
    command.insert(command.end(), {"-C", parameter});
    const auto shown = run(command, 1min);
    if (!shown.ok()) fail("the backup's {} can't be read: {}", parameter, shown.words());
    return shown.last_line();
  };
  return libraries_.adapt(cause, {of_backup, [&] { return parameters_of_cluster(); }});
}

Words Recovery::server_command() const {
  Words out{
      program("postgres"),
      "-D",
      data_dir(),
      "--config-file=" + directory_ + "/recovery.conf",
      "--data_directory=" + data_dir(),
      "--hba_file=" + directory_ + "/recovery.hba",
      "--ident_file=" + directory_ + "/recovery.ident",
      "--external_pid_file=" + directory_ + "/recovery.pid",
      // Without archive_command, the server keeps the files of its new timeline for the agent.
      use_ == Use::in_place ? "--archive_mode=on" : "--archive_mode=off",
      std::stoi(plan_.route.backup.version) >= 15 ? "--archive_library="
                                                  : "--stats_temp_directory=pg_stat_tmp"};
  for (const char* setting : private_server_settings) out.push_back(fmt::format("--{}", setting));
  // In a container, this server shares a limit of memory with the node.
  const auto share = std::max<std::int64_t>(memory_mib() / 32, 16);
  out.push_back(fmt::format("--shared_buffers={}MB", std::min<std::int64_t>(share, 128)));
  out.push_back(fmt::format("--maintenance_work_mem={}MB", std::min<std::int64_t>(share, 1024)));
  for (const auto& [name, value] : limits_) out.push_back(fmt::format("--{}={}", name, value));
  if (std::stoi(plan_.route.backup.version) >= 18)
    out.emplace_back("--max_active_replication_origins=4096");
  for (auto& word : libraries_.arguments()) out.push_back(std::move(word));
  return out;
}

void Recovery::start_server() {
  const spilo::FileDescriptor log(
      ::open(log_file().c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  server_ = start_process(server_command(), {.output = log.get(), .ends_with_parent = true});
  if (server_ < 0) fail("PostgreSQL can't be started: no process is left");
}

std::string Recovery::advice() const {
  if (use_ == Use::test) return "Make a new backup";
  if (options_.has_target() && plan_.is_before_upgrade())
    return fmt::format(
        "If PostgreSQL {0} had stopped before the target, replace the target by --major {0}, which "
        "restores the last commit of that version",
        plan_.route.backup.version);
  if (options_.has_target())
    return fmt::format(
        "If timeline {} ends before the target, leave the target out, or name another --timeline",
        plan_.route.timeline);
  return "Put a missing or damaged WAL file back into the repository. To give up the commits after "
         "it, restore with --time, or with --until-gap if the file is missing";
}

void Recovery::wait_for_promotion() {
  RecoveryLog log(log_file());
  for (;;) {
    prefetch_->advance();
    const bool ended = wait_for(server_, replay_pace).has_value();
    log.show_problems();
    if (ended) {
      server_ = 0;
      if (raise_limits())
        fmt::print("the primary has raised a parameter; the recovery continues with its value\n");
      else if (!adapt_libraries(log.cause()))
        break;
      // The server removes this file before it takes the locks of the prepared transactions.
      write_or_throw(data_dir() + "/recovery.signal", "");
      start_server();
    }
    const auto file = spilo::pg::read_postmaster_file(data_dir());
    protect_tablespaces();
    if (file && file->pid == server_ && file->status == "ready") return;
    watch();
  }
  const auto cure = libraries_.advice(log.cause());
  fail("the recovery failed: {}. {}", log.cause(), cure.empty() ? advice() : cure);
}

// DROP DATABASE first marks its database as invalid, and other sessions commit until it ends. An
// interrupted drop leaves the same mark for good, so the operator can accept it.
void Recovery::check_invalid_databases() {
  const auto names =
      ask("SELECT string_agg(quote_ident(datname), ', ') FROM pg_database WHERE datconnlimit = -2");
  if (!names.empty() && !target_.allow_dropped)
    fail(
        "DROP DATABASE had already begun at the target for {}. To get such a database back, "
        "restore to a time before the start of that statement. To do without it, add "
        "--allow-dropped",
        names);
}

// A database that the backup lacks can be a copy of any other one, so its recovery needs them all.
Words Recovery::database_arguments() {
  std::set<std::string> wanted(target_.databases.begin(), target_.databases.end());
  if (wanted.empty()) return {};
  std::set<std::string> others;
  for (const auto& [oid, name] : contents_.databases)
    if (wanted.erase(name) == 0 && !is_system_database(name)) others.insert(oid);
  if (wanted.empty()) left_out_ = std::move(others);

  Words out;
  for (const auto& oid : left_out_) out.push_back("--db-exclude=" + oid);
  return out;
}

void Recovery::keep_named_databases() {
  const auto all =
      spilo::json::parse(ask("SELECT jsonb_object_agg(datname, oid::text) FROM pg_database"))
          .value();
  for (const auto& name : target_.databases) {
    const auto oid = all.get_string(name);
    if (oid.empty()) fail("the database {} did not exist at the target", name);
    if (!left_out_.empty() && (left_out_.contains(oid) || !contents_.databases.contains(oid)))
      fail("another database has got the name {} since the backup; leave out --database", name);
  }

  for (const auto& [name, oid] : *all.as_object()) {
    if (is_system_database(name) || std::ranges::contains(target_.databases, name)) continue;
    const auto row = " WHERE oid = " + oid.scalar_text();
    ask("UPDATE pg_database SET datallowconn = false, datistemplate = false, datconnlimit = -1" +
        row);
    // A prepared transaction or a subscription prevents the drop. The database then stays closed.
    run_client("dropdb", {"--", name});
  }
}

std::string Recovery::replay() {
  protect_tablespaces();
  prepare_server();
  start_server();
  fmt::print("replaying the WAL; PostgreSQL's log is {}\n", log_file());
  wait_for_promotion();
  prefetch_.reset();
  // The restored cluster gets the backup's configuration if no newer one is left. Only a copy may
  // run without a library such as pgaudit.
  if (auto saved = saved_cluster_settings(data_dir());
      saved.is_object() && libraries_.apply_to(saved, use_ == Use::in_place))
    write_or_throw(saved_settings_file(data_dir()), spilo::json::dump(saved));

  const auto reached = ask(
      "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) || coalesce(to_char("
      "pg_last_xact_replay_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US+00'), '')");
  const auto begun = reached.substr(0, 8), commit = reached.substr(begun.size());
  const auto forks = parse_forks(read_text(fmt::format("{}/pg_wal/{}.history", data_dir(), begun)));
  if (forks.empty()) fail("the restored server has begun no new timeline");
  const auto& end = forks.back();
  // PostgreSQL also ends a recovery without an error at a record that is damaged.
  if (!options_.has_target() && !target_.until_gap &&
      !fs::exists(RecoveryFiles(options_.config).complete)) {
    const auto size = spilo::pg::read_control_file(data_dir()).value().wal_segment_size;
    fail("the recovery failed: {} has a damaged record, before the archive ends. {}",
         name_of_segment(end.parent, end.lsn / size, size),
         advice());
  }

  if (!target_.databases.empty()) keep_named_databases();
  if (options_.has_target()) check_invalid_databases();

  return fmt::format(
      "recovered timeline {} up to {}",
      end.parent,
      commit.empty() ? "the backup of " + utc_text(plan_.route.backup.stop) + "; no commit follows"
                     : "the commit of " + commit);
}

void Recovery::stop() {
  ::kill(server_, SIGINT);
  while (!wait_for(server_, watch_pace)) watch();
  server_ = 0;
  const auto control = spilo::pg::read_control_file(data_dir());
  if (!control || !control->shut_down())
    fail("the restored server did not shut down cleanly; see {}", log_file());
  write_to_disk();
}

void Recovery::write_to_disk() {
  if (use_ == Use::test) return;
  // Unlike syncfs() before Linux 5.8, this reports a failed write. It includes pg_wal and tablespaces.
  if (const auto synced = run_program("initdb", {"--sync-only", "-D", data_dir()}); !synced.ok())
    fail("the restored data can't be written to disk: {}", synced.words());
}

}  // namespace backup
