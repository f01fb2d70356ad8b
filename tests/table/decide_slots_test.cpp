// Table tests of a node's decisions: which physical slots it keeps.
#include <doctest/doctest.h>

#include "rows.hpp"
#include "spilo/model/codec.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The slots that a decision plans, for example "n2 n3>900 keep:x". Empty if the slots do not
// change. "n3>900": the slot n3 has no reader on this node, so it is moved to position 900.
// "keep:x": the slot x is not dropped. "drop:x": it is dropped.
std::string plan_of(const ha::Decision& decision) {
  for (const auto& effect : decision.effects) {
    const auto* sync = std::get_if<ha::SyncSlots>(&effect);
    if (sync == nullptr) continue;
    std::string out;
    for (const auto& slot : sync->plan.wanted) {
      out += (out.empty() ? "" : " ") + slot.name;
      if (!slot.read_here) out += ">" + std::to_string(to_int(slot.position));
    }
    for (const auto& name : sync->plan.spared) out += " keep:" + name;
    for (const auto& name : sync->plan.unused) out += " drop:" + name;
    return out + (sync->plan.drop_others ? "" : " keep:all");
  }
  return {};
}

struct SlotRow {
  const char* sentence;
  std::function<void(Case&)> delta;
  std::string plan;
};

void check_plans(const std::vector<SlotRow>& rows) {
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      auto c = healthy();
      c.memory.slots_at = t0 - 1h;
      c.cluster().status.slots = {{"n2", Lsn{900}}, {"n3", Lsn{800}}, {"gone", Lsn{700}}};
      row.delta(c);
      CHECK(plan_of(ha::decide(c.id, c.facts, c.memory)) == row.plan);
    }
  }
}

Member& member(Case& c, const char* name) {
  for (auto& each : c.cluster().members)
    if (each.name == NodeName(name)) return each;
  throw std::logic_error("no such member");
}

void tag(Case& c, const char* name, const char* tags) {
  auto& changed = member(c, name);
  changed.tags = parse_tags(*json::parse(tags));
  c.facts.known_members[changed.name] = changed;
}

void replicates(Case& c, const char* name, const char* state) {
  auto& changed = member(c, name);
  changed.replication_state = state;
  c.facts.known_members[changed.name] = changed;
}

// The WAL that the slot keeps takes more of the disk than is still free.
void crowds(Case& c, const char* slot) {
  c.node().slots[slot] = Lsn{400};
  c.node().redo = Lsn{1000};
  c.node().wal_room = 0;
}

void without(Case& c, const char* name) {
  std::erase_if(c.cluster().members, [&](const auto& each) { return each.name == NodeName(name); });
  c.facts.known_members.erase(NodeName(name));
}

}  // namespace

