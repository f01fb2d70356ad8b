// Table tests of a primary whose cluster is told to follow an external server.
#include "standby_cases.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("machine: an emptied store does not make a cluster with a primary follow another one") {
  auto c = healthy();
  auto document = json::Value::object();
  document.set("standby_cluster", *json::parse(R"({"host":"10.9.9.9"})"));
  c.config() = *parse_dynamic_config(document);
  c.cluster().term.holder = NodeName("n2");
  c.cluster().term.reserved = TimelineId{2};
  for (auto& member : c.cluster().members) member.home = member.name.str();  // none runs Patroni
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  c.cluster().leader.reset();
  c.cluster().initialize.reset();
  c.cluster().term = Term{};
  CHECK(look(machine, c, t0 + 1s).rule == "race-unknown");
  // The next run of the agent learns it from the data directory.
  c.node().remembered = machine.memory().remembered;
  ha::Machine next(c.id);
  next.step(t0 + 2s, {}, ha::GuardReady{.ready = true});
  CHECK(look(next, c, t0 + 2s).rule == "race-unknown");
}

TEST_CASE("decide: a primary whose cluster must follow an external server") {
  const auto primary = [](Case& c) {
    c.i_lead();
    standby(c);
    c.cluster().term.reserved = TimelineId{2};
  };
  const ha::Task stop{.kind = TaskKind::stop,
                      .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}};
  const auto stopped = [&](Case& c) {
    primary(c);
    c.stopped();
    c.memory.was_primary = false;
    c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3}, .task = stop, .finished = t0 - 200ms};
    c.memory.last_callback_task = ha::TaskId{3};
  };
  check({
      {"a primary stops to follow an external server that was configured",
       primary,
       "demote-cluster",
       {"start-task stop upstream=10.9.9.9 checkpoint-first"}},
      {"a primary records its promotion although standby_cluster was set again meanwhile",
       [&](Case& c) {
         primary(c);
         c.cluster().term.follows_outside = true;
       },
       "note-timeline",
       {"acquire-lock rebind term=3"}},
      {"a primary goes on if the external server can't be followed",
       [&](Case& c) {
         primary(c);
         c.cluster().term.beside = "10.9.9.9:5432";
         failed(c,
                {.kind = TaskKind::stop,
                 .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}});
       },
       "demote-cluster",
       {"ask-outside host='10.9.9.9' port='5432'"}},
      {"a primary does not repeat a demotion that was refused",
       [&](Case& c) {
         primary(c);
         c.memory.demotion_refused = "it lacks 7 transactions";
       },
       "demotion-refused",
       {"ask-outside host='10.9.9.9' port='5432'"}},
      {"a primary whose demotion was refused hands over if its disk is full",
       [&](Case& c) {
         primary(c);
         c.memory.demotion_refused = "it lacks 7 transactions";
         c.cluster().term.beside = "10.9.9.9:5432";
         c.memory.disk_full_since = t0 - 11s;
         c.cluster().members[1].home = "its@boot";
         c.answered("n2", 1000);
       },
       "disk-full",
       {"start-task stop checkpoint-first"}},
      {"in pause a hung disk is reported although an external server is configured",
       [&](Case& c) {
         primary(c);
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
         c.memory.disk_waits_since = t0 - 1min;
       },
       "disk-hangs",
       {}},
      {"a primary whose disk is full first tries to follow an external server that was configured",
       [&](Case& c) {
         primary(c);
         c.memory.disk_full_since = t0 - 11s;
         c.cluster().members[1].home = "its@boot";
         c.answered("n2", 1000);
       },
       "demote-cluster",
       {"start-task stop upstream=10.9.9.9 checkpoint-first"}},
      {"a primary whose disk is full tries again to follow an external server if no other member "
       "has room",
       [&](Case& c) {
         primary(c);
         c.cluster().term.beside = "10.9.9.9:5432";
         c.memory.disk_full_since = t0 - 11s;
       },
       "demote-cluster",
       {"start-task stop upstream=10.9.9.9 checkpoint-first"}},
      {"a primary that goes on beside the external server records a timeline above the reserved "
       "one",
       [&](Case& c) {
         primary(c);
         c.memory.demotion_refused = "it lacks 7 transactions";
         c.cluster().term.beside = "10.9.9.9:5432";
         c.facts.outside_asked_at = t0 - 1s;
         c.node().timeline = TimelineId{3};
       },
       "demotion-refused",
       {"acquire-lock rebind term=3"}},
      {"in pause a primary that was stopped for a refused demotion is started again",
       [&](Case& c) {
         stopped(c);
         c.config().pause = true;
         c.facts.last_task->failure = Error(errc::conflict, "it does not lead");
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a primary goes on if standby_cluster has the address of a member",
       [&](Case& c) {
         primary(c);
         standby(c, R"({"host":"10.0.0.3"})");
       },
       "demote-cluster",
       {"acquire-lock rebind term=3"}},
      {"a replica that holds the lock is promoted while no demotion to a standby cluster has begun",
       [&](Case& c) {
         standby(c);
         c.lead("n1", "s1");
         c.cluster().term.reserved = TimelineId{3};
         c.facts.outside_asked_at = t0 - 1s;
       },
       "promote",
       {"start-task promote"}},
      {"a crashed primary is started again while no demotion to a standby cluster has begun",
       [&](Case& c) {
         primary(c);
         c.crashed();
         c.facts.outside_asked_at = t0 - 1s;
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a primary that is down asks the external server before it starts again",
       [&](Case& c) {
         primary(c);
         c.crashed();
       },
       "yield-to-outside",
       {"ask-outside host='10.9.9.9' port='5432'"}},
      {"a candidate that is named during a pause asks the external server",
       [&](Case& c) {
         primary(c);
         c.node().role = NodeView::Role::replica;
         c.config().pause = true;
         c.cluster().failover.candidate = c.id.node;
       },
       "yield-to-outside",
       {"ask-outside host='10.9.9.9' port='5432'", "sync-slots 2"}},
      {"a primary that is down does not start beside an external server that leads",
       [&](Case& c) {
         primary(c);
         c.crashed();
         c.facts.outside_asked_at = t0 - 1s;
         c.facts.outside_leads = true;
       },
       "yield-to-outside",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"a primary that has gone on beside the external server starts again without asking it",
       [&](Case& c) {
         primary(c);
         c.crashed();
         c.cluster().term.beside = "10.9.9.9:5432";
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a replica with the lock is not promoted beside an external server that leads",
       [&](Case& c) {
         standby(c);
         c.lead("n1", "s1");
         c.facts.outside_asked_at = t0 - 1s;
         c.facts.outside_leads = true;
       },
       "yield-to-outside",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"a replica that accepts no connections is not promoted beside an external server that leads",
       [&](Case& c) {
         standby(c);
         c.lead("n1", "s1");
         c.node().process = NodeView::Process::starting;
         c.node().waits_for_primary = true;
         c.facts.outside_asked_at = t0 - 1s;
         c.facts.outside_leads = true;
       },
       "yield-to-outside",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"in pause a primary does not stop to follow an external server",
       [&](Case& c) {
         primary(c);
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
       },
       "keep-lock",
       {}},
      {"an agent that is told to stop after a failed demotion stops its primary in order",
       [&](Case& c) {
         primary(c);
         failed(c,
                {.kind = TaskKind::stop,
                 .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}});
         c.facts.stop_requested = true;
       },
       "stop-server",
       {"start-task stop checkpoint-first"}},
      {"a stopped primary records that its timeline no longer counts before it follows the "
       "external server",
       stopped,
       "note-following",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"a stopped primary records that its timeline no longer counts even if its promotion was "
       "never recorded",
       [&](Case& c) {
         stopped(c);
         c.cluster().term.follows_outside = true;
       },
       "note-following",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"a stopped primary does not follow the external server before the store has the record "
       "(1010981)",
       [&](Case& c) {
         stopped(c);
         c.facts.lock_in_doubt = true;
         c.facts.store_answers = false;
       },
       "note-following",
       {}},
      {"in pause a stopped primary records that its timeline no longer counts",
       [&](Case& c) {
         stopped(c);
         c.config().pause = true;
       },
       "note-following",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"a stopped primary follows the external server once the store has the record",
       [&](Case& c) {
         stopped(c);
         c.cluster().term.reserved = TimelineId{3};
         c.cluster().term.follows_outside = true;
       },
       "start-server",
       {"start-task rejoin upstream=10.9.9.9"}},
      {"a stopped primary that can't follow the external server releases the lock to another "
       "member",
       [&](Case& c) {
         stopped(c);
         c.cluster().term.reserved = TimelineId{3};
         c.cluster().term.follows_outside = true;
         failed(c,
                {.kind = TaskKind::rejoin,
                 .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}});
         c.memory.attempt_failures = 3;
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "fail-over-after-crash",
       {R"(release-lock {"optime":1000})"}},
  });
}

