#include "upgrade/new_server.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>

#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "base/long_disk_work.hpp"
#include "base/programs.hpp"
#include "base/versions.hpp"
#include "datadir/places.hpp"
#include "datadir/writers.hpp"
#include "os/file_descriptor.hpp"
#include "pg/datadir/control_file.hpp"
#include "server/postmaster.hpp"
#include "settings/consumer_settings.hpp"
#include "settings/settings.hpp"
#include "upgrade/messages.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The path of a socket has at most 107 bytes.
constexpr std::size_t longest_socket_directory = 80;

// Whether the entry of a data directory is a user's, such as a certificate or an included file.
bool is_users_entry(const std::string& data, const std::string& name) {
  for (const char* own : {"postmaster.pid",
                          "postmaster.opts",
                          "backup_label",
                          "tablespace_map",
                          "standby.signal",
                          "recovery.signal",
                          "lost+found"})
    if (name == own) return false;
  return !is_own_entry(data, name) && !std::ranges::contains(cluster_entries, name);
}

// `database` is the row of template0. The names of its columns depend on the version.
void add_locale(Command& initdb, const json::Value& database) {
  initdb.arg("--lc-collate=" + database.get_string("datcollate"));
  initdb.arg("--lc-ctype=" + database.get_string("datctype"));
  const auto provider = database.get_string("datlocprovider");
  const auto locale = database.get_string("datlocale", database.get_string("daticulocale"));
  if (provider == "i") initdb.arg("--locale-provider=icu").arg("--icu-locale=" + locale);
  if (provider == "b") initdb.arg("--locale-provider=builtin").arg("--builtin-locale=" + locale);
}

}  // namespace

const std::vector<Assignment>& quiet_settings() {
  static const std::vector<Assignment> settings = {{"autovacuum", "off"},
                                                   {"max_worker_processes", "0"},
                                                   {"max_logical_replication_workers", "0"},
                                                   {"max_slot_wal_keep_size", "-1"},
                                                   {"synchronous_standby_names", ""},
                                                   {"default_transaction_read_only", "off"},
                                                   {"statement_timeout", "0"},
                                                   {"logging_collector", "off"},
                                                   {"log_destination", "stderr"},
                                                   {"lc_messages", "C"},
                                                   {"shared_buffers", "128MB"},
                                                   {"huge_pages", "off"}};
  return settings;
}

Async<BothVersions> find_both_versions(const UpgradeWork& work) {
  const auto old =
      co_await find_programs(work.options, major_of_data(work.space.data()), work.clock);
  if (old.has_error()) co_return old.error();
  const auto fresh = co_await find_programs(work.options, work.record.to, work.clock);
  if (fresh.has_error()) co_return fresh.error();
  auto options = work.options;
  options.bin_dir = *fresh;
  const Programs programs(options, work.clock);
  const auto version = co_await programs.ask_version();
  if (version.has_error()) co_return version.error();
  BothVersions out{*old, *fresh, *version};
  co_return out;
}

NewServer::NewServer(const UpgradeWork& work, const BothVersions& versions)
    : work_(work),
      options_(work.options),
      version_(versions.new_version),
      sockets_(work.space.root()) {
  options_.bin_dir = versions.old_programs;
  old_programs_ = parent_of(Programs(options_, work.clock).full_path("postgres"));
  options_.bin_dir = versions.new_programs;
  std::string other = "/tmp/spilo-upgrade-XXXXXX";
  if (sockets_.size() > longest_socket_directory && ::mkdtemp(other.data()) != nullptr)
    sockets_ = other;
}

NewServer::~NewServer() {
  if (pid_ != 0) {
    kill_session(pid_);
    reap_killed(pid_);
  }
  std::error_code ignored;
  if (sockets_ != work_.space.root()) std::filesystem::remove_all(sockets_, ignored);
}

std::string NewServer::superuser() const {
  return options_.superuser.username.empty() ? "postgres" : options_.superuser.username;
}

