// The settings that each client may see. Commands, connection strings and access rules can contain
// secrets in any form. So a value is hidden unless its key is known to be harmless.
#pragma once

#include "spilo/core/json.hpp"

namespace spilo {

// Returns the cluster's configuration with all its keys, and `hidden_value` for each hidden value.
json::Value public_config(json::Value document);

// The same for {parameter: {old_value, new_value}}, as in Member::pending_restart_reason.
json::Value public_restart_reasons(json::Value reasons);

}  // namespace spilo
