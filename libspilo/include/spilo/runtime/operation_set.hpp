// Internal.
// The earlier name of CallSet, for programs that use it.
#pragma once

#include "spilo/runtime/call_set.hpp"

namespace spilo {

using OperationSet = CallSet;

}  // namespace spilo
