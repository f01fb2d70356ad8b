#include "program_problems.hpp"

#include "os/host_programs.hpp"
#include "reporter.hpp"

namespace spilo::config {

std::vector<Problem> program_problems(const pg::PgOptions& options, std::string_view search_path) {
  Reporter report;
  if (auto problem = system_tools_problem(search_path); !problem.empty())
    report.warning("", std::move(problem));
  const auto check = [&](std::string key, const std::string& command, bool by_shell = false) {
    const auto words = command_words(command);
    if (!words || words->empty()) return;
    auto problem = script_problem(find_executable(words->front(), search_path), by_shell);
    if (!problem.empty()) report.error(std::move(key), std::move(problem));
  };
  // PostgreSQL runs the commands in its parameters with a shell.
  const auto check_parameters = [&](const std::string& key, const json::Value& parameters) {
    if (!parameters.is_object()) return;
    for (const auto& [name, value] : *parameters.as_object())
      if (name.ends_with("_command") && value.is_string())
        check(key + "." + name, *value.as_string(), true);
  };
  for (const auto& [action, command] : options.callbacks)
    check("postgresql.callbacks." + action, command);
  check("postgresql.pre_promote", options.pre_promote);
  check("postgresql.before_stop", options.before_stop);
  for (const auto& method : options.replica_methods)
    check("postgresql." + method.name + ".command", method.command);
  check_parameters("postgresql.parameters", options.parameters);
  check_parameters("postgresql.recovery_conf", options.recovery_conf);
  const auto& first = options.bootstrap_method;
  check("bootstrap." + first.name + ".command", first.command);
  check_parameters("bootstrap." + first.name + ".recovery_conf", first.recovery_conf);
  check("bootstrap.post_bootstrap", options.post_bootstrap);
  return report.take();
}

}  // namespace spilo::config
