#include "backup/engine/tools.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <utility>

#include "common/postgres/data_directory.hpp"
#include "common/system/failure.hpp"
#include "model/session_timeouts.hpp"

namespace backup {
namespace {

using namespace common;

Words with_variables(const std::string& file, Words command) {
  command.insert(command.begin(), {"sh", "-c", R"(. "$0" && exec "$@")", file});
  return command;
}

}  // namespace

Words pgbackrest(const std::string& config, const Words& more, bool progress) {
  Words out{"pgbackrest",
            "--config=" + config,
            fmt::format("--stanza={}", stanza),
            progress ? "--log-level-console=info" : "--log-level-console=off",
            progress ? "--log-level-stderr=off" : "--log-level-stderr=warn"};
  // The user can add repositories. Without this option, some commands would mix their contents.
  const auto decides = [](const std::string& word) {
    return word == "archive-push" || word.starts_with("stanza-") || word.starts_with("--repo=");
  };
  if (std::ranges::none_of(more, decides)) out.emplace_back("--repo=1");
  out.insert(out.end(), more.begin(), more.end());
  const auto variables = variables_file(config);
  return ::access(variables.c_str(), F_OK) == 0 ? with_variables(variables, std::move(out)) : out;
}

Words wal_g(const std::string& variables, const Words& more) {
  auto out = with_variables(variables, {"wal-g"});
  out.insert(out.end(), more.begin(), more.end());
  return out;
}

spilo::Result<Catalog> read_catalog(const std::string& config,
                                    const std::string& passphrase,
                                    int repository) {
  const auto listed =
      run(pgbackrest(config, {fmt::format("--repo={}", repository), "--output=json", "info"}),
          std::chrono::minutes(2));
  if (!listed.ok())
    return spilo::Error(spilo::errc::command_failed, "does not answer: " + listed.words());
  auto out = parse_catalog(listed.output);
  if (out) return out;

  const auto& error = out.error();
  const auto advice = error.is(spilo::errc::denied) ? "; check " + passphrase : "";
  return spilo::Error(error.code(), "can't be read: " + error.detail() + advice);
}

Catalog catalog_of(const std::string& config,
                   const std::string& repository,
                   const std::string& passphrase) {
  return or_throw(read_catalog(config, passphrase), repository + " ");
}

bool is_locked(const Outcome& outcome) {
  constexpr int lock_status = 50;  // also for a lock file that can't be created
  return outcome.status == lock_status && outcome.output.contains("another pgBackRest");
}

Words expire_command(const Backups& plan, const Catalog& catalog) {
  const auto amount = safe_retention(plan.retention, catalog, wall_now()).amount;
  return pgbackrest(own_conf(plan.server.run_dir),
                    {fmt::format("--repo1-retention-full={}", amount), "expire"});
}

Words further_backup_options(int repository, const Catalog& first) {
  Words out{fmt::format("--repo={}", repository)};
  if (!first.backups.empty() && !first.backups.back().has_page_errors)
    out.emplace_back("--expire-auto");
  return out;
}

std::string expiry_failure(const Backups& plan, const Outcome& outcome) {
  return fmt::format(
      "old backups can't expire, so {} fills up: {}", plan.own.address, outcome.words());
}

spilo::WallTime wall_now() {
  return std::chrono::time_point_cast<spilo::WallTime::duration>(std::chrono::system_clock::now());
}

Words spiloctl(const std::string& node_file, const Words& more) {
  Words out{"sh", "-c", R"(exec "$0" "$@" 2>/dev/null)", "spiloctl", "-c", node_file};
  out.insert(out.end(), more.begin(), more.end());
  return out;
}

spilo::json::Value members(const Server& server) {
  const auto listed =
      run(spiloctl(server.node_file, {"--compat", "list", "-f", "json"}), std::chrono::seconds(20));
  auto out = spilo::json::parse(listed.output);
  return listed.ok() && out.has_value() && out->is_array() ? std::move(*out) : spilo::json::Value();
}

std::optional<std::string> leader_of(const Server& server) {
  const auto all = members(server);
  if (all.as_array() == nullptr) return {};

  std::string out;
  for (const auto& member : *all.as_array()) {
    if (member.get_string("State") == "upgrading") return "";
    if (member.get_string("Role") == "Leader") out = member.get_string("Member");
  }
  return out;
}

bool leads(const Server& server) {
  return leader_of(server) == server.name;
}

void set_login(const Server& server) {
  // pgBackRest waits for a checkpoint in one statement, and is idle while it copies the files.
  ::setenv("PGOPTIONS", spilo::internal_session_options(data_major(server.data_dir)).c_str(), 1);
  // The rules in pg_hba can require a password on the socket, too.
  if (!server.password.empty()) ::setenv("PGPASSWORD", server.password.c_str(), 1);
  if (!server.login) return;
  for (const auto& [name, value] : server.login()) ::setenv(name.c_str(), value.c_str(), 1);
}

Words psql(const Server& server, const std::string& target, const std::string& query) {
  // After a major upgrade, the binaries in bin_dir may have been removed.
  const auto configured = server.bin_dir + "/psql";
  return {::access(configured.c_str(), X_OK) == 0 ? configured : "psql",
          "-XAtqw",
          "-U",
          server.user,
          "-d",
          target,
          "-c",
          query};
}

std::string local_target(const Server& server) {
  return fmt::format("{}port={} dbname=postgres connect_timeout=5",
                     server.socket_dir.empty() ? "" : "host=" + server.socket_dir + " ",
                     server.port);
}

}  // namespace backup
