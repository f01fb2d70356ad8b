// Ends the pause in the configuration that the data directory stores. Without the store, an agent does
// not end a second primary while that file shows a pause.
#pragma once

#include <string>

#include "base/disk_writer.hpp"

namespace spilo::pg {

class SavedPause {
 public:
  SavedPause(DiskWriter& writer, const Logger& log) : writer_(writer), log_(log) {}

  // Overwrites only the value of `pause` in the file at `path`. A full disk has no room for a new file.
  // Logs a warning if this fails, but not again for a repeated failure.
  Async<void> end(std::string path, TimePoint deadline);
  // True if the last end() has failed, and no other one runs.
  bool needs_repeat() const noexcept { return failed_; }

 private:
  DiskWriter& writer_;
  const Logger& log_;
  bool failed_ = false;
};

}  // namespace spilo::pg
