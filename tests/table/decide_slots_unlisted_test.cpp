// Table tests of a node's decisions: the logical slots that `slots` does not list.
#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "model/fitness.hpp"
#include "slot_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

LogicalSlot users_slot(const char* name = "capture") {
  return {.name = name, .database = "app", .plugin = "pgoutput", .confirmed = Lsn{900}};
}

// Makes one decision, and keeps its notes about slots. Returns the plan that it sends.
SlotPlan next_slot_plan(Case& c) {
  c.memory.slots_at = t0 - 1h;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  c.memory.slots_planned = decision.memory.slots_planned;
  const auto* sync = effect_of<ha::SyncSlots>(decision);
  return sync != nullptr ? sync->plan : SlotPlan{};
}

Case primary_with(std::vector<LogicalSlot> slots) {
  auto c = healthy();
  c.i_lead();
  c.node().logical_slots = std::move(slots);
  c.node().flushed = Lsn{1100};
  c.memory.status_at = t0 - 1min;
  return c;
}

ClusterStatus status_written_by(const Case& c) {
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  REQUIRE(write->kind == ha::InFlight::status);
  return codec::parse_status(write->value);
}

// A replica whose leader has the slot `capture`.
Case replica_without_copy() {
  auto c = healthy();
  c.cluster().status = status_written_by(primary_with({users_slot()}));
  c.memory.copies_missing_since = t0 - 1min;
  return c;
}

Case replica_with_copy() {
  auto c = replica_without_copy();
  c.node().logical_slots = {users_slot()};
  c.node().logical_slots[0].confirmed = Lsn{800};
  REQUIRE(next_slot_plan(c).logical.at(0).confirmed == Lsn{900});
  return c;
}

bool restarts_for_copy(const Case& c) {
  return ha::decide(c.id, c.facts, c.memory).rule == "copy-slots";
}

}  // namespace

TEST_CASE("decide: a new slot waits for the replicas that copy it") {
  auto slot = users_slot();
  slot.is_new = true;
  auto c = primary_with({slot});
  for (auto& each : c.cluster().members) each.replication_state = "streaming";
  tag(c, "n3", R"({"nofailover":true})");
  const NewSlotPlan waits{.copied = {slot}, .replicas = {member(c, "n2").conn_url}};
  CHECK(next_slot_plan(c).new_slots == waits);

  SUBCASE("it is ignored") {
    c.config().ignored_logical_slots = {{.name = "capture"}};
  }
  SUBCASE("use_slots is off") {
    c.config().use_slots = false;
  }
  SUBCASE("no replica keeps copies") {
    tag(c, "n2", R"({"nofailover":true})");
  }
  CHECK(next_slot_plan(c).new_slots.released == std::vector<std::string>{"capture"});
}

TEST_CASE("decide: a primary publishes the slots of users, unless they need no copy") {
  auto c = primary_with({users_slot("pg_16400_sync_16385_7726376573239959775"),
                         users_slot("pg_sync_orders"),
                         users_slot("scratch"),
                         users_slot("unfinished"),
                         users_slot()});
  c.node().logical_slots[3].confirmed = Lsn{};
  c.config().ignored_logical_slots = {{.name = "scratch"}};
  const auto names = [&] {
    std::string out;
    for (const auto& slot : status_written_by(c).unlisted_slots) out += slot.name + ' ';
    return out;
  };
  CHECK(names() == "capture pg_sync_orders ");
  CHECK(next_slot_plan(c).retired.empty());

  c.node().logical_slots[2].failover = c.node().synchronizes_slots = true;
  CHECK(names() == "capture pg_sync_orders scratch ");
  c.config().use_slots = false;
  CHECK(names() == "");
}

TEST_CASE("decide: a primary publishes a new slot before the next heartbeat") {
  auto c = primary_with({users_slot()});
  c.memory.status_at = t0;
  c.memory.status_version = {7, 7};
  CHECK(status_written_by(c).slots.at("capture") == Lsn{900});
}

