// What this node remembers of the cluster, in case the store loses all its data. Such a store does
// not tell which node led last, or where that node's log ended. As long as one of the remembered
// members has not answered, that member might have the newest data.
#include <limits>

#include "plan.hpp"
#include "spilo/model/keys.hpp"

namespace spilo::ha {
namespace {

// A member is forgotten if its key has been missing for this long. A member that has only lost its
// session writes its key again within one or two heartbeats.
constexpr Duration forgotten_after = 1min;

// A synchronous standby stores the version of the key `status` this often, see note_status(). Each
// time the disk writes a small file.
constexpr Duration status_noted_every = 10min;

void unite(std::vector<LogPosition>& all, const std::vector<LogPosition>& more) {
  for (const auto& one : more)
    if (std::ranges::find(all, one) == all.end()) all.push_back(one);
}

// Notes how new the store is, for the next run of this agent. When this standby fails, `term` and
// `sync` may still be the same as in a much older backup of the store. But the leader has written
// `status` since, at each heartbeat after a commit.
void note_status(Plan& plan, const ClusterMemory& last, bool forgotten) {
  auto& next = plan.mem.remembered;
  // Without synchronous mode, only `status` shows that a backup is older than a new member.
  const bool written_anyway = next.newest_grant != last.newest_grant || next.sync != last.sync ||
                              (!forgotten && next.members != last.members);
  const bool voter_due =
      plan.is_voter() && plan.now >= plan.mem.status_noted_at + status_noted_every;
  // A leader has written `status` together with the release of its lock.
  const bool due = voter_due || plan.cluster->term.released_by(plan.id.node);
  next.status = written_anyway || due ? plan.cluster->status_version : last.status;
  if (written_anyway || due) plan.mem.status_noted_at = plan.now;
}

// Whether this server has the same history as the cluster, because it leads or streams from the
// leader. A leader that is only named by a restored store does not count. The members of a standby
// cluster have their history from the external server.
bool shares_history(const Plan& plan) {
  const auto* leader = plan.leader_member();
  const bool on_its_timeline = leader != nullptr && plan.node->timeline == leader->timeline;
  if (plan.standby != nullptr) {
    // A replica on another timeline may stream from a primary that the store has forgotten. Both
    // sites can use one number for different timelines, so also compare where the timelines began.
    const auto began = plan.timeline_began(plan.id.node, plan.node->timeline);
    const bool same =
        on_its_timeline && (leader->timeline_began == Lsn{} || leader->timeline_began == began);
    return !plan.mem.store_went_back || (plan.node->streaming && (plan.lock_mine || same));
  }
  if (plan.restored) return false;
  if (plan.lock_held) return plan.node->accepts_writes();
  // A stream from another replica proves nothing, because that replica may have the same old data.
  if (may_differ_after_restore(plan) && !follows(plan, leader_of(plan))) return false;
  return on_its_timeline && leader->role == "primary" && plan.node->streaming;
}

// Notes that these data are a replica's: see waits_with_own_wal().
void note_followed(Plan& plan, const ClusterMemory& last) {
  if (plan.leads_as_primary()) return;
  // A replica can also get all its WAL from an archive, so it need not stream.
  const bool follows =
      (plan.leader_other || plan.standby != nullptr) && plan.node->running() && plan.is_replica();
  plan.mem.remembered.followed = follows ? plan.node->timeline : last.followed;
  plan.mem.remembered.followed_home = follows ? plan.node->home : last.followed_home;
  // A cascading replica can also stream a timeline that a person has begun on its upstream.
  const auto* leader = plan.leader_member();
  const bool of_leader = plan.streams_from_outside() || (plan.leader_other && leader != nullptr &&
                                                         leader->timeline == plan.node->timeline);
  const bool streams = follows && plan.standby != nullptr && plan.node->streaming && of_leader;
  plan.mem.remembered.streamed = streams ? plan.node->timeline : last.streamed;
}

// Whether this server is on a newer timeline than the leader, which runs as a primary.
bool is_past_leaders_timeline(const Plan& plan) {
  const auto* leader = plan.leader_member();
  return leader != nullptr && leader->role == "primary" && leader->timeline != TimelineId{} &&
         leader->timeline < plan.node->timeline;
}

// Whether this replica has followed a member that a person has promoted beside the leader.
bool has_left_leader(Plan& plan) {
  if (!is_past_leaders_timeline(plan)) return false;
  // An older read may lack the grant of a new leader, whose timeline this replica already has.
  if (plan.cluster->read_started >= plan.mem.on_timeline_since) return true;
  if (!plan.f.cluster_stale) plan.read_store();
  return false;
}

// Whether this agent has found a primary's data here while another node led on failsafe promises.
// The leader's first request can arrive after this agent has restarted the server as a standby.
bool found_beside_failsafe_leader(const Plan& plan) {
  const auto heard_in = plan.mem.optime_heard_in;
  if (!plan.unlocked || plan.paused || heard_in == 0) return false;
  // A server that follows the leader may have a timeline which the leader could not record.
  const bool joined = plan.mem.shared_history || !plan.node->upstream.empty();
  // A former primary can also get that timeline from the archive.
  const bool begun_here = plan.mem.primary_data_timeline == plan.node->timeline;
  const bool asked = heard_in == plan.cluster->term.number;
  return asked && begun_here && !joined && plan.node->remembered.newest_grant != 0;
}

// Whether a person has begun this server's timeline: by a promotion of this server or of its
// upstream, or by the recovery of a backup. No grant of the lock has begun that timeline. Such a
// timeline must not keep other members from leading.
bool has_timeline_by_hand(Plan& plan) {
  if (plan.restored || plan.mem.store_went_back || !plan.f.node_current() ||
      !plan.is_forgotten(plan.node->timeline))
    return false;
  // A person may have run the recovery while no node led. During a pause, or with a request, the
  // operator chooses these data.
  if (!plan.paused && !plan.lock_mine && plan.request.candidate != plan.id.node &&
      is_outdated_backup(plan))
    return true;
  // The other site's timeline belongs to no grant of this cluster either.
  if (plan.has_outside_timeline()) return true;
  // An earlier run of this agent has found this out.
  if (plan.node->remembered.by_hand == plan.node->timeline) return true;
  if (found_beside_failsafe_leader(plan)) return true;
  // The server of a paused leader continues without the lock.
  const auto& paused = plan.cluster->status.paused;
  const auto led_at = plan.f.last_primary_led_at;
  const bool other_paused = plan.unlocked && !paused.empty() && paused != plan.id.node;
  const bool outlived = other_paused && led_at != TimePoint{} &&
                        led_at >= plan.mem.unlocked_since && plan.f.last_primary_refusal.empty();
  if (!plan.leader_other && !outlived) return false;
  // A data directory without the agent's notes can't show a restore of the store. Its timeline
  // counts as begun by hand only if it runs as a second primary during a pause.
  const auto* leader = plan.leader_member();
  const bool other_leads = outlived || (leader != nullptr && leader->role == "primary");
  const bool second = plan.paused && plan.node->accepts_writes() && other_leads;
  return (second || plan.node->remembered.newest_grant != 0) &&
         (plan.is_primary() || has_left_leader(plan));
}

// Whether these data are from before the store was lost, and end after the positions in `losses`
// and `status`. The last leader may lack them, and a restarted agent has forgotten the comparison.
bool may_exceed_leader_since_loss(const Plan& plan) {
  const auto& cluster = *plan.cluster;
  if (!plan.unlocked || plan.standby != nullptr || cluster.losses.empty()) return false;
  const auto& origin = cluster.term.origin;
  const auto& kept = plan.node->remembered.origin;
  const bool from_before =
      !origin.empty() && !kept.empty() && kept != origin && plan.mem.remembered.origin != origin;
  const LogPosition end{plan.node->timeline, plan.node->last_lsn()};
  return from_before && cluster.term.holder != plan.id.node && end.lsn > cluster.status.optime &&
         is_older(cluster.losses.back(), end, false);
}

void note_members_with_data(Plan& plan) {
  auto& seen = plan.mem.members_seen;
  for (const auto& name : plan.node->remembered.members) seen.try_emplace(name, plan.now);
  // While there is no leader, forget no member: the store may have lost the keys of all members.
  // The keys in a restored store show neither that a node leads nor that a member has no data.
  if (!plan.cluster->leader || plan.restored)
    for (auto& [name, at] : seen) at = plan.now;
  for (const auto& [name, member] : plan.f.known_members) {
    if (has_data(member)) seen[name] = plan.now;
    if (!has_data(member) && !member.data_unusable && !plan.restored) seen.erase(name);
  }
  seen.erase(plan.id.node);
}

// Whether the notes must keep what they say about the store, because a restored or emptied store
// lacks the last grant. Only these notes show the restore to the next run of this agent.
bool keeps_old_store_notes(const Plan& plan) {
  if (plan.restored || !plan.cluster->term.has_grant()) return true;
  // Keep them until this server has the leader's history, or `losses` has this node's positions.
  if (!plan.mem.store_went_back || plan.standby != nullptr || plan.id.tags.nostream) return false;
  return !plan.mem.own_history || losses_before_leader(plan) != plan.cluster->losses;
}

void note_keys_of_store(Plan& plan, const ClusterMemory& last, bool forgotten) {
  auto& next = plan.mem.remembered;
  const auto& term = plan.cluster->term;
  const bool belongs = last.newest_grant != 0 || plan.mem.shared_history || plan.id.tags.nostream;
  next.newest_grant = forgotten || !belongs ? last.newest_grant : term.number;
  next.elected = forgotten || !belongs ? last.elected : term.election.session;
  next.sync = forgotten ? last.sync : plan.cluster->sync.version;
  const bool has_config = !forgotten && plan.cluster->config_version != dcs::Version{};
  next.config = has_config ? plan.cluster->config_version : last.config;
}

// Whether this server has shown that its data belong to the cluster's present history.
bool has_proven_history(const Plan& plan, const ClusterMemory& last) {
  // A stream from another replica proves nothing, because that replica may have the same old data.
  const bool cascades = plan.leader_other && !last.origin.empty() &&
                        !plan.cluster->losses.empty() && !follows(plan, leader_of(plan));
  if (cascades || !shares_history(plan)) return false;
  // In a standby cluster only a stream shows this. A server with kept data streams briefly, too.
  return plan.standby == nullptr || (plan.node->streaming && !plan.mem.own_history);
}

// Notes under which store these data were last up to date, and whether a person began a timeline.
void note_origin_of_data(Plan& plan, const ClusterMemory& last) {
  auto& next = plan.mem.remembered;
  const auto& term = plan.cluster->term;
  // A standby also streams briefly from another timeline with the same number, but can't replay it.
  const auto reached = std::max(plan.node->flushed, plan.node->replayed);
  const bool proven = has_proven_history(plan, last);
  // The first leader of a standby cluster in this store may get its WAL only from an archive.
  const bool first =
      plan.standby != nullptr && plan.lock_held && term.origin == plan.f.session.str();
  const bool current = std::exchange(plan.mem.just_copied, false) || first ||
                       (proven && reached >= plan.cluster->status.optime);
  next.origin = current ? term.origin : last.origin;
  // A restored store keeps its origin, and the other notes no longer show the restore. So give kept
  // data another origin, and the agent's next run protects them: see needs_leader_to_compare().
  const auto& own = plan.mem.own_history;
  const bool kept = own && !own->promoted_by_hand() && (plan.standby == nullptr || !own->outside);
  if (!current && plan.mem.store_went_back && kept) next.origin = "before-restore";
  // A leader in failsafe mode can record its timeline late. If this replica has caught up with the
  // leader on that timeline, no person has begun the timeline.
  const auto by_hand = [&] { return own && own->what == Member::by_hand; };
  const bool caught_up = proven && current && plan.leader_other;
  if (by_hand() && caught_up && !plan.is_forgotten(plan.node->timeline) && !plan.on_other_branch())
    plan.mem.own_history.reset();
  const auto before = current ? TimelineId{} : last.by_hand;
  next.by_hand = by_hand() && plan.is_forgotten(plan.node->timeline) ? plan.node->timeline : before;
}

// Notes which servers may have led: this node's own, and those of the other members.
void note_possible_leaders(Plan& plan, const ClusterMemory& last) {
  auto& next = plan.mem.remembered;
  const auto& server = *plan.node;
  const bool leads = server.accepts_writes() && !server.start_time.empty() &&
                     plan.now < safe_until(plan.id, plan.f, plan.mem);
  next.led_server = leads ? server.start_time : last.led_server;
  next.failsafe = plan.cluster->failsafe.value_or(last.failsafe);
  if (plan.restored) next.failsafe.insert(last.failsafe.begin(), last.failsafe.end());
  for (const auto& [name, at] : plan.mem.members_seen)
    if (plan.now < at + forgotten_after) next.members.insert(name);
  for (const auto& [name, one] : plan.mem.servers_of_pause) {
    next.servers_of_pause[name] = one.conn_url;
    if (one.led_at != TimePoint{}) next.promoted_in_pause = name;
    if (one.refused_at != TimePoint{}) next.refused_after_pause.insert(name);
  }
}

}  // namespace

bool needs_leader_to_compare(const Plan& plan) {
  const auto& origin = plan.mem.remembered.origin;
  const bool from_before_loss =
      !plan.cluster->losses.empty() && !origin.empty() && origin != plan.cluster->term.origin;
  return from_before_loss || may_differ_after_restore(plan);
}

bool may_differ_after_restore(const Plan& plan) {
  // A leader that has led throughout the restore has only one history.
  const auto& elected = plan.mem.remembered.elected;
  const bool same_leader = !elected.empty() && elected == plan.cluster->term.election.session;
  return plan.mem.store_went_back && plan.standby == nullptr && !same_leader;
}

void remember_cluster(Plan& plan) {
  if (plan.cluster == nullptr || plan.node == nullptr) return;
  // The next data may come from a backup, see may_be_backup(). An observation from before the end
  // of a copy does not show the new data.
  if (plan.node->data_dir == NodeView::DataDir::empty && plan.f.node_current()) {
    plan.mem.remembered.newest_grant = 0;
    plan.mem.shared_history = false;
    if (!plan.f.task) plan.mem.own_history.reset();
  }
  if (!plan.is_initialized()) return;
  if (plan.is_primary()) {
    plan.mem.had_primary_data = true;
    plan.mem.primary_data_timeline = plan.node->timeline;
  }
  const auto& kept = plan.node->remembered;
  if (!plan.mem.own_history && has_timeline_by_hand(plan))
    plan.mem.own_history = OwnHistory{.what = std::string(Member::by_hand)};
  if (!plan.mem.own_history && may_exceed_leader_since_loss(plan))
    plan.mem.own_history =
        OwnHistory{.what = "its data are from before the loss of the store, and were not compared"};
  note_members_with_data(plan);
  auto losses = plan.cluster->losses;
  // A backup from before a loss lacks the position that protects the data of absent members.
  if (plan.store_is_blank() || plan.restored) {
    unite(losses, plan.mem.remembered.losses);
    unite(losses, kept.losses);
  }
  const auto before = std::exchange(
      plan.mem.remembered,
      ClusterMemory{.losses = std::move(losses), .from_outside = plan.last_followed_outside()});
  const auto& last = before.newest_grant != 0 ? before : kept;
  if (shares_history(plan)) {
    plan.mem.store_went_back = false;
    plan.mem.shared_history = true;
  }
  const bool forgotten = keeps_old_store_notes(plan);
  note_keys_of_store(plan, last, forgotten);
  note_origin_of_data(plan, last);
  plan.mem.remembered.led_itself = plan.f.led_itself;
  plan.mem.remembered.own_history = forgotten ? last.own_history : plan.cluster->term.own_history;
  // A replica with the tag nostream gets no other task that would apply Task::own_wal_first.
  if (plan.id.tags.nostream && plan.mem.remembered.own_history != last.own_history)
    plan.mem.reload_due = true;
  note_possible_leaders(plan, last);
  note_status(plan, last, forgotten);
  note_followed(plan, last);
  std::erase_if(plan.mem.members_seen, [&](const auto& one) {
    return !plan.mem.remembered.members.contains(one.first) && !kept.members.contains(one.first);
  });
}

bool is_outdated_backup(const Plan& plan) {
  if (plan.standby != nullptr || plan.mem.store_went_back || plan.mem.bootstrapped_here)
    return false;
  // After a restore into the existing directory, the notes from the backup are valid again. But the
  // last leader's own data never leave its timeline before its last heartbeat.
  const bool led_last = plan.cluster->term.holder == plan.id.node && !plan.restored;
  // A replica can be restored in the same way. Notes from a later leader show a restored store.
  const auto& kept = plan.node->remembered;
  const bool same_store = kept.newest_grant != 0 && kept.origin == plan.cluster->term.origin;
  const bool uncompared = plan.unlocked && !plan.restored && !plan.mem.shared_history && same_store;
  if (!(may_be_backup(plan) || led_last || uncompared) || !plan.is_forgotten(plan.node->timeline))
    return false;
  const auto last = std::max(plan.cluster->newest_timeline(), TimelineId{1});
  const auto branch = left_at(plan.node->history, last);
  return branch != Lsn{} && branch < plan.cluster->status.optime;
}

bool may_be_backup(const Plan& plan) {
  const auto& term = plan.cluster->term;
  // Patroni keeps no notes in the data directory. If it led last, `term` names no holder: see
  // note_outdated_term(). Then only the WAL position shows whether the data may be from a backup. A
  // synchronous standby has all WAL that the leader had at its last heartbeat.
  const bool patroni_led = term.holder.empty();
  const bool is_current = plan.node->last_lsn() >= plan.cluster->status.optime;
  // The first release kept no notes, and its leaders wrote `term` without a ttl. So after an
  // upgrade of all nodes the missing notes show nothing.
  const bool noted = term.ttl > Duration{} && !(patroni_led && is_current);
  const bool never_joined = !plan.mem.shared_history && plan.mem.remembered.newest_grant == 0;
  return noted && never_joined && term.has_grant() && !plan.restored;
}

const ClusterMemory* memory_to_store(const Facts& facts, const Memory& memory) noexcept {
  const bool has_data = facts.node && facts.node->data_dir == NodeView::DataDir::initialized;
  if (!has_data || !facts.cluster || facts.task) return nullptr;
  // A bootstrap can write notes. Do not replace these notes before an observation has read them.
  const bool created = facts.last_task && facts.last_task->task.kind == TaskKind::bootstrap;
  if (created && !facts.node_current()) return nullptr;
  return facts.node->remembered == memory.remembered ? nullptr : &memory.remembered;
}

bool must_hear_all(const Plan& plan) {
  return plan.restored && plan.config.synchronous_mode && plan.standby == nullptr;
}

bool told_its_data(const PeerStatus& peer) {
  return peer.from_backup || (peer.reachable && !peer.has_more);
}

std::string members_to_hear(Plan& plan, TimePoint since) {
  std::vector<const Member*> present;
  std::string missing;
  const auto add_name = [&](const NodeName& name) {
    missing += (missing.empty() ? "" : ", ") + name.str();
  };
  for (const auto& name : plan.mem.remembered.members) {
    const auto known = plan.f.known_members.find(name);
    if (known == plan.f.known_members.end()) {
      add_name(name);
    } else if (known->second.data_unusable) {
      add_name(name);
      missing += " (its agent can't use its data directory: mount or repair the volume)";
    } else if (!known->second.api_url.empty()) {
      present.push_back(&known->second);
    }
  }
  const auto probes = probe(plan, present, since);
  for (const auto* member : present) {
    // A key without data may be from a backup of the store, so only the member's answer counts.
    const auto answer = std::ranges::find(probes.answers, member->name, &PeerStatus::node);
    const PeerStatus* peer = answer == probes.answers.end() ? nullptr : *answer;
    if (peer == nullptr || !(peer->no_data || told_its_data(*peer))) {
      add_name(member->name);
    } else if (peer->no_data && must_hear_all(plan)) {
      // A volume that is not mounted yet may have the only copy of acknowledged commits.
      add_name(member->name);
      missing += " (its data directory is empty: check that its volume is mounted)";
    }
  }
  return missing;
}

bool others_may_have_more(Plan& plan, TimePoint since) {
  if (!members_to_hear(plan, since).empty()) return true;
  const auto probes = probe(plan, other_members(plan), since);
  return std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
    return timeline_of_data(plan, *peer) > plan.node->timeline;
  });
}

