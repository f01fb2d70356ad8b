// Synchronous replication: which standbys a commit waits for, and what the key `sync` says about
// the next leader.
//
// `sync` names a leader, some voters and a number `quorum`. Whatever was lost or delayed, the
// leader has every acknowledged commit. The same is true for at least one of any `quorum` + 1
// voters. So if a voter hears from `quorum` other voters, and is behind none of them, it has every
// acknowledged commit and can lead. If commits wait for all voters (no quorum mode), `quorum` is 0,
// and every voter has every acknowledged commit.
//
// A voter is a node with certain data, which `homes` in `sync` names. If the data of a node were
// replaced, or went back to an older state, the node is no voter until it has every acknowledged
// commit again.
//
// Each decision takes at most one step, and the rule above holds after each step. To add a standby,
// commits first wait for it, and then `sync` names it. To remove a standby, `sync` first drops it,
// and then commits no longer wait for it. So an agent can go on from any state that an earlier
// agent has left.
#include "model/keys.hpp"
#include "model/upgrade.hpp"
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

// Returns the standbys that commits wait for now. If the server refuses the agent's login, this is
// the last value that the server reported or that the agent set. If there is no such value, it is
// derived from the voters.
SyncNames names_in_force(const Situation& s, const Voters& now) {
  if (s.node->problem.empty()) return s.node->sync_names;
  const auto& last = s.mem.sync_in_force;
  return last.count > 0 ? last : data::names_for(s, now);
}

// Whether the member keys show that enough of the standbys in `names` run to confirm a commit.
bool may_be_confirmed(const Situation& s, const SyncNames& names) {
  return names.count <= std::ranges::count_if(names.names, [&](const NodeName& name) {
           const auto* member = s.cluster->member(name);
           return member != nullptr && member->state == "running";
         });
}

void write_voters(Plan& plan, const Voters& voters) {
  const auto next = data::led_by_us(plan, voters);
  write(plan, InFlight::sync, keys::sync, codec::dump_sync(next), next.version);
}

const WalSender* sender_of(const Situation& s, const NodeName& standby) {
  const auto& senders = s.node->wal_senders;
  const auto found = std::ranges::find_if(
      senders, [&](const auto& one) { return data::same_name(standby, one.application_name); });
  return found == senders.end() ? nullptr : &*found;
}

// Whether all voters stream from this node and confirm commits.
bool all_confirm(const Situation& s, const Voters& voters) {
  return std::ranges::all_of(voters.names, [&](const NodeName& name) {
    const auto* sender = sender_of(s, name);
    return sender != nullptr && sender->state == "streaming" && !is_silent(s, *sender);
  });
}

// Sets the standbys that commits wait for. If the last attempt was for the same standbys, waits for
// half a second after it. The commits of a new cluster wait until the store has recorded it.
void set_names(Plan& plan, SyncNames names) {
  if (!plan.may_send(InFlight::sync_names) || data::awaits_record(plan)) return;
  const bool repeated = names.same(plan.mem.sync_asked) && plan.mem.sync_asked_at != TimePoint{};
  if (repeated && plan.waits_until(plan.mem.sync_asked_at + 500ms)) return;
  owned(plan.memory).sync_asked_at = plan.now;
  owned(plan.memory).sync_asked = names;
  if (!plan.node->problem.empty()) owned(plan.memory).sync_in_force = names;
  plan.emit_once(InFlight::sync_names, SetSyncNames{std::move(names)});
}

// `sync` names voters, but commits wait for no standby, and the store takes no writes. For example,
// synchronous_mode was switched off and on. A voter could then be elected without the next commits,
// so let commits wait for the voters again. Do so only if all of them stream: a person may have
// cleared the names because one of them is lost.
void wait_for_outdated_voters(Plan& plan, const Voters& voters) {
  if (!plan.f.failed_writes.contains(InFlight::sync) || !voters.useful() ||
      !plan.node->problem.empty() || plan.node->sync_names.count > 0)
    return;
  if (!all_confirm(plan, voters)) return;
  owned(plan.memory).sync_outdated = plan.cluster->sync.version;
  set_names(plan, data::names_for(plan, voters));
}

