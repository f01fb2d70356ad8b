// spilo-appliance: the first process of the container. It makes the configuration of one node from
// the environment variables, and runs the agent with it.
#include <fmt/format.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "appliance/container/image_check.hpp"
#include "appliance/container/machine.hpp"
#include "appliance/container/node_file.hpp"
#include "appliance/container/repository_check.hpp"
#include "appliance/container/supervise.hpp"
#include "appliance/container/test_restores.hpp"
#include "appliance/container/wal_volume.hpp"
#include "appliance/settings/configure.hpp"
#include "appliance/settings/draft.hpp"
#include "appliance/settings/variables.hpp"
#include "appliance/settings/wording.hpp"
#include "appliance/settings/written.hpp"
#include "backup/engine/backup_keeper.hpp"
#include "backup/engine/restore.hpp"
#include "backup/engine/tool_options.hpp"
#include "backup/engine/wal.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"
#include "common/system/log.hpp"
#include "common/system/process.hpp"
#include "spilo/version.hpp"

namespace {

namespace fs = std::filesystem;
using namespace common;
using namespace appliance;

// Removes the variables that the agent does not need, because its configuration file has all
// settings. So the programs that the agent starts see no secrets, and libpq's variables (PGHOST,
// PGPORT …) do not make them connect to another server.
void clear_environment(const spilo::config::Environment& environment) {
  for (const auto& [name, value] : environment) {
    const bool kept = name == "PATH" || name == "HOME" || name == "TZ" || name == "LANG" ||
                      name.starts_with("LC_") || name == "SPILO_GUARD_PATH" ||
                      name == "LD_PRELOAD" || name == "LD_LIBRARY_PATH" ||
                      name.starts_with("AWS_") || name == "SSL_CERT_FILE" ||
                      name == "SSL_CERT_DIR" || name == "CREDENTIALS_DIRECTORY" ||
                      name.starts_with("KUBERNETES_SERVICE_") || name.ends_with("_OPTIONS");
    if (kept)
      ::setenv(name.c_str(), value.c_str(), 1);  // the clean value, see written.hpp
    else
      ::unsetenv(name.c_str());
  }
}

// Creates the directory if it is missing. Returns an error message, or an empty text. With
// `closed`, only this user can enter a new directory: it is for the server's socket, through which
// every role can log in without a password.
std::string make_directory(const std::string& path, std::string_view variable, bool closed) {
  std::error_code failure;
  const bool made = fs::create_directories(path, failure);
  if (made && closed) ::chmod(path.c_str(), 0700);
  if (!failure && ::access(path.c_str(), W_OK | X_OK) == 0) return {};
  return fmt::format("{}: user {} can't write to {}; mount a volume that belongs to this user",
                     variable,
                     ::geteuid(),
                     path);
}

// If this program runs as root, it gives the directories to the image's user and continues as this
// user, because PostgreSQL refuses to run as root. Containers of the Spilo image start as root, and
// their volumes can belong to root. Returns an error message, or an empty text.
std::string leave_root(std::initializer_list<std::string> directories) {
  constexpr uid_t user = 101;
  constexpr gid_t group = 103;
  if (::geteuid() != 0) return {};
  bool good = true;
  for (const auto& directory : directories) {
    std::error_code failure;
    fs::create_directories(directory, failure);
    struct stat info{};
    if (::stat(directory.c_str(), &info) == 0 && info.st_uid == 0)
      good = good && ::chown(directory.c_str(), user, group) == 0;
  }
  // Keep all groups except root's. In Kubernetes, a pod needs them to read its secrets and volumes.
  std::vector<gid_t> groups(static_cast<std::size_t>(std::max(::getgroups(0, nullptr), 0)));
  groups.resize(static_cast<std::size_t>(
      std::max(::getgroups(static_cast<int>(groups.size()), groups.data()), 0)));
  std::erase(groups, gid_t{0});
  good = good && ::setgroups(groups.size(), groups.data()) == 0 && ::setgid(group) == 0 &&
         ::setuid(user) == 0;
  if (good) return {};
  return fmt::format(
      "this program can't change from root to user {}: {}; start the container as another user",
      user,
      std::strerror(errno));
}

fs::path own_directory() {
  std::error_code failure;
  return fs::read_symlink("/proc/self/exe", failure).parent_path();
}

// If the container's user has no name, preloads the library made from any_user.cpp. Otherwise
// initdb would fail.
void name_the_user() {
  if (::getpwuid(::geteuid()) != nullptr) return;
  std::error_code failure;
  for (const char* place : {"../libexec/spilo/spilo-any-user.so", "spilo-any-user.so"})
    if (const auto module = own_directory() / place; fs::exists(module, failure)) {
      ::setenv("LD_PRELOAD", module.c_str(), 1);
      return;
    }
}

bool logs_json(const Configuration& configuration) {
  const auto* type = configuration.document.find_path("log.type");
  return type != nullptr && type->scalar_text() == "json";
}

bool write_backup_files(const Configuration& configuration) {
  const auto& backups = configuration.backups;
  const auto& directory = configuration.run_dir;
  const auto source = backup::source_conf(directory);
  for (const auto& [file, text] :
       {std::pair(backup::own_conf(directory), &backups.own.conf),
        std::pair(source, &backups.source.conf),
        std::pair(backup::variables_file(source), &backups.source_variables)})
    if (text->empty())
      ::unlink(file.c_str());  // RW_DIR can have the file of an earlier start
    else if (!write_private(file, *text))
      return false;
  const auto problem = backup::tool_options_problem(backups, backup::own_conf(directory));
  if (!problem.empty()) write_log(logs_json(configuration), "error: " + problem);
  return problem.empty();
}

// Returns an error message, or an empty text.
std::string prepare_wal_volume(const std::string& wal_dir, const std::string& data_dir, bool json) {
  const auto volume = fs::path(wal_dir).parent_path().string();
  // A new copy of the data gets its WAL beside the old WAL, so the parent must be writable.
  if (auto problem = make_directory(volume, "PGWAL", false); !problem.empty())
    return problem + ", and name a directory below its mount point";
  if (is_in_image(volume))
    return fmt::format(
        "PGWAL: {} is in no volume, so WAL would be lost with the container; mount a volume there",
        volume);

  if (const auto reason = move_wal(data_dir, wal_dir); !reason.empty())
    write_log(json, "warning: PGWAL: the WAL stays in the data directory: " + reason);
  return {};
}

int start(const Configuration& configuration,
          const spilo::config::Environment& environment,
          const Facts& facts) {
  const auto data_dir = configuration.document.find_path("postgresql.data_dir")->scalar_text();
  const auto parent = fs::path(data_dir).parent_path().string();
  const bool json = logs_json(configuration);
  const auto refuse = [&](const std::string& problem) {
    write_log(json, "error: " + problem);
    return 1;
  };
  const auto& wal_dir = configuration.wal_dir;
  auto problem = leave_root({parent,
                             configuration.run_dir,
                             wal_dir.empty() ? parent : fs::path(wal_dir).parent_path().string()});
  const auto& place = configuration.sources.at("postgresql.data_dir");
  if (problem.empty())
    problem = make_directory(parent, place == by_default ? "PGROOT" : place, false);
  if (problem.empty()) problem = make_directory(configuration.run_dir, "RW_DIR", true);
  if (problem.empty() && !wal_dir.empty()) problem = prepare_wal_volume(wal_dir, data_dir, json);
  if (!problem.empty()) return refuse(problem);
  const auto file = configuration_file(configuration.run_dir);
  if (!write_node_file(configuration) ||
      !write_private(roles_file(configuration.run_dir), configuration.roles_sql) ||
      !write_private(clone_file(configuration.run_dir), configuration.clone_script) ||
      !write_backup_files(configuration))
    return 1;
  clear_environment(environment);  // the checks must see the same variables as the agent
  // Check the image and the repository only before the node gets its first data. A mistake in the
  // variables is most likely then.
  const bool empty = !fs::exists(data_dir + "/PG_VERSION");
  if (empty) {
    problem = image_problem(configuration, facts.engines);
    if (problem.empty()) problem = repository_problem(configuration, json);
  }
  if (!problem.empty()) return refuse(problem);
  if (refresh(configuration.tls, std::time(nullptr), problem) == Refreshed::failed)
    return refuse(problem);
  name_the_user();
  ::setenv("TMPDIR", configuration.run_dir.c_str(), 1);  // /tmp may be read-only
  backup::keep_backups(configuration.backups, json);
  const auto schedule = environment.find("BACKUP_SCHEDULE_VERIFY");
  keep_testing_restores(
      configuration.backups, schedule != environment.end() && !schedule->second.empty(), json);
  std::error_code failure;
  const auto beside = own_directory() / "spilod";
  const auto agent = fs::exists(beside, failure) ? beside.string() : std::string("spilod");
  Work work;
  work.agent = {agent, file};
  work.logs = {data_dir + ".log", data_dir + ".guard.log"};
  work.jobs = configuration.jobs;
  work.json = json;
  // The Pod's network ends with the container, but kube-proxy sends clients here for up to a second
  // more. Such a client must be refused, or it waits for its timeout before it tries the new leader.
  if (configuration.document.find("kubernetes") != nullptr) work.linger_seconds = 2;
  Upkeep upkeep(environment, facts, configuration, json);
  return supervise(std::move(work), upkeep);
}

// Runs beside the node, with the variables of its container.
int verify(const Configuration& configuration, const spilo::config::Environment& environment) {
  auto problem = leave_root({});
  clear_environment(environment);
  name_the_user();
  if (problem.empty()) problem = test_restore(configuration.backups);
  if (!problem.empty()) std::fprintf(stderr, "error: %s\n", problem.c_str());
  return problem.empty() ? 0 : 1;
}

// The agent runs `restore` without the container's variables, so an option tells the wording.
int restore_with_wording(int count, char** arguments) {
  constexpr std::string_view option = "--wording=";
  std::string wording;
  for (const std::string_view word : std::span(arguments, static_cast<std::size_t>(count)))
    if (word.starts_with(option)) wording = word.substr(option.size());
  return backup::restore(count, arguments, wording_for(wording));
}

}  // namespace

