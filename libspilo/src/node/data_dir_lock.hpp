// Allows only one agent for each data directory. Two agents would end each other's PostgreSQL
// server, and overwrite each other's new copy of the data.
#pragma once

#include <string>
#include <utility>

#include "spilo/core/error.hpp"

namespace spilo::node {

// Holds the lock until it is destroyed. The kernel also releases the lock when the process ends,
// even after SIGKILL. Can be moved, but not copied. Use it from one thread only.
class DataDirLock {
 public:
  DataDirLock() = default;
  DataDirLock(DataDirLock&& other) noexcept
      : fd_(std::exchange(other.fd_, -1)), directory_(std::exchange(other.directory_, -1)) {}
  DataDirLock& operator=(DataDirLock&& other) noexcept {
    std::swap(fd_, other.fd_);  // `other` gets our old locks, and releases them
    std::swap(directory_, other.directory_);
    return *this;
  }
  ~DataDirLock();

  // Locks the file <data_dir>.lock and, if it exists, the directory itself. Both locks are needed:
  // if two containers mount the same volume as their data directory, each container has a lock file
  // of its own beside the directory.
  //   conflict     another agent has the lock; the text names its process
  //   unavailable  the lock can't be taken: the file system has no locks, or rights are missing
  static Result<DataDirLock> take(const std::string& data_dir);

 private:
  explicit DataDirLock(int fd) noexcept : fd_(fd) {}
  int fd_ = -1;
  int directory_ = -1;
};

}  // namespace spilo::node