// Returns the member that confirms commits under the name of `voter`. PostgreSQL ignores case, so
// this can be another member if the voter has no key. Null: there is no such member.
const Member* member_behind(const Situation& s, const NodeName& voter) {
  if (const auto* member = s.cluster->member(voter)) return member;
  for (const auto& member : s.cluster->members)
    if (member.name != s.id.node && data::same_name(voter, member.name.str())) return &member;
  return nullptr;
}

// Whether the data of `voter` were replaced, or went back, after it had confirmed commits.
bool has_lost_commits(const Situation& s, const NodeName& voter) {
  const auto* member = member_behind(s, voter);
  if (member == nullptr || s.id.plant.no_data_check) return false;
  if (member->role == "uninitialized" || !s.cluster->sync.means(voter, member->home)) return true;
  const auto* sender = sender_of(s, voter);
  const auto& replayed = s.mem.status_written.replayed;
  const auto before = replayed.find(voter);
  return sender != nullptr && sender->replay_lsn != Lsn{} && before != replayed.end() &&
         std::max(sender->replay_lsn, sender->flush_lsn) < before->second;
}

// Whether the present data of `member` contain the WAL that its WAL sender reports. The WAL sender
// might still belong to an earlier server of this member, whose data are gone. So only the member's
// own reports count.
bool streams_its_data(Plan& plan, const Member& member) {
  if (member.home.empty()) return true;  // an earlier version does not tell
  auto& seen = owned(plan.memory).sync_homes[member.name];
  const auto& stored = plan.cluster->sync;
  const auto known = stored.homes.find(member.name);
  const bool has_everything = stored.leader == plan.id.node && stored.quorum == 0 &&
                              stored.names(member.name) && known != stored.homes.end();
  if (seen.empty() && has_everything) seen = known->second;
  if (same_data(seen, member.home)) return true;
  const auto has_all = [&](Lsn lsn, TimelineId timeline) {
    return lsn >= plan.mem.sync_floor && timeline == plan.node->timeline;
  };
  const auto heard = plan.f.peers.find(member.name);
  const bool says_so = heard != plan.f.peers.end() && heard->second.home == member.home &&
                       has_all(heard->second.lsn, heard->second.timeline);
  if (says_so || has_all(member.xlog_location, member.timeline)) {
    seen = member.home;
    return true;
  }
  probe(plan, {&member}, plan.now - 500ms);
  return false;
}

// True if a standby that commits wait for is about to reconnect, because this server has just begun
// to accept writes. The last leader needs a restart first, even if its member key does not say so.
bool standbys_return(const Situation& s, const std::vector<Standby>& standbys) {
  // An adapter for an earlier version does not set `just_opened`.
  const auto& last = s.f.last_task;
  const bool opened = last && opens_for_writes(last->task) && s.now < last->finished + 3s;
  if (!s.node->just_opened && !opened) return false;
  return std::ranges::any_of(s.node->sync_names.names, [&](const NodeName& name) {
    const bool there = std::ranges::any_of(
        standbys, [&](const auto& one) { return data::same_name(name, one.member->name.str()); });
    const auto* member = s.cluster->member(name);
    if (there || member == nullptr || member->role == "primary") return false;
    return member->state == "running" || member->state == upgrade::member_state;
  });
}

// Whether the voters still confirm commits, and only silent standbys could replace them. In strict
// mode the voters then stay, even with the tag nosync, or commits would wait for a silent standby.
bool lacks_replacement(const Situation& s,
                       const Voters& now,
                       const std::vector<Standby>& standbys) {
  return s.config.synchronous_mode_strict && now.useful() && all_confirm(s, now) &&
         std::ranges::all_of(standbys, [&](const Standby& one) {
           return one.sender != nullptr && is_silent(s, *one.sender);
         });
}

