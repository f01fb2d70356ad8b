// The command `query`: runs SQL on a member.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/base/as_failure.hpp"
#include "control/base/cluster.hpp"
#include "model/codec.hpp"
#include "pg/base/connection.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

std::string statement_of(App& app, const VerbOptions& options) {
  if (!options.sql.empty() && !options.sql_file.empty())
    throw Stop(Exit::usage, "--file and --command are mutually exclusive options");
  if (options.sql_file.empty() && options.sql.empty())
    throw Stop(Exit::usage, "What is to be asked? Give the SQL with -c SQL or -f FILE.");
  return options.sql.empty() ? app.file_text(options.sql_file) : options.sql;
}

pg::ConnectParams params_of(const Member& member,
                            const VerbOptions& options,
                            const std::string& password) {
  pg::ConnectParams out;
  const auto at = codec::parse_conn_url(member.conn_url);
  if (!at) return out;
  out.set("host", at->host).set("port", std::to_string(at->port));
  // libpq takes all other parameters from its environment variables and files: PGUSER, ~/.pgpass
  // and so on.
  const auto database = member.conn_url.substr(member.conn_url.rfind('/') + 1);
  out.set("dbname", options.database.empty() ? database : options.database);
  if (!options.user.empty()) out.set("user", options.user);
  if (!password.empty()) out.set("password", password);
  out.set("application_name", "spiloctl");
  return out;
}

constexpr std::uint32_t boolean_oid = 16;

// For the formats json and yaml: numbers, booleans and JSON values keep their type, and all other
// values become text.
json::Value structured(const pg::Rows& rows, std::size_t row, std::size_t column) {
  constexpr std::array<std::uint32_t, 8> as_json = {20, 21, 23, 26, 114, 700, 701, 3802};
  const auto type = rows.column_type(column);
  const auto text = rows.text(row, column);
  if (rows.is_null(row, column)) return {};
  if (type == boolean_oid) return text == "t";
  if (!std::ranges::contains(as_json, type)) return text;
  auto value = json::parse(text);
  return value.has_value() ? std::move(*value) : json::Value(text);  // NaN is not valid JSON
}

// For all formats except json and yaml. Booleans are written as in patronictl, and with --compat
// also NULL. All other values are the server's text.
std::string_view shown(const pg::Rows& rows, std::size_t row, std::size_t column, bool compat) {
  if (rows.is_null(row, column)) return compat ? "None" : "";
  if (rows.column_type(column) == boolean_oid) return rows.is_true(row, column) ? "True" : "False";
  return rows.text(row, column);
}

Format format_of(const VerbOptions& options) {
  return options.format_given ? options.format : Format::tsv;
}

// The format tsv needs no copy of the rows, so it is printed in pieces.
void print_rows(App& app, const pg::Rows& rows, const VerbOptions& options) {
  constexpr std::size_t piece = 32768;
  const auto format = format_of(options);
  const bool for_programs = format == Format::json || format == Format::yaml;
  const bool compat = app.compat();
  Table table;
  table.delimiter = options.delimiter;
  for (std::size_t i = 0; i < rows.columns(); ++i) table.columns.push_back({rows.column_name(i)});

  for (std::size_t row = 0; format != Format::tsv && row < rows.size(); ++row) {
    auto& cells = table.rows.emplace_back();
    cells.reserve(table.columns.size());
    for (std::size_t i = 0; i < table.columns.size(); ++i)
      cells.push_back(for_programs ? structured(rows, row, i)
                                   : json::Value(shown(rows, row, i, compat)));
  }
  auto out = render(table, format);
  for (std::size_t row = 0; format == Format::tsv && row < rows.size(); ++row) {
    for (std::size_t i = 0; i < table.columns.size(); ++i)
      append_tsv(out, table, i, shown(rows, row, i, compat));
    if (out.size() < piece) continue;
    app.print(out);
    out.clear();
  }
  app.print(out);
}

