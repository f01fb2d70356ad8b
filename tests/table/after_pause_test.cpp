// Table tests of the election after a pause in which a person has promoted a replica.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("machine: no replica is promoted beside a primary whose agent has left in a pause") {
  const std::string waits = "race-promoted-by-hand";
  const NodeName promoted("n3");
  auto c = healthy();
  c.config().pause = true;
  ha::Machine machine(c.id);
  machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0 - 1s);
  c.nobody_leads();
  c.node().streaming = false;
  c.cluster().term.released = true;
  look(machine, c, t0);
  auto key = *c.cluster().member(promoted);
  std::erase_if(c.cluster().members, [&](const Member& one) { return one.name == promoted; });
  c.config().pause = false;
  auto now = t0 + 1s;
  // Gives the same answer once a second until `time`.
  const auto rule_after = [&](Duration time, ha::LastPrimaryAnswered answer) {
    answer.after_pause = promoted;
    std::string rule;
    while (now < t0 + time) {
      now += 1s;
      look(machine, c, now);
      rule = machine.step(now, {}, answer).rule;
    }
    return rule;
  };
  REQUIRE(look(machine, c, now).rule == "race-after-pause");
  const ha::LastPrimaryAnswered down{.leads = false, .instead = "refused"};
  SUBCASE("a silent machine counts as lost") {
    CHECK(rule_after(2s, {}) == "acquire-lock");
  }
  SUBCASE("a stopped server does not delay the election but is asked again") {
    CHECK(rule_after(2s, down) == "acquire-lock");
    CHECK(rule_after(3s, {.leads = true}) == waits);
  }
  SUBCASE("a server that refuses the question counts until a candidate is named") {
    CHECK(rule_after(5min, {.refusal = "too many clients"}) == waits);
    c.cluster().failover.candidate = c.id.node;
    CHECK(look(machine, c, now).rule == "race-by-request");
  }
  SUBCASE("a server that refuses the question counts until its agent reports") {
    CHECK(rule_after(2s, {.refusal = "starting up"}) == waits);
    c.cluster().members.push_back(key);
    CHECK(look(machine, c, now).rule == "acquire-lock");
  }
  SUBCASE("a primary counts until it answers as a standby") {
    CHECK(rule_after(2s, {.leads = true}) == waits);
    CHECK(rule_after(5min, {.refusal = "too many clients"}) == waits);
    CHECK(rule_after(5min + 2s, down) == waits);
    CHECK(rule_after(5min + 4s, {.leads = false}) != waits);
  }
  SUBCASE("a primary counts until its agent reports a replica") {
    CHECK(rule_after(2s, {.leads = true}) == waits);
    key.role = "replica";
    key.state = "running";
    c.cluster().members.push_back(key);
    CHECK(rule_after(3s, {.instead = "a standby answers"}) != waits);
  }
  SUBCASE("a stopped primary counts for a minute") {
    CHECK(rule_after(2s, {.leads = true}) == waits);
    CHECK(rule_after(60s, down) == waits);
    CHECK(rule_after(64s, down) != waits);
  }
  const auto after_restart = [&] {
    c.node().remembered = machine.memory().remembered;
    ha::Machine restarted(c.id);
    look(restarted, c, now);
    return restarted.memory().servers_of_pause.at(promoted);
  };
  SUBCASE("a stopped primary also counts after a restart of this agent") {
    CHECK(rule_after(2s, {.leads = true}) == waits);
    CHECK(after_restart().led_at == now);
  }
  SUBCASE("a named candidate waits only while the primary runs") {
    c.cluster().failover.candidate = c.id.node;
    CHECK(rule_after(2s, {.leads = true}) == waits);
    CHECK(rule_after(3s, down) != waits);
  }
}

TEST_CASE("machine: the servers of a pause are remembered while a replica has the lock") {
  for (const std::string role : {"replica", "primary", "standby_leader"}) {
    CAPTURE(role);
    auto c = healthy();
    c.config().pause = true;
    ha::Machine machine(c.id);
    look(machine, c, t0);
    c.config().pause = false;
    for (auto& member : c.cluster().members)
      if (member.name == c.cluster().leader->holder) member.role = role;
    look(machine, c, t0 + 1s);
    CHECK(machine.memory().servers_of_pause.empty() == (role != "replica"));
  }
}
