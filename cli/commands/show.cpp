// Commands that only read: list, topology, clusters, history, version, dsn, rules.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>

#include "cli/cluster_table.hpp"
#include "cli/commands/commands.hpp"
#include "control/base/cluster.hpp"
#include "control/base/known_cluster.hpp"
#include "control/base/member_word.hpp"
#include "control/inspect/overview.hpp"
#include "control/inspect/versions.hpp"
#include "ha/machine.hpp"
#include "model/codec.hpp"
#include "spilo/version.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

constexpr std::string_view clear_screen = "\x1b[2J\x1b[H";

std::vector<Overview> open_all(App& app, const VerbOptions& options) {
  const Settings settings = load_settings(app);
  std::vector<Overview> out;
  auto names = options.words;
  if (names.empty()) names.emplace_back();
  for (const auto& name : names) out.emplace_back(app, settings, name);
  return out;
}

// During a pause nothing stops a second primary, and the table shows it as a replica. Returns a warning
// for each such member.
std::string second_primaries(const ClusterView& view) {
  std::string out;
  if (!view.leader || !view.config || !view.config->pause) return out;
  for (const auto& member : view.members)
    if (member.name != view.leader->holder && member.name != view.term.holder &&
        member.role == "primary" && member.state == "running")
      out += fmt::format(
          " {} runs as a primary beside the leader. After `spiloctl resume` it becomes a replica, "
          "and loses its own commits.\n",
          member.name.str());
  return out;
}

// Adds the line that replaces "No member leads" where that would mislead.
void explain_missing_leader(Cluster& cluster, Picture& picture) {
  auto text = progress_of_creation(cluster, picture.view);
  if (text.empty()) text = leader_without_lock(cluster, picture.view);
  picture.document.set("instead_of_leader", std::move(text));
}

// Brings the picture of each cluster up to date, and prints it.
void show_all(App& app,
              std::vector<Overview>& clusters,
              std::vector<Picture>& pictures,
              const VerbOptions& options) {
  std::string text;
  std::string hints;
  if (options.timestamp) text += app.stamp() + "\n";
  const bool has_room = options.format == Format::pretty || options.format == Format::topology;
  for (std::size_t i = 0; i < clusters.size(); ++i) {
    auto& overview = clusters[i];
    auto& picture = pictures[i];
    // Only a picture from the store has an index.
    if (picture.view.index == dcs::Index{} || !overview.cluster().catch_up(picture))
      picture = overview.load();
    auto& cluster = overview.cluster();
    // A watch also waits for a cluster that does not exist yet.
    if (!app.compat() && !options.watch) require_known(cluster, picture.view);
    if (has_room && overview.outage().empty()) explain_missing_leader(cluster, picture);
    text += render_members(picture.document,
                           picture.view.initialize,
                           ListOptions{options.format, options.extended, app.clock().wall_now()});
    if (has_room && !app.compat()) text += second_primaries(picture.view);
    (has_room && !app.compat() ? text : hints) += overview.outage();
    if (picture.view.members.empty() && picture.view.left.empty() && !app.compat())
      hints += fmt::format("No node of cluster {} has reported to {}. {}\n",
                           cluster.name(),
                           cluster.where(),
                           picture.view.initialize
                               ? "Its daemons are stopped or can't write to the store."
                               : "A node that has just been started reports within seconds. "
                                 "Otherwise check the cluster's name and namespace.");
  }
  const bool clears = options.watch && app.terminal().stdout_is_terminal();
  app.print(clears ? std::string(clear_screen) + text : text);
  app.terminal().err(hints);
}

// Waits until one of the clusters changes, or until the time of option -w has passed.
void wait_for_change(App& app,
                     std::vector<Overview>& clusters,
                     const std::vector<Picture>& pictures,
                     double limit_s) {
  const auto limit = limit_s > 0 ? from_seconds(limit_s) : Duration(1h);
  const TimePoint until = app.in(limit);
  std::vector<std::unique_ptr<Pending<void>>> changes;
  for (std::size_t i = 0; i < clusters.size(); ++i)
    changes.push_back(app.start(clusters[i].cluster().changed(pictures[i].view.index, until)));
  app.run_until(
      [&] {
        return std::ranges::any_of(changes, [](const auto& change) { return change->done(); });
      },
      until);
}

Exit show(App& app, const VerbOptions& options) {
  auto clusters = open_all(app, options);
  std::vector<Picture> pictures(clusters.size());
  show_all(app, clusters, pictures, options);
  if (app.options().prints_result) {
    json::Array rows;
    for (const auto& picture : pictures) rows.append_range(topology_rows(picture.document));
    app.result().set("members", std::move(rows));
  }
  while (options.watch) {
    wait_for_change(app, clusters, pictures, options.watch_s);
    try {
      show_all(app, clusters, pictures, options);
    } catch (const Stop& problem) {
      // An outage of the store must not end the watch, so show the problem and try again.
      app.note(problem.message());
      app.run_until([] { return false; }, app.in(1s));
    }
  }
  return Exit::done;
}

// Returns "15.4" for 150004, PostgreSQL's version as a number.
std::string server_version(std::int64_t number) {
  if (number < 100000)
    return fmt::format("{}.{}.{}", number / 10000, number / 100 % 100, number % 100);
  return fmt::format("{}.{}", number / 10000, number % 10000);
}

}  // namespace

