// Recognises data that pg_resetwal has changed. Such data can lack commits, although their WAL position
// is ahead of all other members. So the agent does not start them as a primary, and does not repair them.
#pragma once

#include "pg/datadir/control_file.hpp"

namespace spilo::pg {

// pg_resetwal records wal_level=minimal and max_wal_senders=10. No server can run with both values.
inline bool wal_was_reset(const ControlData& control) noexcept {
  return control.minimal_wal && control.max_wal_senders != 0;
}

inline constexpr const char* reset_wal_advice =
    "these data may lack commits because of pg_resetwal. If another node leads, run `spiloctl "
    "reinit` for this node. If no node has better data, stop this agent, remove standby.signal, "
    "and run `postgres --single -D DATA_DIR </dev/null`";

}  // namespace spilo::pg