// Returns the exit code of the report.
Exit print_failure(App& app, const Report& report, const VerbOptions& options) {
  Table table;
  table.columns = {{"timestamp"}, {"message"}};
  table.headings = false;
  table.delimiter = options.delimiter;
  table.rows.push_back({json::Value(app.stamp()), json::Value(report.text)});
  if (options.format == Format::json && !app.compat()) {
    const auto failure = as_failure(report);
    table.columns.push_back({"code"});
    table.columns.push_back({"reason"});
    table.rows[0].emplace_back(to_text(static_cast<Reason>(failure.code)));
    table.rows[0].emplace_back(to_text(failure.reason));
  }
  app.print(render(table, format_of(options)));
  return report.code;
}

// Replaces the advice in the error of a refused login. The original advice is for spilod, whose
// accounts are in the configuration file. Users of spiloctl give the account with options.
std::string cause_of(const Error& refused) {
  auto text = refused.detail();
  if (const auto cure = pg::refused_login_cure(text); !cure.empty() && text.ends_with(cure))
    text.resize(text.size() - cure.size());
  return refused.is(errc::denied)
             ? text + "; name the user with -U, and his password with --password or in ~/.pgpass"
             : text;
}

constexpr const char* interrupted =
    "\nInterrupted: the statement was sent and may still take effect. Check this before you run it "
    "again.\n";

// Runs the statement on the first suitable member that accepts a connection, and prints the answer.
Exit ask(App& app,
         Cluster& cluster,
         const VerbOptions& options,
         const std::string& sql,
         const std::string& password) {
  const Picture picture = cluster.load();
  if (!app.compat()) require_members(cluster, picture.view);  // the name may be wrong
  std::string reasons;
  auto cause =
      options.member.empty() && options.role.empty() ? Reason::no_leader : Reason::no_member;
  for (const auto& member : suitable_members(picture.view, options)) {
    auto opened = app.wait(
        pg::Connection::open(app.clock(), params_of(member, options, password), app.in(5s)));
    if (opened.has_error()) {
      reasons += fmt::format("{}{}", reasons.empty() ? ": " : "; ", cause_of(opened.error()));
      cause = reason_of_member(opened.error());
      continue;
    }
    auto connection = std::move(*opened);
    const InterruptNotice notice(interrupted, app.compat());
    const auto rows = app.wait(connection->query(sql, app.in(24h)));
    const auto state = connection->sqlstate();
    connection.reset();  // a slow reader of the output must not keep a transaction open
    if (rows.has_value()) {
      print_rows(app, *rows, options);
      return Exit::done;
    }
    if (!app.compat()) app.note(rows.error().detail());
    const auto code = !state.empty() || is_certain(rows.error()) ? Exit::error : Exit::unknown;
    const auto text = state.empty() ? rows.error().text() : "ERROR, SQLSTATE: " + state;
    return print_failure(app, {code, text, {}, Reason::command_failed}, options);
  }
  const auto wanted = !options.member.empty() ? "member " + options.member
                      : options.role.empty()  ? std::string("role leader")
                                              : "role " + options.role;
  if (app.compat() && !reasons.empty()) app.note(std::exchange(reasons, {}).substr(2));
  const auto text = fmt::format("No connection to {} is available{}", wanted, reasons);
  return print_failure(app, {Exit::error, text, {}, cause}, options);
}

}  // namespace

Exit query(App& app, const VerbOptions& options) {
  const auto sql = statement_of(app, options);
  const auto password = options.ask_password ? app.ask_secret("Password") : std::string();
  Cluster cluster(app, load_settings(app), cluster_word(options));
  for (;;) {
    const auto code = ask(app, cluster, options, sql, password);
    if (!options.watch) return code == Exit::done ? Exit::done : app.refused(code);
    app.run_until([] { return false; },
                  app.in(from_seconds(options.watch_s > 0 ? options.watch_s : 2)));
  }
}

}  // namespace spilo::cli
