// Which replication slots a node keeps, so that no member loses WAL that it still needs.
#include "plan.hpp"

namespace spilo::ha {
namespace {

// Returns the holder of the lock. If the key has expired because the leader has lost the store,
// returns the leader that relies on promises. Empty: no node leads.
NodeName leader_of_slots(const Plan& plan) {
  if (plan.cluster->leader) return plan.cluster->leader->holder;
  if (plan.leads_without_key()) return plan.id.node;
  const auto& last = last_leader(*plan.cluster, plan.mem);
  const auto promise = plan.mem.promises.find(last);
  const bool leads = promise != plan.mem.promises.end() && plan.now < promise->second.until;
  return leads ? last : NodeName();
}

// Whether `member` streams from this node. This also depends on whether this node leads.
bool reads_here(const Plan& plan, const Member& member) {
  const auto& from = member.tags.replicatefrom;
  if (from == plan.id.node && !opens_circle(*plan.cluster, member.name, member.tags))
    return leader_of_slots(plan) != member.name;
  return source_of(*plan.cluster, member.name, member.tags) == nullptr &&
         (plan.is_primary() || plan.leads_standby);
}

class Wanted {
 public:
  explicit Wanted(const Plan& plan)
      : own_(codec::slot_name(plan.id.node)), published_(plan.cluster->status.slots) {}

