// What the data directory remembers of the cluster, in case the store loses it.
#include "data/parts.hpp"

namespace spilo::ha {
namespace data {
namespace {

// A member is forgotten if its key has been missing for this long. A member that has only lost its
// session writes its key again within one or two heartbeats.
constexpr Duration forgotten_after = 1min;

// Notes how new the store is, for the next run of this agent. The leader writes `status` at each
// heartbeat after a commit, so its version is noted only if the file is written anyway.
void note_status(const Situation& s,
                 Writable<Memory> memory,
                 const ClusterMemory& last,
                 bool forgotten) {
  auto& next = owned(memory).remembered;
  // Without synchronous mode, only `status` shows that a backup is older than a new member.
  const bool written_anyway = next.newest_grant != last.newest_grant || next.sync != last.sync ||
                              (!forgotten && next.members != last.members);
  // A leader has written `status` together with the release of its lock.
  const bool due = written_anyway || s.cluster->term.released_by(s.id.node);
  next.status = due ? s.cluster->status_version : last.status;
}

// Whether this server has the same history as the cluster, because it leads or streams from the
// leader. A leader that is only named by a restored store does not count. The members of a standby
// cluster have their history from the external server.
bool shares_history(const Situation& s) {
  if (s.standby != nullptr) return true;
  if (s.restored) return false;
  if (s.lock_held) return s.node->accepts_writes();
  // A stream from another replica proves nothing, because that replica may have the same old data.
  if (store::may_differ_after_restore(s) && !server::follows(s, server::leader_of(s))) return false;
  const auto* leader = s.leader_member();
  return leader != nullptr && s.node->timeline == leader->timeline && leader->role == "primary" &&
         s.node->streaming;
}

// Notes that these data are a replica's: see waits_with_own_wal().
void note_followed(const Situation& s, Writable<Memory> memory, const ClusterMemory& last) {
  if (s.leads_as_primary()) return;
  // A replica can also get all its WAL from an archive, so it need not stream.
  const bool follows =
      (s.leader_other || s.standby != nullptr) && s.node->running() && s.is_replica();
  owned(memory).remembered.followed = follows ? s.node->timeline : last.followed;
  owned(memory).remembered.followed_home = follows ? s.node->home : last.followed_home;
  // A cascading replica can also stream a timeline that a person has begun on its upstream.
  const auto* leader = s.leader_member();
  const bool of_leader = site::streams_from_outside(s) || (s.leader_other && leader != nullptr &&
                                                           leader->timeline == s.node->timeline);
  const bool streams = follows && s.standby != nullptr && s.node->streaming && of_leader;
  owned(memory).remembered.streamed = streams ? s.node->timeline : last.streamed;
}

// Whether this replica has followed a member that a person has promoted beside the leader.
bool has_left_leader(Inquiry& s) {
  if (!is_past_leaders_timeline(s)) return false;
  // An older read may lack the grant of a new leader, whose timeline this replica already has.
  if (s.cluster->read_started >= s.mem.on_timeline_since) return true;
  if (!s.f.cluster_stale) s.read_store();
  return false;
}

// Whether a person has begun this server's timeline: by a promotion of this server or of its
// upstream, or by the recovery of a backup. No grant of the lock has begun that timeline. Such a
// timeline leads only if an operator names it, or if it has the only primary in a pause.
bool has_timeline_by_hand(Inquiry& s) {
  if (s.restored || s.mem.store_went_back || !s.f.node_current() ||
      !is_forgotten(s, s.node->timeline))
    return false;
  // A person may have run the recovery while no node led. During a pause, or with a request, the
  // operator chooses these data.
  if (!s.paused && !s.lock_mine && s.request.candidate != s.id.node && is_outdated_backup(s))
    return true;
  // The other site's timeline belongs to no grant of this cluster either.
  if (has_outside_timeline(s)) return true;
  // An earlier run of this agent has found this out.
  if (s.node->remembered.by_hand == s.node->timeline) return true;
  // The mark ends if this server takes the lock during the pause: see note_grant().
  if (had_pause(s) && s.is_primary() && s.cluster->term.holder != s.id.node) return true;
  // A data directory without the agent's notes can't rule out a restore of the store.
  return s.leader_other && s.node->remembered.newest_grant != 0 &&
         (s.is_primary() || has_left_leader(s));
}

void note_members_with_data(const Situation& s, Writable<Memory> memory) {
  auto& seen = owned(memory).members_seen;
  for (const auto& name : s.node->remembered.members) seen.try_emplace(name, s.now);
  // While there is no leader, forget no member: the store may have lost the keys of all members.
  // The keys in a restored store show neither that a node leads nor that a member has no data.
  if (!s.cluster->leader || s.restored)
    for (auto& [name, at] : seen) at = s.now;
  for (const auto& [name, member] : s.f.known_members) {
    if (has_data(member)) seen[name] = s.now;
    if (!has_data(member) && !member.data_unusable && !s.restored) seen.erase(name);
  }
  seen.erase(s.id.node);
}

// Whether the notes must keep what they say about the store, because a restored or emptied store
// lacks the last grant. Only these notes show the restore to the next run of this agent.
bool keeps_old_store_notes(const Situation& s) {
  if (s.restored || !s.cluster->term.has_grant()) return true;
  // Keep them until this server has the leader's history, or `losses` has this node's positions.
  if (!s.mem.store_went_back || s.standby != nullptr || s.id.tags.nostream) return false;
  return !s.mem.own_history || losses_before_leader(s) != s.cluster->losses;
}

void note_keys_of_store(const Situation& s,
                        Writable<Memory> memory,
                        const ClusterMemory& last,
                        bool forgotten) {
  auto& next = owned(memory).remembered;
  const auto& term = s.cluster->term;
  const bool belongs = last.newest_grant != 0 || s.mem.shared_history || s.id.tags.nostream;
  next.newest_grant = forgotten || !belongs ? last.newest_grant : term.number;
  next.elected = forgotten || !belongs ? last.elected : term.election.session;
  next.sync = forgotten ? last.sync : s.cluster->sync.version;
  const bool has_config = !forgotten && s.cluster->config_version != s.mem.restored_config;
  next.config = has_config ? s.cluster->config_version : last.config;
}

// Whether this server has shown that its data belong to the cluster's present history.
bool has_proven_history(const Situation& s, const ClusterMemory& last) {
  // A stream from another replica proves nothing, because that replica may have the same old data.
  const bool cascades = s.leader_other && !last.origin.empty() && !s.cluster->losses.empty() &&
                        !server::follows(s, server::leader_of(s));
  if (cascades || !shares_history(s)) return false;
  // In a standby cluster only a stream shows this. A server with kept data streams briefly, too.
  return s.standby == nullptr || (s.node->streaming && !s.mem.own_history);
}

// Notes under which store these data were last up to date, and whether a person began a timeline.
void note_origin_of_data(const Situation& s, Writable<Memory> memory, const ClusterMemory& last) {
  auto& next = owned(memory).remembered;
  const auto& term = s.cluster->term;
  // A standby also streams briefly from another timeline with the same number, but can't replay it.
  const auto reached = std::max(s.node->flushed, s.node->replayed);
  const bool proven = has_proven_history(s, last);
  // The first leader of a standby cluster in this store may get its WAL only from an archive.
  const bool first = s.standby != nullptr && s.lock_held && term.origin == s.f.session.str();
  const bool current = std::exchange(owned(memory).just_copied, false) || first ||
                       (proven && reached >= s.cluster->status.optime);
  next.origin = current ? term.origin : last.origin;
  // A restored store keeps its origin, and the other notes no longer show the restore. So give kept
  // data another origin, and the agent's next run protects them: see needs_leader_to_compare().
  const auto& own = s.mem.own_history;
  const bool kept = own && !own->promoted_by_hand() && (s.standby == nullptr || !own->outside);
  if (!current && s.mem.store_went_back && kept) next.origin = "before-restore";
  // A leader in failsafe mode can record its timeline late. If this replica has caught up with the
  // leader on that timeline, no person has begun the timeline.
  const auto by_hand = [&] { return own && own->what == Member::by_hand; };
  const bool caught_up = proven && current && s.leader_other;
  if (by_hand() && caught_up && !is_forgotten(s, s.node->timeline) && !on_other_branch(s))
    owned(memory).own_history.reset();
  const auto before = current ? TimelineId{} : last.by_hand;
  next.by_hand = by_hand() && is_forgotten(s, s.node->timeline) ? s.node->timeline : before;
}

// Notes which servers may have led: this node's own, and those of the other members.
void note_possible_leaders(const Situation& s, Writable<Memory> memory, const ClusterMemory& last) {
  auto& next = owned(memory).remembered;
  const auto& server = *s.node;
  const bool leads =
      server.accepts_writes() && !server.start_time.empty() && s.now < safe_until(s.id, s.f, s.mem);
  next.led_server = leads ? server.start_time : last.led_server;
  next.failsafe = s.cluster->failsafe.value_or(last.failsafe);
  if (s.restored) next.failsafe.insert(last.failsafe.begin(), last.failsafe.end());
  for (const auto& [name, at] : s.mem.members_seen)
    if (s.now < at + forgotten_after) next.members.insert(name);
  for (const auto& [name, one] : s.mem.servers_of_pause) {
    next.servers_of_pause[name] = one.conn_url;
    if (one.led_at != TimePoint{}) next.promoted_in_pause = name;
  }
}

}  // namespace

bool is_past_leaders_timeline(const Situation& s) {
  const auto* leader = s.leader_member();
  return leader != nullptr && leader->role == "primary" && leader->timeline != TimelineId{} &&
         leader->timeline < s.node->timeline;
}

bool remember_cluster(Inquiry& s, Writable<Memory> memory) {
  if (s.cluster == nullptr || s.node == nullptr) return false;
  // The next data may come from a backup, see may_be_backup(). An observation from before the end
  // of a copy does not show the new data.
  if (s.node->data_dir == NodeView::DataDir::empty && s.f.node_current()) {
    owned(memory).remembered.newest_grant = 0;
    owned(memory).shared_history = false;
    if (!s.f.task) owned(memory).own_history.reset();
  }
  if (!s.is_initialized()) return false;
  if (s.is_primary()) owned(memory).had_primary_data = true;
  const auto& kept = s.node->remembered;
  if (!s.mem.own_history && has_timeline_by_hand(s)) note_promotion_by_hand(memory);
  note_members_with_data(s, memory);
  auto losses = s.cluster->losses;
  // A backup from before a loss lacks the position that protects the data of absent members.
  if (store::store_is_blank(s) || s.restored) {
    unite(losses, s.mem.remembered.losses);
    unite(losses, kept.losses);
  }
  const auto before = std::exchange(
      owned(memory).remembered,
      ClusterMemory{.losses = std::move(losses), .from_outside = site::last_followed_outside(s)});
  const auto& last = before.newest_grant != 0 ? before : kept;
  if (shares_history(s)) {
    store::note_shared_history(memory);
    owned(memory).shared_history = true;
  }
  const bool forgotten = keeps_old_store_notes(s);
  note_keys_of_store(s, memory, last, forgotten);
  note_origin_of_data(s, memory, last);
  owned(memory).remembered.led_itself = s.f.led_itself;
  owned(memory).remembered.own_history = forgotten ? last.own_history : s.cluster->term.own_history;
  note_possible_leaders(s, memory, last);
  note_status(s, memory, last, forgotten);
  note_followed(s, memory, last);
  std::erase_if(owned(memory).members_seen, [&](const auto& one) {
    return !s.mem.remembered.members.contains(one.first) && !kept.members.contains(one.first);
  });
  // A replica with the tag nostream gets no other task that would apply Task::own_wal_first.
  return s.id.tags.nostream && s.mem.remembered.own_history != last.own_history;
}

}  // namespace data

const ClusterMemory* memory_to_store(const Facts& facts, const Memory& memory) noexcept {
  const bool has_data = facts.node && facts.node->data_dir == NodeView::DataDir::initialized;
  if (!has_data || !facts.cluster || facts.task) return nullptr;
  // A bootstrap can write notes. Do not replace these notes before an observation has read them.
  const bool created = facts.last_task && facts.last_task->task.kind == TaskKind::bootstrap;
  if (created && !facts.node_current()) return nullptr;
  return facts.node->remembered == memory.remembered ? nullptr : &memory.remembered;
}

}  // namespace spilo::ha