// Whether enough synchronous standbys still confirm commits, and may soon write their keys again.
// The primary can take its lock back before their agents notice an emptied or restored store.
bool awaits_member_keys(const Situation& s) {
  auto names = s.node->sync_names.names;
  const auto needed = std::min(s.node->sync_names.count, data::count_of(names));
  std::erase_if(names, [&](const NodeName& name) { return !all_confirm(s, {NodeSet{name}}); });
  if (s.now >= s.f.lock_changed_at + s.t.ttl || data::count_of(names) < needed) return false;
  return std::ranges::any_of(names, [&](const NodeName& name) {
    const auto* member = s.cluster->member(name);
    return member == nullptr || member->replication_state != "streaming";
  });
}

// Whether voters that confirm nothing stay until the standbys in `next` are complete. In strict
// mode this delays commits only for a moment, because they wait for these standbys to catch up.
// `joined`: commits already wait for the voters and for `next`.
bool awaits_replacement(Plan& plan,
                        const SyncNames& next,
                        const std::vector<Standby>& standbys,
                        bool joined) {
  if (!plan.config.synchronous_mode_strict || !plan.node->problem.empty()) return false;
  // After a failover the voter is the lost leader, and every moment adds to the outage.
  if (plan.node->just_opened) return false;

  const auto end = std::min(plan.mem.sync_floor, plan.node->flushed);
  const bool lags = std::ranges::any_of(standbys, [&](const Standby& one) {
    return next.names.contains(one.member->name) &&
           (one.sender->flush_lsn < end || silence(plan, *one.sender) >= 500ms);
  });
  // A standby with all WAL may never show its data, for example if it starts only after a commit.
  return !joined || lags || plan.waits_until(plan.mem.sync_asked_at + 1s);
}

// Takes one step towards the state in which commits wait for `next`, and for no other standby.
// `complete` has the standbys that have every acknowledged commit.
void step_towards(Plan& plan,
                  const Voters& now,
                  const SyncNames& next,
                  const std::vector<Standby>& standbys,
                  const NodeSet& complete) {
  const auto asked = names_in_force(plan, now);
  const auto lacking = [&](const NodeSet& voters) {
    return static_cast<int>(
        std::ranges::count_if(voters, [&](const auto& name) { return !complete.contains(name); }));
  };
  if (!asked.same(next) || plan.mem.sync_names_unsure) {
    if (data::may_lack(now.names, next) <= now.quorum || plan.id.plant.relax_before_write)
      return set_names(plan, next);
    NodeSet all = now.names;
    all.insert(next.names.begin(), next.names.end());
    NodeSet both;
    for (const auto& name : now.names)
      if (next.names.contains(name)) both.insert(name);
    for (const auto& names : {next.names, all, both}) {
      // Of the present voters, at most `quorum` lack an earlier commit.
      auto added = names;
      std::erase_if(added, [&](const auto& name) { return now.names.contains(name); });
      const int earlier = std::min(lacking(names), now.quorum + lacking(added));
      const Voters voters{
          names, std::max({data::may_lack(names, asked), data::may_lack(names, next), earlier})};
      if (voters.useful() && (voters.quorum == 0 || plan.config.quorum_mode))
        return write_voters(plan, voters);
    }
    // Now `sync` would name no standby until a new one has every acknowledged commit, and no node
    // could lead if this one failed or was cut off. So let commits wait for both the old and the
    // new standbys, if that does not hold them up.
    const SyncNames joined{.count = data::count_of(all), .names = all};
    if (!plan.config.quorum_mode && !next.names.empty() &&
        (all_confirm(plan, now) || awaits_replacement(plan, next, standbys, asked.same(joined)))) {
      owned(plan.memory).sync_unsettled = true;
      if (!asked.same(joined) || plan.mem.sync_names_unsure) set_names(plan, joined);
      return;
    }
    return write_voters(plan, {});
  }
  Voters best{next.names, 0};
  if (!plan.config.quorum_mode)
    std::erase_if(best.names, [&](const auto& name) { return !complete.contains(name); });
  best.quorum = std::max(data::may_lack(best.names, next), lacking(best.names));
  if (best.useful() && (!same_nodes(best.names, now.names) || best.quorum < now.quorum))
    write_voters(plan, best);
  owned(plan.memory).sync_unsettled = lacking(next.names) > 0;
}