TEST_CASE("decide: a replica keeps the WAL that others would need after a failover") {
  check_plans({
      {"a replica keeps a slot for each other member at its position in `status`",
       [](Case&) {},
       "n2>900 n3>800"},
      {"a replica keeps the slots of absent members that the leader retains",
       [](Case& c) {
         without(c, "n3");
         c.cluster().status.retain_slots = {"gone", "n1", "n2", "n3"};
       },
       "gone>700 n2>900 n3>800"},
      {"a replica does not move the slot of a member that streams from it",
       [](Case& c) { tag(c, "n3", R"({"replicatefrom":"n1"})"); },
       "n2>900 n3"},
      {"a replica moves the slot of a synchronous standby whose tag replicatefrom names it",
       [](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n3")};
         member(c, "n3").xlog_location = Lsn{950};
         tag(c, "n3", R"({"replicatefrom":"n1"})");
       },
       "n2>900 n3>950"},
      {"a replica keeps no slot for a member with the tag nostream",
       [](Case& c) { tag(c, "n3", R"({"nostream":true})"); },
       "n2>900"},
      {"a member with the tag nofailover keeps only the slots of members that stream from it",
       [](Case& c) {
         c.id.tags = parse_tags(*json::parse(R"({"nofailover":true})"));
         c.cluster().status.retain_slots = {"gone"};
         c.config().permanent_slots = {"report"};
         tag(c, "n3", R"({"replicatefrom":"n1"})");
       },
       "n3"},
      {"with member_slots_ttl 0 a replica keeps only the slots of members that stream from it",
       [](Case& c) {
         c.config().member_slots_ttl = 0s;
         tag(c, "n3", R"({"replicatefrom":"n1"})");
       },
       "n3"},
      {"a replica keeps the permanent slots",
       [](Case& c) {
         c.config().permanent_slots = {"report"};
         c.cluster().status.slots["report"] = Lsn{600};
       },
       "n2>900 n3>800 report>600"},
      {"a replica changes no slots while no node leads",
       [](Case& c) {
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0 - 1s;
       },
       ""},
      {"a replica moves slots while it has promised the leader not to take the lock",
       [](Case& c) {
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0 - 1s;
         c.memory.promises[NodeName("n2")].until = t0 + 5s;
       },
       "n2>900 n3>800"},
      {"a replica does not move the slot of the leader without the store as if that member "
       "streamed "
       "from it",
       [](Case& c) {
         tag(c, "n2", R"({"replicatefrom":"n1"})");
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0 - 1s;
         c.memory.promises[NodeName("n2")].until = t0 + 5s;
       },
       "n2>900 n3>800"},
      {"a replica moves the slot of an absent member if it keeps more WAL than the disk has room "
       "for",
       [](Case& c) {
         without(c, "n3");
         c.cluster().status.retain_slots = {"n3"};
         crowds(c, "n3");
       },
       "n2>900 n3>1000"},
      {"without the store a replica moves the slot of a member that has streamed from the leader",
       [](Case& c) {
         replicates(c, "n3", "streaming");
         c.facts.store_answers = false;
         crowds(c, "n3");
       },
       "n2>900 n3>1000"},
      {"in pause a replica moves the slot of a member that does not stream",
       [](Case& c) {
         replicates(c, "n3", "");
         c.config().pause = true;
         crowds(c, "n3");
       },
       "n2>900 n3>1000 keep:all"},
      {"without use_slots only the old slots of members are dropped",
       [](Case& c) {
         c.config().use_slots = false;
         c.config().ignored_slots = {"n3"};
         c.node().slots["barman"] = Lsn{400};
       },
       " drop:n2 keep:all"},
      {"without use_slots no slot is dropped during a pause",
       [](Case& c) {
         c.config().use_slots = false;
         c.config().pause = true;
       },
       ""},
  });
}

