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
#include <tuple>

#include "plan.hpp"
#include "spilo/model/keys.hpp"

namespace spilo::ha {
namespace {

int count_of(const NodeSet& set) {
  return static_cast<int>(set.size());
}

struct Voters {
  NodeSet names;
  int quorum = 0;
  bool useful() const { return quorum < count_of(names); }  // at least one voter can be elected
};

// How many of `voters` can lack a commit that has waited for `names`. If `count` is higher than the
// number of names, one confirmation can be from another server: see outvote_strangers().
int may_lack(const NodeSet& voters, const SyncNames& names) {
  if (names.names.empty() && names.count > 0) return 0;  // then no commit is acknowledged
  const auto elsewhere =
      std::ranges::count_if(names.names, [&](const auto& name) { return !voters.contains(name); });
  const auto confirmed = std::min(names.count, count_of(names.names));
  return count_of(voters) - std::max(0, confirmed - static_cast<int>(elsewhere));
}

struct Standby {
  const Member* member;
  const WalSender* sender;  // none: the server refuses our login
};

bool same_name(const NodeName& a, const std::string& b) {
  return same_node(a, NodeName(b));
}

// Whether commits on this node can wait for `member` if it streams from here.
bool may_confirm(const Plan& plan, const Member& member) {
  return member.name != plan.id.node && member.state == "running" && !member.tags.nosync;
}

// Whether commits can wait for `member` although its server is still starting. A standby accepts no
// connections while a transaction with more than 64 subtransactions is open. In strict mode this
// transaction ends only when a standby confirms its commit.
bool may_confirm_early(const Plan& plan, const Member& member) {
  const bool starts = member.state == "starting" || member.state == "restarting";
  return plan.config.synchronous_mode_strict && starts && !member.tags.nosync;
}

// Whether the confirmations under the name of `member` count as its own. If the member reports that
// it does not stream, they can be from another server. But a voter may only have connected again
// since its report, so watch_standbys() asks it.
bool confirms_itself(const Plan& plan, const Member& member) {
  // Patroni's nodes have no `home`. An agent that can't query its server reports no position.
  const bool disconnected = !member.home.empty() && member.xlog_location != Lsn{} &&
                            member.state == "running" && member.replication_state != "streaming";
  return !shares_name(plan, member.name) &&
         (!disconnected || plan.cluster->sync.names(member.name));
}

bool can_be_elected(const Standby& one) {
  return !one.member->tags.nofailover && !one.member->unguarded;
}

void prefer_candidates(std::vector<Standby>& standbys) {
  // clang 14 can't compile std::ranges::stable_partition, so use the older function.
  std::stable_partition(standbys.begin(), standbys.end(), can_be_elected);
}

// Returns the standbys of a server that refuses the agent's login. The agent can't list the
// server's connections. So it takes the members that report that they are streaming.
std::vector<Standby> standbys_untold(const Plan& plan) {
  std::vector<Standby> out;
  for (const auto& member : plan.cluster->members) {
    // A member that streams from another one can't confirm commits here.
    const bool from_us = member.tags.replicatefrom == plan.id.node ||
                         source_of(*plan.cluster, member.name, member.tags) == nullptr;
    if (may_confirm(plan, member) && from_us && member.replication_state == "streaming")
      out.push_back({&member, nullptr});
  }
  prefer_candidates(out);
  return out;
}

// Whether this standby's position may end an incomplete record on the previous timeline. Replicas
// receive such a record from a standby leader, and stay connected during its promotion.
bool may_report_old_timeline(const Plan& plan, const WalSender& sender) {
  if (plan.node->history.empty()) return false;
  const auto began = plan.node->history.back().switch_lsn;
  if (sender.flush_lsn <= began) return false;
  // The replay stops where such a record begins, even if the standby receives our later segments.
  // Any other standby replays the first record of our timeline without a delay.
  if (sender.replay_lsn == began) return true;
  return sender.replay_lsn < began && sender.flush_lsn <= plan.cluster->term.lsn;
}

// Whether `member` reports WAL beyond the end of an earlier timeline. It connects without a rewind
// if a person has promoted this server during a pause. It counts as streaming while it receives the
// end of that timeline again, and would confirm our commits up to its own position.
bool has_diverged(const Plan& plan, const Member& member, const WalSender& sender) {
  // The agent of a starting server reports a position only while the replay waits for WAL. Until
  // then the member's timeline may be outdated, which only delays the choice of this standby.
  const auto end = member.state == "running" ? member.xlog_location : sender.flush_lsn;
  return is_past_timeline_end(plan.node->history, {member.timeline, end});
}

// Returns the members that stream from this node and can confirm its commits.
std::vector<Standby> confirming_standbys(const Plan& plan) {
  std::vector<Standby> out;
  for (const auto& sender : plan.node->wal_senders) {
    const auto member = std::ranges::find_if(plan.cluster->members, [&](const Member& one) {
      return one.name != plan.id.node && same_name(one.name, sender.application_name);
    });
    if (member == plan.cluster->members.end()) continue;
    if (!may_confirm(plan, *member) && !may_confirm_early(plan, *member)) continue;
    if (sender.state != "streaming" || plan.node->confirmed_by(sender) == Lsn{}) continue;
    if (sender.sync_state == "async" && may_report_old_timeline(plan, sender)) continue;
    if (sender.sync_state == "async" && has_diverged(plan, *member, sender)) continue;
    // Without quorum commit, PostgreSQL waits for the first connection with this name, even if it
    // is dead. So use the member's slowest connection.
    const auto twin = std::ranges::find(out, &*member, &Standby::member);
    if (twin == out.end() || plan.config.quorum_mode)
      out.push_back({&*member, &sender});
    else if (plan.node->confirmed_by(sender) < plan.node->confirmed_by(*twin->sender))
      twin->sender = &sender;
  }
  // A standby that is ahead of this primary confirms commits without a copy, in strict mode too.
  for (const auto& sender : plan.node->wal_senders)
    if (sender.ahead)
      std::erase_if(out, [&](const Standby& one) {
        return same_name(one.member->name, sender.application_name);
      });
  std::erase_if(out,
                [&](const Standby& one) { return plan.mem.other_wal.contains(one.member->name); });
  return out;
}

// Returns the standbys that commits should wait for, the preferred ones first.
std::vector<Standby> standbys_of(const Plan& plan) {
  if (!plan.node->problem.empty()) return standbys_untold(plan);
  auto out = confirming_standbys(plan);
  const auto keep = [&](auto good) {
    if (std::ranges::any_of(out, good))
      std::erase_if(out, [&](const Standby& one) { return !good(one); });
  };
  const auto is_certain = [&](const Standby& one) { return confirms_itself(plan, *one.member); };
  keep(is_certain);
  // Without strict mode, leave out a standby if another server might confirm commits under its
  // name. In strict mode, a copy of a commit on an unknown server is better than none.
  if (!plan.config.synchronous_mode_strict)
    std::erase_if(out, [&](const Standby& one) { return !is_certain(one); });
  keep([&](const Standby& one) { return !is_silent(plan, *one.sender); });
  keep([&](const Standby& one) { return may_confirm(plan, *one.member); });
  // If only the network between this node and its last standby fails, the standby's member key does
  // not expire. Treat such a standby like a lost machine.
  if (!plan.config.synchronous_mode_strict)
    std::erase_if(out,
                  [&](const Standby& one) { return silence(plan, *one.sender) >= plan.t.ttl; });
  if (const auto most = plan.config.maximum_lag_on_syncnode; most > 0) {
    Lsn best{};
    for (const auto& one : out) best = std::max(best, plan.node->confirmed_by(*one.sender));
    if (out.size() == 1) best = plan.node->flushed;
    std::erase_if(out, [&](const Standby& one) {
      return to_int(plan.node->confirmed_by(*one.sender)) + static_cast<std::uint64_t>(most) <
             to_int(best);
    });
  }
  // Standbys in the state "sync" come before those in "quorum" or "async", so that commits go on
  // waiting for the same standbys.
  const auto rank = [&](const Standby& one) {
    return std::tuple(one.member->tags.sync_priority,
                      std::string_view(one.sender->sync_state),
                      plan.node->confirmed_by(*one.sender));
  };
  std::ranges::stable_sort(out, std::ranges::greater(), rank);
  prefer_candidates(out);
  return out;
}

SyncNames wanted_names(const Plan& plan, const std::vector<Standby>& standbys) {
  const auto most = static_cast<std::size_t>(std::max(plan.config.synchronous_node_count, 1));
  SyncNames out;
  for (const auto& one : standbys) {
    const bool enough = out.names.size() >= most;
    if (!enough || (plan.config.quorum_mode && can_be_elected(one)))
      out.names.insert(one.member->name);
  }
  if (out.names.empty()) return out;
  out.any = plan.config.quorum_mode;
  out.count = out.any ? std::min(static_cast<int>(most), count_of(out.names)) : count_of(out.names);
  return out;
}

// The standbys that commits must wait for, so that what `sync` says about `voters` is true.
SyncNames names_for(const Plan& plan, const Voters& voters) {
  SyncNames out{.any = plan.config.quorum_mode,
                .count = count_of(voters.names) - voters.quorum,
                .names = voters.names};
  if (plan.config.synchronous_mode_strict) out.count = std::max(out.count, 1);
  return out.count > 0 ? out : SyncNames{};
}

Voters voters_of(const SyncState& sync) {
  return {NodeSet(sync.voters.begin(), sync.voters.end()), sync.quorum};
}

// Returns the standbys that commits wait for now. If the server refuses the agent's login, this is
// the last value that the server reported or that the agent set. If there is no such value, it is
// derived from the voters.
SyncNames names_in_force(const Plan& plan, const Voters& now) {
  if (plan.node->problem.empty()) return plan.node->sync_names;
  const auto& last = plan.mem.sync_in_force;
  return last.count > 0 ? last : names_for(plan, now);
}

// Whether the member keys show that enough of the standbys in `names` run to confirm a commit.
bool may_be_confirmed(const Plan& plan, const SyncNames& names) {
  return names.count <= std::ranges::count_if(names.names, [&](const NodeName& name) {
           const auto* member = plan.cluster->member(name);
           return member != nullptr && member->state == "running";
         });
}

// Returns the next value of `sync`, with this node as the leader. Its field `version` is the
// version of the present value, because the write requires that version.
SyncState led_by_us(const Plan& plan, const Voters& voters) {
  SyncState next;
  next.leader = plan.id.node;
  next.version = plan.cluster->sync.version;
  if (voters.useful()) {
    next.voters.assign(voters.names.begin(), voters.names.end());
    next.quorum = voters.quorum;
  }
  describe_voters(plan, next);
  return next;
}

void write_voters(Plan& plan, const Voters& voters) {
  const auto next = led_by_us(plan, voters);
  write(plan, InFlight::sync, keys::sync, codec::dump_sync(next), next.version);
}

const WalSender* sender_of(const Plan& plan, const NodeName& standby) {
  const auto& senders = plan.node->wal_senders;
  const auto found = std::ranges::find_if(
      senders, [&](const auto& one) { return same_name(standby, one.application_name); });
  return found == senders.end() ? nullptr : &*found;
}

// Whether all voters stream from this node and confirm commits.
bool all_confirm(const Plan& plan, const Voters& voters) {
  return std::ranges::all_of(voters.names, [&](const NodeName& name) {
    const auto* sender = sender_of(plan, name);
    return sender != nullptr && sender->state == "streaming" && !is_silent(plan, *sender);
  });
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
  plan.mem.sync_outdated = plan.cluster->sync.version;
  set_names(plan, names_for(plan, voters));
}

// Returns the member that confirms commits under the name of `voter`. PostgreSQL ignores case, so
// this can be another member if the voter has no key. Null: there is no such member.
const Member* member_behind(const Plan& plan, const NodeName& voter) {
  if (const auto* member = plan.cluster->member(voter)) return member;
  for (const auto& member : plan.cluster->members)
    if (member.name != plan.id.node && same_name(voter, member.name.str())) return &member;
  return nullptr;
}

// Whether the data of `voter` were replaced, or went back, after it had confirmed commits.
bool has_lost_commits(const Plan& plan, const NodeName& voter) {
  const auto* member = member_behind(plan, voter);
  if (member == nullptr || plan.id.plant.no_data_check) return false;
  if (member->role == "uninitialized" || !plan.cluster->sync.means(voter, member->home))
    return true;
  const auto* sender = sender_of(plan, voter);
  const auto& replayed = plan.mem.status_written.replayed;
  const auto before = replayed.find(voter);
  return sender != nullptr && sender->replay_lsn != Lsn{} && before != replayed.end() &&
         std::max(sender->replay_lsn, sender->flush_lsn) < before->second;
}

// Whether the present data of `member` contain the WAL that its WAL sender reports. The WAL sender
// might still belong to an earlier server of this member, whose data are gone. So only the member's
// own reports count.
bool streams_its_data(Plan& plan, const Member& member) {
  if (member.home.empty()) return true;  // an earlier version does not tell
  auto& seen = plan.mem.sync_homes[member.name];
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
// to accept writes.
bool standbys_return(const Plan& plan, const std::vector<Standby>& standbys) {
  // An adapter for an earlier version does not set `just_opened`.
  const auto& last = plan.f.last_task;
  const bool opened = last && opens_for_writes(last->task) && plan.now < last->finished + 3s;
  if (!plan.node->just_opened && !opened) return false;
  return std::ranges::any_of(plan.node->sync_names.names, [&](const NodeName& name) {
    const bool there = std::ranges::any_of(
        standbys, [&](const auto& one) { return same_name(name, one.member->name.str()); });
    const auto* member = plan.cluster->member(name);
    return !there && member != nullptr && member->state == "running";
  });
}

// Whether the voters still confirm commits, and only silent standbys could replace them. In strict
// mode the voters then stay, even with the tag nosync, or commits would wait for a silent standby.
bool lacks_replacement(const Plan& plan, const Voters& now, const std::vector<Standby>& standbys) {
  return plan.config.synchronous_mode_strict && now.useful() && all_confirm(plan, now) &&
         std::ranges::all_of(standbys, [&](const Standby& one) {
           return one.sender != nullptr && is_silent(plan, *one.sender);
         });
}

// Whether enough synchronous standbys still confirm commits, and may soon write their keys again.
// The primary can take its lock back before their agents notice an emptied or restored store.
bool awaits_member_keys(const Plan& plan) {
  auto names = plan.node->sync_names.names;
  const auto needed = std::min(plan.node->sync_names.count, count_of(names));
  std::erase_if(names, [&](const NodeName& name) { return !all_confirm(plan, {NodeSet{name}}); });
  if (plan.now >= plan.f.lock_changed_at + plan.t.ttl || count_of(names) < needed) return false;
  return std::ranges::any_of(names, [&](const NodeName& name) {
    const auto* member = plan.cluster->member(name);
    return member == nullptr || member->replication_state != "streaming";
  });
}

// Takes one step towards the state in which commits wait for `next`, and for no other standby.
// `complete` has the standbys that have every acknowledged commit.
void step_towards(Plan& plan, const Voters& now, const SyncNames& next, const NodeSet& complete) {
  const auto asked = names_in_force(plan, now);
  const auto lacking = [&](const NodeSet& voters) {
    return static_cast<int>(
        std::ranges::count_if(voters, [&](const auto& name) { return !complete.contains(name); }));
  };
  if (!asked.same(next) || plan.mem.sync_names_unsure) {
    if (may_lack(now.names, next) <= now.quorum) return set_names(plan, next);
    NodeSet all = now.names;
    all.insert(next.names.begin(), next.names.end());
    NodeSet both;
    for (const auto& name : now.names)
      if (next.names.contains(name)) both.insert(name);
    for (const auto& names : {next.names, all, both}) {
      const Voters voters{
          names, std::max({may_lack(names, asked), may_lack(names, next), lacking(names)})};
      if (voters.useful() && (voters.quorum == 0 || plan.config.quorum_mode))
        return write_voters(plan, voters);
    }
    // Now `sync` would name no standby until a new one has every acknowledged commit, and no node
    // could lead if this one failed. So while the old standbys still confirm commits, let commits
    // wait for both the old and the new ones.
    if (!plan.config.quorum_mode && !next.names.empty() && all_confirm(plan, now)) {
      plan.mem.sync_unsettled = true;
      const SyncNames joined{.count = count_of(all), .names = all};
      if (!asked.same(joined) || plan.mem.sync_names_unsure) set_names(plan, joined);
      return;
    }
    return write_voters(plan, {});
  }
  Voters best{next.names, 0};
  if (!plan.config.quorum_mode)
    std::erase_if(best.names, [&](const auto& name) { return !complete.contains(name); });
  best.quorum = std::max(may_lack(best.names, next), lacking(best.names));
  if (best.useful() && (!same_nodes(best.names, now.names) || best.quorum < now.quorum))
    write_voters(plan, best);
  plan.mem.sync_unsettled = lacking(next.names) > 0;
}

// Returns the voters that still have every commit that they have confirmed.
Voters reliable_voters(const Plan& plan, Voters voters) {
  // If another server uses a voter's name, it might have confirmed any commit in the voter's place.
  // So no voter can be relied on.
  if (std::ranges::any_of(voters.names, [&](const auto& name) { return shares_name(plan, name); }))
    voters.names.clear();
  std::erase_if(voters.names, [&](const auto& name) { return has_lost_commits(plan, name); });
  return voters;
}

// Whether this standby has reached `sync_floor`, and so has every acknowledged commit.
bool has_reached_sync_floor(Plan& plan, const Standby& one) {
  if (plan.mem.sync_floor_due || one.sender == nullptr) return false;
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
  plan.mem.sync_alone = alone;
  if (alone || lacks_replacement(plan, now, standbys)) {
    next = names_for(plan, now);  // no commit is acknowledged before a standby has it
    if (!names.same(next)) set_names(plan, std::move(next));
    return;
  }
  if (standbys_return(plan, standbys)) {
    plan.mem.sync_unsettled = true;
  } else if (now.names.empty() && next.names.empty() && awaits_member_keys(plan)) {
    plan.mem.sync_unsettled = true;
    // No member key shows which data confirm these commits. So a standby must reach the end of the
    // log before `sync` names it.
    plan.mem.sync_floor_due = true;
    plan.mem.sync_floor_after = plan.now;
  } else {
    auto complete = now.quorum == 0 ? now.names : NodeSet{};
    for (const auto& one : standbys) {
      const auto& name = one.member->name;
      const bool matters = next.names.contains(name) || now.names.contains(name);
      if (matters && has_reached_sync_floor(plan, one)) complete.insert(name);
    }
    const auto steps = plan.effects.size();
    step_towards(plan, now, next, complete);
    // A node with an older version does not report which data it has. After its upgrade it does,
    // and then `sync` must name these data.
    const bool told = led_by_us(plan, now).homes != plan.cluster->sync.homes;
    if (told && plan.effects.size() == steps) write_voters(plan, now);
  }
  if (plan.mem.sync_unsettled) plan.wake_at(plan.now + times::observe_changes);
}

}  // namespace

void set_names(Plan& plan, SyncNames names) {
  if (!plan.may_send(InFlight::sync_names)) return;
  const bool repeated = names.same(plan.mem.sync_asked) && plan.mem.sync_asked_at != TimePoint{};
  if (repeated && plan.waits_until(plan.mem.sync_asked_at + 500ms)) return;
  plan.mem.sync_asked_at = plan.now;
  plan.mem.sync_asked = names;
  if (!plan.node->problem.empty()) plan.mem.sync_in_force = names;
  plan.emit_once(InFlight::sync_names, SetSyncNames{std::move(names)});
}

bool opens_for_writes(const Task& task) noexcept {
  return task.kind == TaskKind::promote || task.kind == TaskKind::restart ||
         (task.kind == TaskKind::start && task.as_primary);
}

bool take_mode_from(const SyncState& sync, DynamicConfig& config) noexcept {
  if (config.synchronous_mode || sync.leader.empty()) return false;
  config.synchronous_mode = true;
  config.quorum_mode = sync.quorum > 0;
  return true;
}

SyncState sync_after_us(const Plan& plan) {
  // An operator has chosen data that the last leader lacked. That leader's standbys lack them, too.
  const auto& own = plan.mem.own_history;
  if (own && !own->promoted_by_hand()) return led_by_us(plan, {});
  const auto& before = plan.cluster->sync;
  auto voters = voters_of(before);
  // The last leader becomes a voter, and this node is no voter any more. So of any `quorum` + 1
  // voters, at least one still has every acknowledged commit.
  if (voters.quorum > 0) voters.names.insert(before.leader);
  // In strict mode every commit waits for a standby, so `sync` must name at least one standby. If
  // there is no other standby, name the last leader. It can then lead again if this node fails
  // before another standby has every acknowledged commit.
  voters.names.erase(plan.id.node);
  if (voters.names.empty() && plan.config.synchronous_mode_strict && !before.leader.empty() &&
      before.leader != plan.id.node)
    voters = {{before.leader}, 0};
  std::erase_if(voters.names, [&](const auto& name) {
    const auto* member = plan.cluster->member(name);
    return member != nullptr && !before.means(name, member->home);
  });
  auto next = led_by_us(plan, voters);
  add_common_position(plan, next);
  return next;
}

SyncNames first_sync_names(const Plan& plan) {
  if (plan.cluster == nullptr || !plan.config.synchronous_mode) return {};
  const auto& sync = plan.cluster->sync;
  const auto voters = voters_of(same_name(sync.leader, plan.id.node.str()) ? sync : SyncState{});
  // Keep the standbys that commits wait for now, if possible. A write of `sync` that relies on them
  // might be on its way.
  const auto& before = plan.mem.sync_in_force;
  return before.count > 0 && may_lack(voters.names, before) <= voters.quorum
             ? before
             : names_for(plan, voters);
}

void keep_sync(Plan& plan) {
  const auto& stored = plan.cluster->sync;
  plan.mem.sync_unsettled = false;
  if (!plan.config.synchronous_mode || plan.standby != nullptr) {
    // Delete `sync`, or it would go on naming standbys that lack later commits.
    if ((!stored.leader.empty() || stored.restored) && plan.may_write_again())
      plan.emit_once(InFlight::sync,
                     EraseKey{.kind = InFlight::sync, .key = keys::sync, .at = stored.version});
    return;
  }
  // The voters of another leader say nothing about our commits.
  const auto now = voters_of(stored.leader == plan.id.node ? stored : SyncState{});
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
  if (refused) plan.mem.sync_in_force = names;  // the next voters might not show these names
  if (refused && stored.leader == plan.id.node && may_be_confirmed(plan, names)) return;
  // Commits do not wait for enough of these voters, so `sync` must name none of them. The agent's
  // own steps never lead to this state. Possible causes: an operator has changed what commits wait
  // for, the server started when the agent knew too little, or the store was restored from a
  // backup.
  if (may_lack(now.names, names) > now.quorum) return write_voters(plan, {});
  // If the stored value is not from the latest write of this agent, write it again. This changes
  // the key's version. So an earlier write whose answer was lost, perhaps in the previous run of
  // the agent, can't take effect later.
  if (stored.leader != plan.id.node || stored.version != plan.mem.sync_written)
    return write_voters(plan, now);
  if (const auto still = reliable_voters(plan, now); still.names.size() < now.names.size()) {
    // Perhaps some commits were confirmed only by the voters that are removed here, and are missing
    // on all other standbys. So from now on a standby counts as complete only if it has reached the
    // present end of the log.
    plan.mem.sync_floor_due = true;
    plan.mem.sync_floor_after = plan.now;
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
  choose_sync_standbys(plan, now, names);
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
    plan.mem.leaving_sync_since = plan.now;
  return plan.waits_until(plan.mem.leaving_sync_since + patience);
}

}  // namespace spilo::ha
