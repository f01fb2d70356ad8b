// Events that tell about the session with the store, and about the keys that were read.
#include <algorithm>
#include <utility>

#include "add_event.hpp"

namespace spilo::ha {
namespace {

// True if `losses` has an entry that is not in `known`. Then the store has lost all keys since, and a
// node has led again. The numbers of the grants may have begun again with 1.
bool led_after_loss(const ClusterView& view, const std::vector<LogPosition>& known) {
  return std::ranges::any_of(
      view.losses, [&](const LogPosition& loss) { return std::ranges::count(known, loss) == 0; });
}

// Whether a key has an older version than before. Returns false for a missing key.
bool went_back(const dcs::Version& now, const dcs::Version& before) noexcept {
  if (now == dcs::Version{} || before == dcs::Version{}) return false;
  return now.era < before.era || (now.era == before.era && now.count < before.count);
}

bool has_older_keys(const ClusterView& view, const ClusterMemory& kept) {
  return went_back(view.sync.version, kept.sync) || went_back(view.status_version, kept.status) ||
         went_back(view.config_version, kept.config);
}

// Whether the leader was elected in a store that had forgotten what this node has read. The keys' own
// versions do not show this once they are written again, because Consul's index never goes back.
bool elected_after_restore(const Term::Election& election, const ClusterMemory& kept) {
  if (election.number > kept.newest_grant)
    return went_back(election.sync, kept.sync) || went_back(election.status, kept.status);
  return !election.session.empty() && !kept.elected.empty() && election.session != kept.elected;
}

// True if the store has a backup from the time of Patroni, whose leaders do not write `term`. This node
// has read a grant since, and newer versions of the other keys. An emptied store has no `status`.
bool is_from_patroni(const ClusterView& view, const ClusterMemory& kept) {
  const bool imported = view.leader && view.leader->session.empty();
  return view.term.version == dcs::Version{} && kept.newest_grant != 0 &&
         view.status.optime != Lsn{} && (imported || has_older_keys(view, kept));
}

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

// Returns this node's saved configuration, with the store's settings for synchronous replication where
// those are stricter. This node may have been down while they were changed.
std::optional<DynamicConfig> with_mode_of(const ClusterView& view, json::Value saved) {
  auto config = parse_dynamic_config(saved);
  if (!config || !view.config || !view.config->synchronous_mode) return config;
  const auto take = [&](const char* key) {
    if (const auto* value = view.config->document.find(key)) saved.set(key, *value);
  };
  if (!config->synchronous_mode) take("synchronous_mode");
  if (view.config->synchronous_mode_strict) take("synchronous_mode_strict");
  if (view.config->synchronous_node_count > config->synchronous_node_count)
    take("synchronous_node_count");
  return parse_dynamic_config(saved);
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
  // The agent has opened another session, because the ttl has changed. The lock is still bound to
  // the old session. Until the lease of the old session ends, the primary may bind the lock to the
  // new one.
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
  if (f_.cluster && f_.cluster->term.version != dcs::Version{} &&
      view.term.version == dcs::Version{}) {
    m_.term_before_loss = f_.cluster->term;
    m_.status_before_loss = f_.cluster->status;
  }
  const bool restored = note_restored(view);
  keep_configuration(view, restored);
  hear_of_restore(view);
  // The member that had read a newer `sync` was only quicker.
  if (view.sync.version != dcs::Version{} && !went_back(view.sync.version, m_.newer_sync))
    m_.newer_sync = dcs::Version{};
  if (view.leader && view.leader->holder != id_.node && m_.restored_at == TimePoint{})
    forget_leading();
  const bool held = f_.cluster && f_.cluster->leader && f_.cluster->leader->holder == id_.node;
  if (held && (!view.leader || restored)) may_reclaim();
  note_grant(view);
  if (view.leader) {
    f_.lock_problem.clear();
    m_.was_cut_off = false;  // from now on this agent sees each change of the lock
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
  if (f_.cluster && view.term.version == dcs::Version{}) view.term.ttl = f_.cluster->term.ttl;
  note_outdated_term(view);
  if (view.term.version != dcs::Version{})
    f_.led_itself = !view.term.follows_outside && !view.term.holder.empty();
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
  if (!view.config && view.term.version != dcs::Version{})
    view.config = parse_dynamic_config(id_.last_config);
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
}

// Called at the end of a pause. A primary that was cut off from the store has continued without its
// lease. So if that lease has expired, or if it is so short that the agent would stop the server now,
// this is no reason to end the server. The other members do not take the lock before this primary has
// answered them: see race_paused(). From now on this agent knows no more about the lock than an agent
// that has just started.
void AddEvent::forget_expired_lease() {
  const bool primary = f_.node && f_.node->role == NodeView::Role::primary;
  const auto ttl = timing(id_, f_).ttl - f_.watchdog_margin;
  const auto least = lease_margin(id_, f_) + times::orderly_stop(ttl);  // see lease_expiring()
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
  const bool led_since = term.version != dcs::Version{} && term.version == m_.outdated_term;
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

// Returns true if the store was restored from a backup, because it now shows an older state than
// before. It has then forgotten grants of the lock and what was written under them, and also
// everything that this node has written since the backup.
bool AddEvent::note_restored(const ClusterView& view) {
  const auto leader = view.leader ? view.leader->version : dcs::Version{};
  // The age of a leader key from the backup proves nothing: it may have a longer ttl, and each restart
  // or election of the store extends it. So its holder must also write its member key. A Patroni
  // leader without clients writes nothing, and requests no new grant. So only its key's age is checked.
  const auto* holder = view.leader ? view.member(view.leader->holder) : nullptr;
  const auto* earlier =
      holder != nullptr && f_.cluster ? f_.cluster->member(holder->name) : nullptr;
  // A holder that can't read has not noticed the restore, so it has not corrected `sync`.
  const bool lives =
      earlier != nullptr && !holder->read_failed && (holder->home.empty() || *holder != *earlier);
  // A standby leader counts only if this node knows of no promotion of this site.
  const bool follows =
      lives && holder->role == "standby_leader" && f_.cluster->term.follows_outside;
  const bool leads = lives && (holder->role == "primary" || follows) &&
                     !view.leader->session.empty() &&
                     view.read_started >= m_.restored_at + 3 * timing(id_, f_).ttl;
  if (leader != dcs::Version{} && (leader != m_.restored_leader || leads)) {
    // PostgreSQL may have been configured with the values from before the restore.
    if (m_.restored_at != TimePoint{}) m_.config_applied = dcs::Version{};
    m_.restored_at = TimePoint{};
  }
  if (!f_.cluster) return false;
  // This agent was cut off or suspended, and has missed an election. The versions of the keys may no
  // longer show a restore, so compare as after a start: see compare_with_last_run().
  const bool missed = view.term.election != f_.cluster->term.election &&
                      view.read_started >= f_.cluster->read_started + timing(id_, f_).ttl;
  const bool own_primary = view.config && !view.config->standby_cluster;
  if (missed && own_primary && m_.remembered.newest_grant != 0 &&
      !led_after_loss(view, m_.remembered.losses) &&
      elected_after_restore(view.term.election, m_.remembered))
    m_.store_went_back = true;
  // Each new grant has a higher number than all earlier ones, even in an emptied store. So if the
  // store shows another grant than before, and its number is not new, the grant comes from a backup.
  const auto number = view.term.number;
  const bool was_empty = f_.cluster->status_version == dcs::Version{};
  const bool old_grant =
      (number != 0 && number != f_.cluster->term.number && number <= m_.newest_grant) ||
      (was_empty && is_from_patroni(view, m_.remembered));
  // No agent writes a leader key without a session. It was imported, or a person has written it.
  const bool imported = view.leader && view.leader->session.empty() &&
                        (!f_.cluster->leader || f_.cluster->leader->version != leader);
  if (!old_grant && !imported && !went_back(view.sync.version, f_.cluster->sync.version) &&
      !went_back(view.status_version, f_.cluster->status_version) &&
      !went_back(view.config_version, f_.cluster->config_version))
    return false;
  m_.store_went_back = true;
  m_.published_session = SessionId{};
  m_.status_written = ClusterStatus{};
  m_.failsafe_offered.clear();
  // A node was granted the lock since the restore. So the store names the right leader again, and an
  // operator may have changed the configuration.
  const bool lost =
      led_after_loss(view, f_.cluster->losses) && led_after_loss(view, m_.remembered.losses);
  if (lost) m_.newest_grant = number;
  if (lost || number > m_.newest_grant) return true;
  const auto ttl = std::max(timing(id_, f_).ttl, f_.cluster->term.ttl);
  const bool again = m_.restored_at != TimePoint{};
  m_.ttl_before_restore = again ? std::max(ttl, m_.ttl_before_restore) : ttl;
  m_.restored_at = f_.now;
  m_.restored_leader = leader;
  m_.restored_config = view.config_version;
  return true;
}

// Another member has found that the store was restored: see tell_restored(). This node has seen
// nothing newer than the backup. So it has no configuration to write back.
void AddEvent::hear_of_restore(const ClusterView& view) {
  if (!view.sync.restored || view.leader || m_.restored_at != TimePoint{}) return;
  m_.ttl_before_restore = Duration{};
  m_.restored_at = f_.now;
  m_.restored_leader = m_.restored_config = dcs::Version{};
}

// A restored store shows an older configuration, perhaps from before this cluster became the standby
// of another site. With that configuration it would have a primary again, beside the other site's.
// So the last configuration that this node has read stays in force, and is written into the store
// again.
void AddEvent::keep_configuration(ClusterView& view, bool restored_now) const {
  if (m_.restored_at == TimePoint{} || !f_.cluster) return;
  const auto& before = *f_.cluster;
  const bool emptied = before.term.version == dcs::Version{} && m_.term_before_loss.number != 0;
  const auto& term = emptied ? m_.term_before_loss : before.term;
  const auto& status = emptied ? m_.status_before_loss : before.status;
  view.term.follows_outside = term.follows_outside;
  view.term.own_history = term.own_history;
  view.term.followed = term.followed;
  view.term.followed_began = term.followed_began;
  // This agent has started on the empty store. So only its data directory has the state from before
  // the loss. An operator may have written a configuration into the empty store.
  const bool only_empty = before.term.version == dcs::Version{} && !emptied;
  const auto config =
      only_empty && !before.config ? parse_dynamic_config(id_.last_config) : before.config;
  if (only_empty) {
    view.term.follows_outside = config && config->standby_cluster && !f_.led_itself;
    view.term.own_history = m_.remembered.own_history;
  }
  // The release of an older grant does not show that the last leader has stopped its server.
  if (view.term.number < m_.newest_grant) view.term.released = false;
  // The backup lacks what the last leader has written since: that no lease ends its server, and
  // how far its log reached.
  if (!status.paused.empty()) view.status.paused = status.paused;
  view.status.optime = std::max(view.status.optime, status.optime);
  // An operator may have changed the configuration since the restore.
  const bool changed = !restored_now && view.config_version != before.config_version;
  // The change may also be from a member that missed the start of synchronous mode or the demotion of this site,
  // and has written its own configuration back. So keep the stricter settings, and write them again.
  if (changed && view.config && m_.restored_config != dcs::Version{}) {
    auto document = view.config->document;
    // A Patroni leader requests no new grant, so `standby_cluster` could never be removed.
    const bool follows = config && view.term.follows_outside && !led_by_patroni(view);
    const auto* order = follows ? config->document.find("standby_cluster") : nullptr;
    if (order != nullptr && !view.config->standby_cluster) document.set("standby_cluster", *order);
    auto stricter = with_mode_of(before, std::move(document));
    if (stricter && stricter->document != view.config->document) {
      view.config = std::move(stricter);
      m_.restored_config = view.config_version;
    }
  }
  if (changed || !config || id_.plant.no_config_check) return;
  // Another member has reported the restore in `sync`. This node may have missed that synchronous mode
  // was switched on.
  const bool may_be_old = !before.config || (restored_now && view.sync.restored);
  view.config = may_be_old ? with_mode_of(view, config->document) : config;
  view.unusable_config = json::Value();
}

// Finds out whether the store was restored from a backup while no agent ran here. An earlier run of
// this agent has stored in the data directory which grant and which versions of `sync` and `status` it
// read last. If the store now has an older grant or version, it was restored. A store that has lost everything
// can also begin again with low numbers. But then `losses` has an entry that is new to this node.
void AddEvent::compare_with_last_run(const ClusterMemory& kept) {
  const bool compared = m_.remembered.newest_grant != 0;  // in the first decision of this run
  if (compared || !f_.cluster || kept.newest_grant == 0 || id_.plant.no_notes_check) return;
  auto& view = *f_.cluster;
  // An emptied store does not tell whether the cluster had a primary of its own. With
  // `standby_cluster` it would then follow the external server, and lose commits that only its own
  // nodes have.
  if (view.term.version == dcs::Version{}) f_.led_itself = kept.led_itself;
  const auto number = view.term.number;
  const bool went_back_since = has_older_keys(view, kept);
  // Keys that were exported and imported have new versions, but no session any more.
  const bool imported = view.leader && view.leader->session.empty();
  const bool older =
      number < kept.newest_grant || (number == kept.newest_grant && (went_back_since || imported));
  const auto last = parse_dynamic_config(id_.last_config);
  const bool was_standby = last && last->standby_cluster;
  const bool standby = view.config && view.config->standby_cluster && (was_standby || !last);
  if (led_after_loss(view, kept.losses)) return;
  m_.newest_grant = std::max(m_.newest_grant, kept.newest_grant);
  // Another member may have written `standby_cluster` back already. Then `term` is still from before the demotion.
  const bool forgot_demotion = standby && was_standby && older && f_.led_itself && !kept.led_itself;
  if (standby && !forgot_demotion) return;
  if (view.term.version == dcs::Version{} && !is_from_patroni(view, kept)) return;
  if (forgot_demotion) {
    view.term.follows_outside = true;
    f_.led_itself = false;
  }
  // A standby leader takes the lock at once, so the store soon has our numbers again. But a demotion
  // would have recorded the timeline on which this site had a primary of its own.
  const bool forgot_promotion = kept.led_itself && view.term.follows_outside && f_.node &&
                                f_.node->timeline > view.term.timeline;
  m_.store_went_back = older || went_back_since || forgot_promotion ||
                       elected_after_restore(view.term.election, kept);
  if (!older) return;  // a node was granted the lock since the restore
  // Replace the older configuration in the restored store, as in keep_configuration(). But keep the
  // store's configuration if it has standby_cluster: an operator may have set that since the
  // restore.
  // If this site was promoted since the backup, the setting may also come from the backup. So it is
  // only an order, and the external server is asked: see yield_to_outside().
  const bool promoted_since = kept.led_itself && view.term.follows_outside;
  const auto* order = view.config && view.config->standby_cluster
                          ? view.config->document.find("standby_cluster")
                          : nullptr;
  if (last && (promoted_since || !(view.config && view.config->standby_cluster))) {
    if (promoted_since) f_.led_itself = true;
    auto document = last->document;
    if (order != nullptr) document.set("standby_cluster", *order);
    view.config = with_mode_of(view, std::move(document));
    view.term.follows_outside = was_standby && f_.node && f_.node->role == NodeView::Role::replica;
  }
  m_.ttl_before_restore = last ? last->timing.ttl : Duration{};
  m_.restored_at = f_.now;
  m_.restored_leader = view.leader ? view.leader->version : dcs::Version{};
  // A Patroni leader requests no new grant after a restore. So it may have led for long since, and
  // operators may have changed the configuration. Do not write the old one back.
  m_.restored_config = led_by_patroni(view) ? dcs::Version{} : view.config_version;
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
