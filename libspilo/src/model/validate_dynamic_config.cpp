// Checks the cluster's configuration when a user changes it. Reports all errors together, and also
// the values that the nodes will replace by others.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <variant>

#include "checker.hpp"
#include "core/comma_list.hpp"
#include "hold_times.hpp"
#include "model/codec.hpp"
#include "model/dynamic_config.hpp"
#include "model/hidden_value.hpp"
#include "model/json_parts.hpp"
#include "model/postgresql_keys.hpp"
#include "model/postgresql_section.hpp"
#include "model/setting_places.hpp"
#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"
#include "silence_timeout.hpp"
#include "unknown_keys.hpp"
#include "zone_name.hpp"
#include "zones.hpp"

namespace spilo {
namespace {

using std::chrono::seconds;

constexpr auto known_keys = [] {
  std::array<std::string_view, std::size(cluster_settings)> out{};
  for (std::size_t i = 0; i < out.size(); ++i) out[i] = cluster_settings[i].name;
  return out;
}();
constexpr std::array<std::string_view, 9> standby_keys = {"host",
                                                          "port",
                                                          "primary_slot_name",
                                                          "application_name",
                                                          "create_replica_methods",
                                                          "restore_command",
                                                          "archive_cleanup_command",
                                                          "recovery_min_apply_delay",
                                                          "discard"};
constexpr std::array<std::string_view, 5> callbacks = {
    "on_reload", "on_restart", "on_role_change", "on_start", "on_stop"};

// Checks ttl, loop_wait and retry_timeout. `counts`: the times that the nodes use with this
// configuration.
void check_timing(Checker& check, const Timing& counts) {
  constexpr seconds year = std::chrono::days(365);
  const Timing usual;
  const auto problems = check.count();
  bool lowered = false;
  struct Time {
    const char* key;
    Duration counts;
    Duration usual;
  };
  for (const auto& [key, used, otherwise] :
       {Time{"ttl", counts.ttl, usual.ttl},
        {"loop_wait", counts.loop_wait, usual.loop_wait},
        {"retry_timeout", counts.retry_timeout, usual.retry_timeout}}) {
    const auto* value = check.get(key);
    const auto time = value == nullptr ? std::nullopt : parse_duration(*value);
    lowered = lowered || (time ? used != std::chrono::ceil<seconds>(*time) : used < otherwise);
    if (value == nullptr) continue;
    if (!time)
      check.say(key, fmt::format("must be a whole number of seconds, but {}", described(*value)));
    else if (*time > year)
      check.say(key,
                fmt::format("must be at most {} seconds, but {}", year.count(), described(*value)));
    else if (!parse_integer(*value))
      check.adjust(key,
                   fmt::format("{} and is read as {} seconds; nodes of Patroni need a number "
                               "without a unit",
                               described(*value),
                               std::chrono::ceil<seconds>(*time).count()));
  }
  if (!lowered || check.count() != problems) return;
  check.adjust("ttl",
               fmt::format("ttl {}, loop_wait {} and retry_timeout {} are used: ttl must be at "
                           "least {} seconds and loop_wait + 2*retry_timeout no more than ttl, or "
                           "a slow store would cost the primary its lock",
                           std::chrono::floor<seconds>(counts.ttl).count(),
                           std::chrono::floor<seconds>(counts.loop_wait).count(),
                           std::chrono::floor<seconds>(counts.retry_timeout).count(),
                           std::chrono::floor<seconds>(least_ttl).count()));
}

// Checks one scalar setting by the type of its field. `counts`: the values that the nodes use.
struct ScalarCheck {
  void operator()(std::monostate) const {}
  void operator()(ClusterSetting::Field<bool>) const {
    if (check.filled(setting.name) != nullptr) check.boolean(setting.name);
  }
  void operator()(ClusterSetting::Field<std::optional<bool>>) const {
    (*this)(ClusterSetting::Field<bool>{});
  }
  void operator()(ClusterSetting::Field<int> field) const { check.whole(setting, counts.*field); }
  void operator()(ClusterSetting::Field<std::int64_t> field) const {
    check.whole(setting, counts.*field);
  }
  void operator()(ClusterSetting::Field<Duration> field) const {
    check.time(setting.name, {}, counts.*field);
  }
  // Without a value of its own, such a limit is primary_start_timeout.
  void operator()(ClusterSetting::Field<std::optional<Duration>> field) const {
    check.time(setting.name, {}, (counts.*field).value_or(counts.primary_start_timeout));
  }