// Returns the voters that still have every commit that they have confirmed.
Voters reliable_voters(const Situation& s, Voters voters) {
  // If another server uses a voter's name, it might have confirmed any commit in the voter's place.
  // So no voter can be relied on.
  if (std::ranges::any_of(voters.names, [&](const auto& name) { return shares_name(s, name); }))
    voters.names.clear();
  std::erase_if(voters.names, [&](const auto& name) { return has_lost_commits(s, name); });
  return voters;
}

// Whether this standby has reached `sync_floor`, and so has every acknowledged commit.
bool has_reached_sync_floor(Plan& plan, const Standby& one) {
  if (plan.mem.sync_floor_due || one.sender == nullptr) return false;
  if (plan.id.plant.complete_too_early) return true;
  return one.sender->flush_lsn >= plan.mem.sync_floor && confirms_itself(plan, *one.member) &&
         streams_its_data(plan, *one.member);
}

// Chooses the best standbys, and takes a step towards them. Commits wait for `names` now.
void choose_sync_standbys(Plan& plan, const Voters& now, const SyncNames& names) {
  const auto standbys = standbys_of(plan);
  auto next = wanted_names(plan, standbys);
  const bool alone = next.names.empty() && plan.config.synchronous_mode_strict;
  if (alone && !plan.mem.sync_alone)
    plan.emit(
        Warn{"No active replication connections from Patroni members and "
             "synchronous_mode_strict is requested. Commits will be delayed."});
  owned(plan.memory).sync_alone = alone;
  if (alone || lacks_replacement(plan, now, standbys)) {
    next = data::names_for(plan, now);  // no commit is acknowledged before a standby has it
    if (!names.same(next)) set_names(plan, std::move(next));
    return;
  }
  if (standbys_return(plan, standbys)) {
    owned(plan.memory).sync_unsettled = true;
  } else if (now.names.empty() && next.names.empty() && awaits_member_keys(plan)) {
    owned(plan.memory).sync_unsettled = true;
    // No member key shows which data confirm these commits. So a standby must reach the end of the
    // log before `sync` names it.
    owned(plan.memory).sync_floor_due = true;
    owned(plan.memory).sync_floor_after = plan.now;
  } else {
    auto complete = now.quorum == 0 ? now.names : NodeSet{};
    for (const auto& one : standbys) {
      const auto& name = one.member->name;
      const bool matters = next.names.contains(name) || now.names.contains(name);
      if (matters && has_reached_sync_floor(plan, one)) complete.insert(name);
    }
    const auto steps = plan.effects.size();
    step_towards(plan, now, next, standbys, complete);
    // A node with an older version does not report which data it has. After its upgrade it does,
    // and then `sync` must name these data.
    const bool told = data::led_by_us(plan, now).homes != plan.cluster->sync.homes;
    if (told && plan.effects.size() == steps) write_voters(plan, now);
  }
  if (plan.mem.sync_unsettled) plan.wake_at(plan.now + times::observe_changes);
}

}  // namespace

