#include "backup/tool/commands.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "backup/engine/background.hpp"
#include "backup/engine/inspection.hpp"
#include "backup/engine/repository_id.hpp"
#include "backup/engine/server_state.hpp"
#include "backup/engine/tools.hpp"
#include "backup/tool/node_backups.hpp"
#include "common/system/failure.hpp"
#include "spilo/core/json.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;

// Returns the file that archive_command uses. A backup in another repository would lack its WAL.
std::string service_conf(const Backups& plan) {
  const auto file = own_conf(plan.server.run_dir);
  if (::access(file.c_str(), R_OK) != 0)
    fail("{} can't be read; start the service spilo-backup of this node first", file);
  return file;
}

// Needs no service and writes no file, so it also works on a machine that only has a node's file.
std::vector<Backup> all_backups(const Backups& plan) {
  return catalog_of(
             ConfInMemory(plan).path(), plan.own.address, plan.names[BackupField::passphrase])
      .all();
}

std::string errors_of(const Backup& backup) {
  if (!backup.missing_file.empty()) return "incomplete";
  return backup.has_page_errors ? "page checksum errors" : "";
}

void print_backups(const std::vector<Backup>& backups) {
  constexpr auto row = "{:<24}{:<6}{:<12}{:>13}  {}\n";
  fmt::print(row, "Complete at", "Type", "PostgreSQL", "Database size", "Label");
  for (const auto& backup : backups) {
    const auto errors = errors_of(backup);
    fmt::print(row,
               utc_text(backup.stop),
               backup.type,
               backup.version,
               fmt::format("{} MB", backup.size >> 20),
               errors.empty() ? backup.label : fmt::format("{}  ({})", backup.label, errors));
  }
}

// ---- a backup by hand

void require_leader(const Server& server) {
  const auto state = or_throw(ask_server(server), "PostgreSQL does not answer: ");
  // A primary can make a backup while no node has the lock, for example during a pause.
  const auto leader = leader_of(server).value_or("");
  if (!state.primary || (!leader.empty() && leader != server.name))
    fail("{} does not lead; run this command on the leader, which `spiloctl list` shows",
         server.name);
  if (!state.archives) fail("{}", archiving_is_off);
}

void require_own_repository(const Backups& plan) {
  const auto expected = saved_repository_id(plan.server.data_dir);
  if (expected.empty()) return;
  const auto found = or_throw(read_repository_id(own_conf(plan.server.run_dir)),
                              plan.own.address + " can't be read: ");
  if (found != expected) fail("{}", foreign_repository_problem(plan));
}

// Cancels the command when this node stops leading.
Outcome run_while_leading(const Server& server, const Words& words) {
  BackgroundCommand command(words);
  for (;;) {
    if (auto outcome = command.wait(2s)) return std::move(*outcome);
    if (has_stopped_leading(server.name, server, ask_server(server)))
      fail("{} has stopped leading; run this command again on the leader", server.name);
  }
}

void make_backup(const Backups& plan, const std::string& type, Words options = {}) {
  options.insert(options.end(), {"--type=" + type, "backup"});
  const auto command = pgbackrest(service_conf(plan), options);
  for (bool first = true;; first = false) {
    require_leader(plan.server);
    require_own_repository(plan);
    const auto made = run_while_leading(plan.server, command);
    if (made.ok()) return fmt::print(stderr, "{}", made.output);
    require_leader(plan.server);  // pgBackRest's error does not tell that the server has stopped
    if (!is_locked(made)) fail("the backup failed: {}", made.words());
    if (first) fmt::print(stderr, "waiting for the backup that is running\n");
    ::poll(nullptr, 0, 2000);
  }
}

// Prints the backup, and throws if it has errors.
void check_backup(const Backups& plan, Backup backup) {
  const auto found = or_throw(inspect_backup(plan, backup));
  annotate_backup(plan, backup, found);
  backup.missing_file = found.missing_file;
  print_backups({backup});

  for (const auto& problem :
       {missing_file_problem(backup, found), damaged_page_problem(backup, found)})
    if (!problem.empty()) fail("{}", problem);
}

}  // namespace

void list_backups(const Backups& plan, bool as_json) {
  const auto backups = all_backups(plan);
  if (!as_json)
    return backups.empty() ? fmt::print("{} has no backup yet\n", plan.own.address)
                           : print_backups(backups);

  spilo::json::Array list;
  for (const auto& backup : backups)
    list.push_back(spilo::json::Value::object()
                       .set("label", backup.label)
                       .set("type", backup.type)
                       .set("start", backup.start)
                       .set("stop", backup.stop)
                       .set("version", backup.version)
                       .set("size", backup.size)
                       .set("errors", errors_of(backup)));
  fmt::print("{}\n", spilo::json::dump(list));
}

void back_up_now(const Backups& plan, const std::string& type) {
  make_backup(plan, type);
  const auto catalog =
      catalog_of(service_conf(plan), plan.own.address, plan.names[BackupField::passphrase]);
  if (catalog.backups.empty())
    fail("{} does not list the new backup; check its mount", plan.own.address);
  check_backup(plan, catalog.backups.back());
  for (const int number : plan.further_repositories) {
    fmt::print("making the same backup in repo{}\n", number);
    make_backup(plan, type, further_backup_options(number, catalog));
  }

  // If this node can't do it now, the leader's service lets the old backups expire.
  if (!leads(plan.server)) return;
  const auto expired = run_while_leading(plan.server, expire_command(plan, catalog));
  if (!expired.ok() && !is_locked(expired))
    fail("the backup is complete, but {}", expiry_failure(plan, expired));
}

void become_pgbackrest(const Backups& plan, const Words& arguments) {
  // pgBackRest's locks are local, so these commands would delete the leader's running backup.
  const auto name =
      std::ranges::find_if(arguments, [](const auto& word) { return !word.starts_with('-'); });
  if (name != arguments.end() && (*name == "backup" || *name == "expire"))
    if (const auto leader = leader_of(plan.server).value_or("");
        !leader.empty() && leader != plan.server.name)
      fail("run `{}` on the leader, {}: here it could delete a backup that is running there",
           *name,
           leader);

  Words command{"pgbackrest", "--config=" + service_conf(plan), fmt::format("--stanza={}", stanza)};
  command.insert(command.end(), arguments.begin(), arguments.end());
  set_login(plan.server);
  become(command);
}

}  // namespace backup
