// Tests of a leader that has lost the store and leads on the promises of the other members. The other
// members may still reach the store.
#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The agent of n1, which leads. Its lease ends at t0 + 11 s.
struct Leader {
  Leader() : machine(c.id) {
    c.i_lead();
    c.say_failsafe_mode();
    look(machine, c, t0);
    step(t0, ha::GuardReady{.ready = true});
    step(t0, ha::LockAcquired{.leader = *c.cluster().leader, .term = c.cluster().term});
    look(machine, c, t0 + 1s);
  }
  ha::Decision step(TimePoint at, ha::Event event) {
    return machine.step(at, {}, std::move(event));
  }
  // n2 and n3 promise, in answer to a question that was sent at `asked`, not to take the lock.
  void promised(TimePoint at, TimePoint asked) {
    for (const char* name : {"n2", "n3"})
      step(at, ha::FailsafeAnswered{FailsafeAnswer{NodeName(name), true}, asked});
  }
  ha::Decision observed(TimePoint at) {
    c.node().observed_at = at;
    return step(at, ha::PostgresObserved{c.node()});
  }
  Case c = healthy();
  ha::Machine machine;
};

// n1 was the leader, has lost the store, and is a replica now.
void led_before(Case& c) {
  c.i_lead();
  c.node().role = NodeView::Role::replica;
  c.memory.was_primary = false;
  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 - 1h;
  c.memory.slots_planned.wanted = {{"n2", false}, {"n3", false}};
}

}  // namespace

TEST_CASE("decide: a former leader that has not read the store since gives promises again") {
  check({
      {"a former leader without the store gives a promise to a leader of a newer term",
       [](Case& c) {
         led_before(c);
         c.facts.failsafe_questions = {{NodeName("n2"), 10s, 4, {}, 9}};
       },
       "lock-without-lease",
       {"reply 200 Accepted"}},
      {"a former leader without the store gives no promise to an earlier leader",
       [](Case& c) {
         led_before(c);
         c.facts.failsafe_questions = {{NodeName("n2"), 10s, 2, {}, 9}};
       },
       "lock-without-lease",
       {"reply 500 Running as a leader"}},
      {"a node that is about to be promoted gives no promise to any other leader",
       [](Case& c) {
         led_before(c);
         c.facts.session_valid_until = t0 + 9s;
         c.cluster().term.reserved = TimelineId{3};
         c.facts.failsafe_questions = {{NodeName("n2"), 10s, 4, {}, 9}};
       },
       "promote",
       {"reply 500 Running as a leader", "start-task promote"}},
  });
}

TEST_CASE("machine: the promises of members that take longer than half a second count") {
  Leader n1;
  const auto asked = t0 + 8s;
  n1.step(asked, ha::RenewalFailed{Error(errc::unavailable, "no answer")});
  const auto again = n1.step(asked + 600ms, ha::Woke{});
  CHECK(effect_of<ha::AskFailsafe>(again) != nullptr);  // the first question may have been lost
  n1.promised(asked + 700ms, asked);
  CHECK(n1.machine.memory().failsafe_until == asked + 10s);
}

TEST_CASE("machine: a primary that crashes without the store is started again on its promises") {
  Leader n1;
  const auto asked = t0 + 8s;
  n1.step(asked, ha::RenewalFailed{Error(errc::unavailable, "no answer")});
  n1.promised(asked + 10ms, asked);
  REQUIRE(n1.observed(t0 + 12s).rule == "keep-without-store");
  const auto healthy_node = n1.c.node();
  n1.c.crashed();
  const auto crashed = n1.observed(t0 + 12100ms);
  CHECK(crashed.rule == "restart-in-place");
  const auto* start = effect_of<ha::StartTask>(crashed);
  REQUIRE(start != nullptr);
  CHECK(start->task.as_primary);
  n1.step(t0 + 12500ms, ha::TaskDone{start->id, {}});
  n1.c.node() = healthy_node;
  CHECK(n1.observed(t0 + 12600ms).rule == "keep-without-store");
  // The store answers again, and the leader key has expired.
  auto view = n1.c.cluster();
  view.leader.reset();
  view.read_started = t0 + 13s;
  CHECK(n1.step(t0 + 13s, ha::ClusterRead{std::move(view)}).rule == "reclaim-lock");
}