bool parted_before_loss(const Plan& plan) {
  const auto& losses = plan.cluster->losses;
  if (losses.empty() || plan.mem.own_history) return !losses.empty();
  const auto& node = *plan.node;
  auto lines = plan.cluster->history.value_or(std::vector<HistoryLine>());
  // A server that is down does not tell where its timeline began.
  const bool began_there =
      node.history.empty() || std::ranges::any_of(lines, [&](const HistoryLine& line) {
        const auto& began = node.history.back();
        return line.timeline == began.timeline && line.switch_lsn == began.switch_lsn;
      });
  lines.push_back(HistoryLine{.timeline = plan.cluster->newest_timeline()});  // has no end yet
  const auto ours = std::ranges::find(lines, node.timeline, &HistoryLine::timeline);
  if (!began_there || ours == lines.end()) return true;
  return std::ranges::any_of(losses, [&](const LogPosition& lost) {
    return lost.timeline == ours->timeline && lost.lsn >= ours->switch_lsn;
  });
}

std::vector<LogPosition> losses_before_leader(const Plan& plan) {
  auto losses = plan.cluster->losses;
  if (!plan.mem.store_went_back) return losses;
  const auto& term = plan.cluster->term;
  // This node saw the leader's election before the restore, and is still on an older timeline. So
  // it is rewound as after any failover, unless it already keeps data from an earlier restore. The
  // notes of a `nostream` replica always name the present election.
  const auto* leader = plan.leader_member();
  const bool saw_election =
      !may_differ_after_restore(plan) && plan.standby == nullptr && !plan.id.tags.nostream;
  const bool keeps_data = plan.mem.own_history || plan.mem.remembered.origin != term.origin;
  if (saw_election && !keeps_data && leader != nullptr && leader->timeline > plan.node->timeline)
    return losses;
  if (term.lsn != Lsn{}) unite(losses, {{term.timeline, term.lsn}});
  // Each later grant writes a newer timeline into `term`, so only `history` has the end of ours.
  if (plan.cluster->history && plan.standby == nullptr)
    for (const auto& line : *plan.cluster->history)
      if (line.timeline == plan.node->timeline) unite(losses, {{line.timeline, line.switch_lsn}});
  // A leader that was not promoted after the restore continues its old timeline, and its grant has
  // no new position. The store has forgotten our later timeline, wherever that has begun.
  constexpr Lsn anywhere{std::numeric_limits<std::int64_t>::max()};
  if (is_past_leaders_timeline(plan)) unite(losses, {{leader->timeline, anywhere}});
  return losses;
}

