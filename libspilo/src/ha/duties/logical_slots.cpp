// Which logical slots a node keeps, so that their consumers can continue on the next primary.
#include "duties/duties.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::ha::duties {
namespace {

// Returns this server's logical slot with this name, whatever its plugin and database; null: none.
const LogicalSlot* named(const Situation& s, const std::string& name) {
  const auto& slots = s.node->logical_slots;
  const auto found = std::ranges::find(slots, name, &LogicalSlot::name);
  return found == slots.end() ? nullptr : &*found;
}

// Whether `slots` has listed this slot, and the agent has not dropped the slot since.
bool was_listed(const Situation& s, const std::string& name) {
  const auto& last = s.mem.slots_planned;
  const auto planned = std::ranges::find(last.logical, name, &LogicalSlot::name);
  return (planned != last.logical.end() && !planned->unlisted) ||
         std::ranges::contains(last.retired, name);
}

// Returns the logical slots that outlive a failover, without those that have the name of a member's
// physical slot. The store lists positions by slot name, so the position of one slot would be used
// for the other.
std::vector<LogicalSlot> permanent_logical(const Situation& s) {
  auto out = s.config.logical_slots;
  for (auto& slot : unlisted_slots(s))
    if (!has_slot(out, slot.name)) out.push_back(std::move(slot));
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

bool keeps_own_copies(const Situation& s) {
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
  if (here == nullptr || !slot_matches(slot, *here)) return nullptr;
  return !here->lost || s.node->accepts_writes() ? here : nullptr;
}

// Returns the timeline of the last primary that had `slot`, if `status` shows one. Else zero.
TimelineId last_seen_on(const Situation& s, const LogicalSlot& slot) {
  const auto& status = s.cluster->status;
  const auto lost = status.lost_slots.find(slot.name);
  if (lost != status.lost_slots.end()) return lost->second;
  return status.slots.contains(slot.name) ? status.timeline : TimelineId{};
}

// Whether this primary lacks `slot`, although an earlier primary had it. A new slot would let its
// consumer skip changes without an error. If the slot vanishes from a primary that has kept its
// timeline, an operator has dropped the slot to get a new one.
bool is_withheld(const Situation& s, const LogicalSlot& slot) {
  const auto timeline = last_seen_on(s, slot);
  return timeline != TimelineId{} && timeline != s.node->timeline && named(s, slot.name) == nullptr;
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

// Returns the position that the copy's `restart` must reach. Zero: it keeps hardly more WAL than
// the leader's slot. After one long step, PostgreSQL leaves `restart` near the old position until
// the next call, and an idle consumer gives no reason for one.
Lsn restart_of_copy(const Situation& s, const LogicalSlot& copy) {
  constexpr std::uint64_t tolerance = 16 << 20;
  const auto& restarts = s.cluster->status.slot_restarts;
  const auto leaders = restarts.find(copy.name);
  if (leaders == restarts.end() || copy.confirmed < leaders->second) return {};
  return to_int(copy.restart) + tolerance < to_int(leaders->second) ? leaders->second : Lsn{};
}

// Whether a replica drops this copy, because an abandoned slot would fill the disks of all nodes.
bool gives_up(const Situation& s, const LogicalSlot& copy) {
  if (s.node->accepts_writes() || s.lock_mine || s.paused) return false;
  return !copy.lost && !copy.synced && crowds_disk(s, copy.restart) &&
         !is_ignored_slot(s.config, copy);
}

// Whether this node drops a slot that it neither creates nor keeps as a copy. The slot would keep
// WAL for ever.
bool is_retired(const Situation& s, const LogicalSlot& slot) {
  if (gives_up(s, slot)) return true;
  const bool ignored = is_ignored_slot(s.config, slot);
  // A primary drops only a slot that an operator has removed from `slots`. A listed slot stays even
  // if a member has the same name.
  if (s.node->accepts_writes() || !(s.leader_other || s.leads_standby)) {
    const bool listed = s.node->accepts_writes() && has_slot(s.config.logical_slots, slot.name);
    return was_listed(s, slot.name) && !listed && !ignored;
  }
  if (slot.synced) return false;  // PostgreSQL refuses: see copy_slots()
  // `ignore_slots` protects a user's own slots on a replica, but not the copies of this agent.
  const auto& last = s.mem.slots_planned;
  if (ignored)
    return std::ranges::any_of(
               last.logical,
               [&](const auto& one) { return one.unlisted && one.name == slot.name; }) ||
           std::ranges::contains(last.retired, slot.name);
  // A deleted or restored `status` can lack a slot that the leader still has.
  return !s.restored && slot.confirmed <= s.cluster->status.optime;
}

// Adds a slot that the primary must have. Returns true if it is missing, or lacks its flag.
bool plan_original(const Situation& s, LogicalSlot slot, SlotPlan& next) {
  if (is_withheld(s, slot)) return false;
  slot.failover = holds_consumers(s.config, s.node->server_version / 10000, slot.unlisted);
  const auto* here = present(s, slot);
  const bool due = here == nullptr || (slot.failover && !here->failover && !here->lost);
  if (due || !slot.unlisted) next.logical.push_back(std::move(slot));
  return due;
}

// Adds a slot of which this replica keeps a copy. Returns true if the copy is behind.
bool plan_copy(const Situation& s, LogicalSlot slot, SlotPlan& next) {
  // The plan may be carried out after a promotion, and must not create a missing slot then.
  const auto* copy = named(s, slot.name);
  if (copy == nullptr || gives_up(s, *copy)) return false;
  const auto at = s.cluster->status.slots.find(slot.name);
  if (at != s.cluster->status.slots.end()) slot.confirmed = target_of_copy(s, at->second);
  const auto* here = present(s, slot);
  const bool ours = here != nullptr && !here->synced;
  if (ours) slot.restart = restart_of_copy(s, *here);
  const bool due = ours && (here->confirmed < slot.confirmed || slot.restart != Lsn{});
  next.logical.push_back(std::move(slot));
  return due;
}

}  // namespace

bool plan_logical_slots(const Situation& s, SlotPlan& next) {
  const bool primary = s.node->accepts_writes();
  bool behind = false;
  if (primary || keeps_own_copies(s))
    for (const auto& slot : permanent_logical(s))
      if (primary ? plan_original(s, slot, next) : plan_copy(s, slot, next)) behind = true;
  for (const auto& slot : s.node->logical_slots)
    if (!has_slot(next.logical, slot.name) && is_retired(s, slot))
      next.retired.push_back(slot.name);
  return behind || (next.drop_retired && !next.retired.empty());
}

std::vector<LogicalSlot> unlisted_slots(const Situation& s) {
  if (s.standby != nullptr || !s.config.use_slots) return {};
  if (!s.node->accepts_writes()) return s.cluster->status.unlisted_slots;
  std::vector<LogicalSlot> out;
  for (const auto& slot : s.node->logical_slots) {
    // PostgreSQL would copy such a slot, but any copy of the agent stops it: see postgres_copies().
    const bool promised = slot.failover && s.node->synchronizes_slots;
    if (is_table_sync_slot(slot.name) || (is_ignored_slot(s.config, slot) && !promised)) continue;
    const bool is_being_created = slot.confirmed == Lsn{};
    if (is_being_created || has_slot(s.config.logical_slots, slot.name) || was_listed(s, slot.name))
      continue;
    out.push_back(
        {.name = slot.name, .database = slot.database, .plugin = slot.plugin, .unlisted = true});
  }
  std::ranges::sort(out, {}, &LogicalSlot::name);
  return out;
}

// PostgreSQL can't copy slots from another standby. It also stops at the first slot of which the
// replica has another copy. Such a copy is usable, and PostgreSQL's might never be, so it stays.
bool postgres_copies(const Situation& s) {
  if (!s.node->synchronizes_slots || !s.leader_other || s.node->accepts_writes()) return false;
  const auto* source = server::source_of(*s.cluster, s.id.node, s.id.tags);
  return (source == nullptr || source->name == s.cluster->leader->holder) &&
         std::ranges::none_of(s.cluster->status.failover_slots, [&](const std::string& name) {
           const auto* copy = named(s, name);
           return copy != nullptr && !copy->synced;
         });
}

void warn_of_withheld(Plan& plan) {
  if (!plan.node->problem.empty()) return;  // the server has not listed its slots
  std::vector<std::string> names;
  for (const auto& slot : permanent_logical(plan)) {
    if (!plan.node->accepts_writes() || !is_withheld(plan, slot)) continue;
    names.push_back(slot.name);
    if (std::ranges::contains(plan.mem.slots_withheld, slot.name)) continue;
    plan.emit(Warn{fmt::format(
        "not creating logical slot {0}: an earlier primary had it, and this server has no usable "
        "copy. So the slot's consumer has lost changes. Run "
        "pg_create_logical_replication_slot('{0}', '{1}') in database {2}, and resynchronise the "
        "consumer's data",
        slot.name,
        slot.plugin,
        slot.database)});
  }
  owned(plan.memory).slots_withheld = std::move(names);
}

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

std::map<std::string, Lsn> logical_positions(const Situation& s, Lsn LogicalSlot::* position) {
  std::map<std::string, Lsn> out;
  for (const auto& slot : permanent_logical(s))
    if (const auto* here = named(s, slot.name);
        here != nullptr && !here->lost && here->*position != Lsn{})
      out[slot.name] = here->*position;
  return out;
}

std::map<std::string, TimelineId> lost_slots(const Situation& s) {
  // Keep the entries, because an operator may switch `use_slots` on again.
  if (!s.config.use_slots) return s.cluster->status.lost_slots;
  std::map<std::string, TimelineId> out;
  for (const auto& slot : permanent_logical(s)) {
    if (slot.unlisted) continue;
    if (const auto* here = named(s, slot.name);
        here != nullptr && (here->lost || !slot_matches(slot, *here)))
      out[slot.name] = s.node->timeline;
    else if (is_withheld(s, slot))
      out[slot.name] = last_seen_on(s, slot);
  }
  return out;
}

std::vector<std::string> slots_to_copy(const Situation& s) {
  std::vector<std::string> out;
  if (!keeps_own_copies(s)) return out;
  const auto& status = s.cluster->status;
  for (const auto& slot : permanent_logical(s)) {
    const auto* copy = present(s, slot);
    // With the wrong `two_phase` in its copy, the next primary sends a prepared transaction twice,
    // or never. Patroni and the first release publish neither `timeline` nor `two_phase_slots`.
    const bool two_phase = std::ranges::contains(status.two_phase_slots, slot.name);
    // Without `failover`, the next primary lets the consumer get ahead of its standbys.
    const bool failover = std::ranges::contains(status.failover_slots, slot.name);
    const bool outdated = copy != nullptr && !copy->synced && status.timeline != TimelineId{} &&
                          (copy->two_phase != two_phase || (failover && !copy->failover));
    if ((copy == nullptr || outdated) && status.slots.contains(slot.name)) out.push_back(slot.name);
  }
  return out;
}

}  // namespace spilo::ha::duties
