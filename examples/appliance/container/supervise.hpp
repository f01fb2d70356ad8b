// The work of process 1 in the container: runs the agent and the scheduled jobs, forwards signals,
// reaps children, applies changed files, and copies the logs of PostgreSQL and its guard to standard
// output.
#pragma once

#include <string>
#include <vector>

#include "appliance/container/upkeep.hpp"
#include "common/system/schedule.hpp"

namespace appliance {

struct Work {
  std::vector<std::string> agent;  // its command
  std::vector<std::string> logs;   // files in one directory, which exists
  std::vector<common::Job> jobs;
  bool json = false;       // lines of the log are JSON objects
  int linger_seconds = 0;  // how long the container outlives an agent that was told to stop
};

// Runs the agent until it ends, and returns the agent's exit status.
int supervise(Work work, Upkeep& upkeep);

}  // namespace appliance
