// Recognizes the last WAL segment of a primary that has just shut down.
#pragma once

#include <string>

#include "model/node_view.hpp"

namespace spilo::pg {

// For a standby: the name of its last segment, if that has only a shutdown checkpoint, and has arrived
// within the last second. The archive can't have this segment yet. Empty: there is no such segment.
std::string shutdown_segment(const std::string& data_dir, LogPosition received);

}  // namespace spilo::pg
