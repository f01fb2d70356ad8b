// Table tests of a node's decisions: a primary whose lease ends.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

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
