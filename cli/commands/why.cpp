// The command `why`: prints the decisions of all nodes in one list, ordered by time.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <ctime>

#include "cli/commands/commands.hpp"
#include "cli/schedule.hpp"
#include "cli/yaml_text.hpp"
#include "control/base/cluster.hpp"
#include "control/inspect/overview.hpp"
#include "control/inspect/why.hpp"
#include "model/codec.hpp"

namespace spilo::cli {
namespace {

// Formats the time as local time with milliseconds. The date is needed because a decision can be
// older than a day.
std::string exact_time(WallTime time) {
  const auto whole = std::chrono::floor<std::chrono::seconds>(time);
  return fmt::format("{}.{:03}", local_time(time), (time - whole).count());
}

json::Value as_json(const ReportedDecision& decision) {
  json::Value out = json::Value::object();
  out.set("time", codec::dump_wall_time(decision.time));
  out.set("node", decision.node);
  out.set("rule", decision.rule);
  out.set("sentence", decision.sentence);
  out.set("event", decision.event);
  out.set("inputs", decision.inputs);
  return out;
}

// A duration such as "30min" or "2h" means that long before `now`. Any other text is read as a
// point in time.
std::optional<WallTime> parse_since(const std::string& text, WallTime now) {
  if (const auto back = parse_duration(json::Value(text)))
    return now - std::chrono::duration_cast<std::chrono::milliseconds>(*back);
  return parse_schedule(text, now);
}

void print_story(App& app, const std::vector<ReportedDecision>& decisions, bool extended) {
  std::size_t width = 0;
  std::size_t rule_width = 0;
  for (const auto& decision : decisions) {
    width = std::max(width, display_width(decision.node));
    rule_width = std::max(rule_width, decision.rule.size());
  }
  for (const auto& decision : decisions) {
    app.say(fmt::format("{}  {:<{}}  {:<{}}  {}",
                        exact_time(decision.time),
                        decision.node,
                        width,
                        decision.rule,
                        rule_width,
                        decision.sentence));
    if (!extended) continue;
    app.say("    because of: " + decision.event);
    app.say("    seen: " + json::dump(decision.inputs, json::Style::spaced));
  }
}

}  // namespace

WallTime since_of(const App& app, const VerbOptions& options) {
  if (options.since.empty()) return WallTime::min();
  if (const auto since = parse_since(options.since, app.clock().wall_now())) return *since;
  throw Stop(Exit::usage,
             fmt::format("--since {}: give a time back from now (30min, 2h) or a point of time "
                         "(2026-05-06T07:08)",
                         options.since));
}

Exit why(App& app, const VerbOptions& options) {
  Overview overview(app, load_settings(app), cluster_word(options));
  const Picture picture = overview.load();
  auto& cluster = overview.cluster();
  const auto members = select_members(cluster, picture.view, "", member_words(options));
  const auto since = since_of(app, options);
  auto [story, present, silent] = ask_why(cluster, members);
  keep_newest(story, since, options.lines);

  if (options.format == Format::json && !app.compat() && silent.size() == members.size())
    throw Stop(Exit::error, Reason::member_unavailable, fmt::format("{}", fmt::join(silent, "\n")));

  json::Value list = json::Value::array();
  for (const auto& decision : story) list.push(as_json(decision));
  if (options.format == Format::json)
    app.say(json::dump(list, json::Style::spaced));
  else if (options.format == Format::yaml)
    app.print(yaml_text(list));
  else
    print_story(app, story, options.extended);
  auto of_cluster = overview.outage();
  // A rule can decide as usual although its agent can't read the server's answer.
  for (const auto& member : members)
    if (!member.configuration_problem.empty())
      of_cluster += fmt::format("Now: {}: {}\n", member.name.str(), member.configuration_problem);
  for (const char* key : {"vacant_zones", "zone_problem", "upgrade"})
    if (const auto text = picture.document.get_string(key); !text.empty())
      of_cluster.insert(0, "Now: " + text + "\n");
  if (const auto failback = state_of_failback(cluster, picture.view); !failback.empty())
    of_cluster.insert(0, "Now: " + failback + "\n");
  if (options.format != Format::json && options.format != Format::yaml) {
    for (const auto& decision : present)
      app.say(fmt::format("Now: {}: {}", decision.node, decision.last_sentence));
    app.print(of_cluster);
  } else {
    app.terminal().err(of_cluster);
  }
  for (const auto& text : {missing_fence(picture.view), strict_without_spare(picture.view)})
    if (!text.empty()) app.note(text);
  if (story.empty() && silent.empty()) app.note("No decision is recorded in that time.");
  for (const auto& line : silent) app.note(line);
  return silent.size() == members.size() ? Exit::error : Exit::done;
}

}  // namespace spilo::cli
