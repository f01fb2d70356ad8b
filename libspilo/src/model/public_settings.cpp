#include "model/public_settings.hpp"

#include <algorithm>
#include <initializer_list>
#include <string_view>

#include "model/dynamic_config.hpp"
#include "model/hidden_value.hpp"
#include "model/spelling.hpp"
#include "model/written_values.hpp"

namespace spilo {
namespace {

using SettingNames = std::initializer_list<std::string_view>;

bool is_among(std::string_view name, SettingNames names) {
  return std::ranges::contains(names, name);
}

bool has_prefix_among(std::string_view name, SettingNames prefixes) {
  return std::ranges::any_of(prefixes, [name](auto prefix) { return name.starts_with(prefix); });
}

// Keeps the structure, so that a client can still read the document into its types.
void hide(json::Value& value) {
  if (auto* members = value.as_object()) {
    for (auto& member : *members) hide(member.second);
  } else if (auto* items = value.as_array()) {
    for (auto& item : *items) hide(item);
  } else if (!value.is_null() && !value.is_bool()) {
    value = hidden_value;
  }
}

// Calls `visit` with each key and value of a section. Hides a section that is not an object.
template <class Visit>
void visit_section(json::Value& section, Visit visit) {
  if (!section.is_object()) return hide(section);
  for (auto& [key, value] : *section.as_object()) visit(key, value);
}

// PostgreSQL's own numbers and switches are harmless, and so are the listed texts. The parameters of
// extensions and applications have a dot, and there even a number can be a key.
void filter_parameter(std::string_view written, json::Value& value) {
  const auto name = lower_case(written);
  const bool is_number = parse_switch(value) || parse_integer(value) || parse_bytes(value) ||
                         parse_duration(value) || value == json::Value("(default)");
  const bool harmless =
      (is_number && !name.contains('.')) ||
      has_prefix_among(name, {"auto_explain.", "pg_stat_statements.", "lc_", "log_", "track_"}) ||
      name.ends_with("_preload_libraries") ||
      is_among(name,
               {"archive_mode",
                "config_file",
                "datestyle",
                "default_text_search_config",
                "default_transaction_isolation",
                "dynamic_shared_memory_type",
                "huge_pages",
                "io_method",
                "listen_addresses",
                "password_encryption",
                "spilo.module",
                "ssl_min_protocol_version",
                "synchronous_commit",
                "synchronous_standby_names",
                "timezone",
                "unix_socket_directories",
                "wal_compression",
                "wal_level",
                "wal_sync_method"});
  if (!harmless) hide(value);
}

void filter_postgresql(std::string_view key, json::Value& value) {
  if (has_prefix_among(key, {"parameters", "recovery_conf"}))
    visit_section(value, filter_parameter);
  else if (!is_among(key,
                     {"create_replica_methods",
                      "drain_timeout",
                      "hold_timeout",
                      "long_transaction_timeout",
                      "pg_ctl_timeout",
                      "remove_data_directory_on_diverged_timelines",
                      "remove_data_directory_on_rewind_failure",
                      "use_pg_rewind",
                      "use_slots"}))
    hide(value);
}

void filter_standby_cluster(std::string_view key, json::Value& value) {
  if (!is_among(key,
                {"application_name",
                 "create_replica_methods",
                 "host",
                 "port",
                 "primary_slot_name",
                 "recovery_min_apply_delay"}))
    hide(value);
}

}  // namespace

json::Value public_config(json::Value document) {
  visit_section(document, [](std::string_view key, json::Value& value) {
    if (key == "postgresql")
      visit_section(value, filter_postgresql);
    else if (key == "standby_cluster")
      visit_section(value, filter_standby_cluster);
    else if (!is_dynamic_config_key(key) || is_among(key, {"citus", "tags"}))
      hide(value);
  });
  return document;
}

json::Value public_restart_reasons(json::Value reasons) {
  visit_section(reasons, [](std::string_view name, json::Value& change) {
    visit_section(change,
                  [name](std::string_view, json::Value& value) { filter_parameter(name, value); });
  });
  return reasons;
}

}  // namespace spilo
