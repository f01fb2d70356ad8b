// The release of the lock.
#include "act/act.hpp"

namespace spilo::ha {
namespace {

ClusterStatus status_after(const Situation& s) {
  auto status = s.cluster->status;
  if (s.node->checkpoint_end > status.optime) status.padding = s.node->padding;
  status.optime = std::max(status.optime, s.node->checkpoint_end);
  // In pause a person can start this server as a primary again, and nothing ends it. So `status`
  // goes on naming this node, unless the agent has stopped the server for a handover or it is a
  // replica now.
  const bool may_return = s.paused && !s.mem.handover && s.is_primary();
  status.paused = may_return ? s.id.node : NodeName();
  return status;
}

// Returns the value that `sync` had before our grant, if the grant never led to a promotion. No
// commit was added under such a grant, so the standbys in that value are still complete.
std::optional<SyncState> sync_to_restore(const Situation& s) {
  const auto& stored = s.cluster->sync;
  const bool unused = s.node != nullptr && s.is_replica() && !s.leads_standby &&
                      s.node->timeline < s.cluster->term.reserved;
  if (!unused || !s.mem.sync_before || stored.version != s.mem.sync_written) return {};
  auto before = s.mem.sync_before;
  before->version = stored.version;
  return before;
}

// Returns the value of `term` that a release marks as released. Nothing: this server may still
// accept writes. In pause, an operator might start it again as a primary, unless the agent itself
// has stopped it for a handover.
std::optional<Term> released_term(const Situation& s, bool with_end) {
  if (s.node == nullptr || (s.paused && !s.mem.handover)) return {};
  if (!s.node->down() && !s.node->has_shut_down() && !s.is_replica()) return {};
  auto term = s.cluster->term;
  term.overlap = writers::overlap_left(s);
  if (with_end) term.end = s.node->checkpoint_end;
  if (with_end && data::log_is_complete(s)) term.end_timeline = s.node->timeline;
  return term;
}

}  // namespace

void release(Plan& plan, Release how) {
  if ((how == Release::key_only || plan.f.lock_in_doubt) && !plan.lock_view_current()) return;
  ReleaseLock order{.held = *plan.cluster->leader};
  if (how != Release::key_only) {
    // Once the lock is released, the other members no longer keep their promises to this node.
    lease::drop_promises(plan.memory);
    order.sync = sync_to_restore(plan);
    order.term = released_term(plan, how == Release::with_status);
  }
  if (how == Release::with_status) order.status = codec::dump_status(status_after(plan));
  plan.emit_once(InFlight::release, std::move(order));
}

void release_with_status(Plan& plan) {
  release(plan, Release::with_status);
}

}  // namespace spilo::ha