void tell_losses(Plan& plan) {
  if (!plan.mem.own_history || !plan.leader_other || !plan.may_write_again()) return;
  const auto losses = losses_before_leader(plan);
  if (losses == plan.cluster->losses) return;
  plan.emit_once(InFlight::history,
                 WriteKey{.kind = InFlight::history,
                          .key = keys::losses,
                          .value = codec::dump_losses(losses),
                          .fence = plan.cluster->leader});
}

std::optional<std::vector<LogPosition>> losses_with_our_grant(const Plan& plan) {
  auto losses = plan.mem.remembered.losses;
  unite(losses, plan.cluster->losses);
  // A primary that led until the store lost its keys has the newest data, and adds nothing.
  const bool led_until_then = plan.writable && plan.mem.was_primary;
  const bool remembers = plan.mem.shared_history || plan.mem.remembered.newest_grant != 0;
  // A standby cluster may have been promoted while this member was away.
  // A new standby cluster may replace a site that has lost its store. The old members of that site
  // may have commits that the external server lacks.
  const bool copied = plan.standby != nullptr && plan.mem.bootstrapped_here;
  const bool may_lack_data = plan.standby == nullptr || remembers || copied;
  // The first holder of the lock after the loss may have failed before it wrote its position.
  const bool none_has_led = plan.standby == nullptr && !plan.cluster->losses.empty() &&
                            plan.cluster->status.optime == Lsn{};
  const bool first_since_loss = (plan.store_is_blank() || none_has_led) && !plan.lock_mine;
  if (first_since_loss && may_lack_data && !led_until_then) {
    // If this node does not remember the cluster, its data may be from a backup. A recovery may
    // have begun any of its timelines, because it follows those of earlier attempts in the archive.
    // So other members may have newer data on each earlier timeline.
    const auto& history = plan.node->history;
    if (!remembers || copied)
      for (const auto& line : history) unite(losses, {LogPosition{line.timeline, line.switch_lsn}});
    if (!plan.mem.bootstrapped_here || copied)
      unite(losses, {LogPosition{plan.node->timeline, plan.node->last_lsn()}});
  }
  if (losses == plan.cluster->losses) return {};
  return losses;
}

}  // namespace spilo::ha
