// Starts the guard program.
#pragma once

#include "guard/process_guard.hpp"
#include "link.hpp"

namespace spilo::guard {

// Two agents that start at the same moment must not start two guards. So the parent folder of the
// data directory is locked while an agent looks for a guard and starts one. An agent that has no
// permission to open the folder goes on without the lock.
Result<FileDescriptor> lock_folder(const std::string& data_dir);

// Starts a guard. It has the deadline and the directory from its start, even if this agent dies.
Result<Link> launch(const GuardOptions& options,
                    std::uint64_t owner,
                    std::int64_t deadline,
                    const DirectoryId& directory);

}  // namespace spilo::guard
