// An agent shares its CPUs with hundreds of backends. With an equal share, it could lose its lease.
#pragma once

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>

#include "os/read_file.hpp"

namespace spilo {

// Gives a process group that this process has started a lower priority than its own, but only if no
// other application gains by that: this process has a raised priority, or its container is its own.
inline void rank_below_agent(pid_t group) {
  // Process 1 is then spilod or spilo-appliance.
  const auto first = read_whole_file("/proc/1/comm");
  const bool owns_container = first && first->starts_with("spilo");
  const int own = ::getpriority(PRIO_PROCESS, 0);
  ::setpriority(PRIO_PGRP, static_cast<id_t>(group), std::max(0, owns_container ? own + 10 : own));
}

}  // namespace spilo
