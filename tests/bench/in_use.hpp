// Measures outages of a database in use: with this build, with PostgreSQL alone, and with another build.
#pragma once

#include <string>
#include <vector>

#include "results.hpp"
#include "workload.hpp"

namespace bench {

struct InUseOptions {
  std::vector<std::string> conditions;
  std::vector<std::string> modes = {"quorum", "strict"};
  WorkloadSize size;
  int saturation_seconds = 1200;
  std::string against;  // the directory with the spilod of another build; empty: none
  bool no_floor = false;
  bool phases = false;
};

struct InUseRun {
  const InUseOptions& options;
  int rounds;
  std::string store;
  std::string programs;
  std::string directory;
};

std::vector<std::string> condition_names();
// Adds its rows to `results`. Each build loads its data once, and runs while the others are down.
void measure_in_use(const InUseRun& run, Results& results);

}  // namespace bench