void keep_sync(Plan& plan) {
  const auto& stored = plan.cluster->sync;
  owned(plan.memory).sync_unsettled = false;
  if (!plan.config.synchronous_mode || plan.standby != nullptr) {
    // Delete `sync`, or it would go on naming standbys that lack later commits.
    if ((!stored.leader.empty() || stored.restored) && plan.may_write_again())
      plan.emit_once(InFlight::sync,
                     EraseKey{.kind = InFlight::sync, .key = keys::sync, .at = stored.version});
    return;
  }
  // The voters of another leader say nothing about our commits.
  const auto now = data::voters_of(stored.leader == plan.id.node ? stored : SyncState{});
  wait_for_outdated_voters(plan, now);
  // Remove outdated voters even while new names are being set: PostgreSQL might ignore the names.
  if (!now.names.empty() && stored.version == plan.mem.sync_outdated) {
    if (plan.may_send(InFlight::sync)) write_voters(plan, {});
    return;
  }
  if (!plan.may_send(InFlight::sync) || plan.busy(InFlight::sync_names)) return;
  // If the server refuses the agent's login, it is unknown which standbys it has. So change nothing
  // as long as enough of the named standbys are running to confirm commits.
  const auto names = names_in_force(plan, now);
  const bool refused = !plan.node->problem.empty();
  if (refused)
    owned(plan.memory).sync_in_force = names;  // the next voters might not show these names
  if (refused && stored.leader == plan.id.node && may_be_confirmed(plan, names)) return;
  // Commits do not wait for enough of these voters, so `sync` must name none of them. The agent's
  // own steps never lead to this state. Possible causes: an operator has changed what commits wait
  // for, the server started when the agent knew too little, or the store was restored from a
  // backup.
  if (data::may_lack(now.names, names) > now.quorum) return write_voters(plan, {});
  // If the stored value is not from the latest write of this agent, write it again. This changes
  // the key's version. So an earlier write whose answer was lost, perhaps in the previous run of
  // the agent, can't take effect later.
  if (stored.leader != plan.id.node || stored.version != plan.mem.sync_written)
    return write_voters(plan, now);
  if (const auto still = reliable_voters(plan, now); still.names.size() < now.names.size()) {
    // Perhaps some commits were confirmed only by the voters that are removed here, and are missing
    // on all other standbys. So from now on a standby counts as complete only if it has reached the
    // present end of the log.
    owned(plan.memory).sync_floor_due = true;
    owned(plan.memory).sync_floor_after = plan.now;
    return write_voters(plan, still);
  }
  // Record the new name of a voter that was renamed only in case or after 63 bytes. The checks of a
  // voter's data and connections look for the member's exact name.
  Voters renamed{{}, now.quorum};
  for (const auto& name : now.names) {
    const auto* member = member_behind(plan, name);
    renamed.names.insert(member != nullptr ? member->name : name);
  }
  if (renamed.names != now.names) return write_voters(plan, renamed);
  const auto steps = plan.effects.size();
  choose_sync_standbys(plan, now, names);
  const bool rests = plan.effects.size() == steps;
  if (rests && data::led_by_us(plan, now).gated != stored.gated) write_voters(plan, now);
}

// The `sync` of a restored store names standbys that may lack later commits. A standby that has
// been down since the time of the backup would take the lock, and commits of the running members
// would be lost. The grant of the lock requires that `sync` is unchanged, so this write comes
// before it or fails.
void tell_restored(Plan& plan) {
  const auto& stored = plan.cluster->sync;
  if (!plan.unlocked || !plan.restored || stored.restored) return;
  if (!plan.config.synchronous_mode || plan.standby != nullptr || plan.writable) return;
  if (!plan.f.store_answers || plan.expects(InFlight::acquire)) return;
  const SyncState next{.leader = stored.leader, .restored = true};
  write(plan, InFlight::sync, keys::sync, codec::dump_sync(next), stored.version);
}

bool leave_sync(Plan& plan) {
  const bool waited_for =
      plan.leader_other && plan.is_voter() && plan.is_replica() && plan.node->running();
  if (!waited_for || !plan.f.store_answers) return false;
  const auto patience = times::leave_sync(plan.t.loop_wait);
  if (plan.mem.leaving_sync_since == TimePoint{} ||
      plan.now >= plan.mem.leaving_sync_since + 2 * patience)
    owned(plan.memory).leaving_sync_since = plan.now;
  return plan.waits_until(plan.mem.leaving_sync_since + patience);
}

bool leaves_sync(const Situation& s) {
  return s.mem.leaving_sync_since != TimePoint{} &&
         (s.f.stop_requested || s.task_running(TaskKind::restart) ||
          s.now < s.mem.leaving_sync_since + times::leave_sync(s.t.loop_wait));
}

}  // namespace spilo::ha::sync
