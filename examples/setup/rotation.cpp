#include "setup/rotation.hpp"

#include <algorithm>
#include <cstdlib>

#include "config/rotation_label.hpp"
#include "setup/node_file.hpp"
#include "setup/node_tools.hpp"
#include "setup/secrets.hpp"

namespace setup {
namespace {

constexpr std::pair<const char*, const char*> rotated_roles[] = {{"superuser", "postgres"},
                                                                 {"replication", "replicator"},
                                                                 {"router", "spilo_router"},
                                                                 {"proxy", "spilo_proxy"}};

std::string account_value(const Value& node, const std::string& account, const char* key) {
  return text_at(node, fmt::format("postgresql.authentication.{}.{}", account, key));
}

// Empty: no node leads.
std::string leader_address(const Array& members, const Words& addresses) {
  for (const auto& row : members)
    for (const auto& address : addresses)
      if (row.get_string("Role") == "Leader" && is_member_at(row, address)) return address;
  return {};
}

// The command line has no secret, because each user can read it.
common::Outcome run_sql(const std::string& login,
                        const std::string& password,
                        const std::string& sql) {
  ::setenv("PGPASSWORD", password.c_str(), 1);
  auto outcome = run_as_postgres(
      {"psql",
       "-XAtqw",
       "--set=ON_ERROR_STOP=1",
       fmt::format("{} sslmode=verify-full sslrootcert={} connect_timeout=10", login, node_ca)},
      sql);
  ::unsetenv("PGPASSWORD");
  return outcome;
}

bool admits_replication(const std::string& address, const std::string& password) {
  const auto login = fmt::format("host={} user=replicator replication=true", address);
  return !password.empty() && run_sql(login, password, "").ok();
}

common::Outcome ask_as_superuser(const Value& node,
                                 const std::string& address,
                                 const std::string& sql) {
  const auto login =
      fmt::format("host={} user=postgres dbname=postgres options=-crole=none", address);
  auto outcome = run_sql(login, account_value(node, "superuser", "former_password"), sql);
  if (outcome.ok()) return outcome;
  return run_sql(login, account_value(node, "superuser", "password"), sql);
}

Words nodes_without_rotation(const Bundle& bundle, const Value& node, const Array& members) {
  Words out;
  for (const auto& address : bundle.nodes) {
    const auto has_it = [&](const Value& row) {
      return is_member_at(row, address) &&
             text_at(row, std::string("Tags.") + rotation_tag) == rotation_of(node, "replication");
    };
    if (std::ranges::none_of(members, has_it)) out.push_back("the node at " + address);
  }
  return out;
}

// A router that is not connected now can't be seen. Its connection for fresh reads has no label.
Words routers_without_rotation(const Value& node, const std::string& leader) {
  const auto outcome = ask_as_superuser(
      node,
      leader,
      fmt::format("SELECT DISTINCT 'the router at ' || host(client_addr) FROM pg_stat_activity "
                  "WHERE usename IN ('spilo_router', 'spilo_proxy') AND application_name NOT IN "
                  "('spilo-router {}', 'spilo-router {}', 'spilo-fresh-reads')",
                  rotation_of(node, "router"),
                  rotation_of(node, "proxy")));
  if (!outcome.ok()) fail("can't list the routers: {}. Repeat this command", outcome.words());

  auto out = split(outcome.output, '\n');
  std::erase_if(out, [](const std::string& line) { return !line.starts_with("the router at "); });
  return out;
}

void change_roles(const Value& node, const std::string& leader) {
  std::string sql =
      "SET log_statement = none; SET log_min_duration_statement = -1; "
      "SET log_min_error_statement = panic; SET default_transaction_read_only = off; "
      "SET synchronous_commit = on; BEGIN;\n";
  for (const auto& [account, role] : rotated_roles)
    sql += fmt::format("ALTER ROLE {} PASSWORD '{}';\n",
                       role,
                       scram_secret(account_value(node, account, "password"),
                                    account_value(node, account, "former_password")));

  const auto outcome = ask_as_superuser(node, leader, sql + "COMMIT;\n");
  if (!outcome.ok()) fail("can't change the roles: {}. Repeat this command", outcome.words());
}

}  // namespace

std::string rotation_of(const Value& node, const std::string& account) {
  return spilo::config::rotation_label(account_value(node, account, "former_password"),
                                       account_value(node, account, "password"));
}

void check_passwords(Objections& out, const Installation& installation) {
  const auto& bundle = installation.bundle;
  const auto file = node_path(bundle.machine.name);
  const auto text = read_if_present(file);
  if (!bundle.machine.postgres || !text) return;

  const auto passwords_of = [](const Value& node) {
    return Words{account_value(node, "replication", "password"),
                 account_value(node, "replication", "former_password")};
  };
  const auto next = passwords_of(node_in(bundle));
  std::string problem;
  for (const auto& password : passwords_of(parse_mapping(*text, file))) {
    if (password.empty() || std::ranges::contains(next, password)) continue;
    const auto members = listed_members(file, problem);
    const auto leader = leader_address(members.value_or(Array{}), bundle.nodes);
    if (!leader.empty() && admits_replication(leader, password))
      return out.add(
          "the bundle lacks the password that the role replicator has now. Write the passwords "
          "that work from {} into passwords.yml again. Then run `spilo-setup rotate`",
          file);
  }
}

void complete_rotation(const Bundle& bundle) {
  const auto node = node_in(bundle);
  if (!bundle.machine.postgres || rotation_of(node, "replication").empty()) return;

  std::string leader;
  Words missing;
  // This machine's agent and router show their reload after a moment.
  await(after(20s), [&] {
    std::string problem;
    const auto members = listed_members(node_path(bundle.machine.name), problem).value_or(Array{});
    leader = leader_address(members, bundle.nodes);
    missing = nodes_without_rotation(bundle, node, members);
    if (missing.empty() && !leader.empty()) missing = routers_without_rotation(node, leader);
    const auto is_here = [&](const std::string& one) {
      return one.ends_with(' ' + bundle.machine.address);
    };
    return !leader.empty() && std::ranges::none_of(missing, is_here);
  });
  if (leader.empty()) fail("no node leads, so the roles keep their passwords. Repeat this command");

  if (admits_replication(leader, account_value(node, "replication", "former_password"))) {
    if (!missing.empty())
      return fmt::print(
          "The roles keep their former passwords, because these lack the new ones: {}. Install "
          "their bundles. After an application's machine, repeat this command.\n",
          fmt::join(missing, ", "));
    change_roles(node, leader);
    record_event(node_path(bundle.machine.name), "spilo-setup rotate");
  }
  if (!admits_replication(leader, account_value(node, "replication", "password")))
    fail("the leader refuses both passwords of the role replicator. Run `spiloctl doctor`");
  fmt::print("The roles have their new passwords. Run `spilo-setup rotate DIRECTORY --finish`.\n");
}

}  // namespace setup
