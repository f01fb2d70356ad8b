// Where an installation keeps spilo-guard. The server modules lie beside it.
#pragma once

#include <string>
#include <vector>

namespace spilo::guard {

// The paths that find_guard_program() tries, in its order.
std::vector<std::string> places_of_program();

}  // namespace spilo::guard
