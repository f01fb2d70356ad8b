#include "appliance/declarations/psql.hpp"

#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "appliance/settings/draft.hpp"
#include "backup/engine/tools.hpp"
#include "common/postgres/data_directory.hpp"
#include "model/session_timeouts.hpp"

namespace appliance {
namespace {

using namespace common;
using namespace std::chrono_literals;

constexpr auto longest_call = 12h;  // initial SQL can load much data

// Options of a connection win over those that the owner of a database has set with ALTER DATABASE.
constexpr const char* safe_options =
    // Names must not lead to objects of users, and quoted text must stay text.
    "-c search_path=pg_catalog,pg_temp -c role=none -c standard_conforming_strings=on "
    // A user's open transaction or a missing standby must not block the other declarations. After a
    // failover the new leader repeats a change that was lost.
    "-c lock_timeout=30s -c synchronous_commit=local "
    // Verifiers, and passwords in initial SQL, must not reach a log or a view.
    "-c password_encryption=scram-sha-256 -c log_statement=none -c log_min_duration_statement=-1 "
    "-c log_min_duration_sample=-1 -c log_transaction_sample_rate=0 "
    "-c log_min_error_statement=panic -c log_error_verbosity=terse -c track_activities=off "
    "-c pg_stat_statements.track=none -c pgaudit.log=none -c client_min_messages=error";

}  // namespace

Psql::Psql(const backup::Server& server, const std::string& database)
    : server_(server),
      target_(backup::local_target(server) + " client_encoding=UTF8 " +
              connection_setting("dbname", database) +
              connection_setting("options",
                                 spilo::internal_session_options(data_major(server.data_dir)) +
                                     " " + safe_options)) {}

Outcome Psql::call(const std::string& sql, const Words& more, const std::string& input) const {
  auto command = backup::psql(server_, target_, sql);
  // A verbose error would quote the statement.
  command.insert(command.end(), {"--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse"});
  command.insert(command.end(), more.begin(), more.end());

  auto outcome = run(command, longest_call, input);
  if (!outcome.ok()) throw DeclarationFailure(outcome.words());
  return outcome;
}

void Psql::execute(const std::string& sql) const {
  call(sql);
}

spilo::json::Value Psql::row(const std::string& query) const {
  const auto answer = call(
      fmt::format("SELECT coalesce((SELECT to_jsonb(r.*) FROM ({}) r LIMIT 1), 'null')", query));
  auto parsed = spilo::json::parse(answer.last_line());
  if (!parsed) throw DeclarationFailure("the answer of psql is not JSON");
  return std::move(*parsed);
}

// psql has no terminal here, so it reads both answers from its input. It normalizes the password as
// each client does at a login.
void Psql::set_password(const std::string& role, const std::string& password) const {
  call("\\password " + quoted_name(role), {}, fmt::format("{0}\n{0}\n", password));
}

void Psql::run_script(const std::string& first, const std::string& file) const {
  call(first, {"--single-transaction", "--output=/dev/null", "--file=" + file});
}

}  // namespace appliance