Command NewServer::program(const std::string& name) const {
  Command command(Programs(options_, work_.clock).full_path(name));
  command.working_directory = work_.space.root();
  command.is_server = true;
  command.has_password = !options_.superuser.password.empty();
  command.env(writes_to, work_.space.root()).env("PGPASSFILE", work_.space.passfile());
  command.env("LC_MESSAGES", "C").env("LANGUAGE", "C");
  command.env("PGOPTIONS", upgrade_session_options(major_of_data(work_.space.data())));
  return command;
}

Command NewServer::old_postgres() const {
  auto command = program("postgres");
  command.argv[0] = old_programs_ / std::filesystem::path(command.argv[0]).filename();
  return command;
}

Command NewServer::pg_upgrade() const {
  auto command = program("pg_upgrade");
  command.arg("--link").arg("--username=" + superuser()).arg("--socketdir=" + sockets_);
  command.arg("--retain");  // the files that its warnings name
  command.arg("--old-bindir=" + old_programs_)
      .arg("--new-bindir=" + parent_of(program("postgres").argv[0]));
  command.arg("--old-datadir=" + work_.space.data()).arg("--new-datadir=" + work_.space.fresh());
  return command;
}

Async<ProgramEnd> NewServer::run(Command command) const {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);

  auto outcome = co_await run_program(work_.clock, command, work_.clock.now() + 24h);
  if (outcome.has_error() || outcome->ok()) co_return outcome;
  co_return Error(errc::command_failed,
                  fmt::format("{} has failed: {}", command.argv[0], outcome->last_words()));
}

Async<ProgramEnd> NewServer::run_pg_upgrade(Command command) {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);

  auto outcome = co_await run_program(work_.clock, command, work_.clock.now() + 24h);
  if (outcome.has_value()) warnings_ = warnings_of_pg_upgrade(outcome->output, work_.space.root());
  if (outcome.has_error() || outcome->ok()) co_return outcome;

  work_.log.error("pg_upgrade has ended with {}:\n{}", outcome->how(), outcome->output);
  // Version 14 writes its files to the working directory.
  const auto files =
      work_.record.to < 15 ? work_.space.root() : work_.space.fresh() + "/pg_upgrade_output.d";
  co_return Error(errc::command_failed,
                  fmt::format("pg_upgrade has failed ({}): {}{}",
                              outcome->how(),
                              complaint_in(outcome->output, work_.space.root()),
                              findings_below(files)));
}

Async<void> NewServer::create(Sessions old) {
  const auto& space = work_.space;
  LongDiskWork clear = [space](const auto&) { return space.remove_cluster(space.fresh()); };
  const auto cleared = co_await run_disk_work(work_.clock, clear, TimePoint::max());
  if (cleared.has_error()) co_return cleared;
  const auto row = co_await old.ask(
      "SELECT to_json(d), pg_encoding_to_char(encoding), pg_get_userbyid(10) FROM pg_database d "
      "WHERE datname = 'template0'");
  if (row.has_error()) co_return row.error();
  if (row->text(0, 2) != superuser())
    co_return Error(errc::denied,
                    fmt::format("pg_upgrade needs the role that has created the cluster: set "
                                "postgresql.authentication.superuser to {}",
                                row->text(0, 2)));
  const auto control = read_control_file(space.data());
  if (control.has_error()) co_return control.error();
  const auto database = parse_server_json(row->text(0, 0));
  if (database.has_error()) co_return database.error();
  auto initdb = program("initdb");
  initdb.arg("--pgdata=" + space.fresh()).arg("--username=" + superuser());
  initdb.arg("--auth=trust").arg("--no-sync").arg(fmt::format("--encoding={}", row->text(0, 1)));
  initdb.arg(fmt::format("--wal-segsize={}", control->wal_segment_size >> 20));
  add_locale(initdb, *database);
  if (control->checksums) initdb.arg("--data-checksums");
  if (!control->checksums && work_.record.to >= 18) initdb.arg("--no-data-checksums");
  if (space.directory_mode() == 0750) initdb.arg("--allow-group-access");
  if (!space.wal_place().empty()) initdb.arg("--waldir=" + space.wal_place());
  const auto made = co_await run(initdb);
  if (made.has_error()) co_return made.error();
  co_return Result<void>{};
}

