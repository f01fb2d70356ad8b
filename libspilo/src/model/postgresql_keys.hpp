// The known keys of the `postgresql` section, in a node's file and in the cluster's configuration.
// With this list, a misspelled key can be told from a key that the user has added on purpose.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace spilo {

inline constexpr std::array<std::string_view, 49> postgresql_keys = {
    "listen",
    "connect_address",
    "proxy_address",
    "data_dir",
    "config_dir",
    "bin_dir",
    "bin_name",
    "pgpass",
    "database",
    "config_base_name",
    "authentication",
    "backup_status",
    "use_unix_socket",
    "use_unix_socket_repl",
    "pg_ctl_timeout",
    "use_pg_rewind",
    "use_slots",
    "rewind",
    "remove_data_directory_on_rewind_failure",
    "remove_data_directory_on_diverged_timelines",
    "basebackup",
    "create_replica_methods",
    "create_replica_method",
    "callbacks",
    "pre_promote",
    "before_stop",
    "krbsrvname",
    "channel_binding",
    "custom_conf",
    "pg_hba",
    "pg_ident",
    "parameters",
    "parameters_primary",
    "parameters_replica",
    "parameters_standby_leader",
    "pg_hba_primary",
    "pg_hba_replica",
    "pg_hba_standby_leader",
    "pg_ident_primary",
    "pg_ident_replica",
    "pg_ident_standby_leader",
    "recovery_conf",
    "pg_rewind",
    "replication",
    "superuser",
    "scope",
    "long_transaction_timeout",
    "drain_timeout",
    "hold_timeout",
};

// Parameters that belong to one server, such as its port and the paths of its files. The cluster's
// configuration can't set them: it applies to every node, so all nodes would use the same port or
// files.
struct NodeParameter {
  std::string_view name;
  std::string_view instead;     // for messages: the setting that decides the value
  bool counts_in_file = false;  // may be set under `parameters` in a node's file
};
inline constexpr std::array<NodeParameter, 10> node_parameters = {{
    {"listen_addresses", "postgresql.listen of each node decides it"},
    {"port", "postgresql.listen of each node decides it"},
    {"cluster_name", "the scope is the cluster's name"},
    {"data_directory", "postgresql.data_dir of each node decides it"},
    {"config_file", "set postgresql.config_dir and config_base_name in the file of each node"},
    {"hba_file", "use postgresql.pg_hba, or hba_file in the file of a node", true},
    {"ident_file", "use postgresql.pg_ident, or ident_file in the file of a node", true},
    {"external_pid_file", "set it in the file of each node", true},
    {"primary_conninfo", "each node follows the leader of its cluster"},
    {"primary_slot_name", "each node follows the leader of its cluster"},
}};

constexpr const NodeParameter* node_parameter(std::string_view name) noexcept {
  const auto found = std::ranges::find(node_parameters, name, &NodeParameter::name);
  return found == node_parameters.end() ? nullptr : &*found;
}

// Whether postgresql.conf accepts this name: `word` or `word.word`. SET also accepts names with more dots,
// but in a file they are a syntax error.
constexpr bool is_parameter_name(std::string_view name) noexcept {
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const auto is_letter = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
  };
  const auto is_word = [&](std::string_view word) {
    return !word.empty() && is_letter(word.front()) &&
           std::ranges::all_of(word, [&](char c) { return is_letter(c) || is_digit(c); });
  };
  const auto dot = name.find('.');
  return is_word(name.substr(0, dot)) && (dot == name.npos || is_word(name.substr(dot + 1)));
}
inline constexpr std::string_view parameter_name_advice =
    "postgresql.conf accepts only names such as work_mem or auto_explain.log_analyze. Set other "
    "names with ALTER DATABASE or ALTER ROLE";

}  // namespace spilo
