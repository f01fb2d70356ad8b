// Opens and closes the gate of the server module. While the gate is closed, a primary answers its
// clients only if the standbys have just confirmed its WAL: see libspilo/module/README.md.
//
// Invariant: while `sync` says `gated`, the gate of its leader is closed. Only such a leader is
// replaced before its lease ends. So the gate closes before that write, and opens after the write
// that takes the word back. A standby keeps its gate closed, so that its grant can say `gated`.
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

// Whether no value of `sync`, stored or on its way, lets another node replace this one early.
bool is_irreplaceable(const Inquiry& s) {
  if (s.id.plant.open_before_write) return true;
  const auto& stored = s.cluster->sync;
  if (s.expects(InFlight::sync) || s.expects(InFlight::acquire)) return false;
  if (stored.leader != s.id.node) return s.paused || (s.lock_mine && stored.leader.empty());
  // A write whose answer was lost can still take effect, until a later one has succeeded.
  return (s.lock_mine || s.paused) && !stored.gated && stored.version == s.mem.sync_written;
}

}  // namespace

void keep_gate(Plan& plan) {
  if (plan.cluster == nullptr || plan.node == nullptr || !plan.may_send(InFlight::gate)) return;
  const auto& node = *plan.node;
  if (!node.has_module || !node.running() || !node.problem.empty()) return;

  const bool needed = data::wants_gate(plan) && !plan.cluster->sync.voters.empty();
  // In a pause, another program may take over a standby, and promote it.
  const bool open = (node.accepts_writes() || plan.paused) && !needed;
  if (open ? node.gate_open || !is_irreplaceable(plan) : plan.mem.gate_closed) return;
  if (!open && (!data::wants_gate(plan) || !plan.f.store_answers)) return;
  // The next observation shows the result of the last request.
  if (node.observed_at <= plan.mem.gate_set_at) return;

  owned(plan.memory).gate_closed = false;
  plan.emit_once(InFlight::gate, SetGate{open});
}

void note_gate(Update& u, bool closed) {
  owned(u.memory).gate_closed = closed;
  owned(u.memory).gate_set_at = u.now;
}

}  // namespace spilo::ha::sync
