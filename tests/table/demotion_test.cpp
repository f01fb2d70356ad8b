// Table tests of a primary whose cluster is told to follow an external server, but can't do so yet.
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

constexpr const char* outside = "10.9.9.9:5432";

// n1 leads, and `standby_cluster` names an external server.
void ordered(Case& c) {
  c.i_lead();
  auto document = json::Value::object();
  document.set("standby_cluster", json::Value::object().set("host", "10.9.9.9"));
  c.config() = *parse_dynamic_config(document);
  c.cluster().term.reserved = TimelineId{2};
}

ha::FinishedTask failed_demotion(const Error& error) {
  return {.id = ha::TaskId{3},
          .task = {.kind = TaskKind::stop,
                   .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}},
          .finished = t0 - 50ms,
          .failure = error};
}

// The disk is full, and n2 could lead.
void disk_full(Case& c) {
  c.memory.disk_full_since = t0 - 11s;
  c.cluster().members[1].home = "its@boot";
  c.answered("n2", 1000);
}

// An agent whose node n1 leads, and an external server that always gives the same answer.
struct Site {
  Case c = healthy();
  ha::LastPrimaryAnswered answer{.outside = true};
  ha::Machine machine{c.id};
  std::optional<Term> recorded;  // by the last grant of the lock that the agent asked for
  std::optional<ha::Task> started;

  explicit Site(std::string beside) {
    ordered(c);
    c.cluster().term.beside = std::move(beside);
    machine.step(t0, {}, ha::GuardReady{.ready = true});
    machine.step(t0, {}, ha::LeaseRenewed{SessionId("s1"), t0 + 1h});
    machine.step(t0, {}, ha::PostgresObserved{c.node()});
    machine.step(t0, {}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
  }
  void take(TimePoint at, ha::Event event) {
    const auto decision = machine.step(at, {}, std::move(event));
    if (const auto* lock = effect_of<ha::AcquireLock>(decision)) recorded = lock->next;
    if (const auto* task = effect_of<ha::StartTask>(decision)) started = task->task;
  }
  // The agent reads the store and observes its server. Then its tasks and questions end.
  void look(TimePoint at) {
    c.cluster().read_started = c.node().observed_at = at;
    take(at, ha::ClusterRead{c.cluster()});
    take(at, ha::PostgresObserved{c.node()});
    if (machine.facts().in_flight.contains(ha::InFlight::ask_outside)) take(at, answer);
    if (const auto task = machine.facts().task) {
      std::optional<Error> failure;
      if (task->task.kind == TaskKind::stop) failure = Error(errc::conflict, "it lacks commits");
      take(at, ha::TaskDone{task->id, failure});
    }
  }
};

}  // namespace

TEST_CASE("decide: a primary that can't be demoted yet") {
  check({
      {"a primary does not go on beside an external server for good if that server lags",
       [](Case& c) {
         ordered(c);
         c.facts.last_task = failed_demotion(Error(errc::unavailable, "it lacks WAL"));
         c.memory.last_callback_task = ha::TaskId{3};
       },
       "demote-cluster",
       {"ask-outside host='10.9.9.9' port='5432'"}},
      {"a missing guard does not keep a primary from following the external server",
       [](Case& c) {
         ordered(c);
         c.facts.guard_ready = false;
         c.facts.guard_lost_at = t0 - 10s;
         c.facts.guard_tried_at = t0 - 100ms;
       },
       "demote-cluster",
       {"start-task stop upstream=10.9.9.9 checkpoint-first"}},
      {"a refused demotion does not keep a primary with a full disk from handing over",
       [](Case& c) {
         ordered(c);
         disk_full(c);
         c.memory.demotion_refused = "it lacks 7 transactions";
         c.facts.outside_asked_at = t0 - 1min;
       },
       "disk-full",
       {"start-task stop checkpoint-first"}},
      {"a primary whose disk is full first records that it goes on beside an external server",
       [](Case& c) {
         ordered(c);
         disk_full(c);
         c.memory.demotion_refused = "it lacks 7 transactions";
         c.facts.outside_asked_at = t0 - 1min;
         c.facts.outside_leads = true;
       },
       "demotion-refused",
       {"acquire-lock rebind term=3"}},
      {"a primary whose disk is full does not wait for an external server that does not answer",
       [](Case& c) {
         ordered(c);
         disk_full(c);
         c.facts.last_task = failed_demotion(Error(errc::unavailable, "no answer"));
         c.memory.last_callback_task = ha::TaskId{3};
         c.facts.outside_asked_at = t0 - 1min;
       },
       "disk-full",
       {"start-task stop checkpoint-first"}},
  });
}