TEST_CASE("decide: the leader keeps the slot of an absent member for member_slots_ttl") {
  const auto leads = [](Case& c) {
    c.i_lead();
    c.memory.slots_at = t0 - 1h;
    c.memory.slots_seen = {{"n2", t0 - 1s}, {"n3", t0 - 1s}};
  };
  check_plans({
      {"a leader changes no slots while all members are present", leads, ""},
      {"a leader keeps the slot of a member that has just gone",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
       },
       ""},
      {"a leader drops the slot of a member that has been absent for member_slots_ttl",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
         c.memory.slots_seen["n3"] = t0 - 30min;
       },
       "n2"},
      {"a leader drops the slot of an absent member if it keeps more WAL than the disk has room "
       "for",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 599;
       },
       "n2"},
      {"a leader that lives on promises drops the slot of an absent member that crowds the disk",
       [&](Case& c) {
         leads(c);
         c.facts.session_valid_until = t0 - 1s;
         c.facts.store_answers = false;
         c.memory.failsafe_until = t0 + 9s;
         without(c, "n3");
         c.memory.slots_seen["n3"] = t0 - 5min;
         crowds(c, "n3");
       },
       "n2"},
      {"a leader that lives on promises moves the slot of a member whose server has stopped since",
       [&](Case& c) {
         leads(c);
         c.facts.session_valid_until = t0 - 1s;
         c.facts.store_answers = false;
         c.memory.failsafe_until = t0 + 9s;
         replicates(c, "n3", "streaming");
         crowds(c, "n3");
       },
       "n2 n3>1000"},
      {"a leader keeps the slot of an absent member while a recovery needs the same WAL",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{400};
         c.node().wal_room = 0;
       },
       ""},
      {"a leader keeps the slots of members that stream although the disk has little room",
       [&](Case& c) {
         leads(c);
         replicates(c, "n3", "streaming");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 0;
       },
       ""},
      {"a leader moves the slot of a present member that does not stream if it keeps more WAL than "
       "the disk has room for",
       [&](Case& c) {
         leads(c);
         replicates(c, "n3", "");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 599;
       },
       "n2 n3>1000"},
      {"a leader moves that slot if only an imported key says that the member streams",
       [&](Case& c) {
         leads(c);
         member(c, "n3").session = SessionId{};
         replicates(c, "n3", "streaming");
         crowds(c, "n3");
       },
       "n2 n3>1000"},
      {"a leader keeps the slot of a present member that does not stream while the disk has room",
       [&](Case& c) {
         leads(c);
         replicates(c, "n3", "");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 600;
       },
       ""},
      {"a leader does not move that slot if the configuration names it",
       [&](Case& c) {
         leads(c);
         replicates(c, "n3", "");
         c.config().permanent_slots = {"n3"};
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 0;
       },
       ""},
      {"in pause a leader does not move that slot",
       [&](Case& c) {
         leads(c);
         replicates(c, "n3", "");
         c.config().pause = true;
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 0;
       },
       ""},
      {"a new leader keeps the slots that the leader before retained",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
         c.memory.slots_seen.clear();
         c.cluster().status.retain_slots = {"gone", "n3"};
       },
       "gone n2 n3"},
      {"a leader moves the slot of a member that streams from another one",
       [&](Case& c) {
         leads(c);
         member(c, "n3").xlog_location = Lsn{950};
         tag(c, "n3", R"({"replicatefrom":"n2"})");
       },
       "n2 n3>950"},
      {"a leader does not move the slot of a member whose other source is down",
       [&](Case& c) {
         leads(c);
         member(c, "n2").state = "stopped";
         tag(c, "n3", R"({"replicatefrom":"n2"})");
       },
       ""},
      {"a leader does not move the slot of a member whose tag replicatefrom names no member",
       [&](Case& c) {
         leads(c);
         tag(c, "n3", R"({"replicatefrom":"elsewhere"})");
       },
       ""},
      {"a leader that lives on promises creates a missing slot",
       [&](Case& c) {
         leads(c);
         c.cluster().leader.reset();
         c.memory.failsafe_until = t0 + 9s;
         c.node().slots.erase("n3");
       },
       "n2 n3"},
      {"a leader drops slots that belong to no member",
       [&](Case& c) {
         leads(c);
         c.node().slots["strange"] = Lsn{1};
       },
       "n2 n3"},
      {"in pause a leader drops no slots",
       [&](Case& c) {
         leads(c);
         c.config().pause = true;
         c.node().slots["strange"] = Lsn{1};
       },
       ""},
      {"in pause a leader creates a missing slot without dropping others",
       [&](Case& c) {
         leads(c);
         c.config().pause = true;
         c.node().slots.erase("n3");
       },
       "n2 n3 keep:all"},
      {"a leader does not drop a slot that ignore_slots lists",
       [&](Case& c) {
         leads(c);
         c.config().ignored_slots = {"strange"};
         c.node().slots["strange"] = Lsn{1};
       },
       ""},
      {"a leader that creates slots tells the server which others to ignore",
       [&](Case& c) {
         leads(c);
         c.config().ignored_slots = {"strange"};
         c.node().slots = {{"strange", Lsn{1}}};
       },
       "n2 n3 keep:strange"},
  });
}

