// Compares the declarations with the catalogs of the primary, and makes the missing changes.
#pragma once

#include "appliance/declarations/declarations.hpp"
#include "backup/engine/plan.hpp"

namespace appliance {

// Returns true if the server now agrees with all declarations, and false if a change has failed or
// this node does not lead. A failure does not stop the work on other roles and databases. Changes
// and failures go to the log, whose format `json` selects.
bool apply_declarations(const Declarations& declarations, const backup::Server& server, bool json);

}  // namespace appliance
