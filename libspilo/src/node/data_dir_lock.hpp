// Allows only one agent for each data directory. Two agents would end each other's PostgreSQL
// server, and overwrite each other's new copy of the data.
#pragma once

#include <string>

#include "os/file_descriptor.hpp"
#include "spilo/core/error.hpp"

namespace spilo::node {

// Holds the lock until it is destroyed. The kernel also releases the lock when the process ends,
// even after SIGKILL. Can be moved, but not copied. Use it from one thread only.
class DataDirLock {
 public:
  // Locks the file <data_dir>.lock and, if it exists, the directory itself. Both locks are needed:
  // if two containers mount the same volume as their data directory, each container has a lock file
  // of its own beside the directory.
  //   conflict     another agent has the lock; the text names its process
  //   unavailable  the lock can't be taken: the file system has no locks, or rights are missing
  static Result<DataDirLock> take(const std::string& data_dir);

 private:
  FileDescriptor directory_;
  FileDescriptor fd_;
};

}  // namespace spilo::node
