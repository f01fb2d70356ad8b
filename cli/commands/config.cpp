// The commands show-config and edit-config, for the cluster's configuration.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/edit_file.hpp"
#include "cli/interrupt.hpp"
#include "cli/yaml_text.hpp"
#include "config/edit.hpp"
#include "config/yaml.hpp"
#include "control/administer/config_race.hpp"
#include "control/administer/patch_config.hpp"
#include "control/administer/refused_settings.hpp"
#include "control/base/cluster.hpp"
#include "model/zones.hpp"

namespace spilo::cli {
namespace {

json::Value yaml_or_stop(const std::string& text, const std::string& source) {
  auto parsed = config::parse_yaml(text);
  if (parsed.has_error())
    throw Stop(Exit::error,
               Reason::invalid_config,
               fmt::format("{}: {}", source, parsed.error().detail()));
  if (!parsed->duplicates.empty()) {
    const auto& twice = parsed->duplicates.front();
    throw Stop(Exit::error,
               Reason::invalid_config,
               fmt::format("{}: {} is given twice, in lines {} and {}",
                           source,
                           twice.path,
                           twice.first_line,
                           twice.line));
  }
  if (!parsed->value.is_object() && !parsed->value.is_null())
    throw Stop(
        Exit::error,
        Reason::invalid_config,
        fmt::format("{}: keys and values are needed, not {}", source, parsed->value.type_name()));
  return std::move(parsed->value);
}

bool is_by_hand(const VerbOptions& options) {
  return options.replace_file.empty() && options.apply_file.empty() && options.set.empty() &&
         options.pg.empty();
}

// `patch`: the content of --apply.
json::Value edited(App& app,
                   const VerbOptions& options,
                   const json::Value& patch,
                   const json::Value& before) {
  json::Value after = before;
  if (!options.replace_file.empty())
    after = yaml_or_stop(app.file_text(options.replace_file), options.replace_file);
  if (patch.is_object()) json::merge_patch(after, patch);
  const auto set_all = [&](const std::vector<std::string>& list, bool parameter) {
    for (const auto& assignment : list) {
      const auto problem = parameter ? config::apply_parameter(after, assignment)
                                     : config::apply_setting(after, assignment);
      if (problem.has_error()) throw Stop(Exit::usage, problem.error().detail());
    }
  };
  set_all(options.set, false);
  set_all(options.pg, true);
  if (!is_by_hand(options)) return after;
  return yaml_or_stop(edit_in_editor(app, yaml_text(before)), "the edited text");
}

// A repeated attempt does not print the difference and its warnings again.
Exit edit_once(App& app,
               Cluster& cluster,
               const VerbOptions& options,
               const json::Value& patch,
               bool is_first) {
  const Picture picture = cluster.load();
  // A stored configuration that cannot be read can be replaced as a whole, but not edited.
  const json::Value before = options.replace_file.empty() || picture.view.config
                                 ? require_config(cluster, picture)
                                 : json::Value::object();
  const json::Value after = edited(app, options, patch, before);
  require_room(cluster, after);
  const std::string change = config::unified_diff(yaml_text(before), yaml_text(after));
  if (change.empty()) return app.tell({Exit::done, "Not changed"});
  if (!options.quiet && is_first) app.print(change);
  // If the whole document is replaced, check all of it, not only what has changed.
  require_valid(options.replace_file.empty() ? before : json::Value::object(), after);
  if (is_first) {
    for (const auto& warning : warnings_of_change(before, after)) app.note("Warning: " + warning);
    if (const auto next = parse_dynamic_config(after); next && !app.compat())
      if (const auto vacant = vacant_zones(*next, picture.view); !vacant.empty())
        app.note("Warning: " + vacant);
  }
  const bool from_stdin = options.apply_file == "-" || options.replace_file == "-";
  if (from_stdin && !options.force)
    return app.tell({Exit::done, "Use --force option to apply changes"});
  if (!options.force && !app.confirm("Apply these changes?"))
    return app.tell({Exit::done, "Not changed"});

  RefusedSettings refused(cluster, picture.view, before, after);
  const InterruptNotice notice(change_was_sent, app.compat());
  replace_config(cluster, picture, after);
  app.tell({Exit::done, "Configuration changed"});
  for (const auto& sentence : overridden_changes(cluster, picture.view, before, after))
    app.note("Warning: " + sentence);
  for (const auto& sentence : refused.warnings()) app.note("Warning: " + sentence);
  return Exit::done;
}

}  // namespace

Exit show_config(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  const auto& document = require_config(cluster, picture);
  if (options.format == Format::json)
    app.say(json::dump(document, json::Style::pretty));
  else
    app.print(yaml_text(document) + "\n");
  return Exit::done;
}

Exit edit_config(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  cluster.store();
  json::Value patch;
  if (!options.apply_file.empty()) {
    patch = yaml_or_stop(app.file_text(options.apply_file), options.apply_file);
    require_room(cluster, patch);  // merging many keys is slow
  }
  // The user has agreed to these keys, whatever the other keys are.
  const bool merges = options.force && options.replace_file.empty() && !is_by_hand(options);
  for (int attempt = 1;; ++attempt) {
    try {
      return edit_once(app, cluster, options, patch, attempt == 1);
    } catch (const Stop& stop) {
      if (!merges || stop.reason() != Reason::concurrent_change ||
          !pause_after_conflict(app, attempt))
        throw;
    }
  }
}

}  // namespace spilo::cli
