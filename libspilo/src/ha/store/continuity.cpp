// Recognises a store that was restored from a backup, or emptied.
#include "store/parts.hpp"

namespace spilo::ha::store {
namespace {

// True if `losses` has an entry that is not in `known`. Then the store has lost all keys since, and
// a node has led again. The numbers of the grants may have begun again with 1.
bool led_after_loss(const ClusterView& view, const std::vector<LogPosition>& known) {
  return std::ranges::any_of(
      view.losses, [&](const LogPosition& loss) { return !std::ranges::contains(known, loss); });
}

bool has_older_keys(const ClusterView& view, const ClusterMemory& kept) {
  return went_back(view.sync.version, kept.sync) || went_back(view.status_version, kept.status) ||
         went_back(view.config_version, kept.config);
}

// Whether the leader was elected in a store that had forgotten what this node has read. The keys'
// own versions do not show this once they are written again, because Consul's index never goes
// back.
bool elected_after_restore(const Term::Election& election, const ClusterMemory& kept) {
  if (election.number > kept.newest_grant)
    return went_back(election.sync, kept.sync) || went_back(election.status, kept.status);
  return !election.session.empty() && !kept.elected.empty() && election.session != kept.elected;
}

// True if the store has a backup from the time of Patroni, whose leaders do not write `term`. This
// node has read a grant since, and newer versions of the other keys. An emptied store has no
// `status`.
bool is_from_patroni(const ClusterView& view, const ClusterMemory& kept) {
  const bool imported = view.leader && view.leader->session.empty();
  return !view.term.has_grant() && kept.newest_grant != 0 && view.status.optime != Lsn{} &&
         (imported || has_older_keys(view, kept));
}

// The only place that declares a restore. `ttl`: the longest ttl from before the restore.
void declare_restore(Writable<Memory> memory,
                     TimePoint now,
                     const ClusterView& view,
                     Duration ttl) {
  owned(memory).restored_at = now;
  owned(memory).restored_leader = view.leader ? view.leader->version : dcs::Version{};
  owned(memory).ttl_before_restore = ttl;
}

// No agent writes a leader key without a session. It was imported, or a person has written it.
bool has_imported_lock(const ClusterView& view) {
  return view.leader && view.leader->session.empty();
}

// Whether the holder of a leader key from the backup really leads. The age of that key proves
// nothing: it may have a longer ttl, and each restart or election of the store extends it. So its
// holder must also write its member key. A Patroni leader without clients writes nothing, and
// requests no new grant, so only its key's age is checked.
bool leads_since_restore(const Update& u, const ClusterView& view) {
  const auto* holder = view.member(view.leader->holder);
  const auto* earlier =
      holder != nullptr && u.f.cluster ? u.f.cluster->member(holder->name) : nullptr;
  // A holder that can't read has not noticed the restore, so it has not corrected `sync`.
  if (earlier == nullptr || holder->read_failed || has_imported_lock(view)) return false;
  // A standby leader counts only if this node knows of no promotion of this site.
  const bool follows = holder->role == "standby_leader" && u.f.cluster->term.follows_outside;
  const bool lives = holder->home.empty() || *holder != *earlier;
  return lives && (holder->role == "primary" || follows) &&
         view.read_started >= u.mem.restored_at + 3 * timing(u.id, u.f).ttl;
}

// Whether the store shows an older state than at the previous read.
bool shows_older_state(const Update& u, const ClusterView& view) {
  const auto& before = *u.f.cluster;
  // Each new grant has a higher number than all earlier ones, even in an emptied store. So another
  // grant than before, whose number is not new, comes from a backup.
  const auto number = view.term.number;
  if (number != 0 && number != before.term.number && number <= u.mem.newest_grant) return true;
  if (before.status_version == dcs::Version{} && is_from_patroni(view, u.mem.remembered))
    return true;
  if (has_imported_lock(view) && (!before.leader || before.leader->version != view.leader->version))
    return true;
  return went_back(view.sync.version, before.sync.version) ||
         went_back(view.status_version, before.status_version) ||
         went_back(view.config_version, before.config_version);
}

// Returns the saved configuration, with the store's order to follow an external server. An operator
// gives that order before the agents of a lost site start, so it need not be from the backup.
std::optional<DynamicConfig> config_of_last_run(const Update& u, const ClusterView& view) {
  auto saved = u.id.last_config;
  if (saved.is_object() && view.config && view.config->standby_cluster && u.f.led_itself)
    saved.set("standby_cluster", *view.config->document.find("standby_cluster"));
  return parse_dynamic_config(saved);
}

}  // namespace

void forget_removed_cluster(Update& u, const ClusterView& view) {
  const bool claimed = view.initialize && view.initialize->empty();
  if (claimed && !view.term.has_grant()) owned(u.memory).creator_session = view.initialize_session;
  const bool created =
      !u.mem.creator_session.empty() && view.term.election.session == u.mem.creator_session.str();
  if (view.term.has_grant()) owned(u.memory).creator_session = SessionId{};
  // This node may have missed the claim, but initdb gives a new cluster another system identifier.
  const bool was_emptied = !u.f.cluster || !u.f.cluster->term.has_grant();
  const auto before = (was_emptied ? u.mem.term_before_loss : u.f.cluster->term).system_id;
  const bool other_id =
      is_valid(before) && is_valid(view.term.system_id) && view.term.system_id != before;
  const bool no_data = u.f.node && u.f.node->data_dir == NodeView::DataDir::empty &&
                       u.mem.remembered.newest_grant == 0;
  if (!no_data || !(created || other_id)) return;
  owned(u.memory).newest_grant = 0;
  owned(u.memory).term_before_loss = {};
  owned(u.memory).status_before_loss = {};
}

bool needs_leader_to_compare(const Situation& s) {
  const auto& origin = s.mem.remembered.origin;
  const bool from_before_loss =
      !s.cluster->losses.empty() && !origin.empty() && origin != s.cluster->term.origin;
  return from_before_loss || may_differ_after_restore(s);
}

bool may_differ_after_restore(const Situation& s) {
  // A leader that has led throughout the restore has only one history.
  const auto& elected = s.mem.remembered.elected;
  const bool same_leader = !elected.empty() && elected == s.cluster->term.election.session;
  return s.mem.store_went_back && s.standby == nullptr && !same_leader;
}

bool must_hear_all(const Situation& s) {
  return store_is_blank(s) || (s.restored && s.standby == nullptr);
}

bool store_is_blank(const Situation& s) {
  if (s.cluster == nullptr || s.cluster->term.has_grant()) return false;
  // Patroni's leaders do not write `term`. So the store also counts as used if it has all three: a
  // configuration, a system identifier and a position in `status`. A configuration alone might come
  // from an operator, and `initialize` from a node that never led.
  const bool named = s.cluster_is_recorded();
  return s.cluster->config_version == dcs::Version{} || !named || s.cluster->status.optime == Lsn{};
}

bool ends_restore(Update& u, const ClusterView& view) {
  if (!u.restored() || !view.leader || view.leader->version == dcs::Version{}) return false;
  if (view.leader->version == u.mem.restored_leader && !leads_since_restore(u, view)) return false;
  owned(u.memory).restored_at = TimePoint{};
  return true;
}

bool note_restored(Update& u, const ClusterView& view) {
  if (!shows_older_state(u, view)) return false;
  const auto& before = *u.f.cluster;
  const auto& notes = u.mem.remembered;
  const auto ttl = timing(u.id, u.f).ttl;
  const auto number = view.term.number;
  owned(u.memory).store_went_back = true;
  // A node was granted the lock since the restore. So the store names the right leader again.
  const bool lost = led_after_loss(view, before.losses) && led_after_loss(view, notes.losses);
  if (lost) owned(u.memory).newest_grant = number;
  if (lost || number > u.mem.newest_grant) return true;
  const auto earlier = u.restored() ? u.mem.ttl_before_restore : Duration{};
  declare_restore(u.memory, u.now, view, std::max({ttl, before.term.ttl, earlier}));
  return true;
}

void hear_of_restore(Update& u, const ClusterView& view) {
  if (view.sync.restored && !view.leader && !u.restored())
    declare_restore(u.memory, u.now, view, {});
}

void note_shared_history(Writable<Memory> memory) {
  owned(memory).store_went_back = false;
}

void compare_with_last_run(Update& u) {
  const bool compared = u.mem.remembered.newest_grant != 0;  // in the first decision of this run
  if (compared || !u.f.cluster || !u.f.node || u.id.plant.no_notes_check) return;
  const auto& kept = u.f.node->remembered;
  if (kept.newest_grant == 0) return;
  // The agent has no saved configuration yet if the volume was mounted after its start.
  if (u.id.last_config.is_null() && !u.id.plant.no_mount_check)
    if (const auto saved = json::parse(u.f.node->saved_config))
      u.identity.last_config = u.identity.bootstrap_dcs = *saved;
  auto& view = *owned(u.facts).cluster;
  // An emptied store does not tell whether the cluster had a primary of its own. With
  // `standby_cluster` it would then follow the external server, and lose its own commits.
  if (!view.term.has_grant()) owned(u.facts).led_itself = kept.led_itself;
  if (led_after_loss(view, kept.losses)) return;
  const auto number = view.term.number;
  const bool went_back_since = has_older_keys(view, kept);
  // Keys that were exported and imported have new versions, but no session any more.
  const bool older = number < kept.newest_grant ||
                     (number == kept.newest_grant && (went_back_since || has_imported_lock(view)));
  owned(u.memory).newest_grant = std::max(u.mem.newest_grant, kept.newest_grant);
  if (!view.term.has_grant() && !is_from_patroni(view, kept)) return;
  const auto last = config_of_last_run(u, view);
  const bool was_standby = last && last->standby_cluster;
  const bool stays_standby = view.config && view.config->standby_cluster && (was_standby || !last);
  // The notes have the role of this site, which may have changed since the backup.
  const bool forgot_demotion = older && !kept.led_itself && u.f.led_itself;
  const bool forgot_promotion = older && kept.led_itself && view.term.follows_outside;
  if (older) {
    owned(u.facts).led_itself = kept.led_itself;
    view.term.follows_outside = !kept.led_itself && (view.term.follows_outside || was_standby);
  }
  if (older || went_back(view.config_version, kept.config)) refuse_old_config(u, view, last);
  // The data of a standby cluster come from the external server, whatever the store has forgotten.
  if (stays_standby && !forgot_demotion && !kept.led_itself) return;
  owned(u.memory).store_went_back =
      older || went_back_since || elected_after_restore(view.term.election, kept);
  if (!older) return;  // a node was granted the lock since the restore
  // The standby leader's position is in another site's WAL, so it does not show this node's lag.
  if (forgot_promotion) view.status.optime = std::min(view.status.optime, u.f.node->last_lsn());
  declare_restore(u.memory, u.now, view, last ? last->timing.ttl : Duration{});
}

}  // namespace spilo::ha::store
