// Ends the pause in the configuration that the data directory stores. Without the store, an agent does
// not end a second primary while that file shows a pause.
#pragma once

#include <string>

#include "disk_writer.hpp"

namespace spilo::pg {

// Overwrites only the value of `pause` in the file at `path`. A full disk has no room for a new file.
// Logs a warning if this fails.
Async<void> end_saved_pause(DiskWriter& writer, std::string path, TimePoint deadline, Logger log);

}  // namespace spilo::pg
