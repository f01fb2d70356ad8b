// Which physical slots a node keeps, so that no member loses WAL that it still needs.
#include "duties/duties.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::ha::duties {
namespace {

class Wanted {
 public:
  explicit Wanted(const Situation& s)
      : own_(codec::slot_name(s.id.node)), published_(s.cluster->status.slots) {}

  void add(const std::string& name, bool read_here, Lsn reader = {}) {
    if (name == own_ || std::ranges::contains(slots_, name, &WantedSlot::name)) return;
    const auto published = published_.find(name);
    if (published != published_.end()) reader = std::max(reader, published->second);
    slots_.push_back(WantedSlot{name, read_here, read_here ? Lsn{} : reader});
  }

  std::vector<WantedSlot> take() {
    std::ranges::sort(slots_, {}, &WantedSlot::name);
    return std::move(slots_);
  }

 private:
  const std::string own_;
  const std::map<std::string, Lsn>& published_;
  std::vector<WantedSlot> slots_;
};

// Returns the holder of the lock. If the key has expired because the leader has lost the store,
// returns the leader that relies on promises. Empty: no node leads.
NodeName leader_of_slots(const Situation& s) {
  if (s.cluster->leader) return s.cluster->leader->holder;
  if (lease::leads_without_key(s)) return s.id.node;
  const auto& last = last_leader(*s.cluster, s.mem);
  const auto promise = s.mem.promises.find(last);
  const bool leads = promise != s.mem.promises.end() && s.now < promise->second.until;
  return leads ? last : NodeName();
}

// Whether `member` streams from this node. This also depends on whether this node leads.
bool reads_here(const Situation& s, const Member& member) {
  const auto& from = member.tags.replicatefrom;
  if (from == s.id.node && !server::opens_circle(*s.cluster, member.name, member.tags))
    return leader_of_slots(s) != member.name;
  return server::source_of(*s.cluster, member.name, member.tags) == nullptr &&
         (s.is_primary() || s.leads_standby);
}

using duties::crowds_disk;
bool crowds_disk(const Situation& s, const std::string& slot) {
  const auto kept = s.node->slots.find(slot);
  return kept != s.node->slots.end() && crowds_disk(s, kept->second);
}

// Whether this physical slot has a member's name, or an agent has created it. Any other one belongs
// to a program such as Barman.
bool is_our_slot(const Situation& s, const std::string& slot) {
  const auto owns = [&](const NodeName& member) { return codec::slot_name(member) == slot; };
  const auto& last = s.mem.slots_planned;
  return std::ranges::contains(last.wanted, slot, &WantedSlot::name) ||
         std::ranges::contains(last.unused, slot) ||
         std::ranges::contains(s.cluster->status.retain_slots, slot) ||
         std::ranges::any_of(s.f.known_members, [&](const auto& one) { return owns(one.first); }) ||
         std::ranges::any_of(s.node->remembered.members, owns);
}

// Whether this node is the primary, or is about to be promoted.
bool keeps_foreign_slots(const Situation& s) {
  return s.node->accepts_writes() || (leader_of_slots(s) == s.id.node && !s.leads_standby);
}

// The agent would create a listed slot again after pg_drop_replication_slot().
std::string how_to_drop(const DynamicConfig& config, const std::string& slot) {
  const bool listed = std::ranges::contains(config.permanent_slots, slot) ||
                      std::ranges::contains(config.logical_slots, slot, &LogicalSlot::name);
  if (!listed || !config.use_slots) return {};
  return fmt::format(
      " with `spiloctl edit-config -s {}.{}=null`", section_of_slots(config.document), slot);
}

// The agent never makes a configured, ignored or foreign slot of the primary give up its WAL. So
// only a person can keep such a slot from filling the disk.
void warn_of_crowding(Plan& plan) {
  if (!plan.node->problem.empty()) return;  // the server has not listed its slots
  const auto& config = plan.config;
  std::vector<std::string> names;
  for (const auto& [name, position] : plan.node->slots) {
    const bool stays = !config.use_slots || config.ignore_all_slots ||
                       std::ranges::contains(config.permanent_slots, name) ||
                       std::ranges::contains(config.ignored_slots, name);
    if (!crowds_disk(plan, position)) continue;
    if (stays || (keeps_foreign_slots(plan) && !is_our_slot(plan, name))) names.push_back(name);
  }
  for (const auto& slot : plan.node->logical_slots)
    if (!slot.lost && crowds_disk(plan, slot.restart)) names.push_back(slot.name);
  for (const auto& name : names)
    if (!std::ranges::contains(plan.mem.slots_crowding, name))
      plan.emit(Warn{fmt::format(
          "the slot {} keeps more WAL than the disk has free space, and can fill the disk. Let its "
          "consumer catch up at the leader, end old transactions, set max_slot_wal_keep_size, or "
          "drop the slot{}",
          name,
          how_to_drop(plan.config, name))});
  owned(plan.memory).slots_crowding = std::move(names);
}

// Whether a slot must give up its WAL before this WAL fills the disk. A slot that the cluster's
// `slots` names keeps its WAL. So do the slots of a paused leader, and those for which logical
// consumers wait: their position tells PostgreSQL what the standby has.
bool gives_way(const Situation& s, const std::string& slot) {
  const bool kept_by_pause = s.paused && leader_of_slots(s) == s.id.node;
  const bool awaited =
      s.node->accepts_writes() &&
      holds_consumers(s.config, s.node->server_version / 10000, s.cluster->status) &&
      std::ranges::contains(s.node->awaited_slots, slot);
  return !kept_by_pause && !awaited && !std::ranges::contains(s.config.permanent_slots, slot) &&
         !std::ranges::contains(s.node->wal_senders, slot, &WalSender::slot) &&
         crowds_disk(s, slot);
}

// The same for the slot of a member whose agent runs, but whose server does not stream, perhaps for
// days: for example, its own disk is full. While the store is away, it is unknown whether the
// member streams from another node.
bool gives_way(const Situation& s, const Member& member) {
  const bool streams =
      s.f.store_answers && !member.imported() && member.replication_state == "streaming";
  return !member.tags.nostream && !streams && gives_way(s, codec::slot_name(member.name));
}

// Returns the members' slots that `status` retains. If the store has lost this key, a leader uses
// its last read of the key, and the members that its data directory lists.
std::vector<std::string> retained_slots(const Situation& s) {
  const auto& status = s.cluster->status;
  if (status.optime != Lsn{} || !status.retain_slots.empty() || leader_of_slots(s) != s.id.node)
    return status.retain_slots;
  auto names = s.mem.status_before_loss.retain_slots;
  for (const auto& name : s.node->remembered.members) names.push_back(codec::slot_name(name));
  std::erase_if(names, [&](const auto& name) { return !s.node->slots.contains(name); });
  return names;
}

std::vector<WantedSlot> wanted_slots(const Situation& s) {
  Wanted wanted(s);
  const bool leads = leader_of_slots(s) == s.id.node;
  // A node that never leads needs only the slots of members that stream from it. But a leader stays
  // the leader when it gets the tag nofailover.
  const bool may_lead = !s.id.tags.nofailover || leads;
  const bool everywhere = may_lead && s.config.member_slots_ttl > Duration{};
  const auto* leader = s.leader_member();
  const bool leader_is_old = leader != nullptr && std::atoi(leader->version.c_str()) < 4;
  for (const auto& [name, member] : s.f.known_members) {
    if (name == s.id.node || member.tags.nostream) continue;
    const bool here = reads_here(s, member);
    // The leader's `status` key has no slot position for cascading members, and none at all if the
    // leader runs Patroni before 4.0. Use the position that the member publishes.
    const bool says_itself = !member.tags.replicatefrom.empty() || leader_is_old;
    const auto reader = says_itself ? member.xlog_location : Lsn{};
    // A synchronous standby streams from the leader despite its tag replicatefrom, perhaps for
    // ever: see next_upstream(). Its slot on a replica must still advance.
    const bool synchronous = s.synchronous && s.cluster->sync.names(name);
    // Only the position of a cascading member can advance its permanent slot on the leader.
    const bool permanent = std::ranges::contains(s.config.permanent_slots, codec::slot_name(name));
    const bool leader_needs = leads && (synchronous || permanent);
    if (!here && !everywhere && !leader_needs) continue;
    if (gives_way(s, member))
      wanted.add(codec::slot_name(name), false, s.node->redo);
    else
      wanted.add(codec::slot_name(name), here && (leads || !synchronous), reader);
  }
  if (!may_lead) return wanted.take();
  const bool primary = s.is_primary() || s.leads_standby;
  for (const auto& name : s.config.permanent_slots) wanted.add(name, primary);
  // Keep these slots until the demotion is complete, because it can be refused.
  if (s.standby == nullptr)
    for (const auto& name : s.config.slots_until_demotion) wanted.add(name, primary);
  if (!everywhere) return wanted.take();
  // A member that had the name of a logical slot must not block that slot after it has left.
  const auto retain = [&](const std::string& name, Lsn reader) {
    if (!std::ranges::contains(s.config.logical_slots, name, &LogicalSlot::name))
      wanted.add(name, primary, reader);
  };
  // The leader keeps the slots of absent members for some time. An agent that has just started has
  // not seen any member yet. So it takes these slots from the list in the store.
  if (s.lock_mine && primary && !s.mem.slots_seen.empty()) {
    for (const auto& [name, seen] : s.mem.slots_seen) retain(name, {});
  } else {
    for (const auto& name : retained_slots(s))
      retain(name, gives_way(s, name) ? s.node->redo : Lsn{});
  }
  return wanted.take();
}

// After `use_slots` was switched off, the members' slots and the copies of unlisted logical slots
// would keep all WAL. Drop only these slots.
void drop_slots_of_members(Plan& plan) {
  if (!plan.cluster->config || plan.paused) return;
  std::set<std::string> names;
  for (const auto& [name, member] : plan.f.known_members) names.insert(codec::slot_name(name));
  for (const auto& name : plan.node->remembered.members) names.insert(codec::slot_name(name));
  for (const auto& name : plan.config.permanent_slots) names.erase(name);
  for (const auto& name : plan.config.ignored_slots) names.erase(name);
  for (const auto& sender : plan.node->wal_senders) names.erase(sender.slot);
  // Name the slots, so that no slot is dropped that a person has just created.
  SlotPlan next{.drop_others = false};
  for (const auto& [name, position] : plan.node->slots)
    if (names.contains(name) && !plan.config.ignore_all_slots) next.unused.push_back(name);
  for (const auto& copy : plan.mem.slots_planned.logical)
    if (copy.unlisted && !keeps_foreign_slots(plan) &&
        has_slot(plan.node->logical_slots, copy.name))
      next.retired.push_back(copy.name);
  if (next.unused.empty() && next.retired.empty()) return;
  if (plan.now < plan.mem.slots_at + 3 * plan.t.loop_wait) return;
  if (plan.busy(InFlight::slots)) return;
  owned(plan.memory).slots_at = plan.now;
  plan.emit(SyncSlots{std::move(next)});
}

SlotPlan physical_slot_plan(const Situation& s) {
  SlotPlan next;
  next.wanted = wanted_slots(s);
  // Without the cluster's configuration it is unknown which slots must stay, so drop none.
  next.drop_retired = s.cluster->config && !s.paused;
  next.drop_others = next.drop_retired && !s.config.ignore_all_slots;
  next.spared = s.config.ignored_slots;
  if (keeps_foreign_slots(s)) {
    // Name the slots, so that no slot is dropped that a user creates after the last observation.
    next.drop_others = false;
    if (s.config.ignore_all_slots) return next;
    std::set<std::string> ours;
    for (const auto& [name, position] : s.node->slots)
      if (is_our_slot(s, name)) ours.insert(name);
    // The last plan may have created a slot after that observation.
    for (const auto& slot : s.mem.slots_planned.wanted) ours.insert(slot.name);
    for (const auto& slot : next.wanted) ours.erase(slot.name);
    for (const auto& name : next.spared) ours.erase(name);
    next.unused.assign(ours.begin(), ours.end());
    return next;
  }
  // A deleted or restored `status` can lack an absent member that the leader still retains. So a
  // replica keeps a slot that is newer than `status`, until the leader writes this key again.
  // Until the next grant, `optime` is this node's own record: see keep_lost_facts().
  const auto status_at = s.restored ? Lsn{} : s.cluster->status.optime;
  const bool follows = leader_of_slots(s) != s.id.node;
  for (const auto& [name, position] : s.node->slots)
    if (follows && position > status_at && !crowds_disk(s, name)) next.spared.push_back(name);
  return next;
}

// Forgets the slots that are gone, because a user may create an own slot with such a name.
void forget_dropped(SlotPlan& last, const NodeView& node) {
  if (!node.problem.empty()) return;  // the server has not listed its slots
  std::erase_if(last.unused, [&](const auto& name) { return !node.slots.contains(name); });
  std::erase_if(last.retired,
                [&](const auto& name) { return !has_slot(node.logical_slots, name); });
}

}  // namespace

