// Table tests of a node's decisions: which physical slots it keeps.
#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "slot_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The slots that a decision plans, for example "n2 n3>900 keep:x". Empty if the slots do not
// change. "n3>900": the slot n3 has no reader on this node, so it is moved to position 900.
// "keep:x": the slot x is not dropped. "drop:x": it is dropped. "keep:all": none is dropped.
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
    return out + (sync->plan.drop_retired ? "" : " keep:all");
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
  static const auto tag_synchronous_standby = [](Case& c) {
    c.config().synchronous_mode = true;
    c.cluster().sync.leader = NodeName("n2");
    c.cluster().sync.voters = {NodeName("n3")};
    member(c, "n3").xlog_location = Lsn{950};
    tag(c, "n3", R"({"replicatefrom":"n1"})");
  };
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
      {"a replica drops the slot of an absent member that the leader no longer retains",
       [](Case& c) { without(c, "n3"); },
       "n2>900"},
      {"a replica drops no slot that is newer than a restored `status`",
       [](Case& c) {
         without(c, "n3");
         c.cluster().status.optime = Lsn{950};
       },
       "n2>900 keep:n2 keep:n3"},
      {"a replica drops no slot before a restored store has a new grant",
       [](Case& c) {
         without(c, "n3");
         c.memory.restored_at = t0 - 1s;
       },
       "n2>900 keep:n2 keep:n3"},
      {"a replica drops no slot after a restore while its leader relies on promises",
       [](Case& c) {
         without(c, "n3");
         c.cluster().leader.reset();
         c.memory.restored_at = c.memory.unlocked_since = t0 - 1s;
         c.memory.promises[NodeName("n2")].until = t0 + 5s;
       },
       "n2>900 keep:n2 keep:n3"},
      {"without `status` a replica drops only a slot that crowds the disk",
       [](Case& c) {
         without(c, "n3");
         c.cluster().status = {};
         crowds(c, "n3");
       },
       "n2>0 keep:n2"},
      {"a replica does not move the slot of a member that streams from it",
       [](Case& c) { tag(c, "n3", R"({"replicatefrom":"n1"})"); },
       "n2>900 n3"},
      {"a replica moves the slot of a synchronous standby whose tag replicatefrom names it",
       [](Case& c) { tag_synchronous_standby(c); },
       "n2>900 n3>950"},
      {"a replica also moves the slot of such a standby while the leader relies on promises",
       [](Case& c) {
         tag_synchronous_standby(c);
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0 - 1s;
         c.memory.promises[NodeName("n2")].until = t0 + 5s;
       },
       "n2>900 n3>950"},
      {"a replica keeps no slot for an absent member with the name of a logical slot",
       [](Case& c) {
         tag(c, "n3", R"({"nostream":true})");
         c.cluster().status.retain_slots = {"feed"};
         c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
       },
       "n2>900"},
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
       " drop:n2"},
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
       "n2 drop:n3"},
      {"a leader drops the slot of an absent member if it keeps more WAL than the disk has room "
       "for",
       [&](Case& c) {
         leads(c);
         without(c, "n3");
         c.node().slots["n3"] = Lsn{400};
         c.node().redo = Lsn{1000};
         c.node().wal_room = 599;
       },
       "n2 drop:n3"},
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
       "n2 drop:n3"},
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
      {"with member_slots_ttl 0 a leader has no slot for a cascading member",
       [&](Case& c) {
         leads(c);
         c.config().member_slots_ttl = 0s;
         tag(c, "n3", R"({"replicatefrom":"n2"})");
       },
       "n2 drop:n3"},
      {"with member_slots_ttl 0 a leader keeps the slot of a tagged synchronous standby",
       [&](Case& c) {
         leads(c);
         c.config().member_slots_ttl = 0s;
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n1");
         c.cluster().sync.voters = {NodeName("n3")};
         member(c, "n3").xlog_location = Lsn{950};
         tag(c, "n3", R"({"replicatefrom":"n2"})");
       },
       "n2 n3>950"},
      {"with member_slots_ttl 0 a leader moves the permanent slot of a cascading member",
       [&](Case& c) {
         leads(c);
         c.config().member_slots_ttl = 0s;
         c.config().permanent_slots = {"n3"};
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
      {"a leader does not drop the slot of another program",
       [&](Case& c) {
         leads(c);
         c.node().slots["barman"] = Lsn{1};
       },
       ""},
      {"a leader drops a slot that an operator has removed from `slots`",
       [&](Case& c) {
         leads(c);
         c.memory.slots_planned.wanted.push_back({"report"});
         c.node().slots["report"] = c.node().slots["barman"] = Lsn{1};
       },
       "n2 n3 drop:report"},
      {"a leader drops such a slot although no observation has shown it yet",
       [&](Case& c) {
         leads(c);
         c.memory.slots_planned.wanted.push_back({"report"});
       },
       "n2 n3 drop:report"},
      {"a leader drops the slot of a member that only its data directory lists",
       [&](Case& c) {
         leads(c);
         c.node().remembered.members = {NodeName("gone")};
         c.node().slots["gone"] = Lsn{1};
       },
       "n2 n3 drop:gone"},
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

TEST_CASE("decide: only a replica drops physical slots that it does not know") {
  auto c = healthy();
  c.memory.slots_at = t0 - 1h;
  const auto drops_others = [&] {
    return ha::decide(c.id, c.facts, c.memory).memory.slots_planned.drop_others;
  };
  c.memory.slots_planned = {};
  CHECK(drops_others());
  SUBCASE("the primary") {
    c.i_lead();
    c.memory.slots_planned = {};
  }
  SUBCASE("a replica that is about to be promoted") {
    c.lead("n1", "s1");
  }
  CHECK(!drops_others());
}

TEST_CASE("decide: a leader drops a formerly listed slot after a pause, and only once") {
  auto c = healthy();
  c.i_lead();
  c.memory.slots_planned.wanted.push_back({"report"});
  c.node().slots["report"] = Lsn{1};
  const auto step = [&] {
    c.memory.slots_at = t0 - 1h;
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    c.memory.slots_planned = decision.memory.slots_planned;
    return plan_of(decision);
  };
  c.config().pause = true;
  CHECK(step() == "n2 n3 keep:all");
  c.config().pause = false;
  CHECK(step() == "n2 n3 drop:report");
  c.node().slots.erase("report");
  CHECK(step() == "");
  c.node().slots["report"] = Lsn{1};  // a user has created it
  CHECK(step() == "");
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

TEST_CASE("decide: the slot of an absent member expires if `slots` names all other members") {
  auto c = healthy();
  c.i_lead();
  c.config().permanent_slots = {"n1", "n2", "n3"};
  c.cluster().status.retain_slots = {"gone"};
  c.node().slots["gone"] = Lsn{700};
  c.memory.slots_at = t0 - 1h;
  c.memory.slots_seen = {{"gone", t0 - 31min}};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(plan_of(decision) == "n2 n3 drop:gone");
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  CHECK(write->value.find("retain_slots") == std::string::npos);
  CHECK_FALSE(ha::decide(c.id, c.facts, decision.memory).memory.slots_seen.contains("gone"));
}

TEST_CASE("decide: the slot of an absent member expires on a leader with the tag nostream") {
  auto c = healthy();
  c.i_lead();
  c.id.tags.nostream = true;
  tag(c, "n1", R"({"nostream":true})");
  without(c, "n2");
  without(c, "n3");
  c.cluster().status.retain_slots = {"n2"};
  c.memory.slots_at = t0 - 1h;
  c.memory.slots_seen = {{"n2", t0 - 31min}};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.memory.slots_planned.wanted.empty());
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  CHECK(write->value.find("retain_slots") == std::string::npos);
  CHECK_FALSE(ha::decide(c.id, c.facts, decision.memory).memory.slots_seen.contains("n2"));
}

TEST_CASE("decide: a leader keeps the slot of an absent member in an emptied store") {
  auto c = healthy();
  c.i_lead();
  c.cluster().status = ClusterStatus{};
  c.node().slots["gone"] = Lsn{700};
  c.memory.slots_at = t0 - 1h;
  c.memory.slots_seen.clear();
  SUBCASE("the agent has read `status` before the loss") {
    c.memory.status_before_loss.retain_slots = {"dropped", "gone"};
  }
  SUBCASE("the agent has started after the loss") {
    c.node().remembered.members = {NodeName("dropped"), NodeName("gone")};
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(plan_of(decision) == "gone n2 n3");
  CHECK(decision.memory.slots_seen.contains("gone"));
}

TEST_CASE("decide: a leader clears the synchronous replication settings of the leader before") {
  auto c = healthy();
  c.i_lead();
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {7, 7}};
  CHECK(texts(ha::decide(c.id, c.facts, c.memory)).back() == "erase sync");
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

TEST_CASE("decide: a node warns once of a configured or logical slot that can fill the disk") {
  auto c = healthy();
  crowds(c, "report");
  SUBCASE("a physical slot on the leader") {
    c.i_lead();
    crowds(c, "report");
    c.config().permanent_slots = {"report"};
  }
  SUBCASE("another program's slot on the leader") {
    c.i_lead();
    crowds(c, "report");
  }
  SUBCASE("a logical slot that an open transaction holds back") {
    c.node().slots.erase("report");
    c.node().logical_slots = {{.name = "report", .confirmed = Lsn{1000}, .restart = Lsn{400}}};
  }
  const auto first = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::Warn>(first) != nullptr);
  CHECK(effect_of<ha::Warn>(first)->text.starts_with("the slot report keeps more WAL"));
  CHECK(effect_of<ha::Warn>(ha::decide(c.id, c.facts, first.memory)) == nullptr);
  c.node().wal_room = 600;
  CHECK(effect_of<ha::Warn>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
}
