// Turns a read of the store into the view that this node believes, in three steps.
#include "store/parts.hpp"

namespace spilo::ha::store {
namespace {

// Whether a person has written another name into the leader key. The holder of the last grant is
// then still the leader. Its own agent deletes the key: see lock_renamed().
bool is_renamed(const ClusterView& view) {
  const auto& term = view.term;
  if (!view.leader || view.leader->session.empty() || term.holder.empty()) return false;
  const auto* owner = view.member(term.holder);
  return owner != nullptr && owner->session == view.leader->session;
}

// Whether the leader key names another node that runs Patroni. Patroni's member keys have no
// `home`. Those of libspilo's first release have none either. But its leaders write `term`, without
// a ttl.
bool led_by_patroni(const Update& u, const ClusterView& view) {
  const auto* holder = view.leader ? view.member(view.leader->holder) : nullptr;
  if (holder == nullptr || holder->name == u.id.node || !holder->home.empty()) return false;
  return holder->name != view.term.holder || view.term.ttl > Duration{};
}

// Patroni's leaders do not write `term`, so it might describe an earlier leader than the last one.
// Then clear what it says about the leader. What it says about the cluster stays valid: the number,
// the system identifier and the timelines.
void note_outdated_term(Update& u, ClusterView& view) {
  auto& term = view.term;
  // Some stores are read key by key, so `term` and the leader key can come from two different
  // grants. So if `term` is new, compare the two keys only at the next read.
  const bool new_grant = u.f.cluster && term.number > u.f.cluster->term.number;
  // A node that has changed from libspilo to Patroni during a pause still leads under the name in
  // `term`.
  const bool fits = view.leader && view.leader->holder == term.holder && !term.released &&
                    !led_by_patroni(u, view);
  if (view.leader && !new_grant && !names_no_leader(u, view))
    owned(u.memory).outdated_term = fits ? dcs::Version{} : term.version;
  if (fits) owned(u.memory).led_timeline = view.timeline();
  const bool led_since = term.has_grant() && term.version == u.mem.outdated_term;
  const bool promoted_since =
      term.timeline != TimelineId{} && !term.follows_outside &&
      view.timeline() > std::max({term.timeline, term.reserved, u.mem.led_timeline});
  if (!led_since && !promoted_since) return;
  term.holder = NodeName();
  term.followed = TimelineId{};
  term.conn_url.clear();
  term.lsn = term.end = Lsn{};
  term.released = false;
}

// Whether the last read has found the store empty, after it had a grant.
bool was_emptied(const Update& u) {
  return !u.f.cluster->term.has_grant() && u.mem.term_before_loss.has_grant();
}

// If this agent has started on the empty store, only its data directory has this configuration.
std::optional<DynamicConfig> config_before_restore(const Update& u) {
  return u.f.cluster->config ? u.f.cluster->config : parse_dynamic_config(u.id.last_config);
}

const Term& term_before_restore(const Update& u) {
  return was_emptied(u) ? u.mem.term_before_loss : u.f.cluster->term;
}

// Adds to the view of a restored store what the last leader has written since the backup.
void keep_lost_facts(const Update& u, ClusterView& view) {
  const auto& term = term_before_restore(u);
  const auto& status = was_emptied(u) ? u.mem.status_before_loss : u.f.cluster->status;
  // This site was promoted since the backup, so the standby leader's position is in another site's
  // WAL.
  const bool promoted = view.term.follows_outside && !term.follows_outside && term.has_grant();
  if (promoted && u.f.node && u.f.node->timeline > view.term.timeline)
    view.status.optime = status.optime;
  view.term.follows_outside = term.follows_outside;
  view.term.own_history = term.own_history;
  view.term.followed = term.followed;
  view.term.followed_began = term.followed_began;
  if (!term.has_grant()) {
    const auto config = config_before_restore(u);
    view.term.follows_outside = config && config->standby_cluster && !u.f.led_itself;
    view.term.own_history = u.mem.remembered.own_history;
  }
  // The release of an older grant does not show that the last leader has stopped its server.
  if (view.term.number < u.mem.newest_grant) view.term.released = false;
  if (!status.paused.empty()) view.status.paused = status.paused;
  view.status.optime = std::max(view.status.optime, status.optime);
  // A member that joined after the backup may be absent now, and still needs its slot.
  for (const auto& name : status.retain_slots) {
    if (std::ranges::contains(view.status.retain_slots, name)) continue;
    view.status.retain_slots.push_back(name);
    if (status.slots.contains(name)) view.status.slots[name] = status.slots.at(name);
  }
}

// Keeps Facts::known_members up to date.
void note_members(Update& u, const ClusterView& view, bool went_back) {
  auto& known = owned(u.facts).known_members;
  // Keep the known members until a node is granted the lock in a restored store: this store lacks
  // those that joined after the backup, and one that does not answer may still lead.
  if (view.leader && !went_back && !u.restored()) known.clear();
  // A leader removes its name from `status` when it has noticed the end of a pause. Its member key
  // may have expired since, and our copy must then not block the election: see lost_in_pause().
  if (u.f.cluster && view.status.paused.empty() && !u.restored()) {
    const auto resumed = known.find(u.f.cluster->status.paused);
    if (resumed != known.end()) resumed->second.pause = false;
  }
  // A new grant to a primary shows that this site was promoted. A former standby leader whose key
  // has expired would make standby_in_force() say the opposite.
  if (u.f.cluster && view.term.number > u.f.cluster->term.number && !view.term.follows_outside)
    for (auto& [name, member] : known)
      if (member.role == "standby_leader") member.role = "replica";
  for (const auto& member : view.members) known[member.name] = member;
}

// Whether `written` differs from the believed key of a replica only by its WAL positions. The
// leader's key also reports its lease, which counts from the time of a read: see note_lease().
bool has_only_advanced(const ClusterView& view, Member written) {
  const auto* known = view.member(written.name);
  if (known == nullptr || written.name == view.leader->holder) return false;
  written.key_version.count = known->key_version.count;
  return without_positions(std::move(written)) == without_positions(*known);
}

}  // namespace

bool names_no_leader(const Update& u, const ClusterView& view) {
  return view.leader && view.leader->session.empty() && !view.term.holder.empty() &&
         view.leader->holder != view.term.holder && !led_by_patroni(u, view);
}

Comparison compare_read(Update& u, ClusterView& view) {
  if (view.term.holder != u.id.node && is_renamed(view)) view.leader->holder = view.term.holder;
  owned(u.facts).config_damaged = !view.config && view.config_version != dcs::Version{};
  // A lost store often starts empty, and gets its backup later: see keep_lost_facts().
  if (u.f.cluster && u.f.cluster->term.has_grant() && !view.term.has_grant()) {
    owned(u.memory).term_before_loss = u.f.cluster->term;
    owned(u.memory).status_before_loss = u.f.cluster->status;
  }
  forget_removed_cluster(u, view);
  Comparison out;
  out.reconfigure = ends_restore(u, view);
  out.went_back = u.f.cluster && note_restored(u, view);
  if (u.restored() && u.f.cluster) {
    const auto& term = term_before_restore(u);
    if (out.went_back && term.holder != view.term.holder && !term.released)
      out.forgotten_leader = term.holder;
    keep_lost_facts(u, view);
  }
  // A running primary takes its lock again at once, but `config` is still from the backup. An
  // emptied store has no `status`, and its `config` is an operator's.
  const bool from_backup = out.went_back && view.status_version != dcs::Version{} &&
                           (u.restored() || view.term.number > u.mem.newest_grant);
  if (from_backup || u.mem.restored_config != dcs::Version{}) {
    refuse_old_config(u, view, config_before_restore(u));
    if (u.mem.restored_config == dcs::Version{}) out.reconfigure = true;
  }
  hear_of_restore(u, view);
  return out;
}

void complete_read(Update& u, ClusterView& view, bool went_back) {
  note_since(owned(u.memory).unlocked_since, !view.leader, u.now);
  note_members(u, view, went_back);
  note_request(u, view.failover);
  const auto& before = u.f.cluster;
  // See note_slots_of_leader().
  if (before && view.status_version == before->status_version)
    view.status.slots = before->status.slots;
  // An emptied store does not tell how long a lease or a promise from before can last.
  if (before && !view.term.has_grant()) view.term.ttl = before->term.ttl;
  note_outdated_term(u, view);
  if (view.term.has_grant())
    owned(u.facts).led_itself = !view.term.follows_outside && !view.term.holder.empty();
}

bool keep_read(Update& u, ClusterView view) {
  // If the store has lost the configuration, or has one that can't be read, the last good one
  // stays in force.
  if (!view.config && u.f.cluster) view.config = std::move(owned(u.facts).cluster->config);
  // An agent that has just started uses its saved copy. For an emptied store, see local_config().
  if (!view.config && view.term.has_grant()) view.config = parse_dynamic_config(u.id.last_config);
  // This node may have been down while synchronous mode was switched on.
  const bool not_from_store = u.f.config_damaged || view.config_version == dcs::Version{};
  const bool switched = not_from_store && view.config && take_mode_from(view.sync, *view.config);
  if (!u.f.cluster) owned(u.facts).term_at_start = view.term.number;
  owned(u.memory).newest_grant = std::max(u.mem.newest_grant, view.term.number);
  owned(u.facts).cluster = std::move(view);
  return switched;
}

bool keep_positions(Update& u, const StoreChanged& event) {
  const auto& view = u.f.cluster;
  if (event.members.empty() || !view || !view->leader || u.restored()) return false;
  // An open read can return older positions, and the last read can have shown newer ones.
  if (u.f.in_flight.contains(InFlight::read_cluster) || event.index <= view->index) return false;
  const auto advanced = [&](const Member& one) { return has_only_advanced(*view, one); };
  if (!std::ranges::all_of(event.members, advanced)) return false;
  auto& facts = owned(u.facts);
  for (const auto& member : event.members) {
    *std::ranges::find(facts.cluster->members, member.name, &Member::name) = member;
    facts.known_members[member.name] = member;
  }
  return true;
}

}  // namespace spilo::ha::store
