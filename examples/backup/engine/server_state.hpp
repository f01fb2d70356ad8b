// Asks this node's PostgreSQL for the facts on which its backups depend.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "backup/engine/plan.hpp"
#include "spilo/core/error.hpp"

namespace backup {

struct ServerState {
  bool primary = false;
  std::string system_id;
  std::uint64_t segment_size = 0;
  std::string timeline;                  // begins the names of its WAL files; only of a primary
  std::optional<std::int64_t> archived;  // when the last WAL was archived
  bool gives_copy = false;               // a replica is being copied from this server
  bool archives = true;                  // a change of archive_mode needs a restart
  // shared_preload_libraries and dynamic_library_path as a JSON object; empty: nothing is preloaded
  std::string libraries;
};

// The detail of an error is the answer of psql.
spilo::Result<ServerState> ask_server(const Server& server);

// Returns true if `leader` has stopped leading. `state` is the last result of ask_server(). The
// agent or the guard stops a primary that has lost the lock, so this node's own primary needs no
// call to the store.
bool has_stopped_leading(const std::string& leader,
                         const Server& server,
                         const spilo::Result<ServerState>& state);

}  // namespace backup
