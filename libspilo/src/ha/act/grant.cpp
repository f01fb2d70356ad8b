// The gate for all requests for the lock, and the keys that a grant writes.
#include "act/act.hpp"
#include "core/assert.hpp"

namespace spilo::ha {
namespace {

// Whether the facts fit what the caller names as its basis.
bool supports(const Situation& s, const Basis& basis) {
  if (std::holds_alternative<Elected>(basis))
    return (s.unlocked && s.is_replica()) || data::can_resume(s);
  if (std::holds_alternative<Named>(basis)) return s.unlocked && s.request.candidate == s.id.node;
  if (std::holds_alternative<Adopted>(basis)) return s.unlocked && s.writable && !s.mem.was_primary;
  if (std::holds_alternative<Reclaimed>(basis)) return s.writable && s.mem.was_primary;
  return std::holds_alternative<Rebound>(basis) ? s.lock_mine : s.lock_held;
}

// Returns the election in which this leader has got its role. A grant to the same leader keeps it.
Term::Election election_of_grant(const Situation& s, std::uint64_t number) {
  const auto& term = s.cluster->term;
  // The backup has an earlier election.
  if (lease::outlives_grant(s)) return s.mem.last_term.election;
  Term::Election election{number, s.f.session.str()};
  // While the lock is held, a write of its holder can be missing in our last read.
  if (!s.cluster->leader && !s.writable) {
    election.sync = s.cluster->sync.version;
    election.status = s.cluster->status_version;
    return election;
  }
  // A server that was down at the agent's start may come from a snapshot, like the store.
  const bool leads_on = term.holder == s.id.node && term.election.number != 0 &&
                        (s.writable || s.mem.last_term.has_grant());
  return leads_on ? term.election : election;
}

// Fills in where our log ends, and reserves the timeline number of our next promotion.
void describe_log(const Situation& s, Term& next) {
  const auto& term = s.cluster->term;
  const auto& node = *s.node;
  next.system_id = is_valid(node.system_id) ? node.system_id : term.system_id;
  // Members that are still on the timeline before an unfinished promotion may lead, too.
  const bool unfinished = data::promotion_unfinished(s);
  next.timeline = unfinished ? term.timeline : std::max(node.timeline, term.timeline);
  if (!s.writable && !unfinished && !data::can_resume(s)) {
    next.lsn = node.last_lsn();
    if (node.timeline < next.timeline) next.lsn_timeline = node.timeline;
  } else if (term.holder == s.id.node || term.conn_url == next.conn_url) {
    // A renamed leader keeps the position of its promotion. Without that position, a diverged
    // standby would connect during a pause: see is_unmatched().
    next.lsn = term.lsn;
  }
  next.reserved = data::timeline_to_reserve(s);
}

// Fills in whether this cluster follows the external server, and on which timeline.
void describe_site(const Situation& s, Term& next, bool beside) {
  const auto& term = s.cluster->term;
  const auto timeline = s.node->timeline;
  const bool followed = s.standby != nullptr || term.follows_outside;
  // Once the cluster has a primary of its own, its own timelines count again: the primary is on the
  // newest one.
  next.follows_outside =
      !s.writable && (followed || site::stopped_to_follow(s) || site::yields_to_outside(s));
  if (!next.follows_outside) {
    next.keeps_timeline = s.is_primary() && timeline == next.timeline && timeline < next.reserved;
    if (beside || site::goes_on_beside(s)) next.beside = s.outside->endpoint();
    return;
  }
  // An emptied store has forgotten `own_history`, but the data directory has not.
  const bool had_own = term.own_history || s.mem.remembered.own_history;
  const bool streams = site::streams_from_outside(s);
  const bool has_own = s.is_primary() || site::yields_to_outside(s) || site::keeps_from_outside(s);
  next.own_history = has_own || (had_own && !streams);
  if (next.own_history) return;
  // A leader can also get a newer timeline from an archive. This grant writes that number into
  // `term.timeline`, so is_given_up() would take it for a discarded timeline.
  const bool moved_on = term.followed != TimelineId{} && timeline > term.timeline;
  const bool notes = moved_on || (streams && (had_own || term.followed != TimelineId{}));
  next.followed = notes ? timeline : term.followed;
  next.followed_began = notes ? data::timeline_began(s, s.id.node, timeline) : term.followed_began;
}

Term next_term(const Situation& s, bool adds_losses, bool beside) {
  const auto& term = s.cluster->term;
  Term next;
  // Each grant gets a higher number than all earlier ones, even if the store has forgotten some.
  next.number = std::max(term.number, s.mem.newest_grant) + 1;
  // A primary that led until the store lost its keys continues the same history.
  const auto& before = s.mem.last_term.origin;
  const bool continues = s.writable && s.mem.was_primary && !before.empty();
  // A backup from before a loss has the same origin as the data that were not compared since.
  const bool has_origin = !term.origin.empty() && !(s.restored && adds_losses);
  next.origin = has_origin ? term.origin : continues ? before : s.f.session.str();
  next.election = election_of_grant(s, next.number);
  next.conn_url = conn_url(s.id, s.f);
  // Our session might still have an older, longer ttl until its next renewal. So can the promises
  // from an outage of the store.
  next.ttl = std::max(s.t.ttl, s.f.session_granted);
  if (s.now < s.mem.failsafe_until) next.ttl = std::max(next.ttl, s.mem.last_term.ttl);
  next.overlap = writers::overlap_left(s);
  describe_log(s, next);
  describe_site(s, next, beside);
  return next;
}

// Returns the value of `sync` that is written with the grant; nothing: the key stays as it is.
std::optional<SyncState> sync_with_grant(const Situation& s, const AcquireLock& order) {
  if (!s.config.synchronous_mode || s.standby != nullptr) return {};
  if (s.restored) {
    // A restored store has forgotten which standbys had every commit, so `sync` must name none.
    auto sync = data::sync_after_us(s);
    sync.voters.clear();
    sync.quorum = 0;
    sync.gated = false;
    return sync;
  }
  // A restarted standby leader may still leave its promotion to a member with more WAL, and `sync`
  // would exclude that member. The rule `promote` requests another grant, which writes `sync`.
  if (order.next.follows_outside && s.is_replica() && s.lock_mine &&
      s.cluster->leader->session != s.f.session)
    return {};
  // A server that already is a primary writes `sync` soon afterwards anyway.
  const auto& leader = s.cluster->sync.leader;
  const bool promotes = !s.writable && (!order.rebind || leader != s.id.node);
  // Without `sync` any member can be elected, and keep_sync() does not run while the server hangs.
  if (!promotes && !leader.empty()) return {};
  return data::sync_after_us(s);
}

// Records the pause with the grant. If the store's answer is lost, this primary continues without a
// lease, and the other members must wait for it: see leader_was_paused().
void record_pause(const Situation& s, AcquireLock& order) {
  // A restored store may lack the name that `cluster` shows: see keep_lost_facts().
  const bool recorded = !s.restored && s.cluster->status.paused == s.id.node;
  if (!s.unfenced() || !s.writable || recorded) return;
  const bool emptied = s.mem.pause_told && s.cluster->status_version == dcs::Version{};
  auto status = emptied ? s.mem.status_written : s.cluster->status;
  // Without a position, a replica that lags too much could be elected.
  if (status.optime == Lsn{}) status.optime = s.node->last_lsn();
  status.paused = s.id.node;
  order.status = codec::dump_status(status);
  order.status_version = s.cluster->status_version;
}

// A grant also settles a request that may come from the backup of the store, or that names this
// node. An operator who has seen no leader has not asked a leader to hand over, so it settles such
// a request, too.
void settle_with_grant(Plan& plan) {
  const auto& stored = plan.cluster->failover;
  const auto& request = plan.request;
  if (plan.restored && stored.requested()) plan.settle_request(stored.version);
  const bool leaderless = request.requested() && request.leader.empty() && request.led_by.empty();
  if (plan.unlocked && (plan.named_in_failover() || leaderless))
    plan.settle_request(request.version);
}

}  // namespace

void request_grant(Plan& plan, const Basis& basis) {
  SPILO_ASSERT(supports(plan, basis), "a request for the lock names a basis that it lacks");
  if (plan.f.session.empty() || !plan.lock_view_current()) return;
  // A restored store may accept our expired session. Wait for its renewal, at which this agent
  // forgets what it knew about the lock: see note_renewal().
  if (plan.now >= std::max(plan.f.session_valid_until, plan.mem.failsafe_until)) return;
  const auto& cluster = *plan.cluster;
  AcquireLock order{.term = cluster.term};
  if (cluster.leader) order.rebind = cluster.leader->version;
  if (std::holds_alternative<Elected>(basis) || std::holds_alternative<Named>(basis))
    order.request = plan.mem.served_request;
  // With `synchronous_mode: off`, the last leader acknowledges commits despite the fence.
  if (std::holds_alternative<Elected>(basis) && data::elects_with_fence(plan))
    order.config_version = cluster.config_version;
  settle_with_grant(plan);
  order.losses = data::losses_with_our_grant(plan);
  const auto* amended = std::get_if<Amended>(&basis);
  order.next = next_term(plan, order.losses.has_value(), amended != nullptr && amended->beside);
  order.sync = sync_with_grant(plan, order);
  record_pause(plan, order);
  plan.emit_once(InFlight::acquire, std::move(order));
}

}  // namespace spilo::ha
