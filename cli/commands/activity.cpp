// The commands `events` and `sessions`.
#include "control/inspect/activity.hpp"

#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/schedule.hpp"
#include "control/inspect/overview.hpp"
#include "model/codec.hpp"

namespace spilo::cli {
namespace {

Table table_of_events(const std::vector<events::Entry>& entries) {
  Table table;
  for (const char* name : {"time",
                           "kind",
                           "what",
                           "old",
                           "new",
                           "outcome",
                           "user",
                           "login",
                           "address",
                           "node",
                           "reason"})
    table.columns.push_back({name});
  for (const auto& entry : entries) {
    const auto fields = events::entry_json(entry);
    auto& row = table.rows.emplace_back();
    for (const auto& column : table.columns) row.emplace_back(fields.get_string(column.name));
  }
  return table;
}

// The database's users choose their names, so these may have control characters.
std::string harmless(std::string text) {
  return events::tidy({.what = std::move(text)}).what;
}

std::string blockers_in(const json::Value& row) {
  std::string out;
  if (const auto* list = row.find("blocked_by"); list != nullptr && list->is_array())
    for (const auto& pid : *list->as_array())
      out += (out.empty() ? "" : ", ") +
             (pid == json::Value(0) ? "a prepared transaction" : json::dump(pid));
  return out;
}

Table table_of_sessions(const json::Array& sessions) {
  Table table;
  table.columns = {{"Member"},
                   {"PID", "", true},
                   {"User"},
                   {"Database"},
                   {"Application"},
                   {"Client"},
                   {"Router"},
                   {"State"},
                   {"Statement"},
                   {"Transaction", "Transaction (s)", true},
                   {"Waits for"},
                   {"Blocked by"}};
  for (const auto& one : sessions) {
    const auto text = [&one](const char* key) { return harmless(one.get_string(key)); };
    const auto number = [&one](const char* key) {
      return one.get_int(key) ? json::Value(*one.get_int(key)) : json::Value("");
    };
    const auto port = static_cast<int>(one.get_int("port").value_or(0));
    table.rows.push_back({text("member"),
                          number("pid"),
                          text("user"),
                          text("database"),
                          text("application"),
                          port == 0 ? text("client") : codec::to_text({text("client"), port}),
                          text("router"),
                          text("state"),
                          text("statement"),
                          number("transaction_seconds"),
                          text("waits_for"),
                          blockers_in(one)});
  }
  return table;
}

}  // namespace

Exit show_events(App& app, const VerbOptions& options) {
  const auto since = since_of(app, options);
  Overview overview(app, load_settings(app), cluster_word(options));
  const Picture picture = overview.load();
  auto entries = read_events(overview.cluster());
  if (entries.empty()) require_members(overview.cluster(), picture.view);
  keep_newest(entries, since, options.lines);

  if (options.format_given)
    app.print(render(table_of_events(entries), options.format));
  else
    for (const auto& entry : entries)
      app.say(fmt::format("{}  {}", local_time(entry.time), events::entry_line(entry)));
  app.terminal().err(overview.outage());
  if (entries.empty()) app.note("No event is recorded in that time.");
  return Exit::done;
}

Exit show_sessions(App& app, const VerbOptions& options) {
  Overview overview(app, load_settings(app), cluster_word(options));
  const Picture picture = overview.load();
  auto& cluster = overview.cluster();
  const auto members = select_members(cluster, picture.view, options.role, member_words(options));
  const auto sessions = ask_sessions(cluster, members, options.blocked);
  app.print(render(table_of_sessions(sessions.rows), options.format));
  for (const auto& note : sessions.notes) app.note(note);
  return sessions.notes.empty() ? Exit::done : Exit::unknown;
}

}  // namespace spilo::cli
