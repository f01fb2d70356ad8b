// The kinds of effects whose end the machine awaits.
#pragma once

namespace spilo::ha {

// Kinds of effects that can still be running when the next decision is made. At most one effect of
// each kind runs at a time, and effects of different kinds do not delay each other.
enum class InFlight {
  read_cluster,
  observe,
  acquire,
  release,
  publish,
  status,
  config,
  history,
  initialize,
  failover,
  failsafe_key,
  sync,
  sync_names,
  slots,
  guard,
  ask_last_primary,
  ask_outside,
  revoke,
  gate,
};

}  // namespace spilo::ha
