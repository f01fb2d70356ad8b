// Table tests of the guard's deadline, and of the decisions of a node without a guard.
#include <doctest/doctest.h>

#include <utility>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE(
    "guard_deadline: the lease without drift and hard stop; none on a replica; unchanged if "
    "nothing is known") {
  auto c = healthy();
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == TimePoint{});
  c.i_lead();
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 9s - 50ms - 200ms);
  // This replica holds the lock and is about to be promoted. The guard gets its deadline before the
  // promotion, not after it.
  c.node().role = NodeView::Role::replica;
  c.memory.was_primary = false;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 9s - 50ms - 200ms);
  c.i_lead();
  c.config().pause = true;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) > TimePoint{});
  c.cluster().status.paused = c.id.node;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == TimePoint{});
  c.config().pause = false;
  c.lead("n1", "s0");
  c.memory.was_primary = false;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == std::nullopt);
}

TEST_CASE(
    "guard_limit: a lock that is bound to a new session limits the deadline; our own promise does "
    "not") {
  auto c = healthy();
  c.i_lead();
  c.lead("n1", "s0");  // bound to a session of the agent's last run
  c.memory.was_primary = false;
  CHECK(ha::guard_limit(c.id, c.facts) == std::nullopt);
  c.facts.in_flight.insert(ha::InFlight::acquire);
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == std::nullopt);
  CHECK(ha::guard_limit(c.id, c.facts) == t0 + 9s - 50ms - 200ms);
  // All members have promised not to take the lock before `failsafe_until`. So the server may
  // continue until then, even if the session has expired.
  c.memory.failsafe_until = t0 + 5s;
  c.facts.session_valid_until = t0 - 1s;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 5s - 50ms - 200ms);
}

TEST_CASE("guard_deadline: none once an agent that is ending has stopped its server") {
  auto c = healthy();
  c.i_lead();
  c.facts.stop_requested = true;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) > TimePoint{});
  c.stopped();
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == TimePoint{});
}

TEST_CASE("guard_deadline: unchanged after a restart if the data directory can't be read") {
  auto c = healthy();
  c.i_lead();
  c.node().process = NodeView::Process::stopped;
  c.node().data_dir = NodeView::DataDir::unusable;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) != std::nullopt);
  c.cluster().leader->session = SessionId("s0");  // the previous run's
  c.facts.lock_granted = dcs::Version{};
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == std::nullopt);
}

TEST_CASE(
    "guard_deadline: a lock that is being taken back ends with its new session, if that is "
    "earlier") {
  auto c = healthy();
  c.i_lead();
  c.cluster().leader.reset();
  c.memory.reclaim_until = t0 + 900ms;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 900ms - 50ms - 200ms);
  c.facts.session_valid_until = t0 + 500ms;
  // The lock may already be bound to the new session: the write is still in flight, or only its
  // answer was lost. So the deadline is the end of the new session.
  for (const bool in_flight : {true, false}) {
    CAPTURE(in_flight);
    c.facts.in_flight.clear();
    if (in_flight) c.facts.in_flight.insert(ha::InFlight::acquire);
    CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 500ms - 50ms - 200ms);
  }
}

TEST_CASE(
    "decide: if a session is lost while the lock is taken back, the primary ends after the grace "
    "period, with or without a guard") {
  auto c = healthy();
  c.i_lead();
  c.cluster().leader.reset();
  c.facts.in_flight.insert(ha::InFlight::acquire);
  c.facts.session = SessionId{};
  c.facts.session_valid_until = TimePoint{};
  c.memory.reclaim_until = t0 + 900ms;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 + 900ms - 50ms - 200ms);
  c.memory.reclaim_until = t0 + 250ms;
  CHECK(ha::decide(c.id, c.facts, c.memory).summary.ends_with("no session with the store)"));
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "lease-over");
}

TEST_CASE(
    "guard_deadline: a replica may run after the lease has expired; an old observation proves "
    "nothing") {
  auto c = healthy();
  c.lead("n1", "s1");
  c.facts.session_valid_until = t0 - 1s;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == TimePoint{});
  c.stopped();
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == TimePoint{});
  // Unlike a replica, a primary must end before the lease expires.
  c.i_lead();
  c.node().process = NodeView::Process::running;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == t0 - 1s - 50ms - 200ms);
  // The server was last observed as a replica, but it has changed since. It may be a primary by
  // now, so the guard keeps its deadline.
  c = healthy();
  c.facts.node_changed_at = t0 - 10ms;
  CHECK(ha::guard_deadline(c.id, c.facts, c.memory) == std::nullopt);
}

