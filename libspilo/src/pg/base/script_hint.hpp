// Explains the failure of a user's script.
#pragma once

#include <string>

#include "pg/base/command.hpp"

namespace spilo::pg {

// Says why the script that this command runs can't work: see script_problem(). Empty: no reason is known.
// Ask after a failed run, too: with `#!/usr/bin/env bash`, the start of such a script succeeds.
std::string script_hint(const Command& command);

}  // namespace spilo::pg