TEST_CASE("machine: a primary that was killed in a smart shutdown is started again on promises") {
  Leader n1;
  const auto asked = t0 + 8s;
  n1.step(asked, ha::RenewalFailed{Error(errc::unavailable, "no answer")});
  n1.promised(asked + 10ms, asked);
  n1.c.node().process = NodeView::Process::stopping;
  n1.c.node().control_state = "in production";
  n1.observed(t0 + 9s);
  REQUIRE(n1.observed(t0 + 13100ms).rule == "stop-stuck");
  n1.c.crashed();
  // An observation that began before the kill can already show that the server is down.
  n1.c.node().observed_at = t0 + 13050ms;
  n1.step(t0 + 13150ms, ha::PostgresObserved{n1.c.node()});
  const auto killed = n1.observed(t0 + 13200ms);
  CHECK(killed.rule == "restart-in-place");
  const auto* start = effect_of<ha::StartTask>(killed);
  REQUIRE(start != nullptr);
  CHECK(start->task.as_primary);
}

TEST_CASE(
    "machine: a primary that starts again on promises takes the lock once the store answers") {
  for (const bool crashes : {true, false}) {
    CAPTURE(crashes);
    Leader n1;
    const auto asked = t0 + 8s;
    n1.step(asked, ha::RenewalFailed{Error(errc::unavailable, "no answer")});
    n1.promised(asked + 10ms, asked);
    REQUIRE(n1.observed(t0 + 11s).rule == "keep-without-store");
    if (crashes) {
      n1.c.crashed();
    } else {
      n1.step(t0 + 11s, ha::OperatorAsked{{.id = 1, .kind = ha::OperatorRequest::Kind::restart}});
      n1.c.stopped();
    }
    n1.observed(t0 + 11100ms);
    REQUIRE(n1.machine.facts().task);
    auto view = n1.c.cluster();
    view.leader.reset();
    view.read_started = t0 + 12s;
    const auto back = n1.step(t0 + 12s, ha::ClusterRead{std::move(view)});
    CHECK(back.rule == "reclaim-lock");
    CHECK(effect_of<ha::AcquireLock>(back) != nullptr);
  }
}

TEST_CASE("an agent whose server has crashed does not deny that it leads while promises last") {
  const auto denies = [](const char* answer) {
    return codec::parse_peer_status(NodeName("n1"), answer, Scope("batman")).answered;
  };
  CHECK(denies(R"({"role":"demoted","state":"crashed"})"));
  CHECK_FALSE(denies(R"({"role":"demoted","state":"crashed","failsafe_mode_is_active":true})"));
}

TEST_CASE("machine: replicas learn slot positions from a leader whose key has expired") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().status_version = {5, 5};
  c.cluster().term.reserved = TimelineId{2};
  ha::Machine machine(c.id);
  const auto position = [&] {
    const auto& slots = machine.facts().cluster->status.slots;
    return slots.contains("n3") ? slots.at("n3") : Lsn{};
  };
  look(machine, c, t0);
  machine.step(t0 + 1s, {}, ha::FailsafeHeard{{NodeName("n2"), 10s, 3, {{"n3", Lsn{900}}}, 1}});
  CHECK(position() == Lsn{900});
  look(machine, c, t0 + 2s);  // `status` in the store is older than the leader's question
  CHECK(position() == Lsn{900});
}