// The WAL after `redo` does not count: a recovery needs it, with or without the slot.
bool crowds_disk(const Situation& s, Lsn kept) {
  const auto redo = s.node->redo;
  return kept != Lsn{} && kept < redo && to_int(redo) - to_int(kept) > s.node->wal_room;
}

std::map<std::string, Lsn> slot_positions(const Situation& s) {
  if (!s.config.use_slots) return {};
  auto out = logical_positions(s, &LogicalSlot::confirmed);
  for (const auto& [name, position] : s.node->slots)
    if (position != Lsn{}) out[name] = position;
  // Other members keep WAL for this node from its last checkpoint on. If this node comes back by
  // pg_rewind, its recovery begins at that checkpoint.
  const auto redo = s.node->redo;
  out[codec::slot_name(s.id.node)] = redo != Lsn{} ? redo : s.node->last_lsn();
  return out;
}

std::string how_to_free_space(const Situation& s) {
  for (const auto& slot : s.node->logical_slots)
    if (!slot.lost && crowds_disk(s, slot.restart))
      return fmt::format("Free some space, or drop the logical slot {}{}",
                         slot.name,
                         how_to_drop(s.config, slot.name));
  return "Free some space";
}

void remember_slots(Plan& plan) {
  auto& seen = owned(plan.memory).slots_seen;
  const auto keep = plan.config.member_slots_ttl;
  if (plan.leader_other || !plan.config.use_slots || keep <= Duration{}) return seen.clear();
  // A leader can go on without the store for days, and its lease has expired then.
  if (leader_of_slots(plan) != plan.id.node) return;
  if (!plan.node->accepts_writes() && !plan.leads_standby) return;
  // A new leader does not know how long the members in `retain_slots` have been absent, so it
  // counts from now on. After that, the list only contains what this leader has written.
  if (seen.empty())
    for (const auto& name : retained_slots(plan)) seen[name] = plan.now;
  for (const auto& member : plan.cluster->members) {
    if (member.tags.nostream)
      seen.erase(codec::slot_name(member.name));
    else
      seen[codec::slot_name(member.name)] = plan.now;
  }
  for (const auto& name : plan.config.permanent_slots) seen.erase(name);
  // Keep the leader's own entry. An empty map would get the expired slots from the store again.
  seen[codec::slot_name(plan.id.node)] = plan.now;
  std::erase_if(seen, [&](const auto& entry) {
    const auto& [name, at] = entry;
    const bool crowds = at < plan.now && !plan.paused && crowds_disk(plan, name);
    if (crowds)
      plan.emit(Warn{fmt::format(
          "the slot {} of an absent member keeps more WAL than the disk has free space. "
          "It is dropped, and the member will be copied anew",
          name)});
    return crowds || plan.now >= at + keep;
  });
  for (const auto& [name, at] : seen) plan.wake_at(at + keep);
}

