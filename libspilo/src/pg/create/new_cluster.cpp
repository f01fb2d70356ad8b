#include "create/new_cluster.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <string_view>
#include <vector>

#include "base/answer_due.hpp"
#include "base/files.hpp"
#include "base/passwords.hpp"
#include "create/initdb_defaults.hpp"
#include "datadir/creation_tag.hpp"
#include "datadir/writers.hpp"
#include "model/session_timeouts.hpp"
#include "os/host_programs.hpp"
#include "pg/base/command.hpp"
#include "runtime/is_cancelled.hpp"
#include "settings/settings.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

bool initdb_refuses(std::string_view name) {
  for (const char* taken : {"pgdata", "nosync", "no-sync", "pwfile", "sync-only", "version"})
    if (name == taken) return true;
  return false;
}

std::string set_role(const Credentials& account, std::string_view attributes, bool exists) {
  // In a backup, the password that this statement replaces may have expired.
  const bool renews = exists && !account.password.empty();
  return fmt::format("{} ROLE {} WITH {}{}{}",
                     exists ? "ALTER" : "CREATE",
                     sql_identifier(account.username),
                     attributes,
                     account.password.empty() ? "" : " PASSWORD " + sql_literal(account.password),
                     renews ? " VALID UNTIL 'infinity'" : "");
}

}  // namespace

Async<void> NewCluster::run_initdb() {
  auto cleaned = co_await copy_.clean_leftovers();
  if (cleaned.has_error()) co_return cleaned.error();
  auto marked = copy_.mark_building();
  if (marked.has_error()) co_return marked.error();
  Command command(programs_.path("initdb"));
  for (const auto& [name, value] : initdb_options(options_, programs_.major())) {
    if (initdb_refuses(name)) {
      log_.warning("bootstrap.initdb.{} is not used: libspilo sets this option itself", name);
      continue;
    }
    // If the configured WAL directory still has files of an interrupted attempt, use another
    // directory.
    const auto given = name == "waldir" ? copy_.free_place(value) : value;
    command.arg(given.empty() ? "--" + name : fmt::format("--{}={}", name, given));
  }
  const auto password_file = places_.new_dir() + ".pw";
  if (!options_.superuser.username.empty())
    command.arg("--username=" + options_.superuser.username);
  if (!options_.superuser.password.empty()) {
    auto written = write_file(password_file, options_.superuser.password + "\n", 0600);
    if (written.has_error()) co_return written.error();
    command.arg("--pwfile=" + password_file);
  }
  command.arg("--pgdata=" + places_.new_dir());
  command.env("LC_MESSAGES", "C");
  say_("initdb");
  const auto outcome = co_await run_program(clock_, command, clock_.now() + 10min);
  ::unlink(password_file.c_str());
  if (outcome.has_error()) co_return outcome.error();
  if (!outcome->ok())
    co_return Error(errc::command_failed,
                    fmt::format("initdb ended with {}: {}", outcome->how(), outcome->last_words()));
  co_return Result<void>{};
}

