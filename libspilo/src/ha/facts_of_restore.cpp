// Recognises a store that was restored from a backup, and keeps the facts that the backup lacks.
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

// Whether this election came directly after the grant in `before`, and found the same `sync` and no
// older `status`. It was then an ordinary failover, even if the store was restored afterwards.
bool succeeds(const Term::Election& election, const ClusterView& before) {
  return election.number == before.term.number + 1 && election.sync == before.sync.version &&
         election.status != dcs::Version{} && election.status.era == before.status_version.era &&
         !went_back(election.status, before.status_version);
}

// True if the store has a backup from the time of Patroni, whose leaders do not write `term`. This node
// has read a grant since, and newer versions of the other keys. An emptied store has no `status`.
bool is_from_patroni(const ClusterView& view, const ClusterMemory& kept) {
  const bool imported = view.leader && view.leader->session.empty();
  return !view.term.has_grant() && kept.newest_grant != 0 && view.status.optime != Lsn{} &&
         (imported || has_older_keys(view, kept));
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

// Whether a member has just removed `standby_cluster` because the store had forgotten a promotion of this
// site. The site may then have a primary already, so the standby leader needs an election.
bool promotion_was_repeated(const ClusterView& view, const ClusterView& before) {
  return before.config && before.config->standby_cluster && view.config &&
         !view.config->standby_cluster && view.term.follows_outside &&
         std::ranges::any_of(view.members, &Member::repeats_promotion);
}

}  // namespace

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
  // A leader that was cut off is rewound as after any failover if its successor has taken the lock back.
  const bool replaced = own_primary && f_.cluster->term.holder == id_.node &&
                        number > m_.newest_grant && succeeds(view.term.election, *f_.cluster);
  if (!replaced) m_.store_went_back = true;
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
  // If the store now has the `sync` that a member has reported, that member was only quicker.
  if (view.sync.version != dcs::Version{} && !went_back(view.sync.version, m_.newer_sync))
    m_.newer_sync = dcs::Version{};
  const bool told = (view.sync.restored && !view.leader) ||
                    (f_.cluster && promotion_was_repeated(view, *f_.cluster));
  if (!told || m_.restored_at != TimePoint{}) return;
  m_.ttl_before_restore = Duration{};
  m_.restored_at = f_.now;
  m_.restored_leader = view.leader ? view.leader->version : dcs::Version{};
  m_.restored_config = dcs::Version{};
}

// A restored store shows an older configuration, perhaps from before this cluster became the standby
// of another site. With that configuration it would have a primary again, beside the other site's.
// So the last configuration that this node has read stays in force, and is written into the store
// again.
void AddEvent::keep_configuration(ClusterView& view, bool restored_now) const {
  if (m_.restored_at == TimePoint{}) m_.repeats_promotion = false;
  if (m_.restored_at == TimePoint{} || !f_.cluster) return;
  const auto& before = *f_.cluster;
  const bool emptied = !before.term.has_grant() && m_.term_before_loss.has_grant();
  const auto& term = emptied ? m_.term_before_loss : before.term;
  const auto& status = emptied ? m_.status_before_loss : before.status;
  // An agent that started while the lock was free knows the last leader only from `term`.
  if (restored_now && m_.last_leader.empty() && term.holder != view.term.holder &&
      term.holder != id_.node && !term.released)
    m_.last_leader = term.holder;
  // This site was promoted since the backup. So the standby leader's position is in another site's WAL.
  if (view.term.follows_outside && !term.follows_outside && term.has_grant() && f_.node &&
      f_.node->timeline > view.term.timeline)
    view.status.optime = status.optime;
  view.term.follows_outside = term.follows_outside;
  view.term.own_history = term.own_history;
  view.term.followed = term.followed;
  view.term.followed_began = term.followed_began;
  // This agent has started on the empty store. So only its data directory has the state from before
  // the loss. An operator may have written a configuration into the empty store.
  const bool only_empty = !before.term.has_grant() && !emptied;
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
  // A member that joined after the backup may be absent now, and still needs its slot.
  for (const auto& name : status.retain_slots) {
    if (std::ranges::count(view.status.retain_slots, name) > 0) continue;
    view.status.retain_slots.push_back(name);
    if (status.slots.contains(name)) view.status.slots[name] = status.slots.at(name);
  }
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
  if (view.config && view.config->standby_cluster && !config->standby_cluster)
    m_.repeats_promotion = true;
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
  if (!view.term.has_grant()) f_.led_itself = kept.led_itself;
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
  if (!view.term.has_grant() && !is_from_patroni(view, kept)) return;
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
  // The first read has shown the backup's leader, not the last one.
  if (number < kept.newest_grant) m_.last_leader_session = SessionId{};
  // The standby leader's position is in another site's WAL, so it does not show this node's lag.
  if (forgot_promotion) view.status.optime = std::min(view.status.optime, f_.node->last_lsn());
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

// The grants of a new cluster begin with 1. A node without data must not take them for a restore, so it
// forgets the old grants. An empty store or a claim does not show a new cluster: the creation can fail, and
// the store may still get its backup.
void AddEvent::forget_removed_cluster(const ClusterView& view) {
  const bool claimed = view.initialize && view.initialize->empty();
  if (claimed && !view.term.has_grant()) m_.creator_session = view.initialize_session;
  const bool created =
      !m_.creator_session.empty() && view.term.election.session == m_.creator_session.str();
  if (view.term.has_grant()) m_.creator_session = SessionId{};
  // This node may have missed the claim, but initdb gives a new cluster another system identifier.
  const bool was_emptied = !f_.cluster || !f_.cluster->term.has_grant();
  const auto before = (was_emptied ? m_.term_before_loss : f_.cluster->term).system_id;
  const bool other_id =
      is_valid(before) && is_valid(view.term.system_id) && view.term.system_id != before;
  const bool no_data =
      f_.node && f_.node->data_dir == NodeView::DataDir::empty && m_.remembered.newest_grant == 0;
  if (!no_data || !(created || other_id)) return;
  m_.newest_grant = 0;
  m_.term_before_loss = {};
  m_.status_before_loss = {};
}

}  // namespace spilo::ha