TEST_CASE(
    "guard_deadline: an agent that starts during a promotion leaves the guard its deadline "
    "(5327)") {
  // The previous agent process has started a promotion, which PostgreSQL finishes by itself. If the
  // new agent were lost, too, only the guard could end this primary. So the guard keeps its
  // deadline.
  auto c = healthy();
  const auto deadline = [&c] { return ha::guard_deadline(c.id, c.facts, c.memory); };
  CHECK(deadline() == TimePoint{});  // a replica needs no guard
  c.lead("n1", "of the previous process");
  c.facts.lock_granted = dcs::Version{};
  CHECK_FALSE(deadline().has_value());
  const auto cluster = std::exchange(c.facts.cluster, std::nullopt);
  CHECK_FALSE(deadline().has_value());  // the store has not been read yet
  c.facts.cluster = cluster;
  c.lead("n2", "s2");
  CHECK(deadline() == TimePoint{});
}

TEST_CASE("needs_session: while more than a member key depends on it") {
  struct {
    const char* sentence;
    std::function<void(Case&)> delta;
    bool needed;
  } const rows[] = {
      {"a replica does not need its session for its member key", [](Case&) {}, false},
      {"a replica does not need its session while no node leads",
       [](Case& c) { c.nobody_leads(); },
       false},
      {"a leader needs its session for the lock", [](Case& c) { c.i_lead(); }, true},
      {"a replica that holds the lock needs its session for the promotion",
       [](Case& c) { c.lead("n1", "s1"); },
       true},
      {"a node that has asked for the lock needs its session because it may have the lock",
       [](Case& c) {
         c.nobody_leads();
         c.facts.in_flight = {ha::InFlight::acquire};
       },
       true},
      {"a primary whose leader key has vanished needs its session to take the lock again",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
       },
       true},
      {"the creator of a cluster needs its session for its claim",
       [](Case& c) {
         c.nobody_leads();
         c.memory.bootstrapped_here = true;
       },
       true},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      auto c = healthy();
      row.delta(c);
      CHECK(ha::needs_session(c.id, c.facts, c.memory) == row.needed);
    }
  }
}

TEST_CASE("decide: a node without a guard does not lead") {
  const auto lost = [](Case& c) {
    c.facts.guard_ready = false;
    c.facts.guard_problem = "no such program";
    c.facts.guard_lost_at = t0 - 10s;
    c.facts.guard_tried_at = t0 - 100ms;
  };
  check({
      {"a primary without a guard hands over to a member that can lead",
       [&](Case& c) {
         c.i_lead();
         lost(c);
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "unguarded",
       {"start-task stop checkpoint-first"}},
      {"a primary without a guard first asks the members whether they can lead",
       [&](Case& c) {
         c.i_lead();
         lost(c);
       },
       "unguarded",
       {"probe n2", "probe n3"}},
      {"a primary without a guard goes on if no member can lead",
       [&](Case& c) {
         c.i_lead();
         lost(c);
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "unguarded",
       {}},
      {"a primary without a guard goes on if all members lack some of its WAL",
       [&](Case& c) {
         c.i_lead();
         lost(c);
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "unguarded",
       {}},
      {"a crashed primary waits for its guard if no member can lead",
       [&](Case& c) {
         c.i_lead();
         c.crashed();
         lost(c);
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "restart-in-place",
       {}},
      // The servers of the others may be down, too, until they can follow this node.
      {"a crashed primary without a guard releases the lock after a while although no member can "
       "lead yet",
       [&](Case& c) {
         c.i_lead();
         c.crashed();
         lost(c);
         c.facts.guard_lost_at = t0 - 30s;
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "fail-over-after-crash",
       {R"(release-lock {"optime":1000})"}},
      {"a primary keeps the lock while a guard that has just died is started again",
       [&](Case& c) {
         c.i_lead();
         lost(c);
         c.facts.guard_lost_at = t0 - 1s;
       },
       "keep-lock",
       {}},
      {"in pause a primary without a guard does not hand over",
       [&](Case& c) {
         c.i_lead();
         lost(c);
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
       },
       "keep-lock",
       {}},
      {"a replica without a guard does not race for the lock",
       [&](Case& c) {
         c.nobody_leads();
         lost(c);
       },
       "race-unguarded",
       {}},
      {"a replica without a guard releases the lock",
       [&](Case& c) {
         c.lead("n1", "s1");
         lost(c);
       },
       "give-back",
       {"release-lock "}},
  });
}

TEST_CASE("blocks_lock: the holder of the lock is not a primary and can't read the store") {
  auto c = healthy();
  c.facts.read_failed_at = c.facts.now;
  CHECK_FALSE(ha::blocks_lock(c.id, c.facts));  // another node leads
  c.facts.lock_in_doubt = true;
  CHECK(ha::blocks_lock(c.id, c.facts));
  c.facts.lock_in_doubt = false;
  c.lead("n1", "s1");
  CHECK(ha::blocks_lock(c.id, c.facts));
  c.facts.read_failed_at = TimePoint{};
  CHECK_FALSE(ha::blocks_lock(c.id, c.facts));
  c.i_lead();
  c.facts.read_failed_at = c.facts.now;
  CHECK_FALSE(ha::blocks_lock(c.id, c.facts));
}