int main(int argc, char** argv) {
  const std::string_view command = argc > 1 ? argv[1] : "";
  if (command == "restore") return restore_with_wording(argc - 2, argv + 2);
  if (command == "get-wal" && argc >= 5)
    return backup::get_wal({argv[2], argv[3], argv[4], argc > 5 ? argv[5] : ""});
  if (command == "get-walg-wal" && argc == 5)
    return backup::get_walg_wal({argv[2], argv[3], argv[4], ""});
  if (command == "put-wal" && argc == 4) return backup::put_wal(argv[2], argv[3]);
  CLI::App app("One node of a highly available PostgreSQL, configured by environment variables.",
               "spilo-appliance");
  bool print = false;
  bool table = false;
  app.set_version_flag("--version", "spilo-appliance " SPILO_VERSION);
  app.add_flag("--print-config",
               print,
               "Print each setting and where it comes from, without secrets, and exit");
  app.add_flag("--variables", table, "Print the tables of variables for a page, and exit");
  const auto* verifies = app.add_subcommand(
      "verify", "In a running container: restore the newest backup as a test, and check it");
  app.footer("Variables:\n" + variables_as_text() +
             "  PATRONI_...               Any variable of Patroni, such as PATRONI_LOG_LEVEL.\n"
             "  ..._FILE                  File that holds a password, such as "
             "PGPASSWORD_SUPERUSER_FILE.\n\n"
             "Exit codes:\n"
             "  0  told to stop\n"
             "  1  can't run; the output names the variable or the reason\n"
             "  2  wrong arguments");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& e) {
    return app.exit(e) == 0 ? 0 : 2;
  }
  if (table) {
    std::printf("%s\n%s\n%s",
                cluster_defaults_as_markdown().c_str(),
                variables_as_markdown().c_str(),
                foreign_as_markdown().c_str());
    return 0;
  }
  ::setvbuf(stdout, nullptr, _IOLBF, 0);
  auto environment = read_environment();
  const auto doubtful = clean_values(environment);
  const auto unreadable = read_secret_files(environment);
  auto facts = read_facts();
  if (const auto file = environment.find("AGENT_CONFIGURATION_FILE"); file != environment.end())
    facts.user_file = read_file(file->second);
  auto configuration = configure(environment, facts);
  // The configuration tells where the data directory is. If this directory has data, make the
  // configuration again, for the version of PostgreSQL to which the data belongs.
  if (const auto* data_dir = configuration.document.find_path("postgresql.data_dir")) {
    facts.data_major = data_major(data_dir->scalar_text());
    facts.cluster_settings = saved_cluster_settings(data_dir->scalar_text());
    facts.strict = print || facts.data_major == 0;
    if (facts.data_major != 0) configuration = configure(environment, facts);
  }
  if (print) std::printf("%s", shown(configuration).c_str());
  const auto say = [&, json = logs_json(configuration)](std::string_view kind,
                                                        const std::string& sentence) {
    const auto line = fmt::format("{}: {}", kind, sentence);
    if (print)
      std::fprintf(stderr, "%s\n", line.c_str());
    else
      write_log(json, line);
  };
  for (const auto* sentences : {&doubtful, &std::as_const(configuration.warnings)})
    for (const auto& sentence : *sentences) say("warning", sentence);
  for (const auto* sentences : {&unreadable, &std::as_const(configuration.errors)})
    for (const auto& sentence : *sentences) say("error", sentence);
  if (!unreadable.empty() || !configuration.errors.empty()) return 1;
  if (verifies->parsed()) return verify(configuration, environment);
  facts.strict = false;  // from now on, the log names the mistakes in the file
  return print ? 0 : start(configuration, environment, facts);
}
