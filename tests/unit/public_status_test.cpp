// The status that a node publishes, from which its REST interface answers.
#include "runtime/public_status.hpp"

#include <doctest/doctest.h>

#include "../table/rows.hpp"

using namespace spilo;

TEST_CASE("status: a primary that leads on promises is the primary for load balancers") {
  using namespace std::chrono_literals;
  using spilo::tables::healthy, spilo::tables::look, spilo::tables::t0;
  auto c = healthy();
  c.i_lead();
  c.say_failsafe_mode();
  ha::Machine machine(c.id);
  const auto step = [&](TimePoint at, ha::Event event) {
    return machine.step(at, {}, std::move(event));
  };
  look(machine, c, t0);
  step(t0, ha::LockAcquired{.leader = *c.cluster().leader, .term = c.cluster().term});
  look(machine, c, t0 + 1s);
  // The store does not answer, and the members promise not to take the lock.
  const auto asked = t0 + 8s;
  step(asked, ha::RenewalFailed{Error(errc::unavailable, "no answer")});
  for (const char* name : {"n2", "n3"})
    step(asked + 10ms, ha::FailsafeAnswered{FailsafeAnswer{NodeName(name), true}, asked});
  const auto until = machine.memory().failsafe_until;
  REQUIRE(until > t0 + 12s);
  // The store answers again. The leader key has expired, and the store does not grant the lock.
  auto view = c.cluster();
  view.leader.reset();
  view.read_started = t0 + 12s;
  const auto decision = step(t0 + 12s, ha::ClusterRead{std::move(view)});
  const auto status = make_public_status(machine, decision, "", 1);
  CHECK(status->holds_lock);
  CHECK(status->lock_valid_until == until);
  CHECK(status->token == 0);
  const auto last = step(until, ha::Woke{});
  CHECK_FALSE(make_public_status(machine, last, "", 2)->holds_lock);
}
