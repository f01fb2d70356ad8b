// Chooses parameters of PostgreSQL that fit a machine's memory and CPUs. Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "spilo/core/json.hpp"

namespace common {

struct SizedParameter {
  std::string section;  // "postgresql" for one node, or "bootstrap.dcs.postgresql" for the cluster
  std::string name;
  spilo::json::Value value;
};

// shared_buffers gets one of `parts` equal parts of the memory. Returns nothing if `mib` is 0.
std::vector<SizedParameter> parameters_for_memory(std::int64_t mib, int parts);
std::vector<SizedParameter> parameters_for_processors(int count);

}  // namespace common