TEST_CASE("machine: without the store, a member's promise tells how far it is") {
  auto c = healthy();
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  const NodeName n3("n3");
  const FailsafeAnswer promise{.node = n3, .accepted = true, .lsn = Lsn{2000}};
  machine.step(t0, WallTime{}, ha::FailsafeAnswered{promise, t0});
  CHECK(machine.facts().known_members.at(n3).xlog_location == Lsn{2000});
}

TEST_CASE("decide: the key `status` has the slots that are kept, and their positions") {
  auto c = healthy();
  c.i_lead();
  c.memory.slots_seen = {{"n2", t0 - 1s}, {"gone", t0 - 29min}, {"forgotten", t0 - 30min}};
  c.node().slots = {{"n2", Lsn{990}}, {"n3", Lsn{980}}, {"gone", Lsn{500}}};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(texts(decision).back() ==
        R"(write status={"optime":1000,"slots":{"gone":500,"n1":1000,"n2":990,"n3":980},)"
        R"("retain_slots":["gone","n1","n2","n3"]} fenced)");
  // `gone` has been absent for 29 min. After 30 min the leader removes it from `retain_slots`, so
  // the leader must wake up by then.
  CHECK(decision.wake_at <= t0 + 1min);
}

TEST_CASE(
    "decide: the slots of absent members outlive a restart of the leader's agent, and then end") {
  auto c = healthy();
  c.i_lead();
  c.cluster().status.retain_slots = {"gone", "n2", "n3"};
  c.node().slots["gone"] = Lsn{700};
  c.memory.slots_at = t0 - 1h;
  c.memory.slots_seen.clear();
  SUBCASE("the leader key is still bound to the session before the restart") {
    c.lead("n1", "s0");
    c.memory.slots_planned = SlotPlan{};
    CHECK(plan_of(ha::decide(c.id, c.facts, c.memory)) == "gone n2 n3");
  }
  SUBCASE("the store still lists an absent member whose time has ended") {
    c.memory = ha::decide(c.id, c.facts, c.memory).memory;
    REQUIRE(c.memory.slots_seen.contains("gone"));
    c.memory.slots_seen["gone"] = t0 - 31min;
    for (int again = 0; again < 2; ++again) {
      c.memory = ha::decide(c.id, c.facts, c.memory).memory;
      CHECK_FALSE(c.memory.slots_seen.contains("gone"));
    }
  }
}

TEST_CASE("decide: a leader clears the synchronous replication settings of the leader before") {
  auto c = healthy();
  c.i_lead();
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {7, 7}};
  CHECK(texts(ha::decide(c.id, c.facts, c.memory)).back() == "erase sync");
}

