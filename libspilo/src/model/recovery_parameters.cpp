#include "model/recovery_parameters.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"

namespace spilo {
namespace {

constexpr std::array<std::string_view, 14> recovery_parameters = {"archive_cleanup_command",
                                                                  "recovery_end_command",
                                                                  "restore_command",
                                                                  "recovery_min_apply_delay",
                                                                  "recovery_target",
                                                                  "recovery_target_action",
                                                                  "recovery_target_inclusive",
                                                                  "recovery_target_lsn",
                                                                  "recovery_target_name",
                                                                  "recovery_target_time",
                                                                  "recovery_target_timeline",
                                                                  "recovery_target_xid",
                                                                  "primary_conninfo",
                                                                  "primary_slot_name"};

// Returns the parameter that the user has probably meant. Empty: `name` is right, or resembles no parameter.
std::string_view meant_recovery_parameter(std::string_view name) {
  // pause_at_recovery_target is an old parameter, and names no target.
  if (is_recovery_parameter(name) || name == "pause_at_recovery_target") return {};
  const auto closest = closest_name(name, recovery_parameters);
  const bool like_target = closest.empty() && name.contains("target");
  return like_target ? "recovery_target_name or recovery_target_time" : closest;
}

}  // namespace

bool is_recovery_parameter(std::string_view name) noexcept {
  return std::ranges::contains(recovery_parameters, name);
}

std::vector<RecoveryMistake> recovery_mistakes(const DirectoryMethod& method) {
  std::vector<RecoveryMistake> out;
  for (const auto& [name, value] : method.arguments) {
    const auto path = fmt::format("bootstrap.{}.{}", method.name, name);
    static constexpr std::array<std::string_view, 1> section = {"recovery_conf"};
    if (!closest_name(name, section).empty())
      out.push_back({path, "is unknown; did you mean recovery_conf?"});
    // Without `no_params` the program gets this key as an argument, and may set the target itself.
    if (method.no_params && is_recovery_parameter(name))
      out.push_back({path, "has no effect here; move it into the method's recovery_conf", true});
  }
  const auto* recovery = method.recovery_conf.as_object();
  if (recovery == nullptr && !method.recovery_conf.is_null())
    out.push_back({fmt::format("bootstrap.{}.recovery_conf", method.name),
                   "must be an object such as {recovery_target_name: x}",
                   true});
  if (recovery == nullptr) return out;
  for (const auto& [name, value] : *recovery) {
    const auto path = fmt::format("bootstrap.{}.recovery_conf.{}", method.name, name);
    if (const auto meant = meant_recovery_parameter(name); !meant.empty())
      out.push_back({path, fmt::format("is unknown; did you mean {}?", meant), true});
    else if (name.starts_with("recovery_target") && parameter_text(value).value_or("").empty())
      out.push_back({path, "has no value; without a target, a restore replays the whole archive"});
  }
  return out;
}

}  // namespace spilo
