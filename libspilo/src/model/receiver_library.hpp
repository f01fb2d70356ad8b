// The library that each new WAL receiver of PostgreSQL loads.
#pragma once

#include "model/node_view.hpp"

namespace spilo {

inline constexpr const char* receiver_library = "libpqwalreceiver";

// Whether this server can begin a stream only after a restart: see pg::LibraryCheck.
inline bool cannot_load_receiver(const NodeView& node) {
  return node.pending_restart_reason.find(receiver_library) != nullptr;
}

}  // namespace spilo
