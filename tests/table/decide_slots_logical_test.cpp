// Table tests of a node's decisions: which logical slots it keeps.
#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "slot_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: logical slots outlive a failover") {
  const LogicalSlot feed{.name = "feed", .database = "app", .plugin = "pgoutput"};
  const auto wanted = [&](Case& c) {
    c.config().logical_slots = {feed};
    c.memory.status_written.timeline = c.node().timeline;
  };
  const auto has_copy = [&](Case& c) {
    wanted(c);
    c.node().logical_slots = c.memory.slots_planned.logical = {feed};
    c.node().logical_slots[0].confirmed = c.memory.slots_planned.logical[0].confirmed = Lsn{900};
    c.cluster().status.slots["feed"] = Lsn{900};
    c.cluster().status.timeline = c.node().timeline;
    c.memory.copies_missing_since = t0 - 10s;
  };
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
      {"a replica copies a logical slot again once its reader has set two_phase",
       [&](Case& c) {
         has_copy(c);
         c.cluster().status.two_phase_slots = {"feed"};
       },
       "copy-slots",
       {"start-task restart upstream=n2 slots=feed"}},
      {"a replica copies a logical slot again once its reader has cleared two_phase",
       [&](Case& c) {
         has_copy(c);
         c.node().logical_slots[0].two_phase = true;
       },
       "copy-slots",
       {"start-task restart upstream=n2 slots=feed"}},
      {"a replica lets the primary replace a logical slot whose plugin has just changed",
       [&](Case& c) {
         wanted(c);
         c.node().logical_slots = {feed};
         c.node().logical_slots[0].plugin = "wal2json";
         c.cluster().status.slots["feed"] = Lsn{900};
         c.memory.copies_missing_since = t0 - 1s;
         c.memory.slots_at = t0;
       },
       "secondary",
       {}},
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
         c.memory.slots_failure = Error(errc::not_found);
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
         c.memory.slots_failure = Error(errc::not_found);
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
  });
}

TEST_CASE("decide: a replica restarts for a logical slot only if it must, and only if it can") {
  auto c = healthy();
  c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
  c.cluster().status.slots["feed"] = Lsn{900};
  c.memory.copies_missing_since = t0 - 1min;
  const auto starts = [&](ha::TaskKind kind) {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* start = effect_of<ha::StartTask>(decision);
    return decision.rule == "copy-slots" && start != nullptr && start->task.kind == kind;
  };
  c.node().has_module = true;
  CHECK(starts(ha::TaskKind::reload));

  // The copy was made, and is outdated already.
  c.memory.slots_tried = {"feed"};
  c.memory.copied_slots_at = t0 - 20s;
  CHECK(!starts(ha::TaskKind::reload));
  c.memory.copy_restarted = false;
  CHECK(starts(ha::TaskKind::reload));

  c.memory.copied_slots_at = t0 - 1s;
  c.memory.slots_failure = Error(errc::unsupported);
  CHECK(starts(ha::TaskKind::restart));

  SUBCASE("it lacks a library") {
    c.node().lacks = {"the library extra"};
  }
  SUBCASE("the other standby of a strict cluster has not come back") {
    c.config().synchronous_mode = c.config().synchronous_mode_strict = true;
    c.cluster().sync.leader = NodeName("n2");
    member(c, "n3").replication_state = "streaming";
    REQUIRE(starts(ha::TaskKind::restart));
    member(c, "n3").replication_state.clear();
    CHECK(!starts(ha::TaskKind::restart));
    std::erase_if(c.cluster().members, [](const auto& one) { return one.name == NodeName("n3"); });
  }
  SUBCASE("a member with an earlier turn has waited for the same restart") {
    auto earlier = member(c, "n3");
    earlier.name = NodeName("n0");
    c.cluster().members.insert(c.cluster().members.begin(), earlier);
    c.memory.copied_slots_at = t0 - 30s;
    REQUIRE(starts(ha::TaskKind::restart));
    c.memory.other_restarted_at = t0 - 1s;
  }
  CHECK(!starts(ha::TaskKind::restart));
}