TEST_CASE("decide: a replica copies a user's slot, and is unfit until then") {
  auto c = replica_without_copy();
  CHECK(restarts_for_copy(c));
  CHECK(lacked_slots(c.node(), c.cluster()).size() == 1);
  c.node().logical_slots = {users_slot()};
  CHECK(!restarts_for_copy(c));
  CHECK(lacked_slots(c.node(), c.cluster()).empty());
}

TEST_CASE("decide: the server gets the settings for a user's slot, and `config` stays") {
  auto c = replica_without_copy();
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* configure = effect_of<ha::Configure>(decision);
  REQUIRE(configure != nullptr);
  CHECK(configure->config.logical_slots.at(0).name == "capture");
  CHECK(configure->config.document == c.config().document);
  CHECK(effect_of<ha::Configure>(ha::decide(c.id, c.facts, decision.memory)) == nullptr);
}

TEST_CASE("decide: a replica drops its copy of a user's slot") {
  auto c = replica_with_copy();
  auto& status = c.cluster().status;
  SUBCASE("after a drop on the primary") {
    status = status_written_by(primary_with({}));
  }
  SUBCASE("once the slot is ignored") {
    c.config().ignored_logical_slots = {{.name = "capture"}};
    status.unlisted_slots.clear();
  }
  SUBCASE("once use_slots is off") {
    c.config().use_slots = false;
  }
  SUBCASE("before the disk fills, and does not copy the slot again") {
    c.node().logical_slots[0].restart = status.slot_restarts["capture"] = Lsn{100};
    c.node().redo = Lsn{900};
    c.node().wal_room = 799;
  }
  for (int attempt = 0; attempt < 2; ++attempt)
    CHECK(next_slot_plan(c).retired == std::vector<std::string>{"capture"});
  c.node().logical_slots.clear();
  CHECK(!restarts_for_copy(c));
}

TEST_CASE("decide: a replica keeps its copy although the store has lost `status`") {
  auto c = replica_with_copy();
  c.cluster().status = {};
  CHECK(next_slot_plan(c).retired.empty());
}

TEST_CASE("decide: a demoted primary keeps its ignored slot") {
  auto c = healthy();
  c.node().logical_slots = {users_slot("scratch"), users_slot()};
  c.cluster().status.optime = Lsn{1000};
  c.config().ignored_logical_slots = {{.name = "scratch"}};
  CHECK(next_slot_plan(c).retired == std::vector<std::string>{"capture"});
}

TEST_CASE("decide: a new primary neither drops nor creates a user's slot") {
  const auto replica = replica_with_copy();
  auto c = primary_with({users_slot()});
  c.cluster().status = replica.facts.cluster->status;
  c.memory.slots_planned = replica.memory.slots_planned;
  SUBCASE("it has a copy") {}
  SUBCASE("it has none") {
    c.node().logical_slots.clear();
  }
  const auto plan = next_slot_plan(c);
  CHECK(plan.retired.empty());
  CHECK(plan.logical.empty());
  CHECK(status_written_by(c).unlisted_slots.size() == c.node().logical_slots.size());
}

TEST_CASE("decide: a user's slot can have the name of a slot that was listed") {
  auto c = primary_with({users_slot()});
  c.memory.slots_planned.logical = {users_slot()};
  CHECK(status_written_by(c).unlisted_slots.empty());
  CHECK(next_slot_plan(c).retired.size() == 1);
  c.node().logical_slots.clear();
  next_slot_plan(c);
  c.node().logical_slots = {users_slot()};
  CHECK(next_slot_plan(c).retired.empty());
  CHECK(status_written_by(c).unlisted_slots.size() == 1);
}

TEST_CASE("decide: a primary gives a user's slot the flag failover") {
  auto c = primary_with({users_slot()});
  c.node().server_version = 170010;
  c.config().synchronous_mode = true;
  const auto planned = next_slot_plan(c).logical;
  REQUIRE(planned.size() == 1);
  CHECK((planned[0].failover && planned[0].unlisted));
}

TEST_CASE("decide: a replica copies a recreated slot without a pause") {
  auto c = healthy();
  c.memory.slots_tried = {"capture"};
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.slots_tried.empty());
}