Async<void> NewCluster::create_users(bool restored) {
  say_("creating users");
  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "PostgreSQL ended before its users were created");
  auto opened = co_await Connection::open(
      clock_, session_.params(*file, true), answer_due(clock_, options_, 10s));
  if (opened.has_error()) co_return opened.error().in("create users");
  const auto connection = std::move(*opened);
  const auto prepared =
      co_await prepare_for_passwords(connection.get(), answer_due(clock_, options_, 10s));
  if (prepared.has_error()) co_return prepared.error().in("create users");
  // Do not let a DO block choose between CREATE and ALTER: after an error, the server would log its
  // statement, with the password. So the agent first asks which roles exist.
  const auto known = [](const Credentials& account) {
    return fmt::format("EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = {})",
                       sql_literal(account.username));
  };
  const auto question = fmt::format("SELECT {}, {}, {}",
                                    known(options_.superuser),
                                    known(options_.replication),
                                    known(options_.rewind));
  const auto roles = co_await connection->query(question, answer_due(clock_, options_, 10s));
  if (roles.has_error()) co_return roles.error().in("create users");
  std::vector<std::string> statements;
  // initdb has created the superuser with the configured password. But in a restored cluster, the
  // superuser still has the password from the time of the backup, so set the configured one.
  if (restored && !options_.superuser.username.empty() && !options_.superuser.password.empty())
    statements.push_back(set_role(options_.superuser, "SUPERUSER LOGIN", roles->is_true(0, 0)));
  if (!options_.replication.username.empty() &&
      options_.replication.username != options_.superuser.username)
    statements.push_back(set_role(options_.replication, "LOGIN REPLICATION", roles->is_true(0, 1)));
  if (!options_.rewind.username.empty() &&
      options_.rewind.username != options_.superuser.username) {
    const bool replicates = options_.rewind.username == options_.replication.username;
    statements.push_back(set_role(options_.rewind,
                                  replicates ? "LOGIN REPLICATION" : "LOGIN",
                                  replicates || roles->is_true(0, 2)));
    const auto name = sql_identifier(options_.rewind.username);
    for (const char* function : {"pg_ls_dir(text, boolean, boolean)",
                                 "pg_stat_file(text, boolean)",
                                 "pg_read_binary_file(text)",
                                 "pg_read_binary_file(text, bigint, bigint, boolean)"})
      statements.push_back(
          fmt::format("GRANT EXECUTE ON FUNCTION pg_catalog.{} TO {}", function, name));
  }
  for (const auto& statement : statements) {
    const auto done = co_await connection->query(statement, answer_due(clock_, options_, 10s));
    if (done.has_error()) co_return done.error().in("create users");
  }
  co_return Result<void>{};
}

Async<void> NewCluster::run_post_bootstrap() {
  if (options_.post_bootstrap.empty()) co_return Result<void>{};
  const auto words = command_words(options_.post_bootstrap);
  if (!words || words->empty())
    co_return Error(errc::invalid_argument, "bootstrap.post_bootstrap: a quote is not closed");
  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "PostgreSQL ended before post_bootstrap");
  const auto params = session_.params(*file, true);
  std::vector<Assignment> pairs;
  for (const char* key : {"host", "port", "user", "dbname", "sslmode"})
    if (const auto* value = params.find(key)) pairs.emplace_back(key, *value);
  Command command;
  command.argv = *words;
  command.arg(conninfo_text(pairs));
  // A script that ignores its argument must find the private socket, too.
  command.logs_in = true;
  for (const auto& [variable, key] : {std::pair("PGHOST", "host"), std::pair("PGPORT", "port")})
    if (const auto* value = params.find(key)) command.env(variable, *value);
  command.env("PGPASSFILE", places_.passfile());
  command.env("PGOPTIONS",
              internal_session_options(programs_.major()) + " -c synchronous_commit=local");
  // The script outlives an agent that is killed. With this mark, the next agent ends it.
  command.env(writes_to, post_bootstrap_mark(places_.data_dir()));
  say_("running post_bootstrap");
  // The script might load a large dump, so its time limit is a week. It is also ended if the lease
  // expires or the agent stops.
  const auto outcome =
      co_await run_program(clock_, command, clock_.now() + std::chrono::hours(7 * 24));
  if (outcome.has_error() || !outcome->ok())
    co_return script_failure(log_, "post_bootstrap", outcome);
  co_return Result<void>{};
}

Async<void> NewCluster::fill(bool restored) {
  const auto files = tagged_identity(options_.data_dir);
  const auto users = co_await create_users(restored);
  if (users.has_error()) co_return users.error();
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "bootstrap");
  const auto posted = co_await run_post_bootstrap();
  if (posted.has_error()) co_return posted.error();
  if (tagged_identity(options_.data_dir) != files)
    co_return Error(errc::conflict, "data_dir was replaced during post_bootstrap");
  co_return Result<void>{};
}

}  // namespace spilo::pg
