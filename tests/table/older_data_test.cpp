// Table tests of a node's decisions: a leader whose data were replaced by older ones.
#include <doctest/doctest.h>

#include <algorithm>
#include <variant>

#include "model/codec.hpp"
#include "old_grant_cases.hpp"
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a leader whose data were replaced by older ones") {
  const auto restarted = [](Case& c, std::uint64_t end) {
    was_down(c);
    c.node().flushed = Lsn{end};
    c.cluster().history->back().new_leader = "n1";
    c.answered("n2", 1000);
    c.answered("n3", 1000);
  };
  // The lock of n1 has expired, and no other member answers.
  const auto alone = [](Case& c, const char* led_last) {
    c.nobody_leads();
    c.unreachable("n2");
    c.unreachable("n3");
    c.memory.last_leader = NodeName();
    c.cluster().term.holder = c.id.node;
    c.cluster().history->back().new_leader = led_last;
    c.cluster().status.optime = Lsn{9'000'000};
    c.config().maximum_lag_on_failover = 10'000'000;
  };
  check({
      {"a leader on timeline 1 notices older data although it has taken its lock again once",
       [&](Case& c) {
         restarted(c, 500);
         c.cluster().history->clear();
         c.node().timeline = c.cluster().term.timeline = c.cluster().term.reserved = TimelineId{1};
         c.cluster().term.lsn = Lsn{400};
         c.cluster().status.optime = Lsn{1000};
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "lock-of-before",
       {"release-lock "}},
      {"the last leader does not lead again while a member has more of its log",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.reserved = c.node().timeline;
         c.cluster().failsafe->erase(NodeName("n3"));
         c.memory.unlocked_since = t0 - 1h;
         c.answered("n3", 1100);
       },
       "acquire-lock",
       {}},
      {"the last leader does not lead again while a member tagged nofailover has more of its log",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.reserved = c.node().timeline;
         c.answered("n3", 1100).nofailover = true;
       },
       "acquire-lock",
       {}},
      {"a last leader that has kept its timeline does not lead while a member has more of its log",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.timeline = c.node().timeline;
         c.cluster().term.reserved = TimelineId{32};
         c.cluster().term.keeps_timeline = true;
         c.answered("n3", 1100).nofailover = true;
       },
       "acquire-lock",
       {}},
      {"the last leader leads again if a member only has a part of a record that recovery removed",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.reserved = c.node().timeline;
         c.cluster().failsafe->erase(NodeName("n3"));
         c.answered("n3", 8192);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"the last leader does not lead again while a member has replayed more of its log",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.reserved = c.node().timeline;
         c.cluster().failsafe->erase(NodeName("n3"));
         c.answered("n3", 8192).replayed = Lsn{8192};
       },
       "acquire-lock",
       {}},
      {"the leader in a restored store does not lead while a member has more WAL of a later leader",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().status.optime = Lsn{900};
         c.cluster().term.reserved = c.node().timeline;
         c.memory.restored_at = t0 - 30min;
         c.answered("n2", 900);
         c.answered("n3", 8192);
       },
       "acquire-lock",
       {}},
      {"a restarted leader releases its lock if its data are older than before",
       [&](Case& c) { restarted(c, 999); },
       "lock-of-before",
       {"release-lock "}},
      {"a leader that was renamed since its promotion notices older data",
       [&](Case& c) {
         restarted(c, 999);
         c.cluster().history->back().new_leader = "n0";
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "lock-of-before",
       {"release-lock "}},
      {"a restarted leader releases its lock if its data are on an older timeline",
       [&](Case& c) {
         restarted(c, 5000);
         c.node().timeline = TimelineId{1};
       },
       "lock-of-before",
       {"release-lock "}},
      {"a restarted leader releases its lock without failsafe mode if its data are older",
       [&](Case& c) {
         restarted(c, 999);
         c.config().failsafe_mode = false;
         c.cluster().failsafe.reset();
       },
       "lock-of-before",
       {"release-lock "}},
      {"a restarted leader with older data keeps its lock until a guard runs",
       [&](Case& c) {
         restarted(c, 999);
         c.facts.guard_ready = false;
         c.facts.guard_tried_at = t0;
       },
       "lock-of-before",
       {}},
      {"a restarted leader releases its lock if a replica has received more",
       [&](Case& c) {
         restarted(c, 1000);
         c.answered("n3", 1001);
       },
       "lock-of-before",
       {"release-lock "}},
      {"a node that led with newer data does not lead by itself although no other member answers",
       [&](Case& c) { alone(c, "n1"); },
       "race-excluded",
       {}},
      {"an operator's candidate leads although it led with newer data before",
       [&](Case& c) {
         alone(c, "n1");
         c.request("", "n1");
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a node that was not promoted under its last grant takes the lock",
       [&](Case& c) { alone(c, "n2"); },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a node whose promotion has failed takes the lock although `history` has an earlier one",
       [&](Case& c) {
         alone(c, "n1");
         c.cluster().term.timeline = TimelineId{2};
         c.cluster().term.reserved = TimelineId{4};
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: the leader's data are replaced by older ones while its agent runs") {
  const auto led_until = [](Case& c, std::uint64_t end) {
    c.i_lead();
    c.memory.led_until = {TimelineId{2}, Lsn{end}};
  };
  check({
      {"a primary that is down releases the lock if its data were replaced by older ones",
       [&](Case& c) {
         led_until(c, 1001);
         c.crashed();
       },
       "older-data",
       {"release-lock "}},
      {"a leader releases the lock if its data were replaced by those of a replica",
       [&](Case& c) {
         led_until(c, 1000);
         c.node().role = NodeView::Role::replica;
         c.node().timeline = TimelineId{1};
         c.node().received = c.node().replayed = Lsn{500};
       },
       "older-data",
       {"release-lock ", "sync-slots 2"}},
      {"a leader is not promoted while it replays data that may be older ones",
       [&](Case& c) {
         led_until(c, 1000);
         c.node().role = NodeView::Role::replica;
         c.node().timeline = TimelineId{1};
         c.node().replays_own_log = true;
       },
       "older-data",
       {"sync-slots 2"}},
      {"a leader that has restarted as a replica is promoted if its data are the same",
       [&](Case& c) {
         led_until(c, 1000);
         c.node().role = NodeView::Role::replica;
         c.node().received = c.node().replayed = Lsn{1000};
       },
       "promote",
       {"acquire-lock rebind term=3", "sync-slots 2"}},
      {"a primary that is down is started again if its data are the same",
       [&](Case& c) {
         led_until(c, 1000);
         c.crashed();
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a primary that is down releases the lock if a copy is in the place of its data",
       [&](Case& c) {
         led_until(c, 1000);
         c.crashed();
         c.memory.led_home = "1.1-2.2@boot-8.1";
         c.node().home = "3.3-4.4@boot-8.1";
       },
       "older-data",
       {"release-lock "}},
      {"a running primary whose data were replaced by older ones stops before it releases the lock",
       [&](Case& c) { led_until(c, 9'000'000); },
       "older-data",
       {"kill-server: it has led with newer data"}},
      {"an agent that has just started stops a primary whose data were replaced by older ones",
       [](Case& c) {
         c.i_lead();
         named_without_grant(c, "s0");
         c.cluster().history->back().new_leader = "n1";
         c.cluster().status.optime = Lsn{9'000'000};
       },
       "older-data",
       {"kill-server: it has led with newer data"}},
      {"a primary keeps the lock if crash recovery may have removed an incomplete record",
       [&](Case& c) { led_until(c, 2000); },
       "keep-lock",
       {}},
      {"a primary keeps the lock while its server refuses the login and so tells no position",
       [&](Case& c) {
         led_until(c, 9'000'000);
         c.node().problem = "too many connections";
       },
       "keep-lock",
       {}},
      {"a primary without other members is started again with older data",
       [&](Case& c) {
         led_until(c, 1001);
         c.crashed();
         std::erase_if(c.cluster().members, [&](const auto& one) { return one.name != c.id.node; });
         c.facts.known_members.clear();
         c.cluster().failsafe = std::map<NodeName, std::string>{{c.id.node, c.id.api_url}};
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a former leader with older data does not take the lock during its replay",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.unreachable("n3");
         c.memory.led_until = {TimelineId{2}, Lsn{9'000'000}};
         c.node().replays = true;
       },
       "race-excluded",
       {}},
      {"a node that released the lock for its older data does not take it again by itself",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.unreachable("n3");
         c.memory.older_data = "the data come from a backup";
       },
       "race-excluded",
       {}},
  });
}

TEST_CASE("machine: how far the log of a primary was while it led") {
  auto c = healthy();
  c.i_lead();
  c.cluster().leader.reset();
  ha::Machine machine(c.id);
  const auto observe = [&](TimePoint at, std::uint64_t end) {
    c.node().observed_at = at;
    c.node().flushed = Lsn{end};
    machine.step(at, WallTime{}, ha::PostgresObserved{c.node()});
    return machine.memory().led_until;
  };
  machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  CHECK(observe(t0, 9'000'000) == LogPosition{});
  const LeaderKey lock{c.id.node, {60, 60}, SessionId("s1")};
  machine.step(t0, WallTime{}, ha::LockAcquired{.leader = lock, .term = c.cluster().term});
  CHECK(observe(t0 + 1s, 9'000'000) == LogPosition{TimelineId{2}, Lsn{9'000'000}});
  CHECK(observe(t0 + 2s, 1000) == LogPosition{TimelineId{2}, Lsn{9'000'000}});
  const auto status = codec::dump_status(c.cluster().status);
  machine.step(t0 + 2s, WallTime{}, ha::Written{.kind = ha::InFlight::status, .value = status});
  CHECK(machine.memory().status_written == c.cluster().status);
  // Another node leads now. So the position that n1 had reached as the leader no longer matters.
  auto view = c.cluster();
  view.leader = LeaderKey{NodeName("n3"), {70, 70}, SessionId("s3")};
  view.read_started = t0 + 3s;
  machine.step(t0 + 3s, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.memory().led_until == LogPosition{});
  CHECK(machine.memory().status_written == ClusterStatus{});
}

TEST_CASE("a new leader stores its position before its name") {
  auto c = healthy();
  c.i_lead();
  c.node().timeline = TimelineId{3};
  c.node().history = {{.timeline = TimelineId{1}}, {.timeline = TimelineId{2}}};
  // The position in the store is that of the previous leader, which had more WAL than n1. This
  // happens after a failover that an operator has forced.
  c.cluster().status.optime = Lsn{9'000'000};
  const auto writes = [&](ha::InFlight kind) {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    CHECK(decision.rule == "keep-lock");
    return std::ranges::any_of(decision.effects, [&](const ha::Effect& effect) {
      const auto* write = std::get_if<ha::WriteKey>(&effect);
      return write != nullptr && write->kind == kind;
    });
  };
  c.memory.status_written = ClusterStatus{};
  CHECK(writes(ha::InFlight::status));
  CHECK_FALSE(writes(ha::InFlight::history));
  c.memory.status_written.optime = Lsn{1000};
  CHECK(writes(ha::InFlight::history));
}

TEST_CASE("decide: a former leader writes no WAL at its start if its data may be older") {
  const auto keeps_log_end = [](std::uint64_t end) {
    auto c = healthy();
    c.i_lead();
    c.nobody_leads();
    c.crashed();
    c.node().flushed = Lsn{end};
    c.cluster().status.optime = Lsn{1000};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* start = effect_of<ha::StartTask>(decision);
    REQUIRE(start != nullptr);
    return start->task.keeps_log_end;
  };
  CHECK(keeps_log_end(999));
  CHECK_FALSE(keeps_log_end(1000));
}

TEST_CASE("decide: data that a demoted site has rewound do not count as a backup") {
  auto c = healthy();
  c.i_lead();
  c.memory.led_until = {TimelineId{3}, Lsn{1000}};
  c.node().role = NodeView::Role::replica;
  c.node().replays = true;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "older-data");
  c.cluster().term.follows_outside = true;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "promote");
}

TEST_CASE(
    "decide: a primary continues if a restored `status` has more WAL of an earlier timeline") {
  auto c = healthy();
  c.i_lead();
  c.cluster().history->back().new_leader = "n1";
  c.cluster().status.optime = Lsn{9'000'000};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "older-data");
  c.node().timeline = c.cluster().term.timeline = c.cluster().term.reserved = TimelineId{4};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule != "older-data");
}

TEST_CASE("decide: a grant records that a primary stays below the reserved timeline") {
  for (const std::uint32_t reserved : {2U, 32U}) {
    auto c = healthy();
    was_down(c);
    c.facts.lock_granted = c.cluster().leader->version;
    c.node().flushed = Lsn{1000};
    c.cluster().term.reserved = TimelineId{reserved};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::AcquireLock>(decision);
    REQUIRE(order != nullptr);
    CHECK(order->next.keeps_timeline == (reserved == 32));
  }
}
