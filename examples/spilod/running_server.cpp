#include "running_server.hpp"

#include <fmt/format.h>
#include <libpq-fe.h>
#include <unistd.h>

#include <filesystem>
#include <memory>
#include <set>
#include <stdexcept>

namespace spilod {
namespace {

using Session = std::unique_ptr<PGconn, decltype(&PQfinish)>;
using Table = std::unique_ptr<PGresult, decltype(&PQclear)>;

// A session or a role can hide the server's value, so the files come before pg_settings. Later rows win.
constexpr const char* parameters_query = R"(
SELECT lower(name), setting, 1 AS rank FROM pg_file_settings WHERE applied
UNION ALL
SELECT lower(name), current_setting(name), CASE WHEN context = 'postmaster' OR source = 'command line' THEN 2 ELSE 0 END
FROM pg_settings
WHERE source IN ('configuration file', 'command line') OR name IN (
  'data_directory', 'config_file', 'hba_file', 'ident_file', 'listen_addresses', 'port', 'cluster_name',
  'max_connections', 'max_locks_per_transaction', 'max_prepared_transactions', 'max_replication_slots',
  'max_wal_senders', 'max_worker_processes', 'track_commit_timestamp', 'wal_level')
ORDER BY rank)";

constexpr const char* state_query = R"(
SELECT pg_backend_pid(), pg_is_in_recovery(),
       (SELECT string_agg(name, ', ') FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf'))";

Session log_in(const std::string& dsn) {
  // The message of libpq would repeat a part of the text, which can be the password.
  auto* parsed = PQconninfoParse(dsn.c_str(), nullptr);
  if (parsed == nullptr)
    throw std::runtime_error(
        "--dsn is not a connection string, such as 'host=/var/run/postgresql port=5432'");
  PQconninfoFree(parsed);

  const auto attempt = [&dsn](const char* password) {
    const char* keys[] = {"connect_timeout", "dbname", "client_encoding", "password", nullptr};
    const char* values[] = {"30", dsn.c_str(), "UTF8", password, nullptr};
    return Session(PQconnectdbParams(keys, values, 1), PQfinish);
  };
  auto session = attempt(nullptr);
  if (PQconnectionNeedsPassword(session.get()) != 0 && ::isatty(STDIN_FILENO) == 1)
    session = attempt(::getpass("Password: "));

  if (PQstatus(session.get()) != CONNECTION_OK)
    throw std::runtime_error(fmt::format(
        "{}Name the running server with --dsn, and give its password in PGPASSWORD or ~/.pgpass",
        PQerrorMessage(session.get())));
  return session;
}

Table rows_of(const Session& session, const std::string& query) {
  Table out(PQexec(session.get(), ("SET search_path = pg_catalog; " + query).c_str()), PQclear);
  if (PQresultStatus(out.get()) != PGRES_TUPLES_OK)
    throw std::runtime_error(PQerrorMessage(session.get()));
  return out;
}

spilo::json::Value account_of(const Session& session) {
  auto out = spilo::json::Value::object();
  out.set("username", PQuser(session.get()));
  if (const char* password = PQpass(session.get()); *password != '\0')
    out.set("password", password);

  const std::set<std::string_view> kept = {"sslmode",
                                           "sslcert",
                                           "sslkey",
                                           "sslpassword",
                                           "sslrootcert",
                                           "sslcrl",
                                           "sslcrldir",
                                           "gssencmode",
                                           "channel_binding",
                                           "sslnegotiation"};
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfo(session.get()), PQconninfoFree);
  for (const auto* one = options.get(); one != nullptr && one->keyword != nullptr; ++one)
    if (kept.contains(one->keyword) && one->val != nullptr &&
        one->val != std::string_view(one->compiled != nullptr ? one->compiled : ""))
      out.set(one->keyword, one->val);
  return out;
}

// Also proves that the server runs on this machine: its process works in the data directory.
std::string binaries_of(const std::string& backend_pid, const std::string& data_dir) {
  const auto process = std::filesystem::path("/proc") / backend_pid;
  std::error_code hidden;
  if (!std::filesystem::equivalent(process / "cwd", data_dir, hidden))
    throw std::runtime_error(
        fmt::format("the server's processes are not visible. Run this command on its machine, as "
                    "the owner of {}",
                    data_dir));
  return std::filesystem::read_symlink(process / "exe").parent_path().string();
}

}  // namespace

RunningServer read_running_server(const std::string& dsn) {
  const auto session = log_in(dsn);
  if (PQgetvalue(rows_of(session, "SHOW is_superuser").get(), 0, 0) != std::string_view("on"))
    throw std::runtime_error(fmt::format(
        "the role {} is not a superuser. Add user=postgres to --dsn", PQuser(session.get())));

  RunningServer out;
  const auto parameters = rows_of(session, parameters_query);
  for (int row = 0; row < PQntuples(parameters.get()); ++row)
    out.parameters[PQgetvalue(parameters.get(), row, 0)] = PQgetvalue(parameters.get(), row, 1);

  const auto state = rows_of(session, state_query);
  out.bin_dir = binaries_of(PQgetvalue(state.get(), 0, 0), out.parameters.at("data_directory"));
  out.in_recovery = *PQgetvalue(state.get(), 0, 1) == 't';
  out.altered = PQgetvalue(state.get(), 0, 2);

  out.account = account_of(session);
  out.database = PQdb(session.get());
  out.by_socket = *PQhost(session.get()) == '/';
  return out;
}

}  // namespace spilod
