// The command `query`: runs SQL on a member.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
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

// For the formats json and yaml: numbers, booleans and JSON values keep their type, and all other
// values become text.
json::Value structured(const std::optional<std::string>& text, std::uint32_t type) {
  constexpr std::array<std::uint32_t, 8> as_json = {20, 21, 23, 26, 114, 700, 701, 3802};
  if (!text) return {};
  if (type == 16) return *text == "t";
  if (std::find(as_json.begin(), as_json.end(), type) == as_json.end()) return *text;
  auto value = json::parse(*text);
  return value.has_value() ? std::move(*value) : json::Value(*text);  // NaN is not valid JSON
}

// For all formats except json and yaml. Booleans are written as in patronictl, and with --compat
// also NULL. All other values are the server's text.
json::Value shown(const std::optional<std::string>& text, std::uint32_t type, bool compat) {
  if (!text) return compat ? "None" : "";
  return type == 16 ? json::Value(*text == "t" ? "True" : "False") : json::Value(*text);
}

Table table_of(const pg::Rows& rows, Format format, bool compat) {
  const bool for_programs = format == Format::json || format == Format::yaml;
  Table table;
  for (const auto& column : rows.columns()) table.columns.push_back({column.name});
  table.rows.reserve(rows.all().size());
  for (const auto& row : rows.all()) {
    auto& cells = table.rows.emplace_back();
    cells.reserve(row.size());
    for (std::size_t i = 0; i < row.size(); ++i) {
      const auto type = rows.columns()[i].type;
      cells.push_back(for_programs ? structured(row[i], type) : shown(row[i], type, compat));
    }
  }
  return table;
}

Table failure_of(const App& app, const std::string& message) {
  Table table;
  table.columns = {{"timestamp"}, {"message"}};
  table.headings = false;
  table.rows.push_back({json::Value(app.stamp()), json::Value(message)});
  return table;
}

Format format_of(const VerbOptions& options) {
  return options.format_given ? options.format : Format::tsv;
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

// Runs the statement on the first suitable member that accepts a connection. `notice` is created
// just before the statement is sent. From then on Ctrl-C prints that the statement may still be
// done.
struct Asked {
  Table table;
  Exit code = Exit::done;
};
Asked ask(App& app,
          Cluster& cluster,
          const VerbOptions& options,
          const std::string& sql,
          const std::string& password,
          std::optional<InterruptNotice>& notice) {
  const Picture picture = cluster.load();
  if (!app.options().compat) require_members(cluster, picture.view);  // the name may be wrong
  std::string reasons;
  for (const auto& member : suitable_members(picture.view, options)) {
    auto opened = app.wait(
        pg::Connection::open(app.clock(), params_of(member, options, password), app.in(5s)));
    if (opened.has_error()) {
      reasons += fmt::format("{}{}", reasons.empty() ? ": " : "; ", cause_of(opened.error()));
      continue;
    }
    const auto connection = std::move(*opened);
    notice.emplace(interrupted, app.options().compat);
    const auto rows = app.wait(connection->query(sql, app.in(24h)));
    if (rows.has_value())
      return {table_of(*rows, format_of(options), app.options().compat), Exit::done};
    const auto state = connection->sqlstate();
    if (!app.options().compat) app.note(rows.error().detail());
    const bool certain = !state.empty() || is_certain(rows.error());
    return {
        failure_of(app,
                   state.empty() ? rows.error().text() : fmt::format("ERROR, SQLSTATE: {}", state)),
        certain ? Exit::error : Exit::unknown};
  }
  const auto wanted = !options.member.empty() ? "member " + options.member
                      : options.role.empty()  ? std::string("role leader")
                                              : "role " + options.role;
  if (app.options().compat && !reasons.empty()) app.note(reasons.substr(2));
  return {failure_of(app,
                     fmt::format("No connection to {} is available{}",
                                 wanted,
                                 app.options().compat ? std::string() : reasons)),
          Exit::error};
}

}  // namespace

Exit query(App& app, const VerbOptions& options) {
  const auto sql = statement_of(app, options);
  const auto password = options.ask_password ? app.ask_secret("Password") : std::string();
  Cluster cluster(app, load_settings(app), cluster_word(options));
  for (;;) {
    std::optional<InterruptNotice> notice;  // exists until the answer is printed
    auto asked = ask(app, cluster, options, sql, password, notice);
    asked.table.delimiter = options.delimiter;
    app.print(render(asked.table, format_of(options)));
    if (!options.watch) return asked.code == Exit::done ? Exit::done : app.refused(asked.code);
    notice.reset();
    app.run_until([] { return false; },
                  app.in(from_seconds(options.watch_s > 0 ? options.watch_s : 2)));
  }
}

}  // namespace spilo::cli