TEST_CASE("machine: replicas learn the position of a leader that can't write `status`") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().status_version = {5, 5};
  auto& term = c.cluster().term;
  term.reserved = TimelineId{2};
  ha::Machine machine(c.id);
  auto now = t0;
  const auto heard_after_read = [&] {
    look(machine, c, now += 1s);
    return machine.memory().optime_heard;
  };
  REQUIRE(heard_after_read() == Lsn{});
  FailsafeQuestion question;
  question.leader = NodeName("n2");
  question.term = term.number;
  question.request = 1;
  question.optime = Lsn{50'000'000};
  SUBCASE("a request whose promise has expired tells only the position") {
    --question.term;
    machine.step(now, {}, ha::FailsafeHeard{question, true});
    CHECK(heard_after_read() == Lsn{});
    ++question.term;
    machine.step(now, {}, ha::FailsafeHeard{question, true});
    CHECK(heard_after_read() == question.optime);
    CHECK(machine.memory().promises.empty());
    return;
  }
  machine.step(now, {}, ha::FailsafeHeard{question});
  CHECK(heard_after_read() == question.optime);
  c.cluster().status_version = {5, 6};  // written just before the store failed
  CHECK(heard_after_read() == question.optime);
  SUBCASE("`status` reaches the position") {
    c.cluster().status_version = {5, 7};
    c.cluster().status.optime = question.optime;
    CHECK(heard_after_read() == Lsn{});
  }
  SUBCASE("a node takes the lock and writes its position later") {
    SUBCASE("the same leader") {}
    SUBCASE("another node") {
      term.holder = NodeName("n3");
    }
    ++term.number;
    CHECK(heard_after_read() == question.optime);
    c.cluster().status_version = {5, 7};  // a release writes the old position again
    CHECK(heard_after_read() == question.optime);
    c.cluster().status.optime = Lsn{40'000'000};
    CHECK(heard_after_read() == Lsn{});
  }
}

TEST_CASE("decide: the lag of a replica counts from the leader's last request for a promise") {
  check({
      {"a replica that fell behind while the leader led on promises does not take the lock",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.answered("n3", 1000);
         c.memory.optime_heard = Lsn{50'000'000};
       },
       "race-behind",
       {}},
  });
}

TEST_CASE("decide: a hung leader without the store lets another member lead") {
  const auto hangs = [](Case& c) {
    c.i_lead();
    c.facts.store_answers = false;
    c.facts.session_valid_until = c.facts.lease_end = t0 - 1min;
    c.memory.failsafe_until = t0 + 9s;
    c.node().process = NodeView::Process::hung;
    c.config().primary_start_timeout = 5s;
    c.memory.hung_since = t0 - 6100ms;
    c.answered("n2", 1000).home = "2@1";
    c.answered("n3", 1000).home = "3@1";
  };
  check({
      {"a hung leader on promises is killed if another member reaches the store",
       hangs,
       "makes-room",
       {"kill-server: another node is to lead"}},
      {"a hung leader on promises is killed if it has a new session but can't read the store",
       [&](Case& c) {
         hangs(c);
         c.facts.session = SessionId("another");
         c.facts.session_valid_until = c.facts.lease_end = t0 + 8s;
         c.facts.read_failed_at = c.facts.lock_changed_at = t0 - 10ms;
       },
       "makes-room",
       {"kill-server: another node is to lead"}},
      {"a leader on promises that has lost its session kills a server whose stop does not end",
       [&](Case& c) {
         hangs(c);
         c.facts.session = SessionId{};
         c.facts.read_failed_at = t0 - 10ms;
         c.node().process = NodeView::Process::stopping;
         c.memory.stopping_since = t0 - 1min;
       },
       "stop-stuck",
       {"kill-server: its stop does not end"}},
      {"a hung leader on promises continues if the other members have lost the store too",
       [&](Case& c) {
         hangs(c);
         c.answered("n2", 1000).read_failed = true;
         c.answered("n3", 1000).read_failed = true;
       },
       "server-hung",
       {}},
      {"a hung leader on promises continues until the members can tell whether they reach the "
       "store",
       [&](Case& c) {
         hangs(c);
         c.facts.lease_end = t0 - 1s;
       },
       "server-hung",
       {}},
  });

  auto c = healthy();
  hangs(c);
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  REQUIRE(c.memory.promises_given_up);
  c.memory.failsafe_until = t0 + c.config().timing.ttl * 2 / 3;
  CHECK(effect_of<ha::AskFailsafe>(ha::decide(c.id, c.facts, c.memory)) == nullptr);

  auto again = healthy();
  again.i_lead();
  again.memory.promises_given_up = true;
  CHECK_FALSE(ha::decide(again.id, again.facts, again.memory).memory.promises_given_up);
}
