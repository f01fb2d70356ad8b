#include <fmt/format.h>

#include <algorithm>

#include "config/node_options.hpp"
#include "model/codec.hpp"
#include "model/dynamic_config.hpp"
#include "model/known_tags.hpp"
#include "model/replication_defaults.hpp"
#include "model/spelling.hpp"
#include "model/zone_name.hpp"
#include "own_tags.hpp"
#include "readers.hpp"

namespace spilo::config {
namespace {

void check_name(const std::string& name, Reporter& report) {
  if (name.empty())
    return report.error("name", "is not set; it tells this node from the others of its cluster");
  const auto control = std::ranges::find_if(
      name, [](unsigned char letter) { return letter < ' ' || letter == 0x7f; });
  if (control != name.end())
    return report.error("name",
                        fmt::format("must not contain the control character 0x{:02x}; check for "
                                    "Windows line ends if the name comes from a file of variables",
                                    int{*control}));
  // Refuse characters such as slashes, commas and quotes. The node's name becomes part of a key in
  // the store, and an item of comma-separated lists.
  const auto bad = name.find_first_of("/,\"'\\");
  if (bad != std::string::npos)
    report.error("name", fmt::format("must not contain '{}', but is \"{}\"", name[bad], name));
  // Even in quotes, this name in synchronous_standby_names lets every standby confirm commits.
  if (name == "*") report.error("name", "must not be \"*\", which PostgreSQL reads as any standby");
  // Readers of these lists and of HTTP headers remove such a space, and then get another name.
  if (name.front() == ' ' || name.back() == ' ')
    report.warning("name",
                   "begins or ends with a space, so synchronous_mode and failsafe_mode do not work "
                   "with this node; remove the space");
  if (std::ranges::any_of(name, [](unsigned char letter) { return letter >= 0x80; }))
    report.warning("name",
                   "has letters that PostgreSQL replaces in the name of a standby, so with "
                   "synchronous_mode no commit waits for this node");
}

// Warns if a tag contradicts the priority that belongs to it, such as nofailover and
// failover_priority. The wording of the warning is Patroni's.
void check_pair(const json::Value& tags,
                std::string_view switch_name,
                std::string_view priority_name,
                Reporter& report) {
  const auto* written = tags.find(switch_name);
  const auto* number = tags.find(priority_name);
  if (written == nullptr || written->is_null() || number == nullptr) return;
  const auto priority = parse_integer(*number);
  const bool on = is_set(*written);
  if (!priority || on != (*priority > 0)) return;
  report.warning(fmt::format("tags.{}", switch_name),
                 fmt::format("Conflicting configuration between {0}: {1} and {2}: {3}. Defaulting "
                             "to {0}: {1}",
                             switch_name,
                             json::Value(on).scalar_text(),
                             priority_name,
                             *priority));
}

// The standard tag that `name` resembles. Empty if there is none.
std::string_view misspelt_tag(const std::string& name) {
  const auto meant = closest_name(name, known_tag_names());
  // "sync" and "upstream" are words of their own.
  return meant == "no" + name || name == "upstream" ? std::string_view() : meant;
}

// Checks the tags. The node publishes them to the other nodes as the user wrote them, apart from
// the corrections below.
void check_tags(json::Value& tags, const std::string& node, Reporter& report) {
  if (!tags.is_object()) return;
  for (const auto& tag : flag_tags) {
    const auto name = tag.name;
    auto* value = tags.find(name);
    if (value == nullptr || value->is_null()) continue;
    const auto meant = parse_switch(*value);
    // Patroni's nodes read the text "false" as true, so it is published as a boolean.
    if (meant == false && is_set(*value)) *value = json::Value(false);
    if (!meant)
      report.warning(
          fmt::format("tags.{}", name),
          fmt::format(
              "must be true or false, but {}; {} is used", described(*value), is_set(*value)));
  }
  for (const auto& tag : flag_tags) {
    if (tag.priority == nullptr) continue;
    const auto name = tag.priority_name;
    const auto* value = tags.find(name);
    if (value != nullptr && !value->is_null() && !parse_integer(*value))
      report.warning(
          fmt::format("tags.{}", name),
          fmt::format("must be a whole number, but {}; it is not used", described(*value)));
    check_pair(tags, tag.name, tag.priority_name, report);
  }
  const auto* source = tags.find(upstream_tag);
  if (source != nullptr && !node.empty() && source->scalar_text() == node) {
    report.warning("tags.replicatefrom", "is this node itself: it follows the leader");
    tags.erase(upstream_tag);
  }
  // Users may add tags of their own, so an unknown tag is no error. But a misspelt tag has no
  // effect. So warn if the name resembles a known tag.
  for (const auto& [name, value] : *tags.as_object())
    if (const auto meant = misspelt_tag(name); !meant.empty())
      report.warning("tags." + name,
                     fmt::format("unknown tag, it has no effect; did you mean tags.{}?", meant));
}

// True if an unreadable value of this setting is an error, because a cluster could otherwise be
// created without the protection that the setting asks for. Unreadable values of all other settings
// cause a warning, and the default is used, as in Patroni.
bool protects_data(std::string_view path) {
  for (const std::string_view begin : {"ttl",
                                       "loop_wait",
                                       "retry_timeout",
                                       "sync",
                                       "standby",
                                       "ignore_slots",
                                       "slots",
                                       "permanent"})
    if (path.starts_with(begin)) return true;
  return path.empty();
}

// Returns the configuration with which a new cluster starts. The store keeps it under the key
// `config`. It always contains ttl, loop_wait and retry_timeout, so that users see the values in
// use.
json::Value first_config(const json::Value& document, Reporter& report) {
  const Section section(document, "bootstrap");
  auto config = section.object("dcs");
  if (config.is_null()) config = json::Value::object();
  const auto parsed = parse_dynamic_config(config);
  for (auto& violation : validate_dynamic_config(config)) {
    const auto path = violation.path.empty() ? "bootstrap.dcs" : "bootstrap.dcs." + violation.path;
    const auto name = violation.path.substr(violation.path.find('.') + 1);
    // A key with dots is stored, but no setting has such a name.
    const bool dotted = violation.path.contains('.') && config.find(violation.path) != nullptr;
    // With the port in `host`, the cluster still follows an external server, which can't be reached.
    // This is no danger, and an existing cluster does not use these settings.
    const bool port_in_host = violation.path == "standby_cluster.host" && parsed &&
                              parsed->standby_cluster &&
                              parsed->standby_cluster->host.contains(':');
    if (port_in_host || violation.only_ignored)
      report.warning(path, std::move(violation.message));
    else if (violation.path.contains("slots.") && !codec::is_slot_name(name))
      report.warning(path, fmt::format("{}; no such slot is made", violation.message));
    else if (dotted || !protects_data(violation.path))
      report.warning(path, fmt::format("has no effect: {}", violation.message));
    else
      report.error(path, std::move(violation.message));
  }
  // Settings such as silence_timeout need the synchronous mode that the leader will add.
  auto expected = config;
  if (parsed && !parsed->standby_cluster) add_replication_defaults(expected);
  for (auto& adjusted : adjusted_settings(expected))
    report.warning("bootstrap.dcs." + adjusted.path, std::move(adjusted.message));
  // In the store, an unreadable value would switch failsafe mode off. Without the key it is on.
  if (const auto* failsafe = config.find("failsafe_mode"); failsafe && !parse_switch(*failsafe))
    config.erase("failsafe_mode");
  const auto complete = parsed ? parsed->timing : Timing{};
  auto out = json::Value::object();
  const std::pair<const char*, Duration> timing[] = {{"ttl", complete.ttl},
                                                     {"loop_wait", complete.loop_wait},
                                                     {"retry_timeout", complete.retry_timeout}};
  for (const auto& [key, value] : timing) {
    auto* given = config.find(key);
    const auto seconds = [](Duration time) {
      return json::Value(std::int64_t{std::chrono::ceil<std::chrono::seconds>(time).count()});
    };
    if (given == nullptr || given->is_null())
      out.set(key, seconds(value));
    else if (const auto time = parse_duration(*given); time && !parse_integer(*given))
      *given = seconds(*time);  // nodes of Patroni can't read a unit here
  }
  for (auto& [key, value] : *config.as_object())
    if (const auto* text = value.as_string();
        !value.is_null() && (text == nullptr || !text->empty()))
      out.set(key, std::move(value));
  // Strict mode must apply from the first commit, before the leader could add the default mode.
  if (parsed && parsed->synchronous_mode_strict && !parsed->standby_cluster)
    add_replication_defaults(out);
  return out;
}

}  // namespace

void pass_tags_to_server(Config& config) {
  const auto& tags = config.node->identity.tags;
  config.node->postgresql.nosync = tags.nosync || tags.nostream;
  config.node->postgresql.nostream = tags.nostream;
  config.node->postgresql.nofailover = tags.nofailover;
}

std::vector<Problem> mistakes_in_tags(const json::Value& tags) {
  Reporter report;
  for (const auto& [name, value] : *tags.as_object()) {
    const auto path = "tags." + name;
    if (const auto meant = misspelt_tag(name); !meant.empty())
      report.error(path, fmt::format("unknown tag; did you mean {}?", meant));
    if (value.is_null()) continue;

    for (const auto& tag : flag_tags) {
      if (name == tag.name && !parse_switch(value))
        report.error(path, "must be true or false, but " + described(value));
      if (tag.priority != nullptr && name == tag.priority_name && !parse_integer(value))
        report.error(path, "must be a whole number, but " + described(value));
    }
  }
  return report.take();
}

std::vector<Problem> override_tags(Config& config, const json::Value& tags) {
  if (!tags.is_object() || tags.as_object()->empty()) return {};

  auto all = Section(config.document, "").object("tags");
  for (const auto& [name, value] : *tags.as_object()) {
    all.set(name, value);
    if (value.is_null()) all.erase(name);
  }
  config.document.set("tags", all);

  Reporter report;
  check_tags(all, config.node->identity.node.str(), report);
  config.node->identity.tags = parse_tags(all);
  pass_tags_to_server(config);
  return report.take();
}

ha::Identity read_identity(const json::Value& document,
                           const pg::PgOptions& postgresql,
                           const RestOptions& rest,
                           Reporter& report) {
  ha::Identity out;
  const Section top(document, "");
  out.node = postgresql.name;
  out.scope = postgresql.scope;
  check_name(out.node.str(), report);
  out.zone = top.text("site");
  if (const auto problem = zone_name_problem(out.zone); !problem.empty())
    report.error("site", std::string(problem));
  auto tags = top.object("tags");
  check_tags(tags, out.node.str(), report);
  out.tags = parse_tags(tags);
  out.conn_url = fmt::format("postgres://{}/{}", postgresql.connect_address, postgresql.database);
  if (const Section section(document, "postgresql"); section.find("proxy_address") != nullptr)
    if (const auto proxy = read_address(section, "proxy_address", 5432, report))
      out.proxy_url = fmt::format("postgres://{}/{}", to_text(*proxy), postgresql.database);
  out.api_url =
      fmt::format("{}://{}/patroni", rest.tls() ? "https" : "http", to_text(rest.connect_address));
  out.bootstrap_dcs = first_config(document, report);
  if (const auto config = parse_dynamic_config(out.bootstrap_dcs)) out.timing = config->timing;
  out.can_bootstrap = Section(document, "bootstrap").present();
  out.custom_bootstrap = !postgresql.bootstrap_method.command.empty();
  if (!postgresql.replica_methods.empty())
    out.copies_without_leader =
        std::ranges::any_of(postgresql.replica_methods, &DirectoryMethod::no_leader);
  const auto* everywhere = out.bootstrap_dcs.find_path("postgresql.use_pg_rewind");
  const bool by_default = everywhere == nullptr
                              ? out.use_pg_rewind
                              : parse_switch(*everywhere).value_or(out.use_pg_rewind);
  out.use_pg_rewind = Section(document, "postgresql").flag("use_pg_rewind", by_default);
  return out;
}

}  // namespace spilo::config
