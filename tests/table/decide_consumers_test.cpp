// Table tests of a node's decisions: what protects the consumers of logical slots.
#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "slot_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// A replica on PostgreSQL 17 with a current copy of a listed slot.
Case with_listed_slot() {
  auto c = healthy();
  c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
  c.node().logical_slots = c.config().logical_slots;
  c.node().logical_slots[0].confirmed = c.cluster().status.slots["feed"] = Lsn{900};
  c.node().server_version = 170010;
  c.cluster().status.timeline = c.node().timeline;
  c.memory.slots_at = c.memory.status_at = c.memory.copies_missing_since = t0 - 1min;
  return c;
}

SlotPlan slot_plan_of(const Case& c) {
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* sync = effect_of<ha::SyncSlots>(decision);
  return sync != nullptr ? sync->plan : SlotPlan{};
}

}  // namespace

TEST_CASE("decide: a new primary does not create a slot that its predecessor had") {
  auto c = with_listed_slot();
  c.i_lead();
  c.node().logical_slots.clear();
  c.node().flushed = Lsn{1100};
  c.cluster().status.slots["feed"] = Lsn{900};
  c.cluster().status.timeline = c.node().timeline;
  CHECK(slot_plan_of(c).logical.size() == 1);  // an operator has dropped it here

  const TimelineId before{to_int(c.node().timeline) - 1};
  c.cluster().status.timeline = before;
  CHECK(slot_plan_of(c).logical.empty());
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  c.cluster().status = codec::parse_status(write->value);
  CHECK(c.cluster().status.lost_slots.at("feed") == before);
  CHECK(slot_plan_of(c).logical.empty());
}

TEST_CASE("decide: a primary gives its listed slots the flag failover") {
  auto c = with_listed_slot();
  c.i_lead();
  c.config().synchronous_mode = true;
  const auto flags = [&] {
    const auto plan = slot_plan_of(c);
    return plan.logical.size() == 1 && plan.logical[0].failover;
  };
  CHECK(flags());
  SUBCASE("unless the user has switched this off") {
    c.config().manage_synchronized_standby_slots = false;
  }
  SUBCASE("not on PostgreSQL 16") {
    c.node().server_version = 160010;
  }
  SUBCASE("not without a synchronous mode") {
    c.config().synchronous_mode = false;
  }
  CHECK(!flags());
}

TEST_CASE("decide: a replica copies a slot again once it has the flag failover") {
  auto c = with_listed_slot();
  const auto copies = [&] { return ha::decide(c.id, c.facts, c.memory).rule == "copy-slots"; };
  CHECK(!copies());
  c.cluster().status.failover_slots = {"feed"};
  CHECK(copies());
  c.node().logical_slots[0].failover = true;
  CHECK(!copies());
  c.cluster().status.failover_slots.clear();  // an earlier release leads
  CHECK(!copies());
}

TEST_CASE("decide: sync_replication_slots drops no copy of the agent") {
  auto c = with_listed_slot();
  c.node().logical_slots[0].failover = c.node().synchronizes_slots = true;
  c.cluster().status.failover_slots = {"feed"};
  c.cluster().status.slots["feed"] = Lsn{950};
  CHECK(slot_plan_of(c).retired.empty());
  CHECK(slot_plan_of(c).logical.at(0).confirmed == Lsn{950});
}

TEST_CASE("decide: the agent takes over the copies that PostgreSQL does not keep") {
  auto c = with_listed_slot();
  const auto restarts = [&] { return ha::decide(c.id, c.facts, c.memory).rule == "copy-slots"; };
  auto& copies = c.node().logical_slots;
  copies[0].failover = copies[0].synced = c.node().synchronizes_slots = true;
  c.cluster().status.failover_slots = {"feed"};
  CHECK(!restarts());
  SUBCASE("sync_replication_slots is switched off") {
    c.node().synchronizes_slots = false;
  }
  SUBCASE("the slot was dropped, too") {
    c.node().synchronizes_slots = false;
    c.config().logical_slots.clear();
    c.cluster().status.slots.clear();
  }
  SUBCASE("another copy stops PostgreSQL") {
    copies.push_back({.name = "other"});
    c.cluster().status.failover_slots.emplace_back("other");
  }
  SUBCASE("the copy fills the disk") {
    copies[0].restart = Lsn{100};
    c.node().redo = Lsn{900};
    c.node().wal_room = 10;
  }
  SUBCASE("PostgreSQL has made no copy in time") {
    copies.clear();
    c.memory.copies_missing_since = t0 - 29s;
    CHECK(!restarts());
    c.memory.copies_missing_since = t0 - 30s;
  }
  CHECK(restarts());
}

TEST_CASE("decide: a copy gives up the WAL that the leader's slot has given up") {
  auto c = with_listed_slot();
  const Lsn far{300 << 20};
  c.node().replayed = c.node().received = c.cluster().status.slots["feed"] = far;
  c.node().logical_slots[0].confirmed = c.cluster().status.slot_restarts["feed"] = far;
  c.node().logical_slots[0].restart = Lsn{900};
  CHECK(slot_plan_of(c).logical.at(0).restart == far);
  c.node().logical_slots[0].restart = Lsn{to_int(far) - 1000};
  CHECK(slot_plan_of(c).logical.empty());
}

TEST_CASE("decide: the warning about a listed slot that fills the disk names the command") {
  auto c = with_listed_slot();
  c.node().logical_slots[0].restart = Lsn{100};
  c.node().redo = Lsn{900};
  c.node().wal_room = 10;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* warning = effect_of<ha::Warn>(decision);
  REQUIRE(warning != nullptr);
  CHECK(warning->text.ends_with("`spiloctl edit-config -s slots.feed=null`"));
}