TEST_CASE("decide: a primary that was not demoted goes on beside an external server that leads") {
  auto c = healthy();
  ordered(c);
  c.memory.demotion_refused = "it lacks 7 transactions";
  c.facts.outside_asked_at = t0 - 1min;  // once, after the refusal
  // While that server is a standby, the other site can be promoted after a failure of this one.
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.node().timeline = TimelineId{3};
  auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(decision)->next.beside.empty());
  c.facts.outside_leads = true;
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(decision)->next.beside == outside);
}

TEST_CASE("machine: an order to hand over to a standby at another site expires") {
  auto c = healthy();
  c.i_lead();
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  machine.step(t0, {}, ha::LeaseRenewed{SessionId("s1"), t0 + 1h});
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  machine.step(t0, {}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
  // Returns whether the demotion that begins at this time may hand over to a standby.
  const auto may_hand_over = [&](TimePoint at) {
    c.cluster().read_started = c.node().observed_at = at;
    machine.step(at, {}, ha::ClusterRead{c.cluster()});
    machine.step(at, {}, ha::PostgresObserved{c.node()});
    while (machine.facts().task && machine.facts().task->task.kind != TaskKind::stop)
      machine.step(at, {}, ha::TaskDone{machine.facts().task->id, {}});
    machine.step(at, {}, ha::PostgresObserved{c.node()});
    REQUIRE(machine.facts().task);
    const auto task = *machine.facts().task;
    REQUIRE(task.task.upstream.remote);
    machine.step(at, {}, ha::TaskDone{task.id, Error(errc::unavailable, "it lacks WAL")});
    return task.task.upstream.may_take_over;
  };
  c.cluster().read_started = t0;
  machine.step(t0, {}, ha::ClusterRead{c.cluster()});
  const auto leader = c.cluster().leader;
  ordered(c);
  c.cluster().leader = leader;
  CHECK(may_hand_over(t0 + 1s));
  CHECK(may_hand_over(t0 + 30s));
  CHECK_FALSE(may_hand_over(t0 + 3min));
}

TEST_CASE("machine: a primary notices that the external server beside it has become a standby") {
  Site site(outside);
  const auto wait = [&](TimePoint from) {
    for (auto at = from; at < from + 5min; at += 10s) site.look(at);
  };
  wait(t0 + 1s);
  CHECK_FALSE(site.recorded);  // silence proves nothing
  site.answer.leads = true;
  wait(t0 + 10min);
  CHECK_FALSE(site.recorded);
  site.answer.leads = false;
  site.answer.instead = "its address refuses the connection";
  wait(t0 + 20min);
  CHECK_FALSE(site.recorded);
  site.answer.instead.clear();
  wait(t0 + 30min);
  REQUIRE(site.recorded);
  CHECK(site.recorded->beside.empty());
}

TEST_CASE("machine: an external server that is starting does not count as a primary") {
  Site site("");
  site.answer.refusal = "connect to PostgreSQL: FATAL:  57P03: the database system is starting up";
  site.look(t0 + 1s);
  site.c.crashed();
  site.started.reset();
  site.look(t0 + 2s);
  site.look(t0 + 5s);
  CHECK_FALSE(site.started);  // it may soon tell that it leads
  for (auto at = t0 + 6s; at < t0 + 20s; at += 1s) site.look(at);
  CHECK_FALSE(site.recorded);
  REQUIRE(site.started);
  CHECK(site.started->as_primary);
}
