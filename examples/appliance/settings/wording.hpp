// Names the fields in advice about backups in the way in which the user has named the repository.
#pragma once

#include <string>

#include "backup/engine/options.hpp"

namespace appliance {

// `variable` is HELM_RELEASE if the chart has set the variables. Otherwise it is the variable that
// names the repository.
backup::FieldNames wording_for(const std::string& variable);

}  // namespace appliance