TEST_CASE("decide: only the leader follows an external server that may lack commits of this site") {
  auto c = healthy();
  standby(c);
  c.nobody_leads();
  c.stopped();
  c.cluster().term.follows_outside = true;
  for (const bool may_lack : {false, true}) {
    c.cluster().term.own_history = may_lack;
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* start = effect_of<ha::StartTask>(decision);
    REQUIRE(start != nullptr);
    CHECK_FALSE(start->task.follow);  // a restore of the external server is not recorded yet
  }
}

TEST_CASE(
    "decide: a member on the other site's timeline leaves the lock to those with own commits") {
  auto c = healthy();
  standby(c);
  c.nobody_leads();
  c.cluster().term.follows_outside = c.cluster().term.own_history = true;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
  c.cluster().term.timeline = c.node().timeline;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
}

TEST_CASE("decide: a demoted primary archives its last segment once the store has the record") {
  auto c = healthy();
  c.i_lead();
  standby(c, R"({"restore_command":"cp /archive/%f %p"})");
  c.stopped();
  c.cluster().term.follows_outside = true;
  c.cluster().term.reserved = TimelineId{3};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE(start != nullptr);
  CHECK(start->task.hands_over_by_archive);
}

TEST_CASE("decide: a demotion whose external server is a member is not tried again") {
  auto c = healthy();
  c.i_lead();
  standby(c, R"({"host":"10.0.0.3"})");
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "demotion-refused");
}