  Checker& check;
  const ClusterSetting& setting;
  const DynamicConfig& counts;
};

void check_scalars(Checker& check, const DynamicConfig& counts) {
  for (const auto& setting : cluster_settings)
    std::visit(ScalarCheck{check, setting, counts}, setting.field);

  if (counts.synchronous_mode && counts.synchronous_node_count > 1 && !counts.use_slots)
    check.adjust("synchronous_node_count",
                 "is not reliable with use_slots: false, because PostgreSQL can count two "
                 "connections of one standby as two standbys");
  if (counts.manage_synchronized_standby_slots.value_or(false) &&
      !(counts.synchronous_mode && counts.use_slots))
    check.adjust("manage_synchronized_standby_slots",
                 "has no effect without synchronous_mode and postgresql.use_slots");
  const auto* backoff = check.get("primary_race_backoff");
  if (backoff != nullptr && parse_duration(*backoff).value_or(seconds(1)) > Duration::zero())
    check.adjust("primary_race_backoff",
                 "is not needed and has no effect: a replica is not promoted while the last "
                 "primary still accepts writes");
}

void check_silence_timeout(Checker& check, const DynamicConfig& counts) {
  constexpr const char* key = "silence_timeout";
  if (counts.silence_timeout == Duration{}) return;
  const auto& value = *check.get(key);
  if (parse_duration(value) != counts.silence_timeout)
    check.adjust(key,
                 fmt::format("must be 0 or at least {0}ms, but {1}; {0}ms is used",
                             least_silence_timeout / std::chrono::milliseconds(1),
                             described(value)));
  // Without this key, the leader adds quorum commit.
  auto later = counts;
  later.synchronous_mode |= check.get("synchronous_mode") == nullptr;
  if (const auto obstacle = obstacle_in_settings(later))
    check.adjust(key,
                 fmt::format("has no effect, because {}. {}", obstacle->cause, obstacle->cure));
}

void check_modes(Checker& check) {
  check.boolean("failsafe_mode");  // an empty text would switch it off
  const auto* mode = check.filled("synchronous_mode");
  if (mode == nullptr || parse_switch(*mode) || is_quorum(*mode)) return;
  check.say("synchronous_mode", fmt::format("must be on, off or quorum, but {}", described(*mode)));
}

void check_cross_zone(Checker& check, const DynamicConfig& counts) {
  constexpr const char* key = "synchronous_cross_site";
  const auto* value = check.filled(key);
  if (value == nullptr) return;
  const auto* text = value->as_string();
  if (text == nullptr || !parse_cross_zone(*text))
    return check.say(
        key,
        fmt::format("must be any, remote_only, prefer_remote, local_only or prefer_local, but {}",
                    described(*value)));

  if (lower_case(*text) == "balanced")
    check.adjust(key, "balanced is not supported; prefer_remote is used");
  if (counts.synchronous_cross_site != CrossZone::any && !counts.synchronous_mode)
    check.adjust(key, "has no effect without a synchronous mode. Set synchronous_mode to quorum");
}

void check_lines(Checker& check, const json::Value& section, const std::string& key) {
  const auto* list = section.find(key);
  if (list == nullptr || !is_set(*list)) return;
  const auto* lines = list->as_array();
  if (lines == nullptr)
    return check.say(fmt::format("postgresql.{}", key),
                     fmt::format("must be a list of lines, but {}", described(*list)));
  for (const auto& line : *lines)
    if (!line.is_string() && !line.is_null())
      check.say(
          fmt::format("postgresql.{}", key),
          fmt::format("must be a list of lines, but one {}; put it in quotes", described(line)));
}

void check_failback(Checker& check, const DynamicConfig& counts) {
  constexpr const char* key = "preferred_sites";
  const auto is_name = [](const json::Value& one) { return one.is_string() || one.is_int(); };
  if (const auto* value = check.get(key); value != nullptr && !is_name(*value)) {
    const auto* items = value->as_array();
    if (items == nullptr)
      check.say(key,
                fmt::format("must be a list of zones such as [a, b], but {}", described(*value)));
    else if (const auto odd = std::ranges::find_if_not(*items, is_name); odd != items->end())
      check.say(
          key,
          fmt::format("must be a list of zones, but one {}; put it in quotes", described(*odd)));
  }
  for (const auto& zone : counts.preferred_sites)
    if (const auto problem = zone_name_problem(zone); !problem.empty())
      check.say(key, fmt::format("the zone {} {}", json::dump(json::Value(zone)), problem));

  if (counts.failback_after > Duration{} && counts.standby_cluster)
    check.adjust("failback_after", "has no effect while standby_cluster is set");
}

// Checks the list of replica methods. The nodes would treat an invalid list as empty, and create
// replicas with pg_basebackup.
void check_methods(Checker& check, const json::Value& section, std::string_view prefix) {
  for (const char* key : {"create_replica_methods", "create_replica_method"}) {
    const auto* names = section.find(key);
    if (names == nullptr || names->is_null() || names->is_string()) continue;
    const auto* items = names->as_array();
    if (items == nullptr || !std::ranges::all_of(*items, &json::Value::is_string))
      check.say(fmt::format("{}{}", prefix, key),
                fmt::format("must be a list of names such as [wal_g, basebackup], but {}",
                            items == nullptr ? described(*names) : "not all are names"));
  }
}

// Whether one of the addresses, which are separated by commas, has a port. An IPv6 address has more
// than one colon.
bool has_port(std::string_view addresses) {
  return std::ranges::any_of(split_list(addresses), [](const std::string& address) {
    return std::ranges::count(address, ':') == 1;
  });
}

void check_standby_cluster(Checker& check) {
  const auto* section = check.get("standby_cluster");
  if (section == nullptr || !is_set(*section)) return;
  if (!section->is_object()) {
    check.say("standby_cluster",
              fmt::format("must be an object with host, port or restore_command, but {}",
                          described(*section)));
    return;
  }
  check_methods(check, *section, "standby_cluster.");
  const auto before = check.count();
  check.misspelt(*section, "standby_cluster.", standby_keys);
  const bool misspelt = check.count() > before;
  const auto given = [&](std::string_view key) {
    const auto* value = section->find(key);
    return value == nullptr || value->is_null() ? std::string() : value->scalar_text();
  };
  const bool empty = std::ranges::none_of(
      *section->as_object(), [](const json::Member& one) { return is_set(one.second); });
  if (!misspelt && !empty && given("host").empty() && given("port").empty() &&
      given("restore_command").empty())
    check.say("standby_cluster",
              "needs host, port or restore_command: without one of them it has no effect");
  const auto* host = section->find("host");
  const auto* hosts = host == nullptr ? nullptr : host->as_string();
  if (host != nullptr && is_set(*host) && (hosts == nullptr || has_port(*hosts)))
    check.say("standby_cluster.host",
              fmt::format("must be an address without a port, or several with commas, such as "
                          "10.0.0.1,10.0.0.2, but {}",
                          described(*host)));
  const auto ports = given("port");
  const auto good_port = [](const std::string& port) {
    const auto number = parse_integer(json::Value(port));
    return number && *number >= 1 && *number <= 65535;
  };
  for (std::size_t at = 0; at < ports.size();) {
    const auto end = std::min(ports.find(',', at), ports.size());
    if (!good_port(ports.substr(at, end - at)))
      check.say("standby_cluster.port",
                fmt::format("must be a port such as 5432, but is \"{}\"", ports));
    at = end + 1;
  }
  const auto slot = given("primary_slot_name");
  if (!slot.empty() && !codec::is_slot_name(slot))
    check.say("standby_cluster.primary_slot_name",
              "is no slot name: only lower-case letters, digits and underscores, at most 63");

  // PostgreSQL would shorten or rewrite any other name.
  const auto* name = section->find("application_name");
  const auto printable = [](char letter) { return letter >= ' ' && letter <= '~'; };
  if (name != nullptr &&
      (name->is_object() || name->is_array() || name->scalar_text().size() > 63 ||
       !std::ranges::all_of(name->scalar_text(), printable)))
    check.say(
        "standby_cluster.application_name",
        "must be a text of at most 63 printable ASCII characters, such as NAME or SCOPE/NAME");
}

void check_parameters(Checker& check, const json::Value& parameters) {
  for (const auto& [name, value] : *parameters.as_object()) {
    const auto* shared = shared_parameter(lower_case(name));
    if (shared == nullptr || value.is_null() || usable_value(*shared, value)) continue;
    const auto least = shared->check == SharedParameter::Check::number
                           ? fmt::format("must be a whole number, at least {}, but ", shared->least)
                           : std::string();
    check.adjust(fmt::format("postgresql.parameters.{}", name),
                 fmt::format("{}{}; {} is used", least, described(value), shared->fallback));
  }
  for (const auto& [name, value] : *parameters.as_object())
    if (is_dynamic_config_key(name) || std::ranges::contains(postgresql_keys, name))
      check.ignore(fmt::format("postgresql.parameters.{}", name),
                   right_place(name, Document::cluster));
    else if (value.is_object() || value.is_array())
      check.say(fmt::format("postgresql.parameters.{}", name),
                fmt::format("must be one value, but {}", described(value)));
}

void check_postgresql(Checker& check) {
  const auto* section = check.get("postgresql");
  if (section == nullptr) return;
  if (!section->is_object()) {
    check.say("postgresql", fmt::format("must be an object, but {}", described(*section)));
    return;
  }
  check.misspelt(*section, "postgresql.", postgresql_keys);
  for (const char* key : {"listen",
                          "connect_address",
                          "proxy_address",
                          "data_dir",
                          "config_dir",
                          "pgpass",
                          "authentication"})
    if (const auto* value = section->find(key); value != nullptr && !value->is_null())
      check.ignore(fmt::format("postgresql.{}", key), right_place(key, Document::cluster));
  for (const char* key : {"use_slots",
                          "use_pg_rewind",
                          "remove_data_directory_on_rewind_failure",
                          "remove_data_directory_on_diverged_timelines"})
    check.boolean_in(*section, "postgresql.", key);
  for (const char* key : {"pg_hba", "pg_ident"})
    for (const char* role : {"", "_primary", "_replica", "_standby_leader"})
      check_lines(check, *section, fmt::format("{}{}", key, role));
  check_methods(check, *section, "postgresql.");
  if (const auto* value = section->find("channel_binding"); value != nullptr && !value->is_null())
    if (const auto text = value->scalar_text();
        text != "require" && text != "prefer" && text != "disable")
      check.say("postgresql.channel_binding",
                fmt::format("must be require, prefer or disable, but {}", described(*value)));
  for (const auto& time : hold_times)
    if (auto problem = time.problem_in(*section); !problem.empty())
      check.say(fmt::format("postgresql.{}", time.key), std::move(problem));
  if (const auto* recovery = section->find("recovery_conf");
      recovery != nullptr && is_set(*recovery) && !recovery->is_object())
    check.say(
        "postgresql.recovery_conf",
        fmt::format("must be an object such as {{restore_command: cp /archive/%f %p}}, but {}",
                    described(*recovery)));
  if (const auto* programs = section->find("callbacks"))
    check.misspelt(*programs, "postgresql.callbacks.", callbacks);
  const auto* parameters = section->find("parameters");
  if (parameters == nullptr || !is_set(*parameters)) return;
  if (!parameters->is_object()) {
    check.say("postgresql.parameters",
              fmt::format("must be an object such as {{max_connections: 200}}, but {}",
                          described(*parameters)));
    return;
  }
  check_parameters(check, *parameters);
}

constexpr int levels_max = 32;  // as json::parse()

int levels_of(const json::Value& value) {
  int below = 0;
  for (const auto& item : json::items_of(&value)) below = std::max(below, levels_of(item));
  for (const auto& member : json::members_of(&value))
    below = std::max(below, levels_of(member.second));
  return value.is_array() || value.is_object() ? below + 1 : 0;
}

// A client may send back what GET /config has shown it without a login.
void check_hidden(Checker& check, const std::string& path, const json::Value& value) {
  const auto is_hidden = [](const json::Value& one) {
    return one.is_string() && one.as_string()->contains(hidden_value);
  };
  const auto& items = json::items_of(&value);
  if (is_hidden(value) || std::ranges::any_of(items, is_hidden))
    return check.say(path,
                     fmt::format("has {}, which stands for a value that the client may not see. "
                                 "Read the configuration with a login, or leave this key out of a "
                                 "patch",
                                 hidden_value));

  for (const auto& item : items) check_hidden(check, path, item);
  for (const auto& [key, child] : json::members_of(&value))
    check_hidden(check, path.empty() ? key : path + "." + key, child);
}

Checker checked(const json::Value& document) {
  Checker check(document);
  if (!document.is_object()) {
    check.say("", fmt::format("the configuration must be an object, but {}", described(document)));
    return check;
  }
  // YAML allows more levels than the JSON that the nodes read from the store.
  for (const auto& [key, value] : *document.as_object())
    if (levels_of(value) >= levels_max)
      check.say(key,
                fmt::format("is nested deeper than {} levels, so the nodes could not read the "
                            "configuration. Remove some levels",
                            levels_max));
  const auto counts = parse_dynamic_config(document).value_or(DynamicConfig());
  check.misspelt(document, "", known_keys);
  check_hidden(check, "", document);
  check_timing(check, counts.timing);
  check_scalars(check, counts);
  check_silence_timeout(check, counts);
  check_modes(check);
  check_failback(check, counts);
  check_cross_zone(check, counts);
  check_slots(check);
  check_standby_cluster(check);
  check_postgresql(check);
  return check;
}

// Reports the parameters in `section` that the nodes leave out.
void add_unused(const json::Value& document,
                const std::string& section,
                std::vector<Violation>& out) {
  for (const auto& [name, value] : json::members_of(document.find_path(section))) {
    const auto* own = node_parameter(lower_case(name));
    if (value.is_null() || (own == nullptr && is_parameter_name(name))) continue;
    out.push_back(
        {fmt::format("{}.{}", section, name),
         fmt::format("is not used: {}", own != nullptr ? own->instead : parameter_name_advice)});
  }
}

// Returns the primary's synchronous_commit if it lets a commit return before a standby has stored it.
// Otherwise returns an empty text.
std::string weak_commit_level(const json::Value& document) {
  std::string level;
  for (const char* section : {"postgresql.parameters", "postgresql.parameters_primary"}) {
    for (const auto& [name, value] : json::members_of(document.find_path(section)))
      if (lower_case(name) == "synchronous_commit" && !value.is_null())
        level = parse_switch(value) == false ? "off" : lower_case(value.scalar_text());
  }
  return level == "off" || level == "local" || level == "remote_write" ? level : "";
}

}  // namespace

bool is_dynamic_config_key(std::string_view key) noexcept {
  return std::ranges::contains(known_keys, key);
}

std::vector<std::string> unknown_keys(const json::Value& document) {
  return checked(document).take_unknown();
}

std::vector<Violation> adjusted_settings(const json::Value& document) {
  auto out = checked(document).take_adjusted();
  // Tags have an effect only in a node's own file. Report only the names of known settings here,
  // because some operators keep their own notes under `tags`.
  for (const auto& [name, value] : json::members_of(document.find("tags")))
    if (auto place = right_place(name, Document::cluster); !place.empty() && !value.is_null())
      out.push_back({"tags." + name, std::move(place), true});
  for (const char* role : {"", "_primary", "_replica", "_standby_leader"})
    add_unused(document, fmt::format("postgresql.parameters{}", role), out);
  const auto level = weak_commit_level(document);
  if (!level.empty() && parse_dynamic_config(document).value_or(DynamicConfig()).synchronous_mode)
    out.push_back({"synchronous_mode",
                   fmt::format("does not protect commits while synchronous_commit is {}. Set it to "
                               "on or remote_apply",
                               level)});
  return out;
}

std::vector<Violation> adjustments_of_change(const json::Value& before, const json::Value& after) {
  const auto known = adjusted_settings(before);
  auto out = adjusted_settings(after);
  const auto changed = [&](const char* key) {
    const auto* old = before.find(key);
    const auto* now = after.find(key);
    return old == nullptr || now == nullptr ? old != now : *old != *now;
  };
  const bool times = changed("ttl") || changed("loop_wait") || changed("retry_timeout");
  std::erase_if(out, [&](const Violation& one) {
    return std::ranges::contains(known, one) && !(times && one.path == "ttl");
  });
  return out;
}

std::vector<Violation> validate_dynamic_config(const json::Value& document) {
  return checked(document).take();
}

std::vector<Violation> violations_of_change(const json::Value& before, const json::Value& after) {
  const auto known = validate_dynamic_config(before);
  const bool readable = parse_dynamic_config(after).has_value();
  auto out = validate_dynamic_config(after);
  std::erase_if(out, [&](const Violation& violation) {
    const bool of_times = violation.path == "ttl" || violation.path == "loop_wait" ||
                          violation.path == "retry_timeout";
    return (readable || !of_times) && std::ranges::contains(known, violation);
  });
  return out;
}

}  // namespace spilo
