#include "setup/recovered_node.hpp"

#include <sys/wait.h>

#include "config/sample.hpp"
#include "model/session_timeouts.hpp"
#include "pg/base/scram.hpp"
#include "setup/node_file.hpp"

namespace setup {
namespace {

std::string sql_literal(const std::string& text) {
  std::string out = "E'";
  for (const char c : text) out.append(c == '\'' || c == '\\' ? 2 : 1, c);
  return out + "'";
}

}  // namespace

RecoveredNode::RecoveredNode(const Bundle& bundle)
    : bundle_(bundle), file_(node_path(bundle.machine.name)), node_(node_in(bundle)) {}

std::string RecoveredNode::leader_in_store() const {
  std::string problem;
  for (const auto& row : listed_members(file_, problem).value_or(Array{}))
    if (row.get_string("Role").ends_with("Leader")) return row.get_string("Member");
  return {};
}

void RecoveredNode::empty_store() const {
  std::string problem;
  const auto attempt = [&] {
    const auto answers =
        fmt::format("{}\nYes I am aware\n{}\n", bundle_.cluster, leader_in_store());
    const auto outcome =
        run_as_postgres({"spiloctl", "-c", file_, "remove", bundle_.cluster}, answers);
    if (outcome.ok()) return true;

    // The command also fails if there is nothing to remove.
    problem = outcome.last_line();
    const auto config = configuration();
    return listed_members(file_, problem) == Array{} &&
           (config.is_null() || config == Value::object());
  };
  if (!await(after(60s), attempt))
    fail("`spiloctl remove` failed: {}. Correct that, and repeat the command", problem);
}

void RecoveredNode::restore(const Words& target) const {
  // With --force, it moves aside what an interrupted recovery has left in the data directory.
  Words command = {"spilo-backup", "-c", file_, "restore-cluster", "--force"};
  command.insert(command.end(), target.begin(), target.end());
  const auto child = common::start_process(as_postgres(command), {.ends_with_parent = true});
  const auto status = child < 0 ? std::nullopt : common::wait_for(child, 24h * 20);
  if (!status || !WIFEXITED(*status) || WEXITSTATUS(*status) != 0)
    fail(
        "the restore failed, and no client was admitted. Correct the cause above, and repeat "
        "`spilo-setup recover`, which also has --time, --timeline and --until-gap");
}

bool RecoveredNode::leads() const {
  return running_leader(file_) == bundle_.machine.name;
}

bool RecoveredNode::take_lead(std::string& problem) const {
  if (leads()) return true;
  // Another leader must never be deposed: it may have commits of its own by now.
  if (const auto leader = leader_in_store(); !leader.empty()) {
    problem = leader + " has the lock";
    return false;
  }

  const auto& name = bundle_.machine.name;
  problem = run_as_postgres({"spiloctl", "-c", file_, "failover", "--force", "--candidate", name})
                .last_line();
  return leads();
}

Words RecoveredNode::adopt_passwords() const {
  const auto login = [&](const char* kind, const char* key) {
    return text_at(node_, fmt::format("postgresql.authentication.{}.{}", kind, key));
  };
  const auto stored = psql("SELECT rolpassword FROM pg_authid WHERE rolname = " +
                           sql_literal(login("replication", "username")));
  if (!stored.ok())
    fail("can't read the roles: {}. Correct that, and repeat the command", stored.words());
  const auto password = login("replication", "password");
  if (password.empty() || spilo::pg::is_scram_secret_of(stored.last_line(), password)) return {};

  // No standby runs yet, so the commit must not wait for one.
  std::string sql = "SET synchronous_commit = local; BEGIN;\n";
  const auto set = [&](const std::string& role, const std::string& secret) {
    sql += fmt::format(
        "SELECT format('ALTER ROLE %I PASSWORD %L', rolname, {1}), format('SELECT %L', rolname) "
        "FROM pg_roles WHERE rolname = {0} \\gexec\n",
        sql_literal(role),
        sql_literal(secret));
  };
  for (const char* kind : {"superuser", "replication", "router"})
    if (const auto word = login(kind, "password"); !word.empty())
      set(login(kind, "username"), scram_secret(word, spilo::config::random_password()));
  if (const auto application = application_in(read_or_throw(application_script));
      !application.secret.empty())
    set(application.role, application.secret);

  const auto outcome = psql(sql + "COMMIT;\n");
  if (!outcome.ok())
    fail("can't set the passwords: {}. Correct that, and repeat the command", outcome.words());
  return split(outcome.output, '\n');
}

std::string RecoveredNode::replayed_position() const {
  return value_of("pg_last_wal_replay_lsn()");
}

std::string RecoveredNode::last_commit() const {
  return value_of("pg_last_xact_replay_timestamp()");
}

Value RecoveredNode::configuration() const {
  std::string problem;
  return json_of({"spiloctl", "-c", file_, "show-config", "-f", "json"}, problem);
}

// The SQL goes through standard input, because other users can read a command line.
common::Outcome RecoveredNode::psql(const std::string& sql) const {
  const auto sockets = split(text_at(node_, "postgresql.parameters.unix_socket_directories"), ',');
  return run_as_postgres(
      {"PGOPTIONS=-c client_min_messages=error -c default_transaction_read_only=off " +
           spilo::internal_session_options(0),
       "PGTZ=UTC",
       "PGDATESTYLE=ISO",
       "psql",
       "-XAtqw",
       "--set=ON_ERROR_STOP=1",
       "--host=" + (sockets.empty() ? "" : sockets.front()),
       fmt::format("--port={}", postgres_port),
       "postgres"},
      sql);
}

std::string RecoveredNode::value_of(const std::string& expression) const {
  const auto outcome = psql("SELECT " + expression);
  return outcome.ok() ? outcome.last_line() : "";
}

}  // namespace setup