TEST_CASE("decide: logical slots outlive a failover") {
  const LogicalSlot feed{.name = "feed", .database = "app", .plugin = "pgoutput"};
  const auto wanted = [&](Case& c) { c.config().logical_slots = {feed}; };
  check({
      {"a primary creates the configured logical slots",
       [&](Case& c) {
         c.i_lead();
         wanted(c);
         c.memory.slots_at = t0 - 10s;
       },
       "keep-lock",
       {"sync-slots 2"}},
      {"a replica copies no logical slot before the primary has it",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
       },
       "secondary",
       {}},
      {"a replica restarts to copy the logical slots of the primary",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.memory.copies_missing_since = t0 - 1s;
       },
       "copy-slots",
       {"start-task restart upstream=n2 slots=feed"}},
      {"a replica copies a second logical slot soon after the first",
       [&](Case& c) {
         auto second = feed;
         second.name = "second";
         c.config().logical_slots = {feed, second};
         c.node().logical_slots = {feed};
         c.cluster().status.slots["feed"] = c.cluster().status.slots["second"] = Lsn{900};
         c.memory.slots_planned.logical = {feed, second};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.memory.slots_planned.logical[1].confirmed = Lsn{900};
         c.memory.slots_tried = {"feed"};
         c.memory.copied_slots_at = t0 - 10s;
         c.memory.copies_missing_since = t0 - 1s;
         c.memory.slots_at = t0;
       },
       "copy-slots",
       {"start-task restart upstream=n2 slots=second"}},
      {"a replica waits before it tries again to copy a logical slot",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.memory.slots_tried = {"feed"};
         c.memory.copied_slots_at = t0 - 10s;
         c.memory.copies_missing_since = t0 - 1s;
       },
       "secondary",
       {}},
      {"a replica waits until the reader of a logical slot has reached WAL that the replica has",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.node().redo = Lsn{950};
         c.memory.slots_tried = {"feed"};
         c.memory.copied_slots_at = t0 - 70s;
         c.memory.copies_missing_since = t0 - 80s;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.copy_slots = {"feed"}},
                                              .started = t0 - 70s,
                                              .finished = t0 - 70s,
                                              .failure = Error(errc::not_found)};
       },
       "secondary",
       {}},
      {"a replica soon tries again to copy a logical slot whose reader has reached its WAL",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.node().redo = Lsn{800};
         c.memory.slots_tried = {"feed"};
         c.memory.copied_slots_at = t0 - 70s;
         c.memory.copies_missing_since = t0 - 80s;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.copy_slots = {"feed"}},
                                              .started = t0 - 70s,
                                              .finished = t0 - 70s,
                                              .failure = Error(errc::not_found)};
       },
       "copy-slots",
       {"start-task restart upstream=n2 slots=feed"}},
      {"a primary does not replace an invalidated logical slot because its reader would skip "
       "changes",
       [&](Case& c) {
         c.i_lead();
         wanted(c);
         c.node().logical_slots = {feed};
         c.node().logical_slots[0].lost = true;
         c.memory.status_written.lost_slots["feed"] = c.node().timeline;
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_at = t0 - 10s;
       },
       "keep-lock",
       {}},
      {"a replica copies no logical slots if it streams from a member with the tag nostream",
       [&](Case& c) {
         wanted(c);
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().upstream = "10.0.0.3:5432";
         tag(c, "n3", R"({"nostream":true})");
         c.memory.slots_planned.wanted = {{"n2", false}};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.memory.copies_missing_since = t0 - 1s;
       },
       "secondary",
       {}},
      {"a replica does not restart to copy logical slots while another member restarts",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.cluster().status.slots["feed"] = Lsn{900};
         c.memory.copies_missing_since = t0 - 10s;
         c.cluster().members[2].state = "restarting";
       },
       "secondary",
       {}},
      {"in pause a replica copies no logical slots",
       [&](Case& c) {
         wanted(c);
         c.memory.slots_planned.logical = {feed};
         c.memory.slots_planned.logical[0].confirmed = Lsn{900};
         c.memory.slots_planned.drop_others = false;
         c.cluster().status.slots["feed"] = Lsn{900};
         c.config().pause = true;
       },
       "secondary",
       {}},
      {"a replica drops a logical slot that is no longer configured",
       [&](Case& c) {
         c.node().logical_slots = {feed};
         c.memory.slots_at = t0 - 10s;
       },
       "secondary",
       {"sync-slots 2"}},
      {"a replica that has just taken the lock drops no logical slots",
       [&](Case& c) {
         c.lead("n1", "s1");
         c.cluster().term.holder = c.id.node;
         c.memory.last_term = c.cluster().term;
         c.node().logical_slots = {feed};
         c.memory.slots_at = t0 - 10s;
       },
       "promote",
       {"acquire-lock rebind term=3"}},
      {"a primary does not drop a logical slot that a user has created",
       [&](Case& c) {
         c.i_lead();
         c.node().logical_slots = {feed};
         c.memory.status_written.slots["feed"] = Lsn{};
         c.memory.status_written.slots.erase("feed");
         c.memory.slots_at = t0 - 10s;
       },
       "keep-lock",
       {}},
  });
}

