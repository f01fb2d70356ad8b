#include "model/shared_parameters.hpp"

#include <algorithm>
#include <array>

#include "model/spelling.hpp"
#include "model/written_values.hpp"

namespace spilo {
namespace {

using Check = SharedParameter::Check;

// PostgreSQL's parameters that must be the same on all nodes, in their order on the server's
// command line.
constexpr std::array<SharedParameter, 12> all = {{
    {"wal_level", "replica", Check::wal_level},
    {"hot_standby", "on", Check::only_on},
    {"max_connections", "100", Check::number, 25},
    {"max_wal_senders", "10", Check::number, 3},
    {"max_prepared_transactions", "0", Check::number, 0},
    {"max_locks_per_transaction", "64", Check::number, 32},
    {"track_commit_timestamp", "off", Check::any_switch},
    {"max_replication_slots", "10", Check::number, 4},
    {"max_worker_processes", "8", Check::number, 2},
    {"wal_log_hints", "on", Check::any_switch},
    {"wal_keep_size", "128MB", Check::bytes, 16 << 20},
    {"wal_keep_segments", "8", Check::segments, 1},
}};

}  // namespace

std::span<const SharedParameter> shared_parameters() noexcept {
  return all;
}

const SharedParameter* shared_parameter(std::string_view name) noexcept {
  const auto found = std::ranges::find(all, name, &SharedParameter::name);
  return found == all.end() ? nullptr : &*found;
}

std::optional<std::string> parameter_text(const json::Value& value) {
  if (const auto boolean = value.as_bool()) return *boolean ? "on" : "off";
  if (const auto* text = value.as_string()) return *text;
  if (value.is_int() || value.is_double()) return json::dump(value);
  return std::nullopt;
}

std::optional<std::string> usable_value(const SharedParameter& parameter,
                                        const json::Value& value) {
  const auto text = parameter_text(value);
  if (!text) return std::nullopt;
  switch (parameter.check) {
    case Check::any_switch:
    case Check::only_on: {
      const auto on = parse_switch(value);
      if (!on || (parameter.check == Check::only_on && !*on)) return std::nullopt;
      return *on ? "on" : "off";
    }
    case Check::wal_level: {
      const auto word = lower_case(*text);
      if (word == "hot_standby" || word == "replica") return "replica";
      if (word == "logical") return "logical";
      return std::nullopt;
    }
    case Check::number: {
      const auto number = parse_integer(value);
      if (!number || *number < parameter.least || *number > 262143) return std::nullopt;
      return std::to_string(*number);
    }
    case Check::segments: {
      const auto number = parse_integer(value);
      if (!number || *number < parameter.least || *number >= (1 << 24)) return std::nullopt;
      return std::to_string(*number);
    }
    case Check::bytes: {
      // For wal_keep_size, PostgreSQL reads a number without a unit as megabytes.
      const auto megabytes = parse_integer(value);
      const auto bytes =
          parse_bytes(megabytes ? json::Value(std::to_string(*megabytes) + "MB") : value);
      if (!bytes || *bytes < parameter.least) return std::nullopt;
      return text;
    }
  }
  return std::nullopt;
}

}  // namespace spilo
