// The checks of a node's PostgreSQL server.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "core/comma_list.hpp"
#include "doctor/checks.hpp"
#include "model/codec.hpp"
#include "model/spelling.hpp"
#include "model/verification.hpp"

namespace spilo::doctor {
namespace {

using pg::ServerFacts;

bool waits_for_standby_disk(const std::string& synchronous_commit) {
  return lower_case(synchronous_commit) == "remote_apply" ||
         parse_switch(json::Value(synchronous_commit)).value_or(false);
}

void check_commits(Findings& out, const ServerFacts& server) {
  const auto add = [&out](const std::string& value, std::string fix) {
    if (waits_for_standby_disk(value)) return;
    out.add(check::synchronous_commit,
            fmt::format("With synchronous_commit = {}, a failover can lose commits.", value),
            std::move(fix));
  };
  add(server.synchronous_commit,
      "Remove it from the cluster's configuration, the node's file and postgresql.auto.conf.");
  for (const auto& [value, role, database] : server.commit_settings)
    add(value,
        fmt::format("On the primary, run `ALTER ROLE {}{} RESET synchronous_commit`.",
                    role.empty() ? "ALL" : role,
                    database.empty() ? "" : " IN DATABASE " + database));
}

void check_module(Findings& out, const NodeView& node) {
  // Without server_version, the agent's last observation had no answer of the server.
  if (node.has_module || node.server_version == 0) return;
  out.add(check::server_module,
          "PostgreSQL runs without the server module, so a failover can lose a cancelled commit, "
          "and the router can't move sessions.",
          node.module_problem.empty()
              ? "Run `spiloctl restart --rolling --pending`."
              : fmt::format("Cause: {}. Then restart this member.", node.module_problem));
}

void check_standby_names(Findings& out, const ClusterView& view, const NodeView& node) {
  for (const auto& member : view.members) {
    auto named = node.wal_senders;
    std::erase_if(named, [&](const WalSender& one) {
      return one.state != "streaming" ||
             lower_case(one.application_name) != lower_case(member.name.str());
    });
    const bool has_other_slot = named.size() == 1 && view.config->use_slots &&
                                named.front().slot != codec::slot_name(member.name);
    if (named.size() > 1 || has_other_slot)
      out.add(check::standby_name,
              fmt::format("An external standby streams under the name of {}, and can confirm "
                          "commits that this member lacks.",
                          member.name.str()),
              "Give it its own application_name. pg_stat_replication shows its address.");
  }
}

void check_durability(Findings& out, const ServerFacts& server) {
  const auto fix = [](const char* name) {
    return fmt::format(
        "Remove {} from the cluster's configuration, the node's file and postgresql.auto.conf.",
        name);
  };
  if (!server.fsync)
    out.add(check::fsync,
            "With fsync = off, a power loss can lose commits and corrupt the data.",
            fix("fsync"));
  if (!server.full_page_writes)
    out.add(check::full_page_writes,
            "With full_page_writes = off, a power loss can corrupt pages, and pg_rewind fails.",
            fix("full_page_writes"));
}

void check_connections(Findings& out, const ServerFacts& server) {
  constexpr int nearly_all = 80;  // percent
  if (server.connections * 100 <= server.connection_limit * nearly_all) return;
  out.add(check::max_connections,
          fmt::format("Clients use {} of the {} connections that ordinary roles can get.",
                      server.connections,
                      server.connection_limit),
          "Raise max_connections with `spiloctl edit-config`, and run `spiloctl restart --rolling "
          "--pending`. Or make the applications' pools smaller.");
}

void check_replay(Findings& out, const ServerFacts& server) {
  if (!server.late_for_reads) return;
  out.add(check::late_replica,
          "In the last minute, this replica was mostly too late to serve the routers' fresh reads.",
          "Look for bulk writes, long queries on it, and a slow disk or network. If it is meant to "
          "be late, give it the tag noloadbalance, or let its readers set spilo.max_staleness.");
}

// The findings omit the values, which can be secrets.
void check_alter_system(Findings& out, const ServerFacts& server) {
  for (const auto& [name, agent_wins] : server.conflicts)
    out.add(
        check::alter_system,
        agent_wins
            ? fmt::format("ALTER SYSTEM has set {}, but the agent's value overrides it.", name)
            : fmt::format("ALTER SYSTEM has set {}, and overrides the configured value.", name),
        fmt::format("On this member, run `ALTER SYSTEM RESET {}` and `SELECT pg_reload_conf()`. "
                    "Change parameters with `spiloctl edit-config`.",
                    name));
}

bool admits_other_machines(const ServerFacts::HbaRule& rule) {
  return rule.method != "reject" && rule.address != "samehost" && !is_local_host(rule.address);
}

// The kinds of connection that the rule matches from each address, such as "4 ssl".
std::vector<std::string> matched_from_everywhere(const ServerFacts::HbaRule& rule) {
  std::vector<std::string> out;
  for (const auto& [family, netmask] : {std::pair("4", "0.0.0.0"), std::pair("6", "::")}) {
    if (rule.address != "all" && rule.netmask != netmask) continue;
    if (rule.type != "hostnossl") out.push_back(fmt::format("{} ssl", family));
    if (rule.type != "hostssl") out.push_back(fmt::format("{} plain", family));
  }
  return out;
}

void check_hba(Findings& out, const ServerFacts& server) {
  std::set<std::string> decided;  // by an earlier line
  for (const auto& rule : server.hba) {
    // With verify-full, the certificate names the role. This equals the method `cert`.
    if (rule.method == "trust" && rule.clientcert != "verify-full")
      out.add(check::hba_trust,
              fmt::format("Line {} of pg_hba.conf admits clients over TCP without a password.",
                          rule.line),
              "Replace `trust` with `scram-sha-256` in postgresql.pg_hba.");

    if (!rule.names_superuser) continue;
    const auto before = decided.size();
    for (auto& kind : matched_from_everywhere(rule)) decided.insert(std::move(kind));
    const bool needs_certificate = rule.method == "cert" || !rule.clientcert.empty();
    if (decided.size() > before && rule.method != "reject" && !needs_certificate)
      out.add(
          check::hba_superuser,
          fmt::format("Line {} of pg_hba.conf admits the superuser from each address.", rule.line),
          "In postgresql.pg_hba, limit this line to your networks or to other roles.");
  }
}

void check_clients_of_routers(Findings& out, const ServerFacts& server) {
  if (!server.only_logs_clients) return;
  if (!server.logged_clients)
    return out.add(check::hba_router,
                   "The server does not match pg_hba.conf for the clients of the routers, because "
                   "its server module is old or missing.",
                   "Install the present server module, and run `spiloctl restart --rolling`.");
  out.add(check::hba_router,
          fmt::format("The server admits clients of the routers although pg_hba.conf refuses them. "
                      "Such logins since its start: {}.",
                      server.logged_clients->empty() ? "none" : *server.logged_clients),
          "Let postgresql.pg_hba admit those that you need. Then run `spiloctl edit-config -p "
          "spilo.client_rules=enforce`.");
}

// Names the next step, in the order in which a running cluster can take them.
void check_encryption(Findings& out, const pg::PgOptions& options, const ServerFacts& server) {
  if (std::ranges::all_of(split_list(options.listen), is_local_host)) return;
  if (!server.ssl)
    return out.add(check::postgres_tls,
                   "PostgreSQL offers no TLS.",
                   "Set the parameters ssl, ssl_cert_file and ssl_key_file.");

  for (const auto& rule : server.hba) {
    const bool is_plain = rule.type != "hostssl" && rule.type != "hostgssenc";
    if (rule.method == "reject" && rule.type == "hostnossl" && rule.address == "all") break;
    if (is_plain && admits_other_machines(rule))
      return out.add(
          check::postgres_tls,
          fmt::format("Line {} of pg_hba.conf admits other machines without TLS.", rule.line),
          "Use `hostssl` in postgresql.pg_hba.");
  }

  if (!options.replication.sslmode.starts_with("verify-") ||
      !options.superuser.sslmode.starts_with("verify-"))
    out.add(check::postgres_tls,
            "This node does not verify the certificates of the other servers.",
            "Set `sslmode: verify-full` and sslrootcert for each account in "
            "postgresql.authentication.");
}

void check_archive(Findings& out,
                   const pg::PgOptions& options,
                   const PublicStatus& status,
                   const ServerFacts& server) {
  if (!server.archives)
    out.add(check::wal_archive,
            "WAL is not archived, so no point-in-time recovery can undo a DROP TABLE.",
            "Set up backups: see the manual's page backup.md.");
  else if (const auto& problem = status.node->archive_problem; !problem.empty())
    out.add(check::wal_archive, problem, "PostgreSQL's log has the error of archive_command.");

  const auto& config = *status.cluster->config;
  const bool is_configured =
      options.recovery_conf.find("restore_command") != nullptr ||
      config.document.find_path("postgresql.recovery_conf.restore_command") != nullptr ||
      (config.standby_cluster && !config.standby_cluster->restore_command.empty());
  if ((server.archives || server.has_restore_command) && !is_configured)
    out.add(check::restore_command,
            "The agent knows no restore_command, so it can neither use nor check archived WAL.",
            "Set restore_command under postgresql.recovery_conf, and nowhere else.");
}

void check_backup(Findings& out, const json::Value& backup) {
  if (!reports_backups(backup))
    out.skip(check::backup,
             "No backup program reports to the agent.",
             "Let it write the file that postgresql.backup_status names.");
  else if (const auto problem = backup.get_string("problem");
           !problem.empty() || !backup.get_int("last"))
    out.add(check::backup,
            problem.empty() ? "The cluster has no base backup yet." : problem,
            "Read the log of the backup program, and make a backup.");
}

// `own`: the leader's report. Only spilo-backup verifies backups, and it always writes a record.
void check_verification(Findings& out, const json::Value& own, const ClusterView& cluster) {
  const auto newest = own.get_int("last");
  if (!newest || own.find(verification_key) == nullptr) return;
  const auto all = cluster_verification(cluster);
  const auto success =
      all.last ? fmt::format("A backup was last restored as a test at {}.",
                             codec::dump_wall_time(WallTime(std::chrono::seconds(*all.last))))
               : std::string("No backup was restored as a test yet.");
  constexpr std::int64_t week_and_a_day = 8 * 24 * 3600;
  if (const auto problem = all.open_problem(); !problem.empty())
    out.add(check::backup_verification,
            fmt::format("{} The last attempt: {}", success, problem),
            "Remove the cause, make a backup, and run `spilo-backup verify`.");
  else if (all.last ? *newest > *all.last + week_and_a_day : !all.scheduled)
    out.add(check::backup_unverified,
            success,
            "Run `spilo-backup verify`, and set backup.schedule_verify on each node.");
}

}  // namespace

void check_server(Findings& out,
                  const pg::PgOptions& options,
                  const PublicStatus& status,
                  const ServerFacts& server) {
  check_commits(out, server);
  check_durability(out, server);
  check_connections(out, server);
  check_replay(out, server);
  check_alter_system(out, server);
  check_hba(out, server);
  check_clients_of_routers(out, server);
  check_encryption(out, options, server);
  if (!status.node || !status.cluster || !status.cluster->config)
    return out.skip(check::server,
                    "The agent has not read the cluster's configuration.",
                    "Run `spiloctl why`.");

  check_module(out, *status.node);
  check_plugins(out, *status.cluster->config, server);
  check_archive(out, options, status, server);
  // A replica reports only problems, such as a repository that is not the cluster's.
  const auto& backup = status.node->backup;
  if (server.archives && (status.holds_lock || !backup.get_string("problem").empty()))
    check_backup(out, backup);
  if (!status.holds_lock) return;

  check_verification(out, backup, *status.cluster);
  check_standby_names(out, *status.cluster, *status.node);
  check_slots(out, *status.cluster, status.identity.node, server);
  check_consumers(out, *status.cluster, *status.node);
}

}  // namespace spilo::doctor