TEST_CASE("decide: the pause after a refused copy of a logical slot grows to five minutes") {
  const auto tries_again = [](Duration failing_for, Duration waited) {
    auto c = healthy();
    c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
    c.cluster().status.slots["feed"] = Lsn{900};
    c.memory.slots_tried = {"feed"};
    c.memory.copied_slots_at = t0 - waited;
    c.memory.copies_missing_since = t0 - waited - failing_for;
    c.memory.slots_failure = Error(errc::unavailable);
    return ha::decide(c.id, c.facts, c.memory).rule == "copy-slots";
  };
  CHECK(!tries_again(0s, 14s));
  CHECK(tries_again(0s, 15s));
  CHECK(!tries_again(1min, 59s));
  CHECK(tries_again(1min, 1min));
  CHECK(tries_again(8min, 5min));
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

TEST_CASE("decide: a standby of the leader keeps its logical slots despite its tag replicatefrom") {
  const LogicalSlot feed{.name = "feed", .database = "app", .plugin = "pgoutput"};
  auto c = healthy();
  c.config().synchronous_mode = c.config().synchronous_mode_strict = true;
  c.cluster().sync.leader = NodeName("n2");
  const auto leader = std::exchange(c.node().upstream, "10.0.0.3:5432");
  SUBCASE("it still follows the leader") {
    c.node().upstream = leader;
  }
  SUBCASE("it is a synchronous standby") {
    c.cluster().sync.voters = {c.id.node};
  }
  SUBCASE("the member in its tag does not run") {
    member(c, "n3").state = "creating replica";
  }
  c.id.tags.replicatefrom = NodeName("n3");
  tag(c, "n3", R"({"nostream":true})");
  c.memory.slots_at = t0 - 1h;
  c.config().logical_slots = c.node().logical_slots = {feed};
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

TEST_CASE("decide: a logical slot outlives a failover while its setting is misspelt") {
  const LogicalSlot feed{
      .name = "feed", .database = "app", .plugin = "pgoutput", .confirmed = Lsn{900}};
  LogicalSlot misspelt{.name = "feed", .database = "app", .plugin = "pgoutput"};
  SUBCASE("the plugin") {
    misspelt.plugin = "pgoutptu";
  }
  SUBCASE("the database") {
    misspelt.database = "pap";
  }
  const auto decide = [](const Case& c) { return ha::decide(c.id, c.facts, c.memory); };
  auto replica = healthy();
  replica.config().logical_slots = {misspelt};
  replica.memory.slots_at = replica.memory.copies_missing_since = t0 - 1min;
  auto leader = healthy();
  leader.i_lead();
  leader.config().logical_slots = {misspelt};
  leader.memory.slots_at = leader.memory.status_at = t0 - 1min;
  leader.node().flushed = Lsn{1100};
  leader.node().logical_slots = {feed};
  const auto decision = decide(leader);
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  leader.cluster().status = replica.cluster().status = codec::parse_status(write->value);

  // A replica copies the slot once, and then advances its copy.
  CHECK(decide(replica).rule == "copy-slots");
  replica.node().logical_slots = {feed};
  replica.node().logical_slots[0].confirmed = Lsn{800};
  CHECK(decide(replica).rule == "secondary");
  CHECK(decide(replica).memory.slots_planned.logical == std::vector{feed});

  // The primary still tries to replace the slot. If it succeeds, the replica copies the new slot.
  CHECK(decide(leader).memory.slots_planned.logical == std::vector{misspelt});
  replica.cluster().status.lost_slots.clear();
  CHECK(decide(replica).rule == "copy-slots");

  // A later primary without a copy does not create the slot after the setting was corrected.
  leader.node().logical_slots.clear();
  leader.config().logical_slots = {feed};
  auto& timeline = leader.cluster().status.lost_slots.at("feed");
  timeline = TimelineId{to_int(timeline) - 1};
  CHECK(decide(leader).memory.slots_planned.logical.empty());
}

TEST_CASE("decide: a promotion without a copy of a logical slot gives a warning") {
  auto c = healthy();
  c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
  c.lead("n1", "s1");
  c.cluster().term.reserved = TimelineId{3};
  const auto warns = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    REQUIRE(decision.rule == "promote");
    return effect_of<ha::Warn>(decision) != nullptr;
  };
  CHECK(!warns());  // no primary has created the slot yet
  c.cluster().status.slots["feed"] = Lsn{900};
  CHECK(warns());
  c.node().logical_slots = c.config().logical_slots;
  CHECK(!warns());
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

TEST_CASE("machine: a reload does not hide that a copy of logical slots has failed") {
  const auto c = healthy();
  ha::Machine machine(c.id);
  look(machine, c, t0);
  const auto finish = [&](ha::Task task, std::optional<Error> failure) {
    const ha::TaskId id{99};
    const_cast<ha::Facts&>(machine.facts()).task =
        ha::RunningTask{.id = id, .task = std::move(task)};
    machine.step(t0, {}, ha::TaskDone{id, std::move(failure)});
  };
  finish({.kind = ha::TaskKind::restart, .copy_slots = {"feed"}}, Error(errc::not_found));
  finish({.kind = ha::TaskKind::reload}, {});
  CHECK(machine.memory().slots_failure.has_value());
  finish({.kind = ha::TaskKind::restart, .copy_slots = {"feed"}}, {});
  CHECK(!machine.memory().slots_failure.has_value());
}

TEST_CASE("decide: a replica moves a logical slot only on the timeline of the slot's position") {
  auto c = healthy();
  c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
  c.node().logical_slots = c.config().logical_slots;
  c.memory.slots_at = t0 - 10s;
  c.cluster().status.slots["feed"] = Lsn{1500};
  c.cluster().status.timeline = c.node().timeline;
  const auto target = [&] {
    const auto planned = ha::decide(c.id, c.facts, c.memory).memory.slots_planned.logical;
    REQUIRE(planned.size() == 1);
    return planned[0].confirmed;
  };
  CHECK(target() == c.node().replayed);
  c.node().replayed = c.node().received = Lsn{2000};
  CHECK(target() == Lsn{1500});
  c.node().history = {{.timeline = c.node().timeline, .switch_lsn = Lsn{1200}}};
  c.node().timeline = TimelineId{3};
  CHECK(target() == Lsn{1200});
}
