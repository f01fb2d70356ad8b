// spilo-backup: makes and restores the backups of a node that has the section `backup`.
#include <fmt/format.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <filesystem>
#include <optional>
#include <vector>

#include "backup/engine/restore.hpp"
#include "backup/engine/wal.hpp"
#include "backup/tool/commands.hpp"
#include "backup/tool/launchers.hpp"
#include "backup/tool/node_backups.hpp"
#include "backup/tool/rehearsal.hpp"
#include "backup/tool/second_cluster.hpp"
#include "backup/tool/service.hpp"
#include "backup/tool/verify.hpp"
#include "backup/tool/whole_cluster.hpp"
#include "common/system/failure.hpp"
#include "config/archiving.hpp"
#include "os/host_programs.hpp"
#include "pg/base/command.hpp"
#include "spilo/version.hpp"

namespace {

using namespace common;
using namespace backup;

// Runs the commands that PostgreSQL and the agent call (config/archiving.hpp). Returns nothing for others.
std::optional<int> run_for_server(int argc, char** argv) {
  const Words words(argv, argv + argc);
  if (argc < 4) return {};
  if (words[1] == "without-connections") become_without_connections({argv + 2, argv + argc});
  const auto is_target = [](const std::string& word) { return word.starts_with("--datadir="); };
  if (words[1] == "restore" && std::ranges::any_of(words, is_target))
    return restore(argc - 2, argv + 2, key_names());

  const bool puts = words[1] == "put-wal";
  const bool gets_for_replica = words[1] == "get-wal" && argc == 6;
  if ((puts || gets_for_replica) && ::access(argv[2], R_OK) != 0) {
    fmt::print("{} can't be read; start the service spilo-backup of this node\n", words[2]);
    return 1;
  }
  if (puts) return put_wal(words[2], words[3]);
  if (words[1] == "get-wal" && argc >= 5)
    return get_wal({words[2], words[3], words[4], gets_for_replica ? words[5] : ""});
  return {};
}

// Only the node's file decides which server and repository the tools use. spilod and spiloctl come from
// this program's directory.
void prepare_environment(const spilo::config::Environment& environment) {
  for (const auto& [name, value] : environment)
    if (name.starts_with("PGBACKREST_")) ::unsetenv(name.c_str());

  const auto own = std::filesystem::path(spilo::config::backup_program()).parent_path().string();
  const auto path = spilo::own_search_path();
  if (!own.empty())
    ::setenv("PATH", (own + ":" + (path.empty() ? "/usr/bin:/bin" : path)).c_str(), 1);
}

struct Arguments {
  std::string file;
  std::string type = "full";
  bool json = false;
  SecondCluster second;
  RecoveryTarget target;
  bool force = false;
};

void describe_target(CLI::App& command, RecoveryTarget& target) {
  const auto is_given = [](const std::string& text) {
    return text.empty() ? "must not be empty" : "";
  };
  const std::vector ends = {
      command
          .add_option("--time",
                      target.time,
                      "Recovery target with its zone; default: the end of the archive")
          ->check(is_given),
      command.add_option("--xid", target.xid, "End with this transaction")
          ->check(CLI::Range(std::uint64_t{1}, std::uint64_t{INT64_MAX}).description("")),
      command.add_option("--lsn", target.lsn, "End before this position in the WAL")
          ->check(is_given),
      command
          .add_option(
              "--name", target.restore_point, "End at the newest restore point of this name")
          ->check(is_given),
      command.add_flag(
          "--until-gap", target.until_gap, "End at a missing WAL segment, and lose the rest")};
  for (auto* one : ends)
    for (auto* other : ends)
      if (one != other) one->excludes(other);
  command.add_flag("--exclusive", target.exclusive, "End before the commit of --xid, or at --time");
  command
      .add_option("--timeline",
                  target.timeline,
                  "Timeline to follow; default: the one of that time, or the newest")
      ->check(CLI::Range(1U, 0xFFFFFFFFU).description(""));
  command
      .add_option("--major", target.major, "Restore the data of this earlier version of PostgreSQL")
      ->check(CLI::Range(10, 99).description(""));
  command.add_flag(
      "--allow-dropped", target.allow_dropped, "Accept a target inside of a running DROP DATABASE");
}

void describe_copy(CLI::App& command, SecondCluster& second) {
  command.add_option("directory", second.directory, "A new directory for all its files")
      ->required();
  command.add_option("--port", second.port, "Its port on 127.0.0.1; default: 5433")
      ->check(CLI::Range(1, 65535));
}

void describe(CLI::App& app, Arguments& arguments) {
  app.set_version_flag("--version", "spilo-backup " SPILO_VERSION);
  app.add_option("-c,--config-file", arguments.file, "The node's file")
      ->envname("SPILOCTL_CONFIG_FILE");
  app.require_subcommand(1)->fallthrough();

  app.add_subcommand("run", "The service: make the scheduled backups while this node leads");
  app.add_subcommand("list", "List the backups")->add_flag("--json", arguments.json, "Print JSON");
  app.add_subcommand("now", "Make a backup; run this on the leader")
      ->add_option("--type", arguments.type, "Default: full")
      ->check(CLI::IsMember({"full", "diff", "incr"}));
  app.add_subcommand("verify", "Restore the newest backup as a test, check it, and delete it");

  auto& second = arguments.second;
  auto* command = app.add_subcommand("restore", "Restore a point in time as a second cluster");
  describe_copy(*command, second);
  describe_target(*command, second.target);
  command
      ->add_option("--database", second.target.databases, "Restore only this one; can be repeated")
      ->allow_extra_args(false);
  command = app.add_subcommand("rehearse-upgrade", "Upgrade a restored copy, and leave it running");
  describe_copy(*command, second);
  command->add_option("--to", second.upgrade_to, "The new major version of PostgreSQL")
      ->required()
      ->check(CLI::Range(10, 99).description(""));
  app.add_subcommand("discard", "Stop a second cluster, and delete it")
      ->add_option("directory", second.directory, "The directory that `restore` has made")
      ->required();
  command = app.add_subcommand("restore-cluster", "Restore the stopped cluster, on this node");
  describe_target(*command, arguments.target);
  command->add_flag("--force", arguments.force, "Do not ask for a confirmation");
  app.add_subcommand("pgbackrest", "Run a command of pgBackRest with this node's settings")
      ->fallthrough(false)
      ->prefix_command();

  app.footer(
      "Run it as the user that owns the data directory.\n\n"
      "Examples:\n"
      "  spilo-backup -c n1.yml now --type incr\n"
      "  spilo-backup -c n1.yml restore --time '2026-05-06 07:08:00+00' /srv/rescue\n"
      "  spilo-backup -c n1.yml pgbackrest check\n\n"
      "Exit codes:\n"
      "  0  done\n"
      "  1  failed, and the output says why\n"
      "  2  wrong arguments");
}

// PostgreSQL would take an error of pgBackRest's own restore_command for the end of the archive.
Words with_strict_recovery(const Backups& plan, Words arguments) {
  std::string line = " ";
  for (const auto& word : arguments) line += word + (word == "--type" ? "=" : " ");
  const auto has = [&](const char* text) { return line.contains(text); };
  const bool keeps_own = has("restore_command=") || has("restore-command=") ||
                         has(" --type=preserve ") || has(" --type=none ") ||
                         has(" --type=standby ");
  if (has(" restore ") && !has(" help ") && !keeps_own)
    arguments.push_back(
        strict_recovery_option(spilo::config::backup_program(), own_conf(plan.server.run_dir)));
  return arguments;
}

void perform(const CLI::App& command,
             const Arguments& arguments,
             const spilo::config::Environment& environment) {
  const auto& name = command.get_name();
  if (::geteuid() == 0 && name != "list")
    fail(
        "run this command as the user that owns the data directory, for example with `sudo -u "
        "postgres`");
  if (name == "discard") return discard_second_cluster(arguments.second.directory);
  if (name == "run") return serve_backups(arguments.file, environment);

  const auto node = read_node(arguments.file, environment);
  require_repository(node);
  if (name == "list") return list_backups(node.plan, arguments.json);
  if (name == "now") return back_up_now(node.plan, arguments.type);
  if (name == "verify") return verify_backup(node, Occasion::command);
  if (name == "restore")
    return fmt::print("The second cluster is ready.\n{}\n",
                      second_cluster_commands(node, start_second_cluster(node, arguments.second)));
  if (name == "rehearse-upgrade") return rehearse_upgrade(node, arguments.second);
  if (name == "restore-cluster")
    return restore_whole_cluster(node, arguments.target, arguments.force);
  become_pgbackrest(node.plan, with_strict_recovery(node.plan, command.remaining()));
}

}  // namespace

int main(int argc, char** argv) {
  ::setvbuf(stdout, nullptr, _IOLBF, 0);
  const auto environment = read_environment();
  prepare_environment(environment);
  if (const auto status = run_for_server(argc, argv)) return *status;

  CLI::App app("Makes and restores the backups of a PostgreSQL cluster, with pgBackRest.",
               "spilo-backup");
  Arguments arguments;
  describe(app, arguments);
  try {
    app.parse(argc, argv);
    if (arguments.file.empty() && !app.got_subcommand("discard"))
      throw CLI::RequiredError("-c FILE");
    spilo::pg::hide_libpq_variables();
    perform(*app.get_subcommands().front(), arguments, environment);
    return 0;
  } catch (const CLI::ParseError& problem) {
    return app.exit(problem) == 0 ? 0 : 2;
  } catch (const std::exception& problem) {
    fmt::print(stderr, "spilo-backup: {}\n", problem.what());
    return 1;
  }
}
