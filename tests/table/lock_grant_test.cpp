// Table tests of a node's decisions: a lock that an earlier agent process has taken, or whose grant
// has ended.
#include <doctest/doctest.h>

#include "old_grant_cases.hpp"
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a lock that this agent was not granted") {
  check({
      {"a replica releases a lock that it was not granted if it is bound to the present session",
       [](Case& c) { named_without_grant(c, "s1"); },
       "lock-of-before",
       {"release-lock "}},
      {"a lock with another node's name is deleted by the agent whose session it has",
       [](Case& c) { c.lead("n2", "s1"); },
       "lock-renamed",
       {"release-lock "}},
      {"a replica that was not granted its lock waits for the end of the earlier session",
       [](Case& c) { named_without_grant(c, "s0"); },
       "lock-of-before",
       {}},
      {"a replica that was not granted its lock still gives a promise to the leader",
       [](Case& c) {
         named_without_grant(c, "s0");
         c.facts.failsafe_questions = {{NodeName("n2"), {}, 5, {}, 9}};
       },
       "lock-of-before",
       {"reply 200 Accepted"}},
      {"a primary that went down with its agent gives its lock back without asking the members",
       was_down,
       "lock-of-before",
       {"release-lock "}},
      {"the lock of an earlier run is kept until a guard can end the server of that run",
       [](Case& c) {
         was_down(c);
         c.facts.guard_ready = false;
         c.facts.guard_tried_at = t0;
       },
       "lock-of-before",
       {}},
      {"a replica gives the lock of a restored store back although it has another session",
       [](Case& c) {
         named_without_grant(c, "s0");
         c.memory.restored_at = t0 - 1s;
       },
       "lock-of-before",
       {"release-lock "}},
      {"a node that has given such a lock back starts its server at once for the election",
       [](Case& c) {
         was_down(c);
         c.nobody_leads();
         c.node().upstream.clear();
         c.memory.released_at = t0 - 100ms;
       },
       "start-server",
       {"start-task start"}},
  });
}

TEST_CASE("machine: an expired lease or a release ends the grant of the lock") {
  auto c = healthy();
  c.cluster().leader.reset();
  ha::Machine machine(c.id);
  const LeaderKey lock{c.id.node, {60, 60}, SessionId("s1")};
  const auto renew = [&](TimePoint at) {
    machine.step(at, WallTime{}, ha::LeaseRenewed{SessionId("s1"), at + 10s});
  };
  // A store that was restored from a backup shows the same key again.
  const auto holds = [&](TimePoint at) {
    auto view = c.cluster();
    view.leader = lock;
    view.read_started = at;
    machine.step(at, WallTime{}, ha::ClusterRead{view});
    return ha::holds_lock(machine.identity(), machine.facts());
  };
  renew(t0);
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  machine.step(t0, WallTime{}, ha::LockAcquired{.leader = lock, .term = c.cluster().term});
  renew(t0 + 9s);
  CHECK(holds(t0 + 9s));
  SUBCASE("expired") {
    renew(t0 + 20s);
    CHECK_FALSE(holds(t0 + 20s));
    CHECK(machine.memory().started_at == t0 + 20s);
  }
  SUBCASE("released") {
    machine.step(t0 + 10s, WallTime{}, ha::LockReleased{});
    CHECK_FALSE(holds(t0 + 11s));
  }
}

TEST_CASE("decide: a replica that releases an old lock can still lead if no other member can") {
  auto c = healthy();
  named_without_grant(c, "s1");
  c.memory.started_at = t0 - 100ms;
  c.answered("n2", 1000);
  c.answered("n3", 1100);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(effect_of<ha::ReleaseLock>(decision) != nullptr);
  CHECK(decision.memory.older_data.empty());
}

