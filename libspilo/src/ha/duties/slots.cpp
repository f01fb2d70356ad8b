// Which replication slots a node keeps, so that no member loses WAL that it still needs.
#include "duties/duties.hpp"

namespace spilo::ha {
namespace {

class Wanted {
 public:
  explicit Wanted(const Situation& s)
      : own_(codec::slot_name(s.id.node)), published_(s.cluster->status.slots) {}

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

// Whether the WAL that only a slot keeps takes more of the disk than is still free. If an absent
// member does not come back soon, this WAL fills the disk, and then the server ends. The WAL after
// `redo` does not count: the server needs it for a recovery, with or without the slot.
bool crowds_disk(const Situation& s, Lsn kept) {
  const auto redo = s.node->redo;
  return kept != Lsn{} && kept < redo && to_int(redo) - to_int(kept) > s.node->wal_room;
}

bool crowds_disk(const Situation& s, const std::string& slot) {
  const auto kept = s.node->slots.find(slot);
  return kept != s.node->slots.end() && crowds_disk(s, kept->second);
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
  plan.memory.slots_crowding = std::move(names);
}

// Whether a slot must give up its WAL before this WAL fills the disk. A slot that the cluster's
// `slots` names keeps its WAL. So do the slots of a paused leader.
bool gives_way(const Situation& s, const std::string& slot) {
  const bool kept_by_pause = s.paused && leader_of_slots(s) == s.id.node;
  return !kept_by_pause && std::ranges::count(s.config.permanent_slots, slot) == 0 &&
         std::ranges::count(s.node->wal_senders, slot, &WalSender::slot) == 0 &&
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
    const bool permanent = std::ranges::count(s.config.permanent_slots, codec::slot_name(name)) > 0;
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
    if (std::ranges::count(s.config.logical_slots, name, &LogicalSlot::name) == 0)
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

bool fits(const LogicalSlot& matcher, const LogicalSlot& slot) {
  const auto same = [](const std::string& wanted, const std::string& given) {
    return wanted.empty() || wanted == given;
  };
  return same(matcher.name, slot.name) && same(matcher.database, slot.database) &&
         same(matcher.plugin, slot.plugin);
}

// Returns this server's logical slot with this name, whatever its plugin and database; null: none.
const LogicalSlot* named(const Situation& s, const std::string& name) {
  const auto& slots = s.node->logical_slots;
  const auto found = std::ranges::find(slots, name, &LogicalSlot::name);
  return found == slots.end() ? nullptr : &*found;
}

// Returns the permanent logical slots, without those that have the name of a member's physical
// slot. The store lists positions by slot name, so the position of one slot would be used for the
// other.
std::vector<LogicalSlot> permanent_logical(const Situation& s) {
  auto out = s.config.logical_slots;
  std::erase_if(out, [&](const LogicalSlot& slot) {
    return std::ranges::any_of(s.f.known_members, [&](const auto& member) {
      return codec::slot_name(member.first) == slot.name;
    });
  });
  if (s.standby != nullptr || !s.config.use_slots) out.clear();
  if (s.node->accepts_writes()) return out;
  // The primary keeps its old slot if the configured plugin or database is misspelt. So a replica
  // keeps its old copy until the primary has replaced the slot.
  for (auto& slot : out) {
    const auto* copy = named(s, slot.name);
    if (copy == nullptr || !s.cluster->status.lost_slots.contains(slot.name)) continue;
    slot.database = copy->database;
    slot.plugin = copy->plugin;
  }
  return out;
}

bool keeps_copies(const Situation& s) {
  // A node with the lock needs copies of the logical slots, because it is about to be the primary.
  const auto& tags = s.id.tags;
  if (s.lock_mine || keeps_copies(s, s.id.node, tags)) return true;
  // A replica can stay at the leader despite its tag replicatefrom: see next_upstream().
  const auto* source = s.cluster->member(tags.replicatefrom);
  return !tags.nofailover && !tags.nostream && source != nullptr &&
         !server::follows(s, Upstream{.conn_url = source->conn_url});
}

// Returns the slot on this server; null if there is none. An invalidated copy on a replica counts
// as missing, so it is copied again. An invalidated slot on the primary counts as present, and
// refuses to be read. If it were created again, its reader would skip changes without an error.
const LogicalSlot* present(const Situation& s, const LogicalSlot& slot) {
  const auto* here = named(s, slot.name);
  if (here == nullptr || !fits(slot, *here)) return nullptr;
  return !here->lost || s.node->accepts_writes() ? here : nullptr;
}

// Whether `slot` is missing here, and another primary has listed it in `lost_slots`. A new slot
// would let its reader skip changes without an error. If the slot vanishes from a primary that has
// kept its timeline, an operator has dropped the slot to get a new one.
bool is_withheld(const Situation& s, const LogicalSlot& slot) {
  const auto& node = *s.node;
  const auto& lost = s.cluster->status.lost_slots;
  const auto entry = lost.find(slot.name);
  return entry != lost.end() && (!node.accepts_writes() || entry->second != node.timeline) &&
         named(s, slot.name) == nullptr;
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
  plan.memory.slots_withheld = std::move(names);
}

// Returns how far a replica may move its copy of a slot. `published`, from `status`, can lie beyond
// the end of its timeline. A later timeline has other WAL there, which the reader has not received.
Lsn target_of_copy(const Situation& s, Lsn published) {
  const auto timeline = s.cluster->status.timeline;
  if (timeline == TimelineId{}) return published;
  // The server can change its timeline right after the last observation.
  if (s.node->timeline <= timeline) return std::min(published, s.node->replayed);
  return std::min(published, left_at(s.node->history, timeline));
}

// Plans the server's logical slots. The primary creates missing slots. A replica moves its copies
// to the positions of the slots' readers. Returns true if there is something to do.
bool plan_logical(const Situation& s, SlotPlan& next) {
  const bool primary = s.node->accepts_writes();
  bool behind = false;
  if (primary || keeps_copies(s)) {
    for (auto slot : permanent_logical(s)) {
      if (is_withheld(s, slot)) continue;
      const auto at = s.cluster->status.slots.find(slot.name);
      if (!primary && at != s.cluster->status.slots.end())
        slot.confirmed = target_of_copy(s, at->second);
      const auto* here = present(s, slot);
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
  const auto& last = s.mem.slots_planned;
  const bool follows = !primary && (s.leader_other || s.leads_standby);
  for (const auto& slot : s.node->logical_slots) {
    const bool wanted = std::ranges::count(next.logical, slot.name, &LogicalSlot::name) > 0;
    const bool ignored = std::ranges::any_of(s.config.ignored_logical_slots,
                                             [&](const auto& one) { return fits(one, slot); });
    const bool was_wanted = std::ranges::count(last.logical, slot.name, &LogicalSlot::name) > 0 ||
                            std::ranges::count(last.retired, slot.name) > 0;
    // Keep a configured logical slot even if a member has the same name. Otherwise the slot's
    // reader would miss changes.
    const bool configured =
        primary && std::ranges::count(s.config.logical_slots, slot.name, &LogicalSlot::name) > 0;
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
  plan.memory.slots_at = plan.now;
  plan.emit(SyncSlots{std::move(next)});
}

SlotPlan physical_slot_plan(const Situation& s) {
  SlotPlan next;
  next.wanted = wanted_slots(s);
  // Without the cluster's configuration it is unknown which slots must stay, so drop none.
  next.drop_retired = s.cluster->config && !s.paused;
  next.drop_others = next.drop_retired && !s.config.ignore_all_slots;
  next.spared = s.config.ignored_slots;
  // A deleted or restored `status` can lack an absent member that the leader still retains. So a
  // replica keeps a slot that is newer than `status`, until the leader writes this key again.
  // Until the next grant, `optime` is this node's own record: see keep_lost_facts().
  const auto status_at = s.restored ? Lsn{} : s.cluster->status.optime;
  const bool follows = leader_of_slots(s) != s.id.node;
  for (const auto& [name, position] : s.node->slots)
    if (follows && position > status_at && !crowds_disk(s, name)) next.spared.push_back(name);
  return next;
}

}  // namespace

// Whether `node` keeps copies of the logical slots. Copies advance only with streamed WAL, so they
// are useless without a stream. There is none if an upstream only restores from an archive.
bool keeps_copies(const Situation& s, const NodeName& node, const Tags& tags) {
  if (tags.nofailover || tags.nostream) return false;
  // A synchronous standby streams from the leader despite `replicatefrom`: see next_upstream().
  if (s.synchronous && s.cluster->sync.names(node)) return true;
  const auto* source = server::source_of(*s.cluster, node, tags);
  for (std::size_t steps = s.cluster->members.size();; --steps) {
    const auto& leader = s.cluster->leader;
    // If the member that a replica should follow does not run, the replica streams from the leader.
    if (source == nullptr || (leader && leader->holder == source->name)) return true;
    if (source->tags.nostream) return false;
    if (steps == 0 || source->name == node) return true;  // see opens_circle()
    source = server::source_of(*s.cluster, source->name, source->tags);
  }
}

std::map<std::string, Lsn> slot_positions(const Situation& s) {
  std::map<std::string, Lsn> out;
  if (!s.config.use_slots) return out;
  for (const auto& [name, position] : s.node->slots)
    if (position != Lsn{}) out[name] = position;
  for (const auto& slot : permanent_logical(s))
    if (const auto* here = named(s, slot.name);
        here != nullptr && !here->lost && here->confirmed != Lsn{})
      out[slot.name] = here->confirmed;
  // Other members keep WAL for this node from its last checkpoint on. If this node comes back by
  // pg_rewind, its recovery begins at that checkpoint.
  const auto redo = s.node->redo;
  out[codec::slot_name(s.id.node)] = redo != Lsn{} ? redo : s.node->last_lsn();
  return out;
}

std::map<std::string, TimelineId> lost_slots(const Situation& s) {
  // Keep the entries, because an operator may switch `use_slots` on again.
  if (!s.config.use_slots) return s.cluster->status.lost_slots;
  std::map<std::string, TimelineId> out;
  for (const auto& slot : permanent_logical(s)) {
    if (const auto* here = named(s, slot.name);
        here != nullptr && (here->lost || !fits(slot, *here)))
      out[slot.name] = s.node->timeline;
    else if (is_withheld(s, slot))
      out[slot.name] = s.cluster->status.lost_slots.at(slot.name);
  }
  return out;
}

std::vector<std::string> slots_to_copy(const Situation& s) {
  std::vector<std::string> out;
  if (!keeps_copies(s)) return out;
  const auto& status = s.cluster->status;
  for (const auto& slot : permanent_logical(s)) {
    const auto* copy = present(s, slot);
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
  auto& seen = plan.memory.slots_seen;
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
  auto& last = plan.memory.slots_planned;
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
  plan.memory.slots_at = plan.now;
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

void retain_forgotten_slots(Update& u) {
  if (!u.restored() || !u.f.cluster || !u.mem.slots_seen.empty()) return;
  for (const auto& name : u.f.cluster->status.retain_slots) u.memory.slots_seen[name] = u.now;
}

}  // namespace spilo::ha
