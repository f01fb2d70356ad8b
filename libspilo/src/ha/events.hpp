#pragma once

#include "base/situation.hpp"

namespace spilo::ha {

// Updates the facts and the memory after one event. Every consequence is left to the rules.
void add_event(Update& u, Event& event);

}  // namespace spilo::ha
