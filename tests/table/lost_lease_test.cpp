// Table tests of a node's decisions: a primary that has lost its lease more than once.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a primary that loses its lease again and again") {
  const auto lost_twice = [](Case& c) {
    c.memory.lease_lost_before = t0 - 30s;
    c.memory.lease_lost_at = t0 - 5s;
    c.facts.session_granted = 10s;
  };
  const auto shut_down = [](Case& c) {  // its log ends at 1000
    c.i_lead();
    c.stopped();
    c.node().checkpoint_end = Lsn{1000};
  };
  check({
      {"after the second lost lease a primary leads again if all members lack a part of its log",
       [&](Case& c) {
         shut_down(c);
         lost_twice(c);
         c.answered("n2", 999);
         c.unreachable("n3");
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"after the second lost lease a primary leads again if the end of its log is unknown",
       [&](Case& c) {
         c.i_lead();
         c.stopped();
         lost_twice(c);
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"after the third lost lease a member may lead that lacks a part of the log",
       [&](Case& c) {
         shut_down(c);
         lost_twice(c);
         c.memory.lease_lost_thrice = true;
         c.answered("n2", 999);
         c.unreachable("n3");
       },
       "lease-lost-again",
       {R"(release-lock {"optime":1000})"}},
      {"after the second lost lease a stopped primary releases the lock to a member that can lead",
       [&](Case& c) {
         shut_down(c);
         lost_twice(c);
         c.answered("n2", 1000);
         c.unreachable("n3");
       },
       "lease-lost-again",
       {R"(release-lock {"optime":1000})"}},
      {"after the second lost lease a server that was started as a replica is ended first",
       [&](Case& c) {
         c.lead("n1", "s1");
         lost_twice(c);
         c.answered("n2", 1000);
         c.unreachable("n3");
       },
       "lease-lost-again",
       {"kill-server: its node loses its lease again and again, and another one is to lead"}},
      {"after the second lost lease a primary leads again if no member can lead",
       [&](Case& c) {
         c.i_lead();
         c.stopped();
         lost_twice(c);
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a lost lease counts for ten minutes",
       [&](Case& c) {
         c.i_lead();
         c.stopped();
         lost_twice(c);
         c.memory.lease_lost_before = t0 - 11min;
         c.answered("n2", 1000);
       },
       "restart-in-place",
       {"start-task start as-primary"}},
  });
}

TEST_CASE("decide: lost leases no longer count once the lock was released after a crash") {
  auto c = healthy();
  c.i_lead();
  c.stopped();
  c.config().primary_start_timeout = 0s;
  c.memory.crashed_at = t0 - 1s;
  c.memory.lease_lost_before = t0 - 30s;
  c.memory.lease_lost_at = t0 - 5s;
  c.answered("n2", 1000);
  c.unreachable("n3");
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "fail-over-after-crash");
  CHECK(decision.memory.lease_lost_before == TimePoint{});
}

TEST_CASE("decide: each lost lease is noted once") {
  auto c = healthy();
  c.i_lead();
  c.facts.session_valid_until = t0;
  c.memory.lease_lost_at = t0 - 20s;
  // A process of the server that waits for the disk ends long after it was killed.
  for (int i = 0; i < 100; ++i) {
    c.memory = ha::decide(c.id, c.facts, c.memory).memory;
    CHECK(c.memory.lease_lost_at == c.facts.now);
    CHECK(c.memory.lease_lost_before == t0 - 20s);
    c.facts.now += 200ms;
  }
}

TEST_CASE("decide: a leader whose lease ends while its reads fail names that cause") {
  auto c = healthy();
  c.i_lead();
  c.config().failsafe_mode = false;
  c.facts.session_valid_until = t0 - 1s;
  c.facts.read_failed_at = t0 - 5s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "lease-over");
  CHECK(decision.summary.ends_with("(this node can't read the store)"));
}

TEST_CASE("machine: the guard's deadline allows for the clock difference of the whole lease") {
  for (const Duration lease : {10s, 60s, 3600s}) {
    Case c = healthy();
    c.i_lead();
    ha::Machine machine(c.id);
    look(machine, c, t0);
    machine.step(t0, {}, ha::LeaseRenewed{c.facts.session, t0 + lease});
    CHECK(ha::guard_deadline(c.id, machine.facts(), machine.memory()) ==
          t0 + lease - lease / 200 - c.id.hard_stop);
  }
}
