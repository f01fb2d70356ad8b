// Table tests of a leader key that a person has deleted before its lease expired.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a leader key that was deleted by hand") {
  check({
      {"a replica leaves a lock that was deleted by hand to a silent leader with a lease",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
       },
       "race-deleted",
       {}},
      {"a replica takes a lock that was deleted by hand once the last lease has expired",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0;
         remove(c.cluster(), "n2");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica takes a deleted lock after a ttl if the last leader's agent does not lead",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0;
         c.answered("n2", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica takes a lock that was deleted by hand if the last leader's server is no primary",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
         c.facts.last_primary_denied_at = t0 - 50ms;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica takes a lock that was deleted by hand if the last leader's agent does not lead",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
         c.answered("n2", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica leaves a lock that was deleted by hand to a leader whose server may start again",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
         c.answered("n2", 900).reachable = false;
       },
       "race-deleted",
       {}},
      {"a replica leaves a lock that was deleted by hand to a leader that is being promoted",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
         c.facts.last_primary_denied_at = t0 - 50ms;
         c.answered("n2", 900);
         c.facts.known_members[NodeName("n2")].role = "promoted";
       },
       "race-deleted",
       {}},
      {"a replica takes the lock of a Patroni leader that deleted it and listens no more",
       [](Case& c) {
         all_answer(c);
         c.cluster().term.holder = NodeName();
         c.memory.lease_may_last = t0 + 5s;
         c.facts.last_primary_instead = "its address refuses the connection";
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a refused connection does not free the lock of a leader that would have released it",
       [](Case& c) {
         all_answer(c);
         c.memory.lease_may_last = t0 + 5s;
         c.facts.last_primary_instead = "its address refuses the connection";
       },
       "race-deleted",
       {}},
  });
}

TEST_CASE("machine: a new agent takes a leader key without a session for no grant") {
  Reader reader;
  auto view = healthy().cluster();
  view.term.reserved = view.timeline();
  view.leader->holder = NodeName("n9");
  view.leader->session = SessionId{};
  reader.read(view);
  view.leader.reset();
  reader.read(view);
  CHECK(reader.machine.memory().last_leader.empty());
  CHECK(reader.machine.facts().cluster->term.holder == NodeName("n2"));
}

TEST_CASE("decide: a Patroni leader that steps down is not reported as a deleted lock") {
  auto c = healthy();
  all_answer(c);
  c.cluster().term.holder = NodeName();
  c.memory.lease_may_last = t0 + 5s;
  const auto summary = [&c] { return ha::decide(c.id, c.facts, c.memory).summary; };
  CHECK(summary().find("was deleted before its lease expired") != std::string::npos);
  c.facts.last_primary_asked_at = TimePoint{};
  CHECK(summary().starts_with("no node leads; asking the last leader"));
}

TEST_CASE("machine: a leader key that disappears before its lease expires was deleted") {
  Reader reader;
  auto led = healthy().cluster();
  for (auto& member : led.members) {
    member.session = SessionId("s" + member.name.str().substr(1));
    member.home = "its@boot";
  }
  reader.read(led);
  auto gone = led;
  gone.leader.reset();
  const auto ttl = led.config->timing.ttl;
  const auto& waits = reader.machine.memory().lease_may_last;

  SUBCASE("the leader key is gone but the leader's session lives") {
    reader.read(gone);
    CHECK(waits == reader.at + ttl);
    const auto until = waits;
    remove(gone, "n2");
    reader.read(gone);  // the session has expired now, or a person has deleted this key, too
    CHECK(waits == until);
  }
  SUBCASE("the leader may not have read that the ttl is shorter now") {
    gone.term.ttl = 60s;
    reader.read(gone);
    CHECK(waits == reader.at + 60s);
  }
  SUBCASE("the leader key has expired with the leader's session") {
    remove(gone, "n2");
    reader.read(gone);
    CHECK(waits == TimePoint{});
  }
  SUBCASE("the leader released its key") {
    gone.term.released = true;
    gone.term.reserved = TimelineId{2};
    reader.read(gone);
    CHECK(waits == TimePoint{});
  }
  SUBCASE("the leader's session ended before its lease") {
    led.members[1].lease_left = 9s;
    reader.read(led);
    remove(gone, "n2");
    reader.read(gone);
    CHECK(waits == reader.at + ttl);
  }
}

TEST_CASE("machine: a replica whose session ended early waits for the lease of the leader") {
  Reader reader;
  auto view = healthy().cluster();
  reader.machine.step(reader.at, {}, ha::LeaseRenewed{SessionId("s1"), reader.at + 10s});
  reader.read(view);
  view.leader.reset();
  remove(view, "n2");
  const auto lose_session = [&reader] {
    reader.machine.step(reader.at, {}, ha::SessionLost{Error(errc::session_lost, "revoked")});
    reader.machine.step(reader.at, {}, ha::LeaseRenewed{SessionId("s9"), reader.at + 10s});
  };
  SUBCASE("the leader key vanishes first") {
    reader.read(view);
    lose_session();
  }
  SUBCASE("the replica's session ends first") {
    lose_session();
    reader.read(view);
  }
  CHECK(reader.machine.memory().lease_may_last == reader.at + view.config->timing.ttl);
}

TEST_CASE("decide: the log omits the wait for the next answer of a leader whose key was deleted") {
  auto c = healthy();
  all_answer(c);
  c.memory.lease_may_last = t0 + 5s;
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).interim);
  c.memory.unlocked_since = t0 - 60s;
  c.answered("n2", 900, t0 - 30s);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "race-deleted");
  CHECK(decision.interim);
}
