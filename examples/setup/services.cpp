#include "setup/services.hpp"

#include <algorithm>

#include "setup/etcd_files.hpp"

namespace setup {

std::string unit_property(const std::string& unit, const std::string& name) {
  return common::run({"systemctl", "show", "--value", "-p", name, unit}, 60s).last_line();
}

void systemctl(Words arguments) {
  arguments.insert(arguments.begin(), "systemctl");
  // The agent's unit allows 15 minutes for the last checkpoint.
  if (const auto outcome = common::run(arguments, 16min); !outcome.ok())
    fail("`{}` failed: {}. Correct that, and repeat the command",
         fmt::join(arguments, " "),
         outcome.words());
}

bool unit_runs(const std::string& unit) {
  const auto pid = unit_property(unit, "MainPID");
  return !pid.empty() && pid != "0";
}

bool unit_exists(const std::string& unit) {
  return unit_property(unit, "LoadState") == "loaded";
}

bool unit_is_enabled(const std::string& unit) {
  return unit_property(unit, "UnitFileState") == "enabled";
}

std::vector<UnitStep> plan_units(const Words& wanted, const Words& former, bool files_change) {
  std::vector<UnitStep> out;
  for (const auto& unit : former)
    if (!std::ranges::contains(wanted, unit)) out.push_back({"stop", unit, {"disable", "--now"}});

  for (const auto& unit : wanted) {
    if (!unit_runs(unit) || !unit_is_enabled(unit))
      out.push_back({"start", unit, {"enable", "--now", "--no-block"}});

    // etcd reads its certificate for each new connection.
    if (!files_change || unit == etcd_unit || !unit_runs(unit)) continue;
    // `reload` would wait for an agent that itself waits for its store.
    if (unit_property(unit, "ActiveState") == "active")
      out.push_back({"reload", unit, {"reload"}});
    else
      out.push_back({"reload", unit, {"kill", "--kill-who=main", "--signal=HUP"}});
  }
  return out;
}

void apply_steps(const std::vector<UnitStep>& steps) {
  if (!steps.empty()) systemctl({"daemon-reload"});
  for (const auto& step : steps) {
    auto command = step.arguments;
    command.push_back(step.unit);
    systemctl(std::move(command));
  }
}

}  // namespace setup
