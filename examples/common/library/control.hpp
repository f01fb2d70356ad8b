// The private headers that products may use for an operator's commands. Link spilo_control.
#pragma once

#include "control/administer/major_upgrade.hpp"
#include "control/administer/removal.hpp"
#include "control/base/cluster.hpp"