TEST_CASE("machine: a grant whose answer was lost is known by its number") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  ha::Machine machine(c.id);
  const auto step = [&](TimePoint at, ha::Event event) {
    return machine.step(at, WallTime{}, std::move(event));
  };
  // let the agent run for a minute first, because other rules apply during its first ttl
  step(t0 - 1min, ha::Woke{});
  step(t0, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  step(t0, ha::GuardReady{.ready = true});
  auto view = c.cluster();
  view.read_started = t0;
  step(t0, ha::ClusterRead{view});
  auto node = c.node();
  node.observed_at = t0;
  step(t0, ha::PostgresObserved{node});
  REQUIRE(machine.facts().task);  // the reload of the configuration that it has just read
  step(t0, ha::TaskDone{machine.facts().task->id, {}});
  step(t0, ha::PostgresObserved{node});
  step(t0, ha::LastPrimaryAnswered{.leads = false});
  step(t0, ha::PeerAnswered{c.answered("n2", 900)});
  auto decision = step(t0, ha::PeerAnswered{c.answered("n3", 900)});
  CAPTURE(decision.summary);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  const auto next = effect_of<ha::AcquireLock>(decision)->next;
  step(t0 + 10ms, ha::LockRefused{Error(errc::ambiguous, "no answer")});
  view.leader = LeaderKey{NodeName("n1"), {60, 60}, SessionId("s1")};
  view.term.number = next.number;
  view.term.conn_url = next.conn_url;
  view.term.holder = c.id.node;
  view.term.reserved = TimelineId{2};
  view.term.version = {12, 60};
  view.read_started = t0 + 11ms;
  step(t0 + 12ms, ha::ClusterRead{view});
  CHECK(ha::holds_lock(machine.identity(), machine.facts()));
  CHECK(machine.memory().last_term.version == dcs::Version{12, 60});
  // A read that began before the latest change of the lock shows an old state, which must not
  // replace the newer one.
  step(t0 + 20ms, ha::LockRefused{Error(errc::ambiguous, "no answer")});
  view.term.version = {12, 50};
  step(t0 + 21ms, ha::ClusterRead{view});
  CHECK(machine.memory().last_term.version == dcs::Version{12, 60});
}

TEST_CASE("machine: a primary takes its lock again although the answer to its request was lost") {
  auto c = healthy();
  c.i_lead();
  ha::Machine machine(c.id);
  const auto step = [&](TimePoint at, ha::Event event) {
    return machine.step(at, WallTime{}, std::move(event));
  };
  const auto read = [&](TimePoint at) {
    c.cluster().read_started = at;
    return step(at, ha::ClusterRead{c.cluster()});
  };
  step(t0, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  read(t0);
  step(t0, ha::LockAcquired{.leader = *c.cluster().leader, .term = c.cluster().term});
  c.node().observed_at = t0;
  step(t0, ha::PostgresObserved{c.node()});
  REQUIRE(machine.memory().was_primary);
  read(t0);
  const auto lock = *c.cluster().leader;
  c.cluster().leader.reset();
  const auto request = read(t0 + 1s);
  REQUIRE(effect_of<ha::AcquireLock>(request) != nullptr);
  step(t0 + 1010ms, ha::LockRefused{Error(errc::ambiguous, "no answer")});
  c.cluster().term = effect_of<ha::AcquireLock>(request)->next;
  c.cluster().term.holder = c.id.node;
  c.cluster().term.version = {12, 60};
  SUBCASE("the new key has expired since") {
    CHECK(effect_of<ha::AcquireLock>(read(t0 + 1100ms)) != nullptr);
  }
  SUBCASE("the new key is bound to a session that was replaced since") {
    step(t0 + 1020ms, ha::LeaseRenewed{SessionId("s2"), t0 + 31s});
    c.cluster().leader = LeaderKey{c.id.node, {60, 60}, lock.session};
    const auto decision = read(t0 + 1100ms);
    CHECK(decision.rule == "rebind-lock");
    CHECK(effect_of<ha::AcquireLock>(decision) != nullptr);
  }
  SUBCASE("the new key vanishes, too") {
    c.cluster().leader = LeaderKey{c.id.node, {60, 60}, lock.session};
    read(t0 + 1100ms);
    CHECK(ha::holds_lock(machine.identity(), machine.facts()));
    c.cluster().leader.reset();
    CHECK(effect_of<ha::AcquireLock>(read(t0 + 5s)) != nullptr);
  }
}
