// The private headers that products may use for what agents and products must read in the same way.
#pragma once

#include "core/comma_list.hpp"
#include "model/etcd_version.hpp"
#include "model/replication_defaults.hpp"
#include "model/session_timeouts.hpp"
#include "model/verification.hpp"
#include "model/written_values.hpp"
#include "model/zone_name.hpp"
