// The dumps and the active writers whose transaction is long. A restart waits for them.
#pragma once

#include <string>
#include <vector>

#include "spilo/core/time.hpp"

namespace spilo {

struct LongJob {
  std::string backend;  // as in RunningWork
  Duration long_for{};  // since it has counted as long
};

}  // namespace spilo
