// spilo-setup: from empty machines to a cluster with TLS, etcd, routers and backups.
#include <CLI/CLI.hpp>
#include <cstdio>

#include "setup/directory.hpp"
#include "setup/install.hpp"
#include "setup/reboot.hpp"
#include "setup/rebuild.hpp"
#include "setup/recovery.hpp"
#include "spilo/version.hpp"

namespace {

using namespace setup;

constexpr int not_ready_status = 3;
constexpr int outdated_status = 4;

struct Arguments {
  bool dry_run = false;
  bool check = false;
  std::string directory;
  Cluster cluster;  // its name, and the values of the options
  Words machines;
  Words etcd_only;
  Words zones;
  bool etcd = false;
  bool no_silence_timeout = false;
  bool my_rules_first = false;
  std::string machine;
  std::string settings;
  int days = default_certificate_days;
  int ca_step = 0;
  bool finish = false;
  RebootOptions reboot;
  InstallOptions install;
  RecoveryOptions recovery;
};

void describe_changeable(CLI::App& command, Cluster& cluster) {
  command
      .add_option("--clients",
                  cluster.clients,
                  "Networks of the applications, with commas; at first all private networks")
      ->delimiter(',')
      ->allow_extra_args(false);
  command
      .add_option("--names",
                  cluster.names,
                  "Further DNS names or addresses for the certificates, with commas")
      ->delimiter(',')
      ->allow_extra_args(false);
  command.add_option("--repository",
                     cluster.repository,
                     "Make backups there: a shared directory, s3://, gs:// or azure://");
}

void describe_machines(CLI::App& command, Arguments& arguments) {
  command.add_option("machines", arguments.machines, "Database machines, as NAME=ADDRESS[@ZONE]");
  command
      .add_option(
          "--etcd-only", arguments.etcd_only, "A machine with etcd alone, as NAME=ADDRESS[@ZONE]")
      ->allow_extra_args(false);
}

void describe_install(CLI::App& command, InstallOptions& options) {
  command.add_option("bundle", options.bundle, "The copy of this machine's bundle")->required();
  command.add_flag("--keep-edited",
                   options.keep_edited,
                   "Keep an edited file, and write its new version beside it as FILE.new");
  command.add_flag("--allow-old-etcd",
                   options.allow_old_etcd,
                   "Accept an etcd that is too old for production, such as that of Debian 12");
  command
      .add_option(
          "--wait", options.wait_seconds, "Seconds to wait for the services; default: 120, 0: none")
      ->check(CLI::Range(0, 1'000'000).description(""));
}

void describe_root(CLI::App& command, InstallOptions& options, const char* help) {
  command.add_option("--root", options.root, help)
      ->check(CLI::Validator(CLI::ExistingDirectory).description(""));
}

void describe_recover(CLI::App& command, Arguments& arguments) {
  auto& options = arguments.recovery;
  describe_install(command, arguments.install);
  auto* time = command.add_option(
      "--time", options.time, "Recovery target with its zone; default: the end of the archive");
  auto* timeline =
      command.add_option("--timeline", options.timeline, "Timeline to follow in the archive")
          ->check(CLI::Range(1U, 0xFFFFFFFFU).description(""));
  auto* until_gap = command.add_flag(
      "--until-gap", options.until_gap, "End at a missing WAL segment, and lose all later commits");
  until_gap->excludes(time);
  command
      .add_flag("--etcd-only",
                options.etcd_only,
                "Recover only etcd, because the survivor is not one of its members")
      ->excludes(time, timeline, until_gap);
  command.footer(
      "Run it on one machine, after the cluster has lost a majority of its machines. A machine "
      "with\n"
      "data keeps them, and an empty machine restores the backups. Then install the other "
      "machines.");
}

void describe_rebuild(CLI::App& command, Arguments& arguments) {
  command.add_option("directory", arguments.directory, "Where to write")->required();
  command.add_option("machines",
                     arguments.machines,
                     "Machines whose names or zones it can't find, as NAME=ADDRESS[@ZONE]");
  describe_root(
      command, arguments.install, "Read a copy of the machine's files, below this directory");
}

void describe_reboot(CLI::App& command, RebootOptions& options) {
  command
      .add_option("--wait",
                  options.wait_seconds,
                  "Seconds to wait for the machines, and for running work; default: 600")
      ->check(CLI::Range(0, 1'000'000).description(""));
  auto* spares = command.add_flag(
      "--no-terminate", options.no_terminate, "Also wait for each long transaction");
  command.add_flag("--terminate", options.terminate, "Terminate running work")->excludes(spares);
}

void describe_create(CLI::App& command, Arguments& arguments) {
  auto& cluster = arguments.cluster;
  command.add_option("name", cluster.name, "The name of the cluster")->required();
  describe_machines(command, arguments);
  describe_changeable(command, cluster);
  command.add_option("--role", cluster.role, "The application's role; default: app");
  command.add_option("--database", cluster.database, "The application's database; default: app");
  command.add_flag("--pooling", cluster.pooling, "Also offer transaction pooling, with PgBouncer");
  command.add_flag("--no-silence-timeout",
                   arguments.no_silence_timeout,
                   "Replace a lost leader only when its lease has ended: after 10 s, not 1 s");
  command.add_option(
      "--settings", arguments.settings, "YAML for each node's file, such as your own store");
  command.add_option("--directory", arguments.directory, "Where to write; default: ./NAME");
}

void describe(CLI::App& app, Arguments& arguments) {
  app.set_version_flag("--version", "spilo-setup " SPILO_VERSION);
  app.require_subcommand(1);
  const auto command = [&](const char* name, const char* help) -> CLI::App& {
    auto& out = *app.add_subcommand(name, help);
    out.add_flag("--dry-run", arguments.dry_run, "Check, and show the changes, but make none");
    return out;
  };
  const auto change = [&](const char* name, const char* help) -> CLI::App& {
    auto& out = command(name, help);
    out.add_option("directory", arguments.directory, "The directory that `create` has written")
        ->required();
    return out;
  };

  auto& create = command("create", "Write a CA, passwords, and one bundle for each machine");
  describe_create(create, arguments);
  auto& install = command("install", "Install a bundle on this machine, and start its services");
  describe_install(install, arguments.install);
  describe_root(install, arguments.install, "Only write the files, below this directory");
  install.add_flag(
      "--check", arguments.check, "Like --dry-run, with exit code 4 if there are changes");

  auto& add = change("add", "Add machines");
  describe_machines(add, arguments);
  add.add_flag("--etcd", arguments.etcd, "The database machines also become members of etcd");
  auto& replace = change("replace", "Give the place of a lost machine to a new one");
  replace
      .add_option("machine",
                  arguments.machine,
                  "NAME, or NAME=ADDRESS for another address. Add @ZONE for another zone")
      ->required();
  change("remove", "Remove a machine").add_option("name", arguments.machine)->required();
  auto& renew = change("renew", "Give each machine a new key and certificate");
  change("rotate", "Give the cluster's own roles and the REST interface new passwords")
      .add_flag(
          "--finish", arguments.finish, "Forget the former passwords, after all installations");
  auto& update = change("update", "Write the bundles again, after a change of settings.yml");
  describe_changeable(update, arguments.cluster);
  update.add_option("--zones", arguments.zones, "Zones of machines, as NAME=ZONE, with commas")
      ->delimiter(',')
      ->allow_extra_args(false);
  update.add_flag("--my-rules-first",
                  arguments.my_rules_first,
                  "In a cluster of an earlier release, put your access rules first without asking");
  auto& change_ca = change("change-ca", "Change to a new CA in three steps, without an outage");
  change_ca
      .add_option("--step",
                  arguments.ca_step,
                  "1: trust both CAs, 2: use new certificates, 3: trust only the new CA")
      ->required()
      ->check(CLI::Range(1, 3).description(""));

  describe_recover(
      command("recover",
              "Start a lost cluster again on this machine, from its data or the backups"),
      arguments);
  auto& rebuild = command("rebuild", "Write a lost directory again, from this machine's files");
  describe_rebuild(rebuild, arguments);
  describe_reboot(
      command("reboot", "Wait until all machines are healthy, hand over, and reboot this machine"),
      arguments.reboot);

  for (auto* issuing : {&create, &add, &replace, &renew, &update, &change_ca, &rebuild})
    issuing->add_option("--days", arguments.days, "Lifetime of new certificates; default: 1825")
        ->check(CLI::Range(1, 3650).description(""));

  app.footer(
      "Example:\n"
      "  spilo-setup create demo n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --repository /mnt/backups\n"
      "  sudo spilo-setup install n1    # on each machine, with its copy of demo/bundles/NAME\n"
      "  sudo spilo-setup install app_router    # on each application's machine\n\n"
      "Exit codes:\n"
      "  0  done\n"
      "  1  refused or failed, and the output says why\n"
      "  2  wrong arguments\n"
      "  3  installed, but a service is not ready yet\n"
      "  4  `install --check` has found changes");
}

std::vector<Machine> given_machines(const Arguments& arguments) {
  std::vector<Machine> out;
  for (const auto& text : arguments.machines)
    out.emplace_back(parse_machine(text)).etcd = arguments.etcd;
  for (const auto& text : arguments.etcd_only) {
    auto& machine = out.emplace_back(parse_machine(text));
    machine.postgres = false;
    machine.etcd = true;
  }
  if (out.empty()) fail("name the machines as NAME=ADDRESS, such as n1=10.0.0.1");
  return out;
}

Directory new_directory(const Arguments& arguments) {
  auto cluster = arguments.cluster;
  cluster.machines = given_machines(arguments);
  cluster.silence_timeout = !arguments.no_silence_timeout;
  cluster.no_silence_timeout = arguments.no_silence_timeout;
  if (cluster.clients.empty())
    cluster.clients = {"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"};
  return Directory::create(arguments.directory.empty() ? cluster.name : arguments.directory,
                           cluster,
                           arguments.settings);
}

Directory changed_directory(const CLI::App& command, const Arguments& arguments) {
  auto directory = Directory::open(arguments.directory);
  auto& cluster = directory.cluster;
  const auto before = cluster;

  const auto& name = command.get_name();
  if (name == "add")
    for (const auto& machine : given_machines(arguments))
      if (add_machine(cluster, machine)) directory.renew(machine.name);
  if (name == "replace") directory.renew(replace_machine(cluster, arguments.machine));
  if (name == "remove") remove_machine(cluster, arguments.machine);
  if (name == "rotate") directory.rotate(arguments.finish);
  if (name == "change-ca") directory.change_ca(static_cast<CaStep>(arguments.ca_step));
  if (name == "update") {
    cluster.user_rules_first |= arguments.my_rules_first;
    for (const auto& text : arguments.zones) move_machine(cluster, text);
    if (command.count("--clients") > 0) cluster.clients = arguments.cluster.clients;
    if (command.count("--names") > 0) cluster.names = arguments.cluster.names;
    if (command.count("--repository") > 0) cluster.repository = arguments.cluster.repository;
  }

  if (name == "renew" || cluster.names != before.names)
    for (const auto& machine : cluster.machines) directory.renew(machine.name);
  return directory;
}

int perform(const CLI::App& command, const Arguments& arguments) {
  const auto& name = command.get_name();
  if (name == "recover")
    return recover(arguments.install, arguments.recovery, arguments.dry_run) ? 0 : not_ready_status;
  if (name == "install") {
    const auto outcome = install(arguments.install, arguments.dry_run || arguments.check);
    if (outcome == Installed::not_ready) return not_ready_status;
    return outcome == Installed::outdated && arguments.check ? outdated_status : 0;
  }
  if (name == "reboot") {
    reboot_machine(arguments.reboot, arguments.dry_run);
    return 0;
  }

  auto directory =
      name == "create" ? new_directory(arguments)
      : name == "rebuild"
          ? rebuilt_directory(arguments.directory, arguments.machines, arguments.install.root)
          : changed_directory(command, arguments);
  directory.certificate_days = arguments.days;
  directory.save(arguments.dry_run);
  if (name == "rebuild" && !arguments.dry_run) print_rebuild_advice(arguments.directory);
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  ::setvbuf(stdout, nullptr, _IOLBF, 0);
  CLI::App app(
      "Sets up a highly available PostgreSQL cluster with TLS, etcd, routers and backups.\n"
      "It writes ordinary files, and does not log in to other machines.",
      "spilo-setup");
  Arguments arguments;
  describe(app, arguments);

  try {
    app.parse(argc, argv);
    return perform(*app.get_subcommands().front(), arguments);
  } catch (const CLI::ParseError& problem) {
    return app.exit(problem) == 0 ? 0 : 2;
  } catch (const std::exception& problem) {
    fmt::print(stderr, "spilo-setup: {}\n", problem.what());
    return 1;
  }
}