void show_members(App& app, Cluster& cluster, Picture picture) {
  explain_missing_leader(cluster, picture);
  app.print(render_members(picture.document, picture.view.initialize, ListOptions{}));
}

Exit list(App& app, const VerbOptions& options) {
  return show(app, options);
}

Exit topology(App& app, const VerbOptions& given) {
  if (given.watch && app.options().prints_result)
    throw WrongArguments("topology prints one result. To follow changes, use `list -W -f json`.");
  VerbOptions options = given;
  options.format = Format::topology;
  return show(app, options);
}

Exit show_clusters(App& app, const VerbOptions&) {
  if (!app.options().node_url.empty())
    throw WrongArguments("Only the store knows all clusters. Give -c or -d instead of --node.");
  const auto names = list_clusters(app, load_settings(app), app.in(to_read_a_cluster));
  for (const auto& name : names) app.say(name);
  app.result().set("clusters", json::Array(names.begin(), names.end()));
  return Exit::done;
}

Exit history(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  Picture picture = cluster.load();
  const auto lines = std::move(picture.view.history).value_or(std::vector<HistoryLine>{});
  app.print(render(history_table(lines), options.format));
  if (lines.empty() && !app.compat())
    app.note(picture.view.members.empty()
                 ? fmt::format(
                       "No node of cluster {} has reported to {}.", cluster.name(), cluster.where())
                 : "The cluster is on its first timeline: no replica was ever promoted.");
  return Exit::done;
}

Exit version(App& app, const VerbOptions& options) {
  if (app.compat())
    app.say("patronictl version 4.1.4");
  else
    app.say(fmt::format("{} version {}", app.options().program, SPILO_VERSION));
  app.result().set("version", SPILO_VERSION);
  if (options.words.empty() && app.options().node_url.empty()) return Exit::done;

  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  const auto members = select_members(cluster, picture.view, "", member_words(options));
  app.say("");
  std::map<std::string, std::vector<std::string>> by_version;
  Exit code = Exit::done;
  json::Array rows;
  for (const auto& one : ask_versions(cluster, members)) {
    rows.push_back(json::Object{{"member", one.member},
                                {"libspilo", one.libspilo},
                                {"patroni", one.patroni},
                                {"postgres", one.postgres},
                                {"problem", one.problem}});
    if (!one.problem.empty()) {
      const auto text = fmt::format("{}: failed to get version: {}", one.member, one.problem);
      code = app.tell({app.refused(Exit::error), text, {}, Reason::member_unavailable});
      continue;
    }
    const auto library = app.compat() ? std::string() : one.libspilo;
    const auto patroni = "Patroni " + one.patroni;
    app.say(fmt::format(
        "{}: {}{}",
        one.member,
        library.empty() ? patroni : fmt::format("libspilo {} (speaks {})", library, patroni),
        one.postgres != 0 ? " PostgreSQL " + server_version(one.postgres) : ""));
    by_version[library.empty() ? patroni : "libspilo " + library].push_back(one.member);
  }
  app.result().set("members", std::move(rows));
  if (by_version.size() > 1 && !app.compat()) {
    app.say("\nThe members run different versions:");
    for (const auto& [program, names] : by_version)
      app.say(fmt::format("  {}: {}", program, fmt::join(names, ", ")));
  }
  return code;
}

std::vector<Member> suitable_members(const ClusterView& view, const VerbOptions& options) {
  if (!options.role.empty() && !options.member.empty())
    throw Stop(Exit::usage, "--role and --member are mutually exclusive options");
  const std::string role = !options.member.empty() ? "any"
                           : options.role.empty()  ? "leader"
                                                   : options.role;
  std::vector<Member> out;
  for (const auto& member : view.members)
    if (has_role(member, view, role) &&
        (options.member.empty() || member.name.str() == options.member) &&
        codec::parse_conn_url(member.conn_url))
      out.push_back(member);
  return out;
}

Exit dsn(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  const auto suitable = suitable_members(picture.view, options);
  require_members(cluster, picture.view);
  if (!suitable.empty()) {
    const auto at = codec::parse_conn_url(suitable.front().conn_url);
    app.say(fmt::format("host={} port={}", at->host, at->port));
    app.result().set("member", suitable.front().name.str());
    app.result().set("host", at->host);
    app.result().set("port", at->port);
    return Exit::done;
  }
  throw Stop(
      Exit::error,
      options.member.empty() && options.role.empty() ? Reason::no_leader : Reason::no_member,
      "Can not find a suitable member",
      !options.member.empty()
          ? fmt::format(": {} has no member {} with an address", cluster.name(), options.member)
          : fmt::format(": {} has no {} now",
                        cluster.name(),
                        options.role.empty() ? "leader" : options.role));
}

Exit rules(App& app, const VerbOptions& options) {
  Table table;
  table.columns = {{"Rule"}, {"What it means"}};
  for (const auto& rule : ha::all_rules())
    table.rows.push_back({json::Value(rule.name), json::Value(rule.sentence)});
  if (options.format_given) {
    app.print(render(table, options.format));
    return Exit::done;
  }
  std::size_t width = 0;
  for (const auto& rule : ha::all_rules()) width = std::max(width, rule.name.size());
  for (const auto& rule : ha::all_rules())
    app.say(fmt::format("{:<{}}  {}", rule.name, width, rule.sentence));
  return Exit::done;
}

}  // namespace spilo::cli
