// The state that act/ writes: the last task, and the last request that was served.
#pragma once

#include "ha/task.hpp"
#include "spilo/core/version.hpp"

namespace spilo::ha {

struct ActMemory {
  TaskId last_task_id{};
  // Version of the operator's request that was stored when we tried to take the lock. If we get the
  // lock, the request is settled.
  dcs::Version served_request;

  bool operator==(const ActMemory&) const = default;
};

}  // namespace spilo::ha
