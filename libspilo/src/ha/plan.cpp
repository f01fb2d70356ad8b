#include "plan.hpp"

namespace spilo::ha {
namespace {

// Returns the configuration to use while the store has none. `standby_cluster` comes from the last
// configuration that this node saw, or from `bootstrap.dcs`, so that a standby cluster is not
// promoted by mistake.
DynamicConfig local_config(const Identity& identity, const StoreFacts& facts) {
  DynamicConfig config;
  config.timing = identity.timing;
  const bool stored = facts.cluster && facts.cluster->config;
  if (!stored && identity.bootstrap_dcs.find("standby_cluster") != nullptr)
    if (auto remembered = parse_dynamic_config(identity.bootstrap_dcs))
      config.standby_cluster = std::move(remembered->standby_cluster);
  // Even the first commit after a loss of the store must wait for a standby.
  if (const auto last = stored ? std::nullopt : parse_dynamic_config(identity.last_config)) {
    config.synchronous_mode = last->synchronous_mode;
    config.quorum_mode = last->quorum_mode;
    config.synchronous_mode_strict = last->synchronous_mode_strict;
    config.synchronous_node_count = last->synchronous_node_count;
  }
  if (!stored && facts.cluster) take_mode_from(facts.cluster->sync, config);
  return config;
}

// Whether the server is a primary, or a running task can make it one at any moment.
bool may_be_writable(const ServerFacts& facts) noexcept {
  if (facts.task) {
    const auto& task = facts.task->task;
    if (task.kind == TaskKind::promote || task.kind == TaskKind::bootstrap) return true;
    if (task.kind == TaskKind::start && task.as_primary) return true;
    if (task.kind == TaskKind::restart && facts.node && facts.node->role == NodeView::Role::primary)
      return true;
  }
  return facts.node && facts.node->alive() && facts.node->role == NodeView::Role::primary &&
         !facts.node->has_shut_down();
}

// Returns the section `standby_cluster` if it is in force, else null. A cluster that has a primary
// of its own does not follow the external server at once. The primary first checks whether this is
// possible, and demotes itself. Until then everything goes on as if the section did not exist, even
// a failover.
const StandbyCluster* standby_in_force(const DynamicConfig& config, const StoreFacts& facts) {
  if (!config.standby_cluster) return nullptr;
  // If the last leader ran Patroni, `term` names no holder: see note_outdated_term(). Patroni's
  // leaders demote themselves as soon as the section exists. Then no node may be promoted.
  const auto* term = facts.cluster ? &facts.cluster->term : nullptr;
  const bool noted = term != nullptr && term->has_grant();
  const bool own_history =
      noted ? !term->follows_outside && !term->holder.empty() : facts.led_itself;
  // Patroni's nodes do not write `term`. In their clusters, a member with the role standby_leader
  // shows that the cluster follows the external server.
  const bool has_standby_leader = std::ranges::any_of(facts.known_members, [](const auto& member) {
    return member.second.role == "standby_leader";
  });
  return own_history && !has_standby_leader ? nullptr : &*config.standby_cluster;
}

// True while this node creates a new cluster. The cluster has no lock yet, and the claim on
// `initialize` takes the place of the lock.
bool creating_cluster(const Identity& identity,
                      const StoreFacts& facts,
                      const CreationMemory& memory) noexcept {
  return memory.bootstrapped_here && !(facts.cluster && facts.cluster->leader &&
                                       facts.cluster->leader->holder == identity.node);
}

// True if the lock names us, but was granted neither to this run of the agent nor to the previous
// one. Then another machine uses our name.
bool lock_of_namesake(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  if (!facts.cluster || !facts.cluster->leader || facts.lock_in_doubt) return false;
  // A restored store might name an earlier grant to this agent. This does not mean that another
  // machine uses our name.
  if (memory.restored_at != TimePoint{}) return false;
  const auto& leader = *facts.cluster->leader;
  const auto& term = facts.cluster->term;
  return leader.holder == identity.node && leader.session != facts.session &&
         term.holder == identity.node && term.number > facts.term_at_start &&
         term.number != memory.last_term.number;
}

// True if another node has taken over our member key while we had no session.
bool key_of_namesake(const Identity& identity,
                     const Facts& facts,
                     const PublishedMemory& memory) noexcept {
  if (!facts.cluster || facts.in_flight.contains(InFlight::publish)) return false;
  const auto* member = facts.cluster->member(identity.node);
  return member != nullptr && !member->imported() && memory.published_at != TimePoint{} &&
         facts.cluster->read_started > memory.published_at && member->session != facts.session &&
         member->session != memory.published_session && member->api_url != identity.api_url &&
         member->api_url != memory.published.api_url;
}

bool is_paused(const StoreFacts& facts) noexcept {
  return facts.cluster && facts.cluster->config && facts.cluster->config->pause;
}

// Whether a pause has switched off the fencing of this node. After the pause, the other members wait
// for a silent leader only if `status` names it: see race_paused(). So the lease applies until then.
bool is_unfenced(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  if (!is_paused(facts)) return false;
  const auto& cluster = *facts.cluster;
  // The guard's deadline is the lease of the previous run, even if that run had another name. An
  // agent reads the store first, and learns this deadline only when it adopts the guard.
  const bool knows_guard = facts.guard_ready || facts.node;
  const bool inherits_lease = !knows_guard || facts.guard_deadline != TimePoint{};
  // An agent that has just started has no lease of its own, and has not seen its server yet.
  // Without a leader key, the previous run may have led on promises.
  const bool had_lease = cluster.leader ? cluster.leader->holder == identity.node : !facts.node;
  const bool has_lease = had_lease || safe_until(identity, facts, memory) != TimePoint{};
  const bool has_grant = cluster.term.holder == identity.node && !cluster.term.released;
  const bool leads =
      (!facts.node || may_be_writable(facts)) && (inherits_lease || (has_lease && has_grant));
  const bool named = cluster.status.paused == identity.node && !memory.pause_withdrawn;
  return !leads || memory.pause_told || (named && knows_guard);
}

const FailoverRequest& request_in_force(const Facts& facts, const Memory& memory) noexcept {
  static const FailoverRequest none;
  if (!facts.cluster) return none;
  const auto& request = facts.cluster->failover;
  const auto& term = facts.cluster->term;
  const bool unlocked = !facts.cluster->leader;
  // If the leader fails before it hands over, its switchover request no longer applies, because no
  // candidate was prepared. The leader has failed if its lock has vanished without a release. In a
  // pause this also applies to a failover request: the leader is not fenced, so its server may still
  // run as a primary.
  const auto& paused = facts.cluster->status.paused;
  const bool in_pause = is_paused(facts) || !paused.empty();
  const auto& from = in_pause && request.leader.empty() ? request.led_by : request.leader;
  // A primary that comes back does not revive the request: `status` lacks its last commits. A standby
  // leader records no release in a pause, so only its member key shows that it has not failed.
  const bool was_primary = !term.follows_outside || paused == from;
  const bool lost = unlocked && !from.empty() && term.holder == from && !term.released &&
                    (was_primary || facts.cluster->member(from) == nullptr);
  // In a restored store, a request may be as old as the backup. A request that has appeared since is new.
  // While no node leads, an operator can also renew a failover request by repeating it.
  const bool renewable = request.leader.empty() && request.led_by.empty();
  const bool old = unlocked && memory.restored_at != TimePoint{} &&
                   (renewable ? memory.request_seen_at : memory.named_since) <= memory.restored_at;
  if (lost || old) return none;
  if (!request.scheduled_at) return request;
  // The leader releases the lock when its own clock shows the scheduled time. Our clock might be
  // behind the leader's. So once the lock is free, the request already counts if our clock is up to
  // 10 s short of that time.
  constexpr Duration clocks_differ = 10s;
  const bool served = request.version == memory.served_request && request.requested();
  const auto tolerance = unlocked || served ? clocks_differ : Duration{};
  if (*request.scheduled_at > facts.wall + tolerance) return none;
  const bool begun = served || term.released_by(request.leader);
  return begun || !is_paused(facts) ? request : none;
}

}  // namespace

const NodeName& last_leader(const ClusterView& cluster, const LockMemory& memory) noexcept {
  return memory.last_leader.empty() ? cluster.term.holder : memory.last_leader;
}

constexpr Duration long_lease = 1min;

Duration long_lease_margin(Duration length) noexcept {
  return times::clock_difference(std::max(length, long_lease) - long_lease);
}

Duration length_of_lease(const Identity& identity, const Facts& facts) noexcept {
  const auto ttl = timing(identity, facts).ttl;
  return facts.session_granted > Duration{} ? std::min(ttl, facts.session_granted) : ttl;
}

Duration lease_margin(const Identity& identity, const Facts& facts) noexcept {
  // Our session might still have an older, longer ttl. Then use that one, because clocks drift
  // further apart during a longer lease.
  const auto ttl = std::max(timing(identity, facts).ttl, facts.session_granted);
  if (identity.plant.no_lease_margin) return -ttl;
  return times::clock_difference(std::min(ttl, long_lease)) + identity.hard_stop +
         facts.watchdog_margin;
}

const Timing& timing(const Identity& identity, const StoreFacts& facts) noexcept {
  return facts.cluster && facts.cluster->config ? facts.cluster->config->timing : identity.timing;
}

bool holds_lock(const Identity& identity, const Facts& facts) noexcept {
  return !facts.lock_in_doubt && !facts.in_flight.contains(InFlight::release) && facts.cluster &&
         facts.cluster->leader && facts.cluster->leader->holder == identity.node &&
         facts.cluster->leader->version == facts.lock_granted && !facts.session.empty() &&
         facts.cluster->leader->session == facts.session && facts.now < facts.session_valid_until;
}

TimePoint safe_until(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  // While this node takes its lock again, the lock might already be bound to the new session,
  // although no answer has come. Then the lock expires with the new session. So use the earlier of
  // the two expiry times.
  const auto reclaim = facts.session.empty()
                           ? memory.reclaim_until
                           : std::min(memory.reclaim_until, facts.session_valid_until);
  TimePoint safe = std::max(reclaim, memory.failsafe_until);
  if (facts.cluster && facts.cluster->leader && facts.cluster->leader->holder == identity.node &&
      !facts.session.empty() && facts.cluster->leader->session == facts.session)
    safe = std::max(safe, facts.session_valid_until);
  return safe;
}

bool leads_on_promises(const Identity& identity,
                       const Facts& facts,
                       const Memory& memory) noexcept {
  if (!facts.cluster || facts.cluster->leader || memory.restored_at != TimePoint{}) return false;
  const auto& term = facts.cluster->term;
  return may_be_writable(facts) && memory.was_primary && facts.now < memory.failsafe_until &&
         term.holder == identity.node && !term.released && term.version == memory.last_term.version;
}

std::optional<TimePoint> guard_deadline(const Identity& identity,
                                        const Facts& facts,
                                        const Memory& memory) noexcept {
  if (is_unfenced(identity, facts, memory)) return TimePoint{};
  // No server of a standby cluster accepts writes, except a primary that has not been demoted yet.
  const bool stored = facts.cluster && facts.cluster->config;
  const bool standby =
      standby_in_force(stored ? *facts.cluster->config : local_config(identity, facts), facts) !=
      nullptr;
  if (creating_cluster(identity, facts, memory) && !standby) {
    // A cluster that is being created has no lease. The session of the claim on `initialize` counts
    // instead: when it has ended, another node can create the cluster.
    if (facts.session != memory.claim_session) return TimePoint(Duration(1));
    return facts.session_valid_until - lease_margin(identity, facts);
  }
  if (!facts.node) return std::nullopt;
  const bool lock_mine =
      facts.cluster && facts.cluster->leader && facts.cluster->leader->holder == identity.node;
  const auto safe = safe_until(identity, facts, memory);
  if (may_be_writable(facts))
    return safe == TimePoint{} ? std::nullopt : std::optional(safe - lease_margin(identity, facts));
  // An agent that is ending starts no server. If it can't release the lock, a watchdog device must not
  // reset the machine.
  if (facts.stop_requested && !facts.task && facts.node_current() && facts.node->down() &&
      facts.node->data_dir != NodeView::DataDir::unusable)
    return TimePoint{};
  // A replica that holds the lock is about to be promoted, so arm the guard before the promotion.
  // When the deadline has passed, this node does not promote the replica any more, so the replica
  // may keep running.
  if (lock_mine && !standby && facts.now < safe - lease_margin(identity, facts))
    return safe - lease_margin(identity, facts);
  // The lock might have been granted to the previous run of the agent. A promotion that was started
  // then might still be running. So the guard keeps the deadline of that run. It also does so if this
  // agent can't read the data directory, and so can't tell whether a server runs there.
  const bool lock_of_before =
      !facts.cluster || (lock_mine && facts.cluster->leader->version != facts.lock_granted);
  const bool may_run = facts.node->alive() || facts.node->data_dir == NodeView::DataDir::unusable;
  if (lock_of_before && !standby && may_run) return std::nullopt;
  // An old observation is no reason to disarm the guard, because a task might have made the server
  // a primary since.
  return facts.node_current() ? std::optional(TimePoint{}) : std::nullopt;
}

std::optional<TimePoint> guard_limit(const Identity& identity, const Facts& facts) noexcept {
  if (!may_be_writable(facts) || facts.session.empty() ||
      !facts.in_flight.contains(InFlight::acquire))
    return std::nullopt;
  return facts.session_valid_until - lease_margin(identity, facts);
}

bool needs_session(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  const bool lock_mine =
      facts.cluster && facts.cluster->leader && facts.cluster->leader->holder == identity.node;
  return lock_mine || may_be_writable(facts) || creating_cluster(identity, facts, memory) ||
         facts.in_flight.contains(InFlight::acquire) ||
         facts.in_flight.contains(InFlight::initialize);
}

bool blocks_lock(const Identity& identity, const Facts& facts) noexcept {
  if (identity.plant.no_read_check) return false;
  if (facts.read_failed_at == TimePoint{} || may_be_writable(facts)) return false;
  // A request for the lock may have succeeded although its answer was lost.
  if (facts.lock_in_doubt) return true;
  return facts.cluster && facts.cluster->leader && facts.cluster->leader->holder == identity.node &&
         facts.cluster->leader->session == facts.session;
}

Plan::Plan(const Identity& identity, const Facts& facts, const Memory& memory)
    : id(identity),
      f(facts),
      mem(memory),
      t(timing(identity, facts)),
      lease_length(length_of_lease(identity, facts)),
      now(facts.now),
      wake(facts.now + t.loop_wait),
      cluster(facts.cluster ? &*facts.cluster : nullptr),
      node(facts.node ? &*facts.node : nullptr),
      local(local_config(identity, facts)),
      config(facts.cluster && facts.cluster->config ? *facts.cluster->config : local),
      outside(config.standby_cluster ? &*config.standby_cluster : nullptr),
      standby(standby_in_force(config, facts)),
      paused(is_paused(facts)),
      request(request_in_force(facts, memory)),
      lock_mine(cluster != nullptr && cluster->leader && cluster->leader->holder == identity.node &&
                !lock_of_namesake(identity, facts, memory)),
      lock_held(holds_lock(identity, facts)),
      leader_other(cluster != nullptr && cluster->leader && !lock_mine),
      namesake((leader_other && cluster->leader->holder == identity.node) ||
               (!lock_mine && key_of_namesake(identity, facts, memory))),
      unlocked(cluster != nullptr && !cluster->leader),
      restored(memory.restored_at != TimePoint{}),
      synchronous(cluster != nullptr && config.synchronous_mode && standby == nullptr &&
                  !cluster->sync.leader.empty() && !restored),
      writable(may_be_writable(facts)),
      leads_standby(standby != nullptr && lock_mine && node != nullptr &&
                    node->role == NodeView::Role::replica),
      deadline(guard_deadline(identity, facts, memory)) {}

bool Plan::store_is_blank() const {
  if (cluster == nullptr || cluster->term.has_grant()) return false;
  // Patroni's leaders do not write `term`. So the store also counts as used if it has all three: a
  // configuration, a system identifier and a position in `status`. A configuration alone might come
  // from an operator, and `initialize` from a node that never led.
  const bool named = cluster->initialize && is_valid(SystemId(*cluster->initialize));
  return cluster->config_version == dcs::Version{} || !named || cluster->status.optime == Lsn{};
}

const NodeName* Plan::promised_leader() const {
  if (id.plant.no_promise_check) return nullptr;
  const auto& term = cluster->term;
  for (const auto& [leader, promise] : mem.promises) {
    // Once the leader has released the lock, our promise to it no longer applies. But ignore a
    // release that is older than the promise: a store that was restored from a backup can show an
    // old release again. If the leader has taken the lock again since our last read, our own
    // request for the lock fails, because it requires `term` to be unchanged.
    const bool released = term.released_by(leader) && term.number >= promise.term;
    if (now < promise.until && !released) return &leader;
  }
  return nullptr;
}

bool Plan::outlives_grant() const {
  const bool forgotten = restored && mem.last_term.number > cluster->term.number;
  // A pause has no deadline. Then it is enough that this node knows of no later grant than its own.
  const bool lasts =
      unfenced() ? mem.last_term.number >= mem.newest_grant : now < deadline.value_or(TimePoint{});
  return forgotten && writable && mem.was_primary && lasts;
}

bool Plan::paused_when_last_seen() const {
  const auto remembered = parse_dynamic_config(id.bootstrap_dcs);
  return remembered && remembered->pause;
}

bool Plan::may_open_for_writes() const {
  // In pause the guard has no deadline. Then the end of the session shows how long the lock is
  // ours.
  const auto until = paused ? std::optional(f.session_valid_until) : deadline;
  return lock_held && f.guard_ready && until &&
         now + times::least_for_promotion(lease_length - f.watchdog_margin) < *until;
}

void Plan::note_lost_lease() {
  // Several decisions can end the server for the same lease. If its processes wait for the disk,
  // this can take longer than a lease lasts.
  const bool same = mem.lease_lost_at != TimePoint{} && now < mem.lease_lost_at + lease_length / 2;
  if (!same) {
    mem.lease_lost_thrice = loses_leases();
    mem.lease_lost_before = mem.lease_lost_at;
  }
  mem.lease_lost_at = now;
}

bool Plan::loses_leases() const {
  return mem.lease_lost_before != TimePoint{} && now < mem.lease_lost_before + 10min;
}

bool Plan::guard_missing() const {
  return !f.guard_ready && f.guard_lost_at != TimePoint{} &&
         now >= f.guard_lost_at + times::guard_missing;
}

TimePoint Plan::unguarded_round() const {
  return times::round_start(f.guard_lost_at, t.loop_wait, now);
}

Lsn Plan::within_lag_of(Lsn end) const {
  const auto lag =
      static_cast<std::uint64_t>(std::max<std::int64_t>(config.maximum_lag_on_failover, 0));
  return Lsn{to_int(end) > lag ? to_int(end) - lag : 0};
}

void Plan::take_lock(std::optional<dcs::Version> rebind, dcs::Version wanted, bool beside) {
  if (f.session.empty() || !lock_view_current()) return;
  // A restored store may accept our expired session. Wait for its renewal, at which this agent forgets
  // what it knew about the lock: see LeaseRenewed.
  if (now >= std::max(f.session_valid_until, mem.failsafe_until)) return;
  const auto& term = cluster->term;
  AcquireLock order{.rebind = rebind, .term = term};
  order.request = wanted;
  // The grant also settles a request that may come from the backup of the store, or that names this node.
  if (restored && cluster->failover.requested()) mem.served_request = cluster->failover.version;
  // An operator who has seen no leader has not asked a leader to hand over. So settle that request, too.
  const bool leaderless = request.requested() && request.leader.empty() && request.led_by.empty();
  if (!cluster->leader && (named_in_failover() || leaderless)) mem.served_request = request.version;
  // Each grant gets a higher number than all earlier ones, even if the store has forgotten some
  // grants.
  order.next.number = std::max(term.number, mem.newest_grant) + 1;
  // A primary that led until the store lost its keys continues the same history.
  const auto& before = mem.last_term.origin;
  const bool continues = writable && mem.was_primary && !before.empty();
  order.losses = losses_with_our_grant(*this);
  // A backup from before a loss has the same origin as the data that were not compared since.
  const bool has_origin = !term.origin.empty() && !(restored && order.losses);
  order.next.origin = has_origin ? term.origin : continues ? before : f.session.str();
  auto& election = order.next.election;
  // While the lock is held, a write of its holder can be missing in our last read.
  const bool after_leader = !cluster->leader && !writable;
  // A server that was down at the agent's start may come from a snapshot, like the store.
  const bool leads_on = !after_leader && term.holder == id.node && term.election.number != 0 &&
                        (writable || mem.last_term.has_grant());
  election = leads_on ? term.election : Term::Election{order.next.number, f.session.str()};
  if (outlives_grant()) election = mem.last_term.election;  // the backup has an earlier election
  if (after_leader) {
    election.sync = cluster->sync.version;
    election.status = cluster->status_version;
  }
  order.next.conn_url = conn_url(id, f);
  order.next.system_id = is_valid(node->system_id) ? node->system_id : term.system_id;
  // Members that are still on the timeline before an unfinished promotion may lead, too.
  const bool unfinished = promotion_unfinished();
  order.next.timeline = unfinished ? term.timeline : std::max(node->timeline, term.timeline);
  // A renamed leader keeps the position of its promotion. Without that position, a diverged standby
  // would connect during a pause: see is_unmatched().
  if (!writable && !unfinished)
    order.next.lsn = node->last_lsn();
  else if (term.holder == id.node || term.conn_url == order.next.conn_url)
    order.next.lsn = term.lsn;
  if (!writable && !unfinished && node->timeline < order.next.timeline)
    order.next.lsn_timeline = node->timeline;
  order.next.reserved = timeline_to_reserve();
  // Our session might still have an older, longer ttl until its next renewal.
  order.next.ttl = std::max(t.ttl, f.session_granted);
  // Promises from an outage of the store can also have an older, longer ttl.
  if (now < mem.failsafe_until) order.next.ttl = std::max(order.next.ttl, mem.last_term.ttl);
  // Once the cluster has a primary of its own, its own timelines count again: the primary is on the
  // newest one.
  order.next.follows_outside =
      !writable && (standby != nullptr || stopped_to_follow() || yields_to_outside() ||
                    term.follows_outside || lost_standby_term());
  order.next.keeps_timeline =
      node->role == NodeView::Role::primary && !order.next.follows_outside &&
      node->timeline == order.next.timeline && node->timeline < order.next.reserved;
  // An emptied store has forgotten `own_history`, but the data directory has not.
  const bool had_own = term.own_history || mem.remembered.own_history;
  order.next.own_history =
      order.next.follows_outside && (node->role == NodeView::Role::primary || yields_to_outside() ||
                                     keeps_from_outside() || (had_own && !streams_from_outside()));
  if (order.next.follows_outside && !order.next.own_history) {
    // A leader can also get a newer timeline from an archive. This grant writes that number into
    // `term.timeline`, so is_given_up() would take it for a discarded timeline.
    const bool moved_on = term.followed != TimelineId{} && node->timeline > term.timeline;
    const bool notes =
        moved_on || (streams_from_outside() && (had_own || term.followed != TimelineId{}));
    order.next.followed = notes ? node->timeline : term.followed;
    order.next.followed_began =
        notes ? timeline_began(id.node, node->timeline) : term.followed_began;
  }
  if (!order.next.follows_outside && (beside || goes_on_beside()))
    order.next.beside = outside->endpoint();
  // If a promotion follows, write `sync` together with the grant. If this server already is a
  // primary, it writes `sync` soon afterwards anyway. But in a restored store the old voters would
  // count as complete until then, so write `sync` with the grant there, too.
  const bool promotes = !writable && (!rebind || cluster->sync.leader != id.node);
  // Without `sync` any member can be elected, and keep_sync() does not run while the server hangs.
  const bool missing = cluster->sync.leader.empty();
  // A restarted standby leader may still leave its promotion to a member with more WAL, and `sync`
  // would exclude that member. The rule `promote` requests another grant, which writes `sync`.
  const bool undecided = order.next.follows_outside && node->role == NodeView::Role::replica &&
                         lock_mine && cluster->leader->session != f.session;
  if (config.synchronous_mode && standby == nullptr &&
      (restored || (!undecided && (promotes || missing))))
    order.sync = sync_after_us(*this);
  // A restored store has forgotten which standbys had every commit, so `sync` must name none.
  if (order.sync && restored) order.sync->voters.clear();
  if (order.sync && restored) order.sync->quorum = 0;
  // A restored store has an older configuration than this node: see keep_configuration().
  if (restored && cluster->config && cluster->config->document.is_object()) {
    order.config = json::dump(cluster->config->document);
    order.config_version = cluster->config_version;
  }
  // A late grant to a standby leader must fail if a member has repeated a promotion in the meantime.
  // This node would take that grant for the result of an election: see leaves_promotion_to_election().
  if (standby != nullptr && !writable) order.config_version = cluster->config_version;
  record_positions(*this, order);
  // Record the pause with the grant. If the store's answer is lost, this primary continues without a
  // lease, and the other members must wait for it: see race_paused().
  // A restored store may lack the name that `cluster` shows: see keep_configuration().
  const bool emptied = mem.pause_told && cluster->status_version == dcs::Version{};
  if (unfenced() && writable && (restored || cluster->status.paused != id.node)) {
    auto status = emptied ? mem.status_written : cluster->status;
    // Without a position, a replica that lags too much could be elected.
    if (status.optime == Lsn{}) status.optime = node->last_lsn();
    status.paused = id.node;
    order.status = codec::dump_status(status);
    order.status_version = cluster->status_version;
  }
  emit_once(InFlight::acquire, std::move(order));
}

std::optional<SyncState> Plan::sync_to_restore() const {
  const auto& stored = cluster->sync;
  const bool unused = node != nullptr && node->role == NodeView::Role::replica && !leads_standby &&
                      node->timeline < cluster->term.reserved;
  if (!unused || !mem.sync_before || stored.version != mem.sync_written) return {};
  auto before = mem.sync_before;
  before->version = stored.version;
  return before;
}

void Plan::release(std::string status) {
  // It is unknown whether this node still has the lock. The next read of the store shows it.
  if (f.lock_in_doubt && !lock_view_current()) return;
  // Mark the lock as released in `term` only if this server will accept no writes. In pause, an
  // operator might start the server again as a primary, unless the agent itself has stopped it for
  // a handover.
  const bool ours = !paused || mem.handover;
  const bool harmless =
      node != nullptr && ours &&
      (node->down() || node->has_shut_down() || node->role == NodeView::Role::replica);
  // Once the lock is released, the other members no longer keep their promises to this node.
  mem.failsafe_until = mem.failsafe_asked_at = TimePoint{};
  ReleaseLock order{.held = *cluster->leader, .sync = sync_to_restore()};
  if (harmless) order.term = cluster->term;
  if (harmless && !status.empty()) order.term->end = node->checkpoint_end;
  if (harmless && !status.empty() && log_is_complete()) order.term->end_timeline = node->timeline;
  order.status = std::move(status);
  emit_once(InFlight::release, std::move(order));
}

bool Plan::stopped_to_follow() const {
  const auto& last = f.last_task;
  return outside != nullptr && last && !last->failure && last->task.kind == TaskKind::stop &&
         last->task.upstream.remote;
}

bool Plan::streams_from_outside() const {
  return leads_standby && node->streaming && !node->upstream.empty() &&
         node->upstream == standby->endpoint();
}

bool Plan::keeps_from_outside() const {
  return leads_standby && mem.own_history && mem.own_history->outside;
}

bool Plan::yields_to_outside() const {
  return outside != nullptr && standby == nullptr && !goes_on_beside() && f.outside_leads &&
         now < f.outside_asked_at + times::answer_of_outside;
}

bool Plan::goes_on_beside() const {
  // A host name can lead to a standby for some seconds while the other site changes its primary. So
  // the record counts until the external server has answered twice that it is a standby.
  const auto& since = f.outside_stands_since;
  const bool stands_by =
      since != TimePoint{} && f.outside_asked_at > since && !busy(InFlight::ask_outside);
  return outside != nullptr && cluster->term.beside == outside->endpoint() && !stands_by;
}

void Plan::emit_once(InFlight kind, Effect effect) {
  if (!may_send(kind)) return;
  sent.insert(kind);
  emit(std::move(effect));
}

void Plan::start(Task task) {
  if (task_expected()) return;  // at most one
  task.expects_empty = task.kind == TaskKind::clone && node->data_dir == NodeView::DataDir::empty;
  const bool stays_replica =
      task.kind == TaskKind::restart && node->role != NodeView::Role::primary;
  if (opens_for_writes(task) && !stays_replica) task.sync_names = first_sync_names(*this);
  if (task.kind == TaskKind::stop && config.synchronous_mode && task.timeout == Duration{})
    task.timeout = config.primary_stop_timeout;
  // A restored backup has no notes of the agent. It must follow the last leader's timeline, not a newer one in the archive.
  const bool has_notes = mem.remembered.newest_grant != 0;
  if (task.kind == TaskKind::start || task.kind == TaskKind::restart ||
      task.kind == TaskKind::clone || task.kind == TaskKind::rejoin)
    task.newest_timeline = has_notes ? recorded_timeline() : granted_timeline();
  // A replica gets the other site's restore_command before the store has recorded the demotion.
  const bool has_own = cluster != nullptr ? cluster->term.own_history : mem.remembered.own_history;
  task.own_wal_first =
      outside != nullptr && !outside->host.empty() && (standby == nullptr || has_own);
  // A replica with the tag nostream would follow the other site's timeline right after `promote-cluster`.
  if (id.tags.nostream && has_own && outside == nullptr && !mem.outside.host.empty())
    task.own_wal_first = true;
  // After a loss of the store, a newer timeline in the archive may come from a restored backup. A
  // replica that followed it would drop the end of its own WAL before any comparison.
  // A rejoin also starts the server without a comparison, if the leader does not answer.
  const bool after_loss =
      cluster != nullptr && (store_is_blank() || mem.remembered.origin != cluster->term.origin);
  const bool starts =
      task.kind == TaskKind::start || (task.kind == TaskKind::rejoin && !task.force);
  if (starts && after_loss && standby == nullptr && !id.tags.nostream && has_notes &&
      task.newest_timeline == TimelineId{})
    task.newest_timeline = node->timeline;
  if (task.kind == TaskKind::rejoin) {
    // A restored store keeps its origin, but has also forgotten which timeline numbers are in use.
    task.from_before_loss = mem.remembered.origin != cluster->term.origin ||
                            (may_differ_after_restore(*this) && !task.upstream.remote);
    // Each new standby cluster has `losses`. They say nothing about a timeline that this site has
    // begun since.
    // A demotion records that timeline in `term`. A newer one may be from a promotion that a restored
    // store has forgotten, and a restarted agent no longer knows of the restore.
    const bool forgotten = mem.store_went_back || node->timeline > cluster->term.timeline;
    const bool counts =
        task.from_before_loss || (!task.upstream.remote && (standby == nullptr || forgotten));
    if (counts) task.losses = losses_before_leader(*this);
    if (leader_other && cluster->leader->holder == cluster->term.holder && !task.upstream.remote)
      task.granted_timeline = granted_timeline();
    task.keeps_newer_timeline = !task.upstream.remote && leader_may_have_missed_failover(*this);
    task.only_copy =
        !id.plant.no_kept_copy && std::ranges::none_of(cluster->members, [&](const Member& member) {
          // `promote-cluster` cancels a repair from the external server. Another member must then lead.
          if (task.upstream.remote && member.tags.nofailover) return false;
          return member.name != id.node && member.name != task.upstream.name &&
                 member.state == "running" && member.replication_state == "streaming";
        });
  }
  mem.last_task_id = TaskId{static_cast<std::uint64_t>(mem.last_task_id) + 1};
  emit(StartTask{.id = mem.last_task_id, .task = std::move(task)});
}

void Plan::kill(std::string why, bool ends_task) {
  mem.killed_to_restart = false;
  // Kill the server only once per observation: the next observation shows whether the server is
  // gone.
  constexpr Duration pace = 100ms;
  const bool waiting_for_picture =
      node != nullptr && mem.killed_at != TimePoint{} &&
      (node->observed_at < mem.killed_at || now < mem.killed_at + pace);
  if (waiting_for_picture) {
    wake_at(mem.killed_at + pace);
    return;
  }
  mem.killed_at = now;
  if (f.task && ends_task) emit(CancelTask{f.task->id});
  emit(KillServer{std::move(why)});
}

ClusterStatus status_after(const Plan& plan) {
  auto status = plan.cluster->status;
  status.optime = std::max(status.optime, plan.node->checkpoint_end);
  // In pause a person can start this server as a primary again, and nothing ends it. So `status` goes on
  // naming this node, unless the agent has stopped the server for a handover or it is a replica now.
  const bool may_return = plan.paused && !plan.mem.handover && plan.is_primary();
  status.paused = may_return ? plan.id.node : NodeName();
  return status;
}

void release_with_status(Plan& plan) {
  plan.release(codec::dump_status(status_after(plan)));
  // If no other member takes the lock, this node must lead again despite its lost leases.
  if (plan.loses_leases()) plan.mem.lease_lost_at = plan.mem.lease_lost_before = TimePoint{};
}

}  // namespace spilo::ha