  void add(const std::string& name, bool read_here, Lsn reader = {}) {
    if (name == own_ || std::ranges::count(slots_, name, &WantedSlot::name) > 0) return;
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

// Whether the WAL that only a slot keeps takes more of the disk than is still free. If an absent
// member does not come back soon, this WAL fills the disk, and then the server ends. The WAL after
// `redo` does not count: the server needs it for a recovery, with or without the slot.
bool crowds_disk(const Plan& plan, Lsn kept) {
  const auto redo = plan.node->redo;
  return kept != Lsn{} && kept < redo && to_int(redo) - to_int(kept) > plan.node->wal_room;
}

bool crowds_disk(const Plan& plan, const std::string& slot) {
  const auto kept = plan.node->slots.find(slot);
  return kept != plan.node->slots.end() && crowds_disk(plan, kept->second);
}

// The agent never makes a configured, ignored or logical slot give up its WAL. So only a person can
// keep such a slot from filling the disk.
void warn_of_crowding(Plan& plan) {
  if (!plan.node->problem.empty()) return;  // the server has not listed its slots
  const auto& config = plan.config;
  std::vector<std::string> names;
  for (const auto& [name, position] : plan.node->slots) {
    const bool stays = !config.use_slots || config.ignore_all_slots ||
                       std::ranges::count(config.permanent_slots, name) > 0 ||
                       std::ranges::count(config.ignored_slots, name) > 0;
    if (stays && crowds_disk(plan, position)) names.push_back(name);
  }
  for (const auto& slot : plan.node->logical_slots)
    if (!slot.lost && crowds_disk(plan, slot.restart)) names.push_back(slot.name);
  for (const auto& name : names)
    if (std::ranges::count(plan.mem.slots_crowding, name) == 0)
      plan.emit(Warn{fmt::format(
          "the slot {} keeps more WAL than the disk has free space, and can fill the disk. Let its "
          "reader catch up at the leader, end old transactions, drop the slot, or set "
          "max_slot_wal_keep_size",
          name)});
  plan.mem.slots_crowding = std::move(names);
}

// Whether a slot must give up its WAL before this WAL fills the disk. A slot that the cluster's
// `slots` names keeps its WAL. So do the slots of a paused leader.
bool gives_way(const Plan& plan, const std::string& slot) {
  const bool kept_by_pause = plan.paused && leader_of_slots(plan) == plan.id.node;
  return !kept_by_pause && std::ranges::count(plan.config.permanent_slots, slot) == 0 &&
         std::ranges::count(plan.node->wal_senders, slot, &WalSender::slot) == 0 &&
         crowds_disk(plan, slot);
}

// The same for the slot of a member whose agent runs, but whose server does not stream, perhaps for
// days: for example, its own disk is full. While the store is away, it is unknown whether the
// member streams from another node.
bool gives_way(const Plan& plan, const Member& member) {
  const bool streams =
      plan.f.store_answers && !member.imported() && member.replication_state == "streaming";
  return !member.tags.nostream && !streams && gives_way(plan, codec::slot_name(member.name));
}

// Returns the members' slots that `status` retains. If the store has lost this key, a leader uses
// its last read of the key, and the members that its data directory lists.
std::vector<std::string> retained_slots(const Plan& plan) {
  const auto& status = plan.cluster->status;
  if (status.optime != Lsn{} || !status.retain_slots.empty() ||
      leader_of_slots(plan) != plan.id.node)
    return status.retain_slots;
  auto names = plan.mem.status_before_loss.retain_slots;
  for (const auto& name : plan.node->remembered.members) names.push_back(codec::slot_name(name));
  std::erase_if(names, [&](const auto& name) { return !plan.node->slots.contains(name); });
  return names;
}

std::vector<WantedSlot> wanted_slots(const Plan& plan) {
  Wanted wanted(plan);
  const bool leads = leader_of_slots(plan) == plan.id.node;
  // A node that never leads needs only the slots of members that stream from it. But a leader stays
  // the leader when it gets the tag nofailover.
  const bool may_lead = !plan.id.tags.nofailover || leads;
  const bool everywhere = may_lead && plan.config.member_slots_ttl > Duration{};
  const auto* leader = plan.leader_member();
  const bool leader_is_old = leader != nullptr && std::atoi(leader->version.c_str()) < 4;
  for (const auto& [name, member] : plan.f.known_members) {
    if (name == plan.id.node || member.tags.nostream) continue;
    const bool here = reads_here(plan, member);
    // The leader's `status` key has no slot position for cascading members, and none at all if the
    // leader runs Patroni before 4.0. Use the position that the member publishes.
    const bool says_itself = !member.tags.replicatefrom.empty() || leader_is_old;
    const auto reader = says_itself ? member.xlog_location : Lsn{};
    // A synchronous standby streams from the leader despite its tag replicatefrom, perhaps for
    // ever: see next_upstream(). Its slot on a replica must still advance.
    const bool synchronous = plan.synchronous && plan.cluster->sync.names(name);
    // Only the position of a cascading member can advance its permanent slot on the leader.
    const bool permanent =
        std::ranges::count(plan.config.permanent_slots, codec::slot_name(name)) > 0;
    const bool leader_needs = leads && (synchronous || permanent);
    if (!here && !everywhere && !leader_needs) continue;
    if (gives_way(plan, member))
      wanted.add(codec::slot_name(name), false, plan.node->redo);
    else
      wanted.add(codec::slot_name(name), here && (leads || !synchronous), reader);
  }
  if (!may_lead) return wanted.take();
  const bool primary = plan.is_primary() || plan.leads_standby;
  for (const auto& name : plan.config.permanent_slots) wanted.add(name, primary);
  // Keep these slots until the demotion is complete, because it can be refused.
  if (plan.standby == nullptr)
    for (const auto& name : plan.config.slots_until_demotion) wanted.add(name, primary);
  if (!everywhere) return wanted.take();
  // A member that had the name of a logical slot must not block that slot after it has left.
  const auto retain = [&](const std::string& name, Lsn reader) {
    if (std::ranges::count(plan.config.logical_slots, name, &LogicalSlot::name) == 0)
      wanted.add(name, primary, reader);
  };
  // The leader keeps the slots of absent members for some time. An agent that has just started has
  // not seen any member yet. So it takes these slots from the list in the store.
  if (plan.lock_mine && primary && !plan.mem.slots_seen.empty()) {
    for (const auto& [name, seen] : plan.mem.slots_seen) retain(name, {});
  } else {
    for (const auto& name : retained_slots(plan))
      retain(name, gives_way(plan, name) ? plan.node->redo : Lsn{});
  }
  return wanted.take();
}

bool fits(const LogicalSlot& matcher, const LogicalSlot& slot) {
  const auto same = [](const std::string& wanted, const std::string& given) {
    return wanted.empty() || wanted == given;
  };
  return same(matcher.name, slot.name) && same(matcher.database, slot.database) &&
         same(matcher.plugin, slot.plugin);
}

// Returns this server's logical slot with this name, whatever its plugin and database; null: none.
const LogicalSlot* named(const Plan& plan, const std::string& name) {
  const auto& slots = plan.node->logical_slots;
  const auto found = std::ranges::find(slots, name, &LogicalSlot::name);
  return found == slots.end() ? nullptr : &*found;
}

// Returns the permanent logical slots, without those that have the name of a member's physical
// slot. The store lists positions by slot name, so the position of one slot would be used for the
// other.
std::vector<LogicalSlot> permanent_logical(const Plan& plan) {
  auto out = plan.config.logical_slots;
  std::erase_if(out, [&](const LogicalSlot& slot) {
    return std::ranges::any_of(plan.f.known_members, [&](const auto& member) {
      return codec::slot_name(member.first) == slot.name;
    });
  });
  if (plan.standby != nullptr || !plan.config.use_slots) out.clear();
  if (plan.node->accepts_writes()) return out;
  // The primary keeps its old slot if the configured plugin or database is misspelt. So a replica
  // keeps its old copy until the primary has replaced the slot.
  for (auto& slot : out) {
    const auto* copy = named(plan, slot.name);
    if (copy == nullptr || !plan.cluster->status.lost_slots.contains(slot.name)) continue;
    slot.database = copy->database;
    slot.plugin = copy->plugin;
  }
  return out;
}

bool keeps_copies(const Plan& plan) {
  // A node with the lock needs copies of the logical slots, because it is about to be the primary.
  const auto& tags = plan.id.tags;
  if (plan.lock_mine || keeps_copies(plan, plan.id.node, tags)) return true;
  // A replica can stay at the leader despite its tag replicatefrom: see next_upstream().
  const auto* source = plan.cluster->member(tags.replicatefrom);
  return !tags.nofailover && !tags.nostream && source != nullptr &&
         !follows(plan, Upstream{.conn_url = source->conn_url});
}

// Returns the slot on this server; null if there is none. An invalidated copy on a replica counts
// as missing, so it is copied again. An invalidated slot on the primary counts as present, and
// refuses to be read. If it were created again, its reader would skip changes without an error.
const LogicalSlot* present(const Plan& plan, const LogicalSlot& slot) {
  const auto* here = named(plan, slot.name);
  if (here == nullptr || !fits(slot, *here)) return nullptr;
  return !here->lost || plan.node->accepts_writes() ? here : nullptr;
}

// Whether `slot` is missing here, and another primary has listed it in `lost_slots`. A new slot
// would let its reader skip changes without an error. If the slot vanishes from a primary that has
// kept its timeline, an operator has dropped the slot to get a new one.
bool is_withheld(const Plan& plan, const LogicalSlot& slot) {
  const auto& node = *plan.node;
  const auto& lost = plan.cluster->status.lost_slots;
  const auto entry = lost.find(slot.name);
  return entry != lost.end() && (!node.accepts_writes() || entry->second != node.timeline) &&
         named(plan, slot.name) == nullptr;
}

void warn_of_withheld(Plan& plan) {
  if (!plan.node->problem.empty()) return;  // the server has not listed its slots
  std::vector<std::string> names;
  for (const auto& slot : permanent_logical(plan)) {
    if (!plan.node->accepts_writes() || !is_withheld(plan, slot)) continue;
    names.push_back(slot.name);
    if (std::ranges::count(plan.mem.slots_withheld, slot.name) > 0) continue;
    plan.emit(Warn{fmt::format(
        "not creating logical slot {0}: on an earlier primary it was invalidated, or did not have "
        "the configured plugin and database. This server has no copy, so the slot's "
        "reader has lost changes. Run pg_create_logical_replication_slot('{0}', '{1}') in "
        "database {2}, and copy the reader's data anew",
        slot.name,
        slot.plugin,
        slot.database)});
  }
  plan.mem.slots_withheld = std::move(names);
}

// Returns how far a replica may move its copy of a slot. `published`, from `status`, can lie beyond
// the end of its timeline. A later timeline has other WAL there, which the reader has not received.
Lsn target_of_copy(const Plan& plan, Lsn published) {
  const auto timeline = plan.cluster->status.timeline;
  if (timeline == TimelineId{}) return published;
  // The server can change its timeline right after the last observation.
  if (plan.node->timeline <= timeline) return std::min(published, plan.node->replayed);
  return std::min(published, left_at(plan.node->history, timeline));
}

// Plans the server's logical slots. The primary creates missing slots. A replica moves its copies
// to the positions of the slots' readers. Returns true if there is something to do.
bool plan_logical(const Plan& plan, SlotPlan& next) {
  const bool primary = plan.node->accepts_writes();
  bool behind = false;
  if (primary || keeps_copies(plan)) {
    for (auto slot : permanent_logical(plan)) {
      if (is_withheld(plan, slot)) continue;
      const auto at = plan.cluster->status.slots.find(slot.name);
      if (!primary && at != plan.cluster->status.slots.end())
        slot.confirmed = target_of_copy(plan, at->second);
      const auto* here = present(plan, slot);
      behind = behind ||
               (primary ? here == nullptr
                        : here != nullptr && !here->synced && here->confirmed < slot.confirmed);
      next.logical.push_back(std::move(slot));
    }
  }
  // Retire slots that are no longer wanted, because they would keep WAL for ever. Every node
  // retires slots that were wanted until now. A replica that follows a leader also retires all
  // other unwanted slots: they are old copies, or were created when the replica was a primary.
  // Users must list their own slots on replicas in ignore_slots.
  const auto& last = plan.mem.slots_planned;
  const bool follows = !primary && (plan.leader_other || plan.leads_standby);
  for (const auto& slot : plan.node->logical_slots) {
    const bool wanted = std::ranges::count(next.logical, slot.name, &LogicalSlot::name) > 0;
    const bool ignored = std::ranges::any_of(plan.config.ignored_logical_slots,
                                             [&](const auto& one) { return fits(one, slot); });
    const bool was_wanted = std::ranges::count(last.logical, slot.name, &LogicalSlot::name) > 0 ||
                            std::ranges::count(last.retired, slot.name) > 0;
    // Keep a configured logical slot even if a member has the same name. Otherwise the slot's
    // reader would miss changes.
    const bool configured =
        primary && std::ranges::count(plan.config.logical_slots, slot.name, &LogicalSlot::name) > 0;
    const bool stays = wanted || ignored || configured || slot.synced;
    if (!stays && (follows || was_wanted)) next.retired.push_back(slot.name);
  }
  return behind || (next.drop_retired && !next.retired.empty());
}

// After `use_slots` was switched off, the members' slots would keep all WAL. Drop only these slots.
void drop_slots_of_members(Plan& plan) {
  if (!plan.cluster->config || plan.paused || plan.config.ignore_all_slots) return;
  std::set<std::string> names;
  for (const auto& [name, member] : plan.f.known_members) names.insert(codec::slot_name(name));
  for (const auto& name : plan.node->remembered.members) names.insert(codec::slot_name(name));
  for (const auto& name : plan.config.permanent_slots) names.erase(name);
  for (const auto& name : plan.config.ignored_slots) names.erase(name);
  for (const auto& sender : plan.node->wal_senders) names.erase(sender.slot);
  // Name the slots, so that no slot is dropped that a person has just created.
  SlotPlan next{.drop_others = false};
  for (const auto& [name, position] : plan.node->slots)
    if (names.contains(name)) next.unused.push_back(name);
  if (next.unused.empty() || plan.now < plan.mem.slots_at + 3 * plan.t.loop_wait) return;
  if (plan.busy(InFlight::slots)) return;
  plan.mem.slots_at = plan.now;
  plan.emit(SyncSlots{std::move(next)});
}

SlotPlan physical_slot_plan(const Plan& plan) {
  SlotPlan next;
  next.wanted = wanted_slots(plan);
  // Without the cluster's configuration it is unknown which slots must stay, so drop none.
  next.drop_retired = plan.cluster->config && !plan.paused;
  next.drop_others = next.drop_retired && !plan.config.ignore_all_slots;
  next.spared = plan.config.ignored_slots;
  // A deleted or restored `status` can lack an absent member that the leader still retains. So a
  // replica keeps a slot that is newer than `status`, until the leader writes this key again.
  // Until the next grant, `optime` is this node's own record: see keep_configuration().
  const auto status_at = plan.restored ? Lsn{} : plan.cluster->status.optime;
  const bool follows = leader_of_slots(plan) != plan.id.node;
  for (const auto& [name, position] : plan.node->slots)
    if (follows && position > status_at && !crowds_disk(plan, name)) next.spared.push_back(name);
  return next;
}

}  // namespace

// Whether `node` keeps copies of the logical slots. Copies advance only with streamed WAL, so they
// are useless without a stream. There is none if an upstream only restores from an archive.
bool keeps_copies(const Plan& plan, const NodeName& node, const Tags& tags) {
  if (tags.nofailover || tags.nostream) return false;
  // A synchronous standby streams from the leader despite `replicatefrom`: see next_upstream().
  if (plan.synchronous && plan.cluster->sync.names(node)) return true;
  const auto* source = source_of(*plan.cluster, node, tags);
  for (std::size_t steps = plan.cluster->members.size();; --steps) {
    const auto& leader = plan.cluster->leader;
    // If the member that a replica should follow does not run, the replica streams from the leader.
    if (source == nullptr || (leader && leader->holder == source->name)) return true;
    if (source->tags.nostream) return false;
    if (steps == 0 || source->name == node) return true;  // see opens_circle()
    source = source_of(*plan.cluster, source->name, source->tags);
  }
}

std::map<std::string, Lsn> slot_positions(const Plan& plan) {
  std::map<std::string, Lsn> out;
  if (!plan.config.use_slots) return out;
  for (const auto& [name, position] : plan.node->slots)
    if (position != Lsn{}) out[name] = position;
  for (const auto& slot : permanent_logical(plan))
    if (const auto* here = named(plan, slot.name);
        here != nullptr && !here->lost && here->confirmed != Lsn{})
      out[slot.name] = here->confirmed;
  // Other members keep WAL for this node from its last checkpoint on. If this node comes back by
  // pg_rewind, its recovery begins at that checkpoint.
  const auto redo = plan.node->redo;
  out[codec::slot_name(plan.id.node)] = redo != Lsn{} ? redo : plan.node->last_lsn();
  return out;
}

std::map<std::string, TimelineId> lost_slots(const Plan& plan) {
  // Keep the entries, because an operator may switch `use_slots` on again.
  if (!plan.config.use_slots) return plan.cluster->status.lost_slots;
  std::map<std::string, TimelineId> out;
  for (const auto& slot : permanent_logical(plan)) {
    if (const auto* here = named(plan, slot.name);
        here != nullptr && (here->lost || !fits(slot, *here)))
      out[slot.name] = plan.node->timeline;
    else if (is_withheld(plan, slot))
      out[slot.name] = plan.cluster->status.lost_slots.at(slot.name);
  }
  return out;
}

std::vector<std::string> slots_to_copy(const Plan& plan) {
  std::vector<std::string> out;
  if (!keeps_copies(plan)) return out;
  const auto& status = plan.cluster->status;
  for (const auto& slot : permanent_logical(plan)) {
    const auto* copy = present(plan, slot);
    // With the wrong `two_phase` in its copy, the next primary sends a prepared transaction twice,
    // or never. Patroni and the first release publish neither `timeline` nor `two_phase_slots`.
    const bool two_phase = std::ranges::count(status.two_phase_slots, slot.name) > 0;
    const bool outdated = copy != nullptr && !copy->synced && status.timeline != TimelineId{} &&
                          copy->two_phase != two_phase;
    if ((copy == nullptr || outdated) && status.slots.contains(slot.name)) out.push_back(slot.name);
  }
  return out;
}

void remember_slots(Plan& plan) {
  auto& seen = plan.mem.slots_seen;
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

void keep_slots(Plan& plan) {
  if (!plan.node->running() || plan.f.task) return;
  warn_of_crowding(plan);
  // Without a leader the slots stay: the next leader decides which member streams from which.
  if (leader_of_slots(plan).empty() || plan.f.stop_requested) return;
  if (!plan.config.use_slots) return drop_slots_of_members(plan);
  auto next = physical_slot_plan(plan);
  const bool logical_due = plan_logical(plan, next);
  warn_of_withheld(plan);

  const auto same = [](const WantedSlot& a, const WantedSlot& b) {
    return a.name == b.name && a.read_here == b.read_here;
  };
  auto& last = plan.mem.slots_planned;
  const bool changed = !std::ranges::equal(next.wanted, last.wanted, same);
  // An invalidated slot has no position and keeps no WAL, so it is created again.
  const bool missing = std::ranges::any_of(next.wanted, [&](const auto& slot) {
    const auto here = plan.node->slots.find(slot.name);
    return here == plan.node->slots.end() || here->second == Lsn{};
  });
  const bool unknown =
      next.drop_others && std::ranges::any_of(plan.node->slots, [&](const auto& slot) {
        return !std::ranges::count(next.wanted, slot.first, &WantedSlot::name) &&
               !std::ranges::count(next.spared, slot.first);
      });
  // Update an unchanged list of wanted slots at most once per heartbeat. An unwanted slot that
  // could not be dropped is in use, so wait for three heartbeats before the next attempt.
  const auto since = plan.now - plan.mem.slots_at;
  const bool due =
      (next.wanted != last.wanted || missing || logical_due) && since >= plan.t.loop_wait;
  if (!changed && !due && !(unknown && since >= 3 * plan.t.loop_wait)) return;
  // Wait for the end of a running observation, so that no second connection has to be opened.
  if (plan.busy(InFlight::slots) || plan.expects(InFlight::observe)) return;
  plan.mem.slots_at = plan.now;
  for (const auto& [name, member] : plan.f.known_members)
    if (name != plan.id.node && gives_way(plan, member))
      plan.emit(Warn{fmt::format(
          "the slot of {} keeps more WAL than the disk has free space, and {} does not stream from "
          "this server. The slot gives up this WAL. If the member still needs it, the member will "
          "be copied anew",
          name.str(),
          name.str())});
  last = next;
  // Do not remember the slots that a replica retires. They might be a user's own slots, which are
  // useless only while this node is a replica.
  if (!plan.node->accepts_writes()) last.retired.clear();
  plan.emit(SyncSlots{std::move(next)});
}

}  // namespace spilo::ha