Result<void> NewServer::configure(Access access) {
  const auto& data = work_.space.data();
  const auto fresh = work_.space.fresh();
  // Relative paths in the configuration must lead to the same files as in the data directory.
  for (const auto& name : names_in(data))
    if (const auto link = fmt::format("{}/{}", fresh, name);
        is_users_entry(data, name) && !exists(link))
      if (::symlink(fmt::format("{}/{}", data, name).c_str(), link.c_str()) != 0 && errno != EEXIST)
        return file_error("create", link);
  const std::filesystem::path directory(options_.config_dir.empty() ? data : options_.config_dir);
  const auto included = included_conf(options_);
  auto settings = effective_settings(options_, work_.dynamic, work_.record.to, "primary");
  admit_plugins(settings, work_.dynamic, version_, directory / included);
  auto real = render_postgresql_conf(settings,
                                     (directory / included).string(),
                                     std::nullopt,
                                     (directory / "pg_hba.conf").string(),
                                     (directory / "pg_ident.conf").string());
  const auto altered = read_file(data + "/postgresql.auto.conf");
  auto last = altered.has_value() ? *altered + '\n' : std::string();
  if (uses_defaults_) real = last = "";
  for (const auto& [name, value] : quiet_settings()) last += conf_line(name, value);
  if (work_.record.to >= 17) last += conf_line("event_triggers", "off");
  // Workspace::flush() takes the place of fsync. The archive must not get the first timeline.
  last += conf_line("fsync", "off") + conf_line("archive_mode", "off");
  last += conf_line("listen_addresses", "") + conf_line("port", std::to_string(port));
  last += conf_line("unix_socket_directories", '"' + sockets_ + '"');
  last += conf_line("external_pid_file", work_.space.path("pid"));
  if (access != Access::real_rules) last += conf_line("hba_file", hba_file());
  auto done = write_unsynced(fresh + "/postgresql.conf", real + conf_line("data_directory", fresh));
  if (done.has_value()) done = write_unsynced(fresh + "/postgresql.auto.conf", last);
  return done.has_error() ? done : write_unsynced(hba_file(), "local all all trust\n");
}

Async<void> NewServer::start(Access access) {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);

  if (const auto written = configure(access); written.has_error()) co_return written;
  auto postgres = program("postgres");
  postgres.arg("-D").arg(work_.space.fresh());
  if (access == Access::upgrade) postgres.arg("-b");
  const auto log = work_.space.path("server.out");
  const FileDescriptor out(::open(log.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!out) co_return file_error("create", log);
  const auto started = start_program(postgres, out.get());
  if (started.has_error()) co_return started.error();
  pid_ = *started;
  auto& clock = work_.clock;
  for (const auto limit = clock.now() + 5min; clock.now() < limit;) {
    const auto file = read_postmaster_file(work_.space.fresh());
    if (file && file->pid == pid_ && file->status == "ready") co_return Result<void>{};
    if (::waitpid(pid_, nullptr, WNOHANG) != 0) {
      pid_ = 0;
      break;
    }
    if (!co_await sleep_until(clock, clock.now() + 5ms)) co_return Error(errc::cancelled);
  }
  const auto said = read_file(log);
  co_return Error(errc::command_failed,
                  fmt::format("PostgreSQL {} does not start with the configuration: {}. Correct it "
                              "with `spiloctl edit-config`, or in the node's files",
                              work_.record.to,
                              refusal_in(said.has_value() ? *said : "", work_.space.root())));
}

Async<void> NewServer::stop() {
  if (pid_ == 0) co_return Result<void>{};
  ::kill(pid_, SIGINT);
  const bool ended = co_await wait_for_end(work_.clock, pid_, work_.clock.now() + 5min);
  if (!ended) co_return Error(errc::timed_out, "the new version's server does not stop");
  reap_killed(std::exchange(pid_, 0));
  co_return Result<void>{};
}

Sessions NewServer::sessions() const {
  ConnectParams params;
  params.set("host", sockets_).set("port", std::to_string(port));
  params.set("dbname", "template1").set("user", superuser());
  return {work_.clock, std::move(params), work_.record.to};
}

}  // namespace spilo::pg
