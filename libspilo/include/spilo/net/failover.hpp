// Internal.
// The earlier name of ServerChoice, for programs that use it.
#pragma once

#include "spilo/net/server_choice.hpp"

namespace spilo::net {

using Failover = ServerChoice;

}  // namespace spilo::net
