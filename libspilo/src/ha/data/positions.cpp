// Notes from the events how far the logs of this node and of the last leader have reached.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

// Whether this read makes `optime_heard` obsolete. A position in `status` that this node has not
// read yet can still be older than the leader's request. A new grant is not enough either, because
// its holder can be lost before it writes a position.
bool replaces_position(const ClusterView& view, const ClusterView& before, const Memory& memory) {
  const bool later_grant =
      before.term.number > memory.optime_heard_in || view.term.holder != before.term.holder;
  return view.status.optime >= memory.optime_heard ||
         (later_grant && view.status.optime != before.status.optime);
}

// True if this replica has become a primary, although neither this agent nor an earlier run of it
// has promoted the server. During a pause a person may choose the next leader in this way.
bool promoted_by_hand(const Update& u, const NodeView& view) {
  const auto& before = u.f.node;
  const bool was_replica = before && before->running() && before->role == NodeView::Role::replica;
  if (!was_replica || !view.accepts_writes() || !u.f.cluster) return false;
  if (u.f.task && opens_for_writes(u.f.task->task)) return false;
  const auto& last = u.f.last_task;
  if (last && opens_for_writes(last->task) && last->finished >= before->observed_at) return false;
  const auto& term = u.f.cluster->term;
  return !store::is_paused(u.f) && !u.restored() && term.has_grant() && term.holder != u.id.node;
}

}  // namespace

void forget_leading(Update& u) {
  owned(u.memory).led_until = LogPosition{};
  owned(u.memory).led_home.clear();
  owned(u.memory).older_data.clear();
}

void note_older_data(Writable<Memory> memory, std::string why) {
  owned(memory).older_data = std::move(why);
}

void note_promotion_by_hand(Writable<Memory> memory) {
  owned(memory).own_history = OwnHistory{.what = std::string(Member::by_hand)};
}

void note_observation(Update& u, const NodeView& view) {
  if (promoted_by_hand(u, view)) note_promotion_by_hand(u.memory);
  const bool paused = store::is_paused(u.f);
  if (paused) owned(u.memory).led_home.clear();
  if (!view.accepts_writes() || !view.problem.empty() || !holds_lock(u.id, u.f)) return;
  const LogPosition end{view.timeline, view.flushed};
  if (!paused && is_older(end, u.mem.led_until, true)) return;
  owned(u.memory).led_until = end;
  owned(u.memory).led_home = view.home;
}

void note_task(Update& u, const FinishedTask& done) {
  const auto& task = done.task;
  if (server::has_kept_data(done))
    owned(u.memory).own_history = OwnHistory{.what = done.failure->detail(),
                                             .term = u.f.cluster ? u.f.cluster->term.number : 0,
                                             .compared_at = u.now,
                                             .outside = task.upstream.remote};
  if (done.failure) return;
  const bool joined = task.kind == TaskKind::clone || task.kind == TaskKind::rejoin;
  if (joined || task.kind == TaskKind::promote) owned(u.memory).own_history.reset();
  // Now these data belong to the cluster, even if the leader is lost before this server is seen to
  // stream: see may_be_backup().
  if (joined && !task.upstream.conn_url.empty() && u.f.cluster && u.f.cluster->leader) {
    owned(u.memory).shared_history = true;
    owned(u.memory).just_copied = task.kind == TaskKind::clone || task.force;
  }
}

void note_heard_position(Update& u, const FailsafeQuestion& question) {
  note_heard_padding(u, question);
  owned(u.memory).optime_heard = std::max(u.mem.optime_heard, question.optime);
  owned(u.memory).optime_heard_in = question.term;
}

void note_read(Update& u, const ClusterView& view) {
  note_released_log(u, view.term);
  const auto& before = u.f.cluster;
  if (before && replaces_position(view, *before, u.mem)) owned(u.memory).optime_heard = Lsn{};
}

void note_grant(Update& u) {
  // This grant records the timeline of a primary that a person has promoted during a pause.
  const bool primary = u.f.node && u.f.node->role == NodeView::Role::primary;
  if (primary && u.mem.own_history && u.mem.own_history->promoted_by_hand())
    owned(u.memory).own_history.reset();
}

}  // namespace spilo::ha::data
