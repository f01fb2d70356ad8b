// Table tests of a leader whose processes are all frozen, while its kernel accepts connections.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The server of n2 has said nothing since its lock expired. The last question has just ended.
void frozen_for(Case& c, Duration time) {
  all_answer(c);
  c.memory.unlocked_since = c.facts.last_primary_led_at = t0 - time;
  c.facts.last_primary_asked_at = t0 - 2s;
  c.facts.last_primary_answered_at = t0;
  c.facts.last_primary_refusal = ha::LastPrimaryAnswered::frozen;
}

// The leader n1 continues after a minute. It still has its view of the store from before.
void woken_leader(Case& c) {
  c.i_lead();
  c.cluster().read_started = c.node().observed_at = t0 - 1min;
  c.facts.session_valid_until = c.facts.lease_end = t0 - 50s;
}

// The replica n1 sees at t0 that the lock of n2 has expired. Its connection to n2 stays open.
struct WaitingReplica {
  WaitingReplica() {
    c.nobody_leads();
    c.node().streaming = true;
    remove(c.cluster(), "n2");
    machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
    look(machine, c, t0);
  }
  bool waits_after(Duration time, ha::LastPrimaryAnswered answer) {
    while (machine.facts().now < t0 + time) look(machine, c, machine.facts().now + 1s);
    const auto decision = machine.step(t0 + time, {}, std::move(answer));
    summary = decision.summary;
    return decision.rule == "race-outlived";
  }
  std::string summary;
  Case c = healthy();
  ha::Machine machine{c.id};
};

}  // namespace

TEST_CASE("decide: a frozen leader") {
  check({
      {"a frozen server gets one ttl to answer",
       [](Case& c) { frozen_for(c, 9s); },
       "race-outlived",
       {}},
      {"a server that has been frozen for a ttl counts like a silent machine",
       [](Case& c) { frozen_for(c, 10s); },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica does not wait for one more question to a frozen server",
       [](Case& c) {
         frozen_for(c, 10s);
         c.facts.last_primary_answered_at = t0 - 1s;
         c.facts.last_primary_asked_at = t0 - 500ms;
         c.facts.in_flight = {ha::InFlight::ask_last_primary};
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica that was frozen itself asks the frozen server again",
       [](Case& c) {
         frozen_for(c, 1min);
         c.facts.last_primary_asked_at = c.facts.last_primary_answered_at = t0 - 50s;
       },
       "acquire-lock",
       {"ask-last-primary postgres://10.0.0.2:5432/postgres"}},
      {"a named candidate does not wait for a frozen server",
       [](Case& c) {
         frozen_for(c, 2s);
         c.request("", "n1");
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a named candidate waits without a limit for a server that answers with an error",
       [](Case& c) {
         frozen_for(c, 5min);
         c.facts.last_primary_refusal = "too many connections";
         c.request("", "n1");
       },
       "race-outlived",
       {}},
      {"only an operator replaces a leader that was frozen during a pause",
       [](Case& c) {
         frozen_for(c, 5min);
         c.cluster().status.paused = NodeName("n2");
       },
       "race-paused",
       {}},
      {"a woken leader ends its server before it has read the store",
       woken_leader,
       "lease-over",
       {"observe-postgres", "kill-server: the lease has expired"}},
      {"a woken leader does not rely on the promises from before it was frozen",
       [](Case& c) {
         woken_leader(c);
         c.memory.failsafe_until = t0 - 50s;
       },
       "lease-over",
       {"observe-postgres", "kill-server: the lease has expired"}},
  });
}

TEST_CASE("decide: a replica says that the last leader seems frozen, and how long it waits") {
  auto c = healthy();
  frozen_for(c, 4s);
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CAPTURE(summary);
  CHECK(summary.find("seems frozen") != std::string::npos);
  CHECK(summary.find("another 6.0s") != std::string::npos);
}

TEST_CASE("machine: the wait for a frozen server") {
  const ha::LastPrimaryAnswered nothing{.refusal = ha::LastPrimaryAnswered::frozen};
  WaitingReplica replica;
  SUBCASE("ends a ttl after the first question") {
    for (const auto time : {2s, 5s, 9s}) CHECK(replica.waits_after(time, nothing));
    for (const auto time : {11s, 14s}) CHECK_FALSE(replica.waits_after(time, nothing));
  }
  SUBCASE("does not grow when the queue of connections is full") {
    CHECK(replica.waits_after(2s, nothing));
    CHECK(replica.waits_after(5s, {}));
    CHECK_FALSE(replica.waits_after(11s, {}));
  }
  SUBCASE("does not include the time for which this agent was frozen") {
    CHECK(replica.waits_after(12s, nothing));
  }
  SUBCASE("does not end while WAL arrives") {
    CHECK(replica.waits_after(2s, nothing));
    replica.c.node().received = Lsn{to_int(replica.c.node().received) + 100};
    for (const auto time : {4s, 11s, 120s}) {
      CHECK(replica.waits_after(time, nothing));
      CHECK(replica.summary.find("no longer answers") != std::string::npos);
    }
  }
  SUBCASE("lasts a minute if the server has answered without its lease") {
    replica.c.node().streaming = false;
    CHECK(replica.waits_after(1s, {.leads = true}));
    CHECK(replica.waits_after(30s, nothing));
    CHECK_FALSE(replica.waits_after(70s, nothing));
  }
}
