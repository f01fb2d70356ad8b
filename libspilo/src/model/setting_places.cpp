#include "model/setting_places.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "known_tags.hpp"
#include "model/dynamic_config.hpp"
#include "model/postgresql_keys.hpp"
#include "model/shared_parameters.hpp"

namespace spilo {
namespace {

// SPILO_SECTIONS comes from backends/CMakeLists.txt. It has SPILO_SECTION(name) for each section of
// a node's file that configures a store.
#define SPILO_SECTION(name) #name,
constexpr std::string_view store_sections[] = {SPILO_SECTIONS};
#undef SPILO_SECTION
// Other settings that belong in a node's file, and the section of that file for each of them.
struct NodeSetting {
  std::string_view name;
  std::string_view section;
};
constexpr NodeSetting node_settings[] = {{"tags", ""},
                                         {"restapi", ""},
                                         {"ctl", ""},
                                         {"watchdog", ""},
                                         {"log", ""},
                                         {"bootstrap", ""},
                                         {"namespace", ""},
                                         {"guard", ""},
                                         {"dcs", "bootstrap."},
                                         {"initdb", "bootstrap."},
                                         {"post_bootstrap", "bootstrap."},
                                         {"post_init", "bootstrap."},
                                         {"safety_margin", "watchdog."},
                                         {"allowlist", "restapi."},
                                         {"allowlist_include_members", "restapi."},
                                         {"verify_client", "restapi."},
                                         {"listen", "postgresql."},
                                         {"connect_address", "postgresql."},
                                         {"proxy_address", "postgresql."},
                                         {"data_dir", "postgresql."},
                                         {"config_dir", "postgresql."},
                                         {"pgpass", "postgresql."},
                                         {"authentication", "postgresql."}};
// If a user puts one of these PostgreSQL parameters in the wrong place, an error message names the
// right place. The list has the parameters that protect data, and those that users set most often.
constexpr std::string_view parameters[] = {"archive_cleanup_command",
                                           "archive_command",
                                           "archive_library",
                                           "archive_mode",
                                           "archive_timeout",
                                           "autovacuum",
                                           "autovacuum_max_workers",
                                           "checkpoint_completion_target",
                                           "checkpoint_timeout",
                                           "deadlock_timeout",
                                           "default_transaction_isolation",
                                           "effective_cache_size",
                                           "effective_io_concurrency",
                                           "fsync",
                                           "full_page_writes",
                                           "hot_standby_feedback",
                                           "huge_pages",
                                           "idle_in_transaction_session_timeout",
                                           "idle_replication_slot_timeout",
                                           "lock_timeout",
                                           "log_connections",
                                           "log_destination",
                                           "log_directory",
                                           "log_filename",
                                           "log_line_prefix",
                                           "log_min_duration_statement",
                                           "log_statement",
                                           "logging_collector",
                                           "maintenance_work_mem",
                                           "max_parallel_workers",
                                           "max_slot_wal_keep_size",
                                           "max_standby_archive_delay",
                                           "max_standby_streaming_delay",
                                           "max_wal_size",
                                           "min_wal_size",
                                           "password_encryption",
                                           "random_page_cost",
                                           "recovery_min_apply_delay",
                                           "restore_command",
                                           "shared_buffers",
                                           "shared_preload_libraries",
                                           "ssl",
                                           "ssl_ca_file",
                                           "ssl_cert_file",
                                           "ssl_key_file",
                                           "statement_timeout",
                                           "superuser_reserved_connections",
                                           "synchronous_commit",
                                           "synchronous_standby_names",
                                           "tcp_keepalives_idle",
                                           "timezone",
                                           "unix_socket_directories",
                                           "wal_compression",
                                           "wal_receiver_timeout",
                                           "wal_sender_timeout",
                                           "work_mem"};

// Returns the place where a setting belongs, as a text for an error message. `document`: where the
// setting was found.
std::string belongs_to(std::string_view name, Document document) {
  const bool in_cluster = document == Document::cluster;
  const auto shared = [&](std::string_view path) {
    return in_cluster ? std::string(path)
                      : fmt::format(
                            "the configuration of the cluster (spiloctl edit-config), as {0}; "
                            "bootstrap.dcs.{0} sets it for a cluster that does not exist yet",
                            path);
  };
  const auto of_node = [&](std::string_view section) {
    return fmt::format("{}{}{}", in_cluster ? "the file of each node, as " : "", section, name);
  };
  const auto top_level = [&] {
    return in_cluster ? of_node("") : fmt::format("the top level of the file, as {}", name);
  };
  if (std::ranges::contains(known_tag_names(), name)) return of_node("tags.");
  if (std::ranges::contains(store_sections, name) || (name == "postgresql" && !in_cluster))
    return top_level();
  if (const auto* found = std::ranges::find(node_settings, name, &NodeSetting::name);
      found != std::end(node_settings))
    return found->section.empty() ? top_level() : of_node(found->section);
  if (name != "postgresql" && is_dynamic_config_key(name))
    return in_cluster ? fmt::format("the top level of the cluster's configuration, as {}", name)
                      : shared(name);
  if (shared_parameter(name) != nullptr)
    return shared(fmt::format("postgresql.parameters.{}", name));
  if (std::ranges::contains(parameters, name)) return fmt::format("postgresql.parameters.{}", name);
  if (name != "name" && name != "scope" && std::ranges::contains(postgresql_keys, name))
    return fmt::format("postgresql.{}", name);
  return {};
}

}  // namespace

std::string right_place(std::string_view name, Document document) {
  const auto place = belongs_to(name, document);
  return place.empty() ? place : std::string(misplaced) + place;
}

}  // namespace spilo
