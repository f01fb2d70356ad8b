// Events that tell about the session with the store, and about the keys that were read.
#include <algorithm>
#include <utility>

#include "add_event.hpp"

namespace spilo::ha {
namespace {

// Whether a person has written another name into the leader key. The holder of the last grant is then
// still the leader. Its own agent deletes the key: see lock_renamed().
bool is_renamed(const ClusterView& view) {
  const auto& term = view.term;
  if (!view.leader || view.leader->session.empty() || term.holder.empty()) return false;
  const auto* owner = view.member(term.holder);
  if (owner != nullptr && owner->session == view.leader->session) return true;
  // In a pause such a key stays, and the leader's member key can get another session: after a restart
  // of its agent, or a change of the ttl. A replica of libspilo gets the lock only together with `term`.
  const auto* named = view.member(view.leader->holder);
  return !term.released && view.status.paused == term.holder && named != nullptr &&
         !named->home.empty() && named->role == "replica" && named->session != view.leader->session;
}

// Whether this read makes `optime_heard` obsolete. A position in `status` that this node has not read
// yet can still be older than the leader's request. A new grant is not enough either, because its holder
// can be lost before it writes a position.
bool replaces_position(const ClusterView& view, const ClusterView& before, const Memory& memory) {
  const bool later_grant =
      before.term.number > memory.optime_heard_in || view.term.holder != before.term.holder;
  return view.status.optime >= memory.optime_heard ||
         (later_grant && view.status.optime != before.status.optime);
}

// Whether `status` has caught up with these positions. A standby that has left `sync` needs none.
bool has_recorded(const ClusterView& view, const UnrecordedPositions& positions) {
  return std::ranges::all_of(positions.replayed, [&](const auto& told) {
    const auto& [name, position] = told;
    const auto stored = view.status.replayed.find(name);
    if (stored != view.status.replayed.end()) return stored->second >= position;
    return !view.sync.names(name) && view.sync.leader != name;
  });
}

// Whether the position in `status` has gone back because the store was emptied or restored. If the key
// is unchanged, keep_configuration() has hidden the backup's position until now.
bool has_lost_position(const ClusterView& view, const ClusterView& before, bool restored) {
  return view.status.optime < before.status.optime &&
         (restored || view.status_version == dcs::Version{} ||
          view.status_version == before.status_version);
}

// Whether the leader has removed its name from `status` since the read `before`. An export from before the pause lacks this name,
// too, and its import gives the key a new version. Only a higher position proves that the value is newer.
bool has_left_pause(const ClusterView& view, const ClusterView& before) {
  return view.status.paused.empty() && view.status.optime > before.status.optime;
}

// If `term` is deleted or damaged while a standby leader has the lock, that leader writes the key again.
// The new key must still show which timelines the site has given up: see Plan::is_given_up().
void keep_given_up_timelines(ClusterView& view, const ClusterView& before) {
  const bool same_grant =
      view.leader && before.leader && view.leader->version == before.leader->version;
  if (view.term.has_grant() || !same_grant || before.term.followed == TimelineId{}) return;
  view.term.timeline = before.term.timeline;
  view.term.reserved = before.term.reserved;
  view.term.followed = before.term.followed;
  view.term.followed_began = before.term.followed_began;
}

// Whether this site may have had a primary since the read `before`, which can be long ago. A promotion
// adds a line to `history`, but an emptied store has lost that line.
bool may_have_had_primary(const ClusterView& view, const ClusterView& before) {
  const bool emptied =
      view.status_version == dcs::Version{} && before.status_version != dcs::Version{};
  return emptied || view.timeline() != before.timeline() ||
         std::ranges::any_of(view.members, [](const Member& one) { return one.role == "primary"; });
}

}  // namespace

// Called when our leader key has vanished before our lease has expired. A running primary may then
// take the lock again until the end of this lease, but for 1 s at most. Until then no other node
// can have been promoted.
void AddEvent::may_reclaim() {
  if (!m_.was_primary || m_.reclaim_until != TimePoint{}) return;
  // The guard ends the server earlier than `reclaim_until`, by the margin for a whole lease. This
  // margin can be longer than 1 s, for example with a watchdog device. So add it here, except the
  // time of the hard stop.
  const auto margin = lease_margin(id_, f_) - id_.hard_stop;
  m_.reclaim_until = std::min(f_.session_valid_until, f_.now + times::reclaim + margin);
}

void AddEvent::operator()(LeaseRenewed& event) {
  store_answered();
  f_.store_problem.clear();
  const auto granted = event.valid_until - f_.now;
  // The lease began with the request, and the answer may have taken up to half of it.
  const auto length = std::max(granted, std::min(2 * granted, timing(id_, f_).ttl));
  f_.session_granted =
      f_.session == event.session ? std::max(f_.session_granted, granted) : granted;
  // The agent has opened another session, because the length of the lease has changed. The lock is
  // still bound to the old session. Until the lease of the old session ends, the primary may bind
  // the lock to the new one.
  if (!f_.session.empty() && f_.session != event.session && m_.was_primary)
    m_.reclaim_until = std::max(m_.reclaim_until, f_.session_valid_until);
  // Our lease had expired, and no promise has replaced it, so another node may have led since. A store
  // that was restored from a backup does not show this: our old session and our old lock exist again.
  // So this agent knows no more about the lock than one that has just started.
  if (f_.lease_end != TimePoint{} && f_.now >= std::max(f_.lease_end, m_.failsafe_until)) {
    f_.lock_granted = dcs::Version{};
    m_.started_at = f_.now;
    m_.was_cut_off = true;
    // In a restored store, the lock of a later leader can have the same version as ours had.
    f_.lock_changed_at = f_.now;
    f_.cluster_stale = true;
  }
  // The store has ended our session before its lease expired, so it may have ended the leader's session, too. An old leader
  // of etcd does this after its disk has hung (etcd #15247). The leader may rely on its lease for up to a ttl.
  if (f_.session.empty() && f_.now < f_.lease_end && f_.cluster) {
    const auto& view = *f_.cluster;
    const auto ttl = std::max(timing(id_, f_).ttl, view.term.ttl);
    m_.lease_told = f_.now + ttl;  // for a leader key that vanishes later: see note_lease()
    const auto& last = last_leader(view, m_);
    if (!view.leader && !last.empty() && last != id_.node && !view.term.released_by(last))
      m_.lease_may_last = std::max(m_.lease_may_last, m_.unlocked_since + ttl);
  }
  f_.session = std::move(event.session);
  f_.session_valid_until = f_.lease_end = event.valid_until - long_lease_margin(length);
}

void AddEvent::operator()(SessionLost& event) {
  // The store has answered that the session is lost. The keys that were bound to the session are
  // gone, and another node can take the lock from now on.
  store_answered();
  f_.store_problem = event.error.text();
  may_reclaim();
  f_.session = SessionId{};
  f_.session_valid_until = TimePoint{};
  f_.session_granted = Duration{};
  f_.cluster_stale = true;
}

void AddEvent::operator()(ClusterRead& event) {
  f_.in_flight.erase(InFlight::read_cluster);
  store_answered();
  f_.store_problem.clear();
  f_.read_failed_at = TimePoint{};
  auto& view = event.view;
  const bool changing =
      f_.in_flight.contains(InFlight::acquire) || f_.in_flight.contains(InFlight::release);
  if (changing || view.read_started < f_.lock_changed_at) {
    // Ignore a read that began before our latest change of the lock had ended, because it might
    // show the old state. While such a change is on its way, every read would be ignored. So wait
    // until the change has ended before reading again.
    f_.cluster_stale = !changing || !f_.cluster;
    if (f_.cluster) return;
  }
  // A release of the lock that got no answer can still take effect, as long as the leader key has
  // the same version. So do not rely on the lock until the rule rebind-lock has changed the
  // version.
  f_.lock_in_doubt = view.leader && view.leader->holder == id_.node &&
                     m_.release_unanswered != dcs::Version{} &&
                     view.leader->version == m_.release_unanswered;
  // Our claim on `initialize` might have been written although the store's answer was lost. A node
  // that has data did not write this claim just now: it comes from a backup of the store.
  const bool has_data = f_.node && f_.node->data_dir == NodeView::DataDir::initialized;
  if (!has_data && !m_.bootstrapped_here && view.initialize && view.initialize->empty() &&
      !f_.session.empty() && view.initialize_session == f_.session &&
      view.read_started >= m_.claim_written_at && !f_.in_flight.contains(InFlight::initialize)) {
    m_.bootstrapped_here = true;
    m_.claim_session = f_.session;
  }
  // This node was creating a cluster, but its server has ended, and its claim on `initialize` has
  // expired. From now on the data directory is treated like any other.
  if (m_.bootstrapped_here && f_.session != m_.claim_session && !f_.task && f_.node &&
      f_.node->down())
    m_.bootstrapped_here = false;
  // This node has created a standby cluster, but another member has become the first leader. Then
  // our server is a normal replica, and the claim on `initialize` no longer matters.
  const bool replica = f_.node && f_.node->running() && f_.node->role == NodeView::Role::replica;
  if (view.leader && view.leader->holder != id_.node && replica &&
      !(f_.task && creates_cluster(f_.task->task)))
    m_.bootstrapped_here = false;
  if (view.term.holder != id_.node && is_renamed(view)) view.leader->holder = view.term.holder;
  f_.config_damaged = !view.config && view.config_version != dcs::Version{};
  // A lost store often starts empty, and gets its backup later: see keep_configuration().
  if (f_.cluster && f_.cluster->term.has_grant() && !view.term.has_grant()) {
    m_.term_before_loss = f_.cluster->term;
    m_.status_before_loss = f_.cluster->status;
  }
  forget_removed_cluster(view);
  const bool restored = note_restored(view);
  keep_configuration(view, restored);
  hear_of_restore(view);
  if (view.leader && view.leader->holder != id_.node && m_.restored_at == TimePoint{})
    forget_leading();
  const bool held = f_.cluster && f_.cluster->leader && f_.cluster->leader->holder == id_.node;
  if (held && (!view.leader || restored)) may_reclaim();
  note_grant(view);
  if (view.leader) {
    f_.lock_problem.clear();
    // From now on this agent sees each change of the lock. But its own old key may be from a backup.
    if (view.leader->holder != id_.node || view.leader->version == f_.lock_granted)
      m_.was_cut_off = false;
    m_.unlocked_since = TimePoint{};
    // After a restore from a backup, the store's leader key may name an old leader. Then keep the
    // later leader that this node remembers.
    const bool other = view.leader->holder != id_.node;
    if (other && m_.restored_at == TimePoint{} && !names_no_leader(view)) {
      m_.last_leader = view.leader->holder;
      m_.last_leader_session = view.leader->session;
    }
    if (other) m_.lease_lost_at = m_.lease_lost_before = TimePoint{};
  } else if (m_.unlocked_since == TimePoint{}) {
    m_.unlocked_since = f_.now;
  }
  // Another node has the lock. So our release of the lock has taken effect, even if its answer was
  // lost.
  if (m_.handover && view.leader && view.leader->holder != id_.node && !f_.task) {
    m_.handover.reset();
    m_.released_at = f_.now;
  }
  // An imported key does not show that its member has noticed the end of a pause.
  for (auto& member : view.members) {
    const auto known = f_.known_members.find(member.name);
    if (member.imported() && known != f_.known_members.end() && known->second.pause)
      member.pause = true;
  }
  // Keep the known members until a node is granted the lock in a restored store: this store lacks
  // those that joined after the backup, and one that does not answer may still lead.
  if (view.leader && !restored && m_.restored_at == TimePoint{}) f_.known_members.clear();
  // A leader removes its name from `status` when it has noticed the end of a pause. Its member key may have expired since.
  // The copy that this node has read during the pause must then not block the election: see lost_in_pause().
  if (f_.cluster && has_left_pause(view, *f_.cluster)) {
    const auto resumed = f_.known_members.find(f_.cluster->status.paused);
    if (resumed != f_.known_members.end()) resumed->second.pause = false;
  }
  // This agent may have missed a promotion of its site. The former role of a member whose key has expired
  // must not override `term`: see standby_in_force().
  if (f_.cluster && view.term.number > f_.cluster->term.number && !view.term.follows_outside)
    for (auto& [name, member] : f_.known_members)
      if (member.role == "standby_leader") member.role = "replica";
  for (const auto& member : view.members) f_.known_members[member.name] = member;
  if (!view.failover.requested()) {
    m_.request_seen_at = TimePoint{};
  } else if (m_.request_seen_at == TimePoint{} || m_.request_version != view.failover.version) {
    m_.request_seen_at = f_.now;
  }
  m_.request_version = view.failover.version;
  const bool repeated = f_.cluster && f_.cluster->failover.leader == view.failover.leader &&
                        f_.cluster->failover.led_by == view.failover.led_by &&
                        f_.cluster->failover.candidate == view.failover.candidate;
  if (!repeated || m_.named_since == TimePoint{}) m_.named_since = f_.now;
  // Drop promises that no longer apply: they have expired, or another node has held the lock
  // since.
  std::erase_if(m_.promises, [&](const auto& given) {
    const auto& [leader, promise] = given;
    return f_.now >= promise.until ||
           (view.read_started >= promise.given && view.term.number > promise.term &&
            view.term.holder != leader);
  });
  // A leader that has lost the store tells the positions of its slots itself: see FailsafeHeard. They
  // are newer than those in `status`, until a leader writes this key again.
  if (f_.cluster && view.status_version == f_.cluster->status_version)
    view.status.slots = f_.cluster->status.slots;
  if (f_.cluster && replaces_position(view, *f_.cluster, m_)) m_.optime_heard = Lsn{};
  // The positions apply to one grant only. A rebuilt cluster can repeat that grant's number.
  const bool number_repeats = f_.cluster && view.term.number == f_.cluster->term.number &&
                              view.term.election != f_.cluster->term.election;
  if (view.term.number != m_.unrecorded.term || number_repeats || has_recorded(view, m_.unrecorded))
    m_.unrecorded = {};
  // A leader whose server hangs takes the lock again, but writes no `status`. So keep the lost position
  // until a leader writes another one, under any grant.
  if (f_.cluster && has_lost_position(view, *f_.cluster, restored)) {
    m_.optime_heard = std::max(m_.optime_heard, f_.cluster->status.optime);
    m_.optime_heard_in = 0;
  }
  // Forget the member lists that this node tried to write to `failsafe`. Each write could only
  // replace the old version of the key. The version has changed, so none of them can still take
  // effect.
  if (view.failsafe_version != m_.failsafe_offered_at) m_.failsafe_offered.clear();
  // An emptied store does not tell how long a lease or a promise from before can last.
  if (f_.cluster && !view.term.has_grant()) view.term.ttl = f_.cluster->term.ttl;
  note_outdated_term(view);
  if (f_.cluster) keep_given_up_timelines(view, *f_.cluster);
  if (view.term.has_grant())
    f_.led_itself = !view.term.follows_outside && !view.term.holder.empty();
  if (!f_.cluster || may_have_had_primary(view, *f_.cluster)) m_.unpromoted = false;
  note_lease(view);
  // Another node has led since our previous read, and is gone again. This agent did not see that
  // leader, because it was suspended or cut off from the store.
  const bool unseen = f_.cluster && view.term.number > f_.cluster->term.number;
  if (!view.leader && unseen && !view.term.holder.empty() && view.term.holder != id_.node)
    m_.last_leader = view.term.holder;
  // A new grant has our name. If another machine got it, only `term` tells where the last leader is.
  if (unseen && view.term.holder == id_.node && m_.restored_at == TimePoint{})
    m_.last_leader = NodeName();
  note_standby_order(view);
  // If the store has lost the configuration, or has one that can't be read, the last good one
  // stays in force.
  if (!view.config && f_.cluster) view.config = std::move(f_.cluster->config);
  // An agent that has just started uses its saved copy. For an emptied store, see local_config().
  if (!view.config && view.term.has_grant()) view.config = parse_dynamic_config(id_.last_config);
  // This node may have been down while synchronous mode was switched on.
  const bool not_from_store = f_.config_damaged || view.config_version == dcs::Version{};
  if (not_from_store && view.config && take_mode_from(view.sync, *view.config))
    m_.config_applied = dcs::Version{};
  if (!f_.cluster) f_.term_at_start = view.term.number;
  m_.newest_grant = std::max(m_.newest_grant, view.term.number);
  const auto paused = [this] {
    return f_.cluster && f_.cluster->config && f_.cluster->config->pause;
  };
  const bool was_paused = paused();
  f_.cluster = std::move(view);
  if (f_.node) compare_with_last_run(f_.node->remembered);
  if (was_paused && !paused()) forget_expired_lease();
  note_servers_of_pause(paused());
}

// Keeps the members' addresses for race_promoted_by_hand(). The key of a stopped agent expires.
void AddEvent::note_servers_of_pause(bool paused) {
  auto& servers = m_.servers_of_pause;
  // A leader may be about to lose its lock if its key shows the pause, a stopped server or a replica.
  const auto& view = *f_.cluster;
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  const bool leads = leader != nullptr && leader->state == "running" && leader->role != "replica";
  if (!paused && leads && !leader->pause) return servers.clear();
  if (paused)
    for (auto& [name, server] : servers) server = ServerOfPause{.conn_url = server.conn_url};
  for (const auto& member : view.members)
    if ((paused || member.pause) && !member.conn_url.empty())
      servers[member.name].conn_url = member.conn_url;
}

// Called at the end of a pause. A primary that was cut off from the store has continued without its
// lease. So if that lease has expired, or if it is so short that the agent would stop the server now,
// this is no reason to end the server. The other members do not take the lock before this primary has
// answered them: see race_paused(). From now on this agent knows no more about the lock than an agent
// that has just started.
void AddEvent::forget_expired_lease() {
  const bool primary = f_.node && f_.node->role == NodeView::Role::primary;
  const auto lease = length_of_lease(id_, f_) - f_.watchdog_margin;
  const auto least = lease_margin(id_, f_) + times::orderly_stop(lease);  // see lease_expiring()
  if (!primary || f_.now + least < safe_until(id_, f_, m_)) return;
  m_.started_at = f_.now;
  m_.was_primary = false;
  m_.reclaim_until = m_.failsafe_until = TimePoint{};
  const bool protects_lock = safe_until(id_, f_, m_) != TimePoint{};
  if (f_.now < f_.session_valid_until && !protects_lock) return;
  f_.session = SessionId{};  // until it is renewed
  f_.session_valid_until = TimePoint{};
}

void AddEvent::operator()(ReadFailed& event) {
  f_.in_flight.erase(InFlight::read_cluster);
  f_.read_failed_at = f_.now;
  f_.cluster_stale = true;  // the read must be repeated
  store_failed(event.error);
}

// Notes whether an operator wants this primary to follow an external server. This is only so if
// standby_cluster was set while this node leads. An older setting might have been refused or
// replaced, and by now the server that it names might follow this cluster.
void AddEvent::note_standby_order(const ClusterView& view) {
  if (!view.config || !f_.cluster || !f_.cluster->config) return;
  const auto& before = f_.cluster->config->standby_cluster;
  const auto& now = view.config->standby_cluster;
  if (before == now) return;
  m_.demotion_refused.clear();
  static_cast<OutsideFacts&>(f_) = OutsideFacts{};  // the last answer may be from another server
  const bool leads = f_.node && f_.node->accepts_writes() && holds_lock(id_, f_);
  m_.hand_over_outside_until = now && leads ? TimePoint::max() : TimePoint{};
}

// Whether the leader key names another node that runs Patroni. Patroni's member keys have no `home`.
// Those of libspilo's first release have none either. But its leaders write `term`, without a ttl.
bool AddEvent::led_by_patroni(const ClusterView& view) const {
  const auto* holder = view.leader ? view.member(view.leader->holder) : nullptr;
  if (holder == nullptr || holder->name == id_.node || !holder->home.empty()) return false;
  return holder->name != view.term.holder || view.term.ttl > Duration{};
}

// Whether the leader key has no session, and names a member that runs libspilo or no member at all.
// Such a key does not show that the named node has led: only a grant in `term` does.
bool AddEvent::names_no_leader(const ClusterView& view) const {
  return view.leader && view.leader->session.empty() && !view.term.holder.empty() &&
         view.leader->holder != view.term.holder && !led_by_patroni(view);
}

// Patroni's leaders do not write `term`, so it might describe an earlier leader than the last one.
// Then clear what it says about the leader. What it says about the cluster stays valid: the number,
// the system identifier and the timelines.
void AddEvent::note_outdated_term(ClusterView& view) {
  auto& term = view.term;
  // Some stores are read key by key, so `term` and the leader key can come from two different
  // grants. So if `term` is new, compare the two keys only at the next read.
  const bool new_grant = f_.cluster && term.number > f_.cluster->term.number;
  // A node that has changed from libspilo to Patroni during a pause still leads under the name in
  // `term`.
  const bool fits =
      view.leader && view.leader->holder == term.holder && !term.released && !led_by_patroni(view);
  if (view.leader && !new_grant && !names_no_leader(view))
    m_.outdated_term = fits ? dcs::Version{} : term.version;
  if (fits) m_.led_timeline = view.timeline();
  const bool led_since = term.has_grant() && term.version == m_.outdated_term;
  const bool promoted_since =
      term.timeline != TimelineId{} && !term.follows_outside &&
      view.timeline() > std::max({term.timeline, term.reserved, m_.led_timeline});
  if (!led_since && !promoted_since) return;
  term.holder = NodeName();
  term.followed = TimelineId{};
  term.conn_url.clear();
  term.lsn = term.end = Lsn{};
  term.released = false;
}

// Finds out whether the leader key shows a grant to this run of the agent: the grant that we know
// of, or one whose answer was lost.
void AddEvent::note_grant(const ClusterView& view) {
  const auto& term = view.term;
  const bool ours = view.leader && view.leader->holder == id_.node;
  // `term` shows the grant even if its leader key has expired since. Another machine with our name
  // has another address.
  const bool granted = f_.lock_asked != 0 && term.number == f_.lock_asked &&
                       term.holder == id_.node && term.conn_url == conn_url(id_, f_);
  if (granted) m_.last_term = term;
  if (granted && ours && view.leader->session == f_.session) {
    if (f_.cluster && !f_.cluster->leader) forget_leading();
    take_over_positions(m_.restored_at != TimePoint{});
    f_.lock_granted = view.leader->version;
    m_.last_leader = NodeName();
    m_.reclaim_until = TimePoint{};
    m_.promises.clear();
  } else if (!ours || view.leader->version != f_.lock_granted) {
    f_.lock_granted = dcs::Version{};
  }
  if (term.number >= f_.lock_asked) f_.lock_asked = 0;
}

// Estimates how long the previous leader can still rely on its lease. A leader key that was not
// released ends with its session, and so with the lease. But if an operator deletes the key or ends
// the session, the leader might not notice that before its lease expires.
void AddEvent::note_lease(const ClusterView& view) {
  const auto* before = f_.cluster && f_.cluster->leader ? &*f_.cluster->leader : nullptr;
  if (view.leader) {
    const auto& holder = view.leader->holder;
    const auto* told = view.member(holder);
    const auto* earlier = before != nullptr ? f_.cluster->member(holder) : nullptr;
    if (before == nullptr || before->holder != holder) m_.lease_told = TimePoint{};
    // Use the rest of the lease that the leader reports only if the report is new: the age of an
    // old one is unknown.
    if (told != nullptr && earlier != nullptr && *told != *earlier && told->lease_left > Duration{})
      m_.lease_told = f_.now + told->lease_left;
    if (told != nullptr) m_.leader_keyless_since = TimePoint{};
    if (told == nullptr && earlier != nullptr) m_.leader_keyless_since = f_.now;
    // A restore, or a person's key without a session, may have replaced the leader's key. The leader can
    // still renew its lease, so race_deleted() must check its member key once this key is gone.
    const bool overwritten = (view.leader->session.empty() || m_.restored_at != TimePoint{}) &&
                             last_leader(view, m_) != id_.node;
    m_.lease_may_last = overwritten ? f_.now : TimePoint{};
    return;
  }
  // This node has never read the leader key of the last grant, for example because its agent has just
  // started. If the leader's member key still calls it a primary, its session lives.
  const auto& term = view.term;
  const auto* unseen =
      f_.cluster && term.number <= f_.cluster->term.number ? nullptr : view.member(term.holder);
  if (unseen != nullptr && unseen->name != id_.node && !term.released &&
      (unseen->role == "primary" || unseen->role == "promoted")) {
    const auto ttl = view.config ? view.config->timing.ttl : timing(id_, f_).ttl;
    m_.lease_may_last = f_.now + std::max(ttl, term.ttl);
    return;
  }
  constexpr Duration slack = std::chrono::milliseconds(500);
  const bool early = f_.now + slack < m_.lease_told;
  if (before == nullptr) {
    // There was no leader key at the previous read, either. If the last leader's member key is gone
    // now, its session may have expired. But an expired session removes both keys at once. If the
    // member key vanishes much later, a person may have deleted it, too.
    const auto& last = last_leader(view, m_);
    const bool together = f_.now < m_.unlocked_since + slack;
    if (view.member(last) == nullptr && !early && together) m_.lease_may_last = TimePoint{};
    return;
  }
  const auto* owner = view.member(before->holder);
  const bool session_lives =
      owner != nullptr && !before->session.empty() && owner->session == before->session;
  const auto keyless = std::exchange(m_.leader_keyless_since, TimePoint{});
  const bool apart = keyless != TimePoint{} && f_.now >= keyless + slack;
  const bool expired = !session_lives && !early && !apart;
  if (before->holder == id_.node || view.term.released_by(before->holder) || expired) return;
  m_.lease_may_last =
      f_.now + std::max({timing(id_, f_).ttl, view.term.ttl, m_.lease_told - f_.now});
}

}  // namespace spilo::ha