void stop_retaining(Plan& plan, const std::string& slot) {
  owned(plan.memory).slots_seen.erase(slot);
}

void keep_slots(Plan& plan) {
  if (!plan.node->running() || plan.f.task) return;
  warn_of_crowding(plan);
  // Without a leader the slots stay: the next leader decides which member streams from which.
  if (leader_of_slots(plan).empty() || plan.f.stop_requested) return;
  if (release_new_slots(plan)) return;
  if (!plan.config.use_slots) return drop_slots_of_members(plan);
  auto next = physical_slot_plan(plan);
  const bool logical_due = plan_logical_slots(plan, next);
  warn_of_withheld(plan);

  const auto same = [](const WantedSlot& a, const WantedSlot& b) {
    return a.name == b.name && a.read_here == b.read_here;
  };
  auto& last = owned(plan.memory).slots_planned;
  forget_dropped(last, *plan.node);
  std::erase_if(last.logical, [&](const LogicalSlot& slot) {
    return !has_slot(next.logical, slot.name) && !std::ranges::contains(next.retired, slot.name);
  });
  const bool changed = !std::ranges::equal(next.wanted, last.wanted, same) ||
                       std::ranges::any_of(next.logical, [&](const LogicalSlot& slot) {
                         return slot.unlisted && !has_slot(last.logical, slot.name);
                       });
  // An invalidated slot has no position and keeps no WAL, so it is created again.
  const bool missing = std::ranges::any_of(next.wanted, [&](const auto& slot) {
    const auto here = plan.node->slots.find(slot.name);
    return here == plan.node->slots.end() || here->second == Lsn{};
  });
  const auto is_unknown = [&](const auto& slot) {
    return !std::ranges::count(next.wanted, slot.first, &WantedSlot::name) &&
           !std::ranges::count(next.spared, slot.first);
  };
  const bool unknown = next.drop_others ? std::ranges::any_of(plan.node->slots, is_unknown)
                                        : next.drop_retired && !next.unused.empty();
  // Update an unchanged list of wanted slots at most once per heartbeat. An unwanted slot that
  // could not be dropped is in use, so wait for three heartbeats before the next attempt.
  const auto since = plan.now - plan.mem.slots_at;
  const bool due =
      (next.wanted != last.wanted || missing || logical_due) && since >= plan.t.loop_wait;
  if (!changed && !due && !(unknown && since >= 3 * plan.t.loop_wait)) return;
  // Wait for the end of a running observation, so that no second connection has to be opened.
  if (plan.busy(InFlight::slots) || plan.expects(InFlight::observe)) return;
  owned(plan.memory).slots_at = plan.now;
  for (const auto& [name, member] : plan.f.known_members)
    if (name != plan.id.node && gives_way(plan, member))
      plan.emit(Warn{fmt::format(
          "the slot of {} keeps more WAL than the disk has free space, and {} does not stream from "
          "this server. The slot gives up this WAL. If the member still needs it, the member will "
          "be copied anew",
          name.str(),
          name.str())});
  last = next;
  // A replica can retire a slot that it must keep after a promotion, so it forgets these slots. The
  // exception is its copy of a slot that is now ignored: a primary never drops that one.
  if (!plan.node->accepts_writes())
    for (const auto& slot : plan.node->logical_slots)
      if (!is_ignored_slot(plan.config, slot)) std::erase(last.retired, slot.name);
  if (!next.drop_retired) next.unused.clear();
  plan.emit(SyncSlots{std::move(next)});
}

void retain_forgotten_slots(Update& u) {
  if (!u.restored() || !u.f.cluster || !u.mem.slots_seen.empty()) return;
  for (const auto& name : u.f.cluster->status.retain_slots)
    owned(u.memory).slots_seen[name] = u.now;
}

}  // namespace spilo::ha::duties
