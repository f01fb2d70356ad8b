#include "model/dynamic_config.hpp"

#include <algorithm>
#include <variant>

#include "cluster_settings.hpp"
#include "core/comma_list.hpp"
#include "logical_consumers.hpp"
#include "model/codec.hpp"
#include "model/json_parts.hpp"
#include "model/postgresql_section.hpp"
#include "model/replication_defaults.hpp"
#include "model/spelling.hpp"
#include "zones.hpp"

namespace spilo {
namespace {

using std::chrono::seconds;

const json::Value* present(const json::Value& document, std::string_view key) {
  const auto* value = document.find(key);
  return value == nullptr || value->is_null() ? nullptr : value;
}

bool flag(const json::Value& document, std::string_view key, bool otherwise) {
  const auto* value = present(document, key);
  return value == nullptr ? otherwise : parse_switch(*value).value_or(otherwise);
}

// Reads one scalar setting into its field. An unreadable value leaves the default there.
struct ScalarReader {
  void operator()(std::monostate) const {}
  void operator()(ClusterSetting::Field<bool> field) const {
    out.*field = parse_switch(value).value_or(out.*field);
  }
  void operator()(ClusterSetting::Field<std::optional<bool>> field) const {
    out.*field = parse_switch(value);
  }
  void operator()(ClusterSetting::Field<std::int64_t> field) const {
    out.*field = std::max(least, parse_integer(value).value_or(out.*field));
  }
  void operator()(ClusterSetting::Field<int> field) const {
    const auto number = parse_integer(value).value_or(out.*field);
    out.*field = static_cast<int>(std::clamp<std::int64_t>(number, least, 1'000'000'000));
  }
  template <class Time>  // Duration, or an optional one
  void operator()(ClusterSetting::Field<Time> field) const {
    if (const auto time = parse_duration(value); time && time->count() >= 0) out.*field = *time;
  }

  const json::Value& value;
  std::int64_t least;
  DynamicConfig& out;
};

void read_scalars(const json::Value& document, DynamicConfig& out) {
  for (const auto& setting : cluster_settings) {
    const auto* value = present(document, setting.name);
    const bool replaced =
        !setting.newer_name.empty() && present(document, setting.newer_name) != nullptr;
    if (value != nullptr && !replaced)
      std::visit(ScalarReader{*value, setting.least, out}, setting.field);
  }
}

// Reads the section `standby_cluster`. Ignores it if it has no host, port or restore_command. If it
// has a port but no host, the external server is on this machine.
std::optional<StandbyCluster> standby_cluster_of(const json::Value& document) {
  const auto* section = present(document, "standby_cluster");
  if (section == nullptr || !section->is_object()) return {};
  const auto text = [&](std::string_view key) {
    const auto* value = present(*section, key);
    return value == nullptr || value->is_object() || value->is_array() ? std::string()
                                                                       : value->scalar_text();
  };
  StandbyCluster out;
  out.host = text("host");
  std::erase(out.host, ' ');
  out.restore_command = text("restore_command");
  auto port = text("port");
  std::erase(port, ' ');
  if (out.host.empty() && port.empty() && out.restore_command.empty()) return {};
  if (!port.empty()) out.port = port;
  if (out.host.empty() && !port.empty()) out.host = "localhost";
  out.primary_slot_name = text("primary_slot_name");
  out.archive_cleanup_command = text("archive_cleanup_command");
  out.recovery_min_apply_delay = text("recovery_min_apply_delay");
  out.discard = text("discard");
  out.application_name = text("application_name");
  return out;
}

void read_permanent_slots(const json::Value& document, DynamicConfig& out) {
  for (const auto& [name, written] : json::members_of(document.find(section_of_slots(document)))) {
    if (!codec::is_slot_name(name)) continue;
    const auto about = parse_object(written);
    const LogicalSlot logical{.name = name,
                              .database = about.get_string("database"),
                              .plugin = about.get_string("plugin")};
    const bool complete = !logical.database.empty() && !logical.plugin.empty();
    const auto type = about.get_string("type", complete ? "logical" : "physical");
    if (type == "logical" && complete) out.logical_slots.push_back(logical);
    // As in Patroni, the `cluster_type` of a slot has an effect only in a standby cluster.
    const bool elsewhere =
        out.standby_cluster && about.get_string("cluster_type", "standby") != "standby";
    if (type == "physical")
      (elsewhere ? out.slots_until_demotion : out.permanent_slots).push_back(name);
  }
}

void read_ignored_slots(const json::Value& document, DynamicConfig& out) {
  for (const auto& matcher : json::items_of(document.find("ignore_slots"))) {
    if (matcher.is_object() && matcher.get_string("type", "logical") == "logical")
      out.ignored_logical_slots.push_back({.name = matcher.get_string("name"),
                                           .database = matcher.get_string("database"),
                                           .plugin = matcher.get_string("plugin")});
    // A physical slot has no database and no plugin. So an entry of `ignore_slots` that names one
    // of these applies only to logical slots.
    if (!matcher.is_object() || present(matcher, "database") || present(matcher, "plugin") ||
        matcher.get_string("type", "physical") != "physical")
      continue;
    if (const auto name = matcher.get_string("name"); !name.empty()) {
      out.ignored_slots.push_back(name);
    } else {
      out.ignore_all_slots = true;
    }
  }
}

// Reads a list, or one text with commas. An empty name would match each member without a zone.
std::vector<std::string> preferred_sites_of(const json::Value& document) {
  const auto* value = present(document, "preferred_sites");
  if (value == nullptr) return {};
  if (value->is_string() || value->is_int()) return split_list(value->scalar_text());

  std::vector<std::string> out;
  for (const auto& item : json::items_of(value))
    if (item.is_int() || (item.is_string() && is_set(item))) out.push_back(item.scalar_text());
  return out;
}

// Reads ttl, loop_wait or retry_timeout. Returns false if the value can't be used.
bool read_seconds(const json::Value& document,
                  std::string_view key,
                  std::optional<Duration>& into) {
  const auto* value = present(document, key);
  if (value == nullptr) return true;
  const auto time = parse_duration(*value);
  if (!time || *time > std::chrono::days(365)) return false;
  into = std::chrono::ceil<seconds>(*time);
  return true;
}

// Makes the times fit together: loop_wait + 2*retry_timeout must not exceed ttl. As in Patroni,
// `ttl` stays as it is, and the other two are lowered.
void adjust(Timing& timing) {
  timing.ttl = std::max(timing.ttl, least_ttl);
  timing.loop_wait = std::max<Duration>(timing.loop_wait, seconds(1));
  timing.retry_timeout = std::max<Duration>(timing.retry_timeout, seconds(1));
  if (timing.loop_wait + 2 * timing.retry_timeout <= timing.ttl) return;
  if (seconds(1) + 2 * timing.retry_timeout > timing.ttl) {
    timing.loop_wait = seconds(1);
    timing.retry_timeout = std::chrono::duration_cast<seconds>((timing.ttl - seconds(1)) / 2);
  } else {
    timing.loop_wait = timing.ttl - 2 * timing.retry_timeout;
  }
}

// In a synchronous mode a failover loses nothing, and is faster than crash recovery. But without
// strict mode the successor may commit alone until the old primary is rewound, so a short recovery
// goes first. Without primary_response_timeout, this limit would also apply to a slow answer.
void shorten_start_timeout(const json::Value& document, DynamicConfig& out) {
  if (!out.synchronous_mode || out.standby_cluster || !out.primary_response_timeout) return;
  if (present(document, "primary_start_timeout") || present(document, "master_start_timeout"))
    return;
  out.primary_start_timeout = out.synchronous_mode_strict ? seconds(0) : usual_primary_timeout;
}

}  // namespace

Timing complete_timing(std::optional<Duration> ttl,
                       std::optional<Duration> loop_wait,
                       std::optional<Duration> retry_timeout) noexcept {
  const auto with = [&](const Timing& defaults) {
    return Timing{ttl.value_or(defaults.ttl),
                  loop_wait.value_or(defaults.loop_wait),
                  retry_timeout.value_or(defaults.retry_timeout)};
  };
  const auto fits = [](const Timing& timing) {
    return timing.loop_wait + 2 * timing.retry_timeout <= timing.ttl;
  };
  auto ours = with(Timing{});
  const auto theirs = with(Timing{seconds(30), seconds(10), seconds(10)});
  if (fits(ours)) return ours;
  if (fits(theirs) || !ttl) return theirs;
  const auto lowered = [](Duration least, Duration room, Duration usual) {
    return std::clamp<Duration>(std::chrono::floor<seconds>(room), least, usual);
  };
  if (loop_wait && !retry_timeout)
    ours.retry_timeout = lowered(seconds(1), (*ttl - *loop_wait) / 2, ours.retry_timeout);
  if (retry_timeout && !loop_wait)
    ours.loop_wait = lowered(seconds(1), *ttl - 2 * *retry_timeout, ours.loop_wait);
  return ours;
}

std::string StandbyCluster::endpoint() const {
  return host.empty() ? std::string() : host + ":" + port;
}

std::string StandbyCluster::conninfo() const {
  if (host.empty()) return {};
  const auto quoted = [](const std::string& text) {
    std::string out = "'";
    for (const char letter : text) {
      if (letter == '\'' || letter == '\\') out += '\\';
      out += letter;
    }
    return out + "'";
  };
  return "host=" + quoted(host) + " port=" + quoted(port);
}

bool has_setting(const json::Value& document, std::string_view key) {
  return present(document, key) != nullptr;
}

bool is_quorum(const json::Value& value) {
  const auto* text = value.as_string();
  return text != nullptr && lower_case(*text) == "quorum";
}

std::optional<DynamicConfig> parse_dynamic_config(const json::Value& document) {
  if (!document.is_object()) return {};
  DynamicConfig out;
  std::optional<Duration> ttl;
  std::optional<Duration> loop_wait;
  std::optional<Duration> retry_timeout;
  if (!read_seconds(document, "ttl", ttl) || !read_seconds(document, "loop_wait", loop_wait) ||
      !read_seconds(document, "retry_timeout", retry_timeout))
    return {};
  out.timing = complete_timing(ttl, loop_wait, retry_timeout);
  adjust(out.timing);

  read_scalars(document, out);
  if (out.silence_timeout > Duration{})
    out.silence_timeout = std::max(out.silence_timeout, least_silence_timeout);
  // All nodes must follow the same rule. For Patroni's nodes, failsafe mode is off if its value can't
  // be read.
  if (const auto* failsafe = document.find("failsafe_mode"))
    out.failsafe_mode = parse_switch(*failsafe).value_or(false);
  out.standby_cluster = standby_cluster_of(document);
  if (const auto* mode = present(document, "synchronous_mode")) {
    out.quorum_mode = is_quorum(*mode);
    out.synchronous_mode = out.quorum_mode || parse_switch(*mode).value_or(false);
  }
  out.strict_by_default = out.strict_by_default && out.synchronous_mode_strict;
  shorten_start_timeout(document, out);
  out.synchronous_cross_site =
      parse_cross_zone(document.get_string("synchronous_cross_site")).value_or(CrossZone::any);
  if (const auto* postgresql = document.find("postgresql")) {
    out.use_slots = flag(*postgresql, "use_slots", out.use_slots);
    out.copies_without_leader =
        std::ranges::any_of(parse_replica_methods(*postgresql), &DirectoryMethod::no_leader);
  }
  out.preferred_sites = preferred_sites_of(document);
  read_permanent_slots(document, out);
  read_ignored_slots(document, out);
  out.document = document;
  return out;
}

}  // namespace spilo