TEST_CASE("decide: the primary keeps a configured logical slot that has a member's name") {
  const LogicalSlot slot{.name = "n3", .database = "app", .plugin = "pgoutput"};
  auto c = healthy();
  c.i_lead();
  c.memory.slots_at = t0 - 1h;
  c.node().slots.erase("n3");
  c.config().logical_slots = c.node().logical_slots = c.memory.slots_planned.logical = {slot};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* sync = effect_of<ha::SyncSlots>(decision);
  REQUIRE(sync != nullptr);
  CHECK(sync->plan.retired.empty());
}

TEST_CASE("decide: the next primary does not replace an invalidated logical slot") {
  const LogicalSlot feed{.name = "feed", .database = "app", .plugin = "pgoutput"};
  auto c = healthy();
  c.i_lead();
  c.config().logical_slots = {feed};
  c.memory.slots_at = c.memory.status_at = t0 - 1min;
  c.node().flushed = Lsn{1100};
  const auto decide = [&] { return ha::decide(c.id, c.facts, c.memory); };
  const auto recorded = [&] {
    const auto decision = decide();
    const auto* write = effect_of<ha::WriteKey>(decision);
    REQUIRE(write != nullptr);
    REQUIRE(write->kind == ha::InFlight::status);
    return codec::parse_status(write->value).lost_slots;
  };
  auto& stored = c.cluster().status.lost_slots;
  c.node().logical_slots = {feed};
  c.node().logical_slots[0].lost = true;
  stored = recorded();
  CHECK(stored.at("feed") == c.node().timeline);

  // An operator has dropped the slot on this primary.
  c.node().logical_slots.clear();
  CHECK(decide().memory.slots_planned.logical.size() == 1);

  // The slot was invalidated on an earlier primary.
  stored["feed"] = TimelineId{to_int(c.node().timeline) - 1};
  CHECK(decide().memory.slots_planned.logical.empty());
  CHECK(effect_of<ha::Warn>(decide()) != nullptr);
  CHECK(recorded() == stored);
  c.memory.slots_withheld = decide().memory.slots_withheld;
  CHECK(effect_of<ha::Warn>(decide()) == nullptr);

  // An operator switches `use_slots` off for a while.
  c.config().use_slots = false;
  CHECK(recorded() == stored);
  c.config().use_slots = true;

  // An operator has created the slot.
  c.node().logical_slots = {feed};
  CHECK(recorded().empty());
}

TEST_CASE("decide: the next primary keeps its logical slots, whichever node it followed") {
  const LogicalSlot feed{.name = "feed", .database = "app", .plugin = "pgoutput"};
  auto c = healthy();
  c.config().logical_slots = {feed};
  c.lead("n1", "s1");
  c.cluster().term.reserved = TimelineId{3};
  // According to their tags, n1 streams from n3 and n3 from n1. This does not matter while one of
  // them leads, because a leader streams from no member.
  c.id.tags.replicatefrom = NodeName("n3");
  tag(c, "n3", R"({"replicatefrom":"n1"})");
  c.memory.slots_planned.logical = {feed};
  c.node().logical_slots = {feed};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "promote");
  CHECK(decision.memory.slots_planned.retired.empty());
  REQUIRE(decision.memory.slots_planned.logical.size() == 1);
}

namespace {

// Whether this node keeps a physical slot with the name `report`.
bool keeps_report(const Case& c) {
  const auto wanted = ha::decide(c.id, c.facts, c.memory).memory.slots_planned.wanted;
  return std::ranges::count(wanted, "report", &WantedSlot::name) > 0;
}

}  // namespace

TEST_CASE("decide: a leader that gets the tag nofailover keeps the permanent slots") {
  auto c = healthy();
  c.i_lead();
  c.id.tags.nofailover = true;
  c.config().permanent_slots = {"report"};
  CHECK(keeps_report(c));
}

TEST_CASE("decide: a primary that was not demoted yet keeps the slots for a primary cluster") {
  auto c = healthy();
  c.i_lead();
  c.config() = *parse_dynamic_config(*json::parse(
      R"({"standby_cluster":{"host":"10.9.9.9"},"slots":{"report":{"cluster_type":"primary"}}})"));
  CHECK(keeps_report(c));
}
