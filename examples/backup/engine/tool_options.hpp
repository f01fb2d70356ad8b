// The options that a user gives to pgBackRest itself.
#pragma once

#include <string>
#include <vector>

#include "backup/engine/plan.hpp"

namespace backup {

// Adds `plan.options.tool_options` to pgBackRest's configuration in `plan`, and refuses those that would break
// a promise about the backups. A pure function.
void add_tool_options(Backups& plan, std::vector<FieldProblem>& errors);

// Returns the reason why the installed pgBackRest can't use these options, or an empty text. pgBackRest
// itself only warns of an unknown option. `config` is a file with the configuration.
std::string tool_options_problem(const Backups& plan, const std::string& config);

}  // namespace backup
