// The claim on the key `initialize`. It takes the place of the lock while a cluster is created.
#include "lease/lease.hpp"

namespace spilo::ha::lease {
namespace {

// Whether the read shows a claim of our session, although the answer to that write was lost.
bool shows_lost_claim(const Update& u, const ClusterView& view) {
  // A node that has data did not write this claim just now: it comes from a backup of the store.
  if (u.f.node && u.f.node->data_dir == NodeView::DataDir::initialized) return false;
  const bool ours = view.initialize && view.initialize->empty() && !u.f.session.empty() &&
                    view.initialize_session == u.f.session;
  return ours && view.read_started >= u.mem.claim_written_at &&
         !u.f.in_flight.contains(InFlight::initialize);
}

}  // namespace

void end_creation(Writable<Memory> memory) {
  owned(memory).bootstrapped_here = false;
}

void note_claim(Update& u, const ClusterView& view) {
  if (!u.mem.bootstrapped_here && shows_lost_claim(u, view)) {
    owned(u.memory).bootstrapped_here = true;
    owned(u.memory).claim_session = u.f.session;
  }
  if (!u.f.node) return;
  // The server has ended, and the claim has expired. From now on the data directory is treated like
  // any other.
  if (u.f.session != u.mem.claim_session && !u.f.task && u.f.node->down()) end_creation(u.memory);
  // This node has created a standby cluster, but another member has become the first leader. Then
  // our server is a normal replica.
  const bool replica = u.f.node->running() && u.f.node->role == NodeView::Role::replica;
  const bool creates = u.f.task && creates_cluster(u.f.task->task);
  if (view.leader && view.leader->holder != u.id.node && replica && !creates)
    end_creation(u.memory);
}

void note_claim_write(Update& u, const Written& event) {
  owned(u.memory).claim_written_at = u.now;
  if (event.value.empty()) {
    owned(u.memory).bootstrapped_here = true;
    owned(u.memory).claim_session = event.session;
    if (u.f.last_task && creates_cluster(u.f.last_task->task)) server::forget_last_task(u);
  } else if (event.value == "erased") {
    end_creation(u.memory);
    owned(u.memory).claim_session = SessionId{};
  }
}

void note_failed_claim(Update& u) {
  owned(u.memory).claim_written_at = owned(u.memory).claim_failed_at = u.now;
}

}  // namespace spilo::ha::lease
