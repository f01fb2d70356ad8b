// Tests how events change what a node knows (its facts) and remembers (its memory).
#include <doctest/doctest.h>

#include <algorithm>
#include <vector>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

template <class T>
bool emitted(const ha::Decision& decision) {
  return std::ranges::any_of(decision.effects,
                             [](const auto& effect) { return std::holds_alternative<T>(effect); });
}
bool reloads(const ha::Decision& decision) {
  return std::ranges::any_of(decision.effects, [](const auto& effect) {
    const auto* start = std::get_if<ha::StartTask>(&effect);
    return start != nullptr && start->task.kind == TaskKind::reload;
  });
}

}  // namespace

// Patroni's leaders do not write the key `term`. So after a promotion by Patroni, the store still
// has the `term` of an earlier leader.
TEST_CASE("machine: `term` says nothing about the log if another node was promoted since") {
  for (const std::uint32_t timeline : {2U, 3U}) {
    CAPTURE(timeline);
    auto c = healthy();
    ha::Machine machine(c.id);
    auto view = c.cluster();
    view.term = Term{.number = 3,
                     .holder = c.id.node,
                     .timeline = TimelineId{1},
                     .reserved = TimelineId{2},
                     .released = true,
                     .version = {12, 12}};
    view.history = std::vector<HistoryLine>{HistoryLine{.timeline = TimelineId{timeline - 1}}};
    view.leader.reset();
    machine.step(t0, WallTime{}, ha::ClusterRead{view});
    const auto& term = machine.facts().cluster->term;
    CHECK(term.released == (timeline == 2));
    CHECK(term.holder == (timeline == 2 ? c.id.node : NodeName()));
    CHECK(term.number == 3);
  }
}

// PostgreSQL begins a higher timeline than the reserved one if it finds the reserved number in its
// archive.
TEST_CASE("machine: a leader that this node has seen is no Patroni node, whatever its timeline") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto view = c.cluster();
  view.term.reserved = TimelineId{2};
  view.history = std::vector<HistoryLine>{HistoryLine{.timeline = TimelineId{4}}};
  for (auto& member : view.members) member.home = "its@boot";
  machine.step(t0, WallTime{}, ha::ClusterRead{view});
  view.leader.reset();
  machine.step(t0 + 1s, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.facts().cluster->term.holder == NodeName("n2"));
  view.history->push_back(HistoryLine{.timeline = TimelineId{5}});
  machine.step(t0 + 2s, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.facts().cluster->term.holder == NodeName());
}

TEST_CASE(
    "machine: a node that was frozen during a whole reign asks the latest leader, not the one "
    "before") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto view = c.cluster();
  machine.step(t0, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.memory().last_leader == NodeName("n2"));
  view.leader.reset();
  view.term =
      Term{.number = 4, .holder = NodeName("n3"), .timeline = TimelineId{2}, .version = {60, 60}};
  machine.step(t0 + 60s, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.memory().last_leader == NodeName("n3"));
}

TEST_CASE("machine: the last good configuration stays in force") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const auto read = [&](std::optional<int> loop_wait) {
    auto view = *c.facts.cluster;
    view.config.reset();
    if (loop_wait) {
      view.config = DynamicConfig{};
      view.config->timing.loop_wait = std::chrono::seconds(*loop_wait);
    }
    view.read_started = t0;
    machine.step(t0, WallTime{}, ha::ClusterRead{view});
    return ha::timing(machine.identity(), machine.facts()).loop_wait;
  };
  CHECK(read(7) == 7s);
  CHECK(read(std::nullopt) == 7s);
  CHECK(read(3) == 3s);
}

TEST_CASE("machine: a damaged configuration gives one warning") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto view = c.cluster();
  const auto warns = [&] {
    return emitted<ha::Warn>(machine.step(t0, WallTime{}, ha::ClusterRead{view}));
  };
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
  CHECK_FALSE(warns());
  view.config.reset();
  view.config_version = {70, 70};
  CHECK(warns());
  CHECK_FALSE(warns());
}

TEST_CASE("machine: without a usable `config`, the key `sync` overrides a saved configuration") {
  for (const auto version : {dcs::Version{}, dcs::Version{70, 70}}) {
    auto c = healthy();
    c.id.last_config = json::Value::object().set("ttl", 10);
    c.cluster().config.reset();
    c.cluster().config_version = version;
    c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {9, 9}};
    ha::Machine machine(c.id);
    machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
    REQUIRE(machine.facts().cluster->config);
    CHECK(machine.facts().cluster->config->synchronous_mode);
  }
}

TEST_CASE("machine: a configuration that arrives while PostgreSQL cannot reload is applied later") {
  for (const auto busy : {NodeView::Process::hung, NodeView::Process::starting}) {
    auto c = healthy();
    ha::Machine machine(c.id);
    auto at = t0;
    const auto look = [&](NodeView::Process process) {
      auto view = *c.facts.node;
      view.process = process;
      view.observed_at = at;
      at += 10ms;
      return machine.step(at, WallTime{}, ha::PostgresObserved{view});
    };
    look(busy);
    const auto told = machine.step(at, WallTime{}, ha::ClusterRead{*c.facts.cluster});
    CHECK(emitted<ha::Configure>(told));
    CHECK_FALSE(reloads(told));
    CHECK_FALSE(reloads(look(busy)));
    CHECK(reloads(look(NodeView::Process::running)));
  }
}

TEST_CASE("machine: a late but orderly stop is no crash") {
  for (const bool orderly : {true, false}) {
    CAPTURE(orderly);
    auto c = healthy();
    ha::Machine machine(c.id);
    auto at = t0;
    const auto look = [&](NodeView::Process process) {
      auto view = *c.facts.node;
      view.process = process;
      view.observed_at = at;
      at += 10ms;
      return machine.step(at, WallTime{}, ha::PostgresObserved{view});
    };
    look(NodeView::Process::running);
    if (orderly) {
      const auto stop = machine.step(at, WallTime{}, ha::StopAsked{});
      REQUIRE(emitted<ha::StartTask>(stop));
      machine.step(
          at, WallTime{}, ha::TaskDone{machine.facts().task->id, Error(errc::timed_out, "stop")});
      at += 10ms;
    }
    look(NodeView::Process::stopping);
    look(orderly ? NodeView::Process::stopped : NodeView::Process::crashed);
    CHECK(machine.memory().crash_count == (orderly ? 0 : 1));
  }
}

TEST_CASE(
    "machine: a write that fails again and again is repeated at longer and longer intervals") {
  ha::Machine machine(healthy().id);
  auto c = healthy();
  c.i_lead();
  c.cluster().failsafe->erase(NodeName("n3"));
  auto& failed = c.facts.failed_writes[ha::InFlight::failsafe_key];
  failed.not_before = t0 + 100ms;
  const auto waits = ha::decide(c.id, c.facts, c.memory);
  CHECK(effect_of<ha::WriteKey>(waits) == nullptr);
  CHECK(waits.wake_at <= t0 + 100ms);
  failed.not_before = t0;
  CHECK(effect_of<ha::WriteKey>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  const auto pause_after = [&](const Error& error) {
    machine.step(t0, {}, ha::WriteFailed{ha::InFlight::failsafe_key, error});
    return machine.facts().failed_writes.at(ha::InFlight::failsafe_key).not_before - t0;
  };
  const Error full(errc::ambiguous, "database space exceeded");
  CHECK(pause_after(full) == 50ms);
  CHECK(pause_after(full) == 100ms);
  CHECK(pause_after(Error(errc::conflict, "another version")) == 100ms);
  for (int i = 0; i < 100; ++i) pause_after(full);
  CHECK(pause_after(full) == ha::timing(c.id, c.facts).loop_wait);
  machine.step(t0, {}, ha::Written{ha::InFlight::status, "{}", {}, {}});
  CHECK(pause_after(full) == ha::timing(c.id, c.facts).loop_wait);  // only the other key fails
  machine.step(t0, {}, ha::Written{ha::InFlight::failsafe_key, "{}", {}, {}});
  CHECK(machine.facts().failed_writes.empty());
}

TEST_CASE("machine: a failed read is repeated, even if no change is reported (7398)") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const auto reads = [&](TimePoint at, ha::Event event) {
    return effect_of<ha::ReadCluster>(machine.step(at, {}, std::move(event))) != nullptr;
  };
  CHECK(reads(t0, ha::Woke{}));
  CHECK_FALSE(reads(t0 + 10ms, ha::ClusterRead{c.cluster()}));
  CHECK(reads(t0 + 1s, ha::StoreChanged{}));
  CHECK_FALSE(reads(t0 + 5s, ha::ReadFailed{Error(errc::timed_out, "no answer")}));
  CHECK(reads(t0 + 6s, ha::Woke{}));
}

TEST_CASE("machine: a person promotes the server of a replica") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const auto observe = [&](TimePoint at) {
    c.node().observed_at = at;
    machine.step(at, WallTime{}, ha::PostgresObserved{c.node()});
    return machine.memory().own_history && machine.memory().own_history->promoted_by_hand();
  };
  machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  CHECK_FALSE(observe(t0));
  REQUIRE(machine.facts().task);  // the first reload
  machine.step(t0, WallTime{}, ha::TaskDone{machine.facts().task->id, {}});
  c.node().role = NodeView::Role::primary;
  c.node().timeline = TimelineId{3};
  CHECK(observe(t0 + 1s));
  // The server was ended, and now gets the leader's history again.
  c.crashed();
  CHECK(observe(t0 + 2s));
  REQUIRE(machine.facts().task);
  CHECK(machine.facts().task->task.kind == ha::TaskKind::rejoin);
  machine.step(t0 + 3s, WallTime{}, ha::TaskDone{machine.facts().task->id, {}});
  CHECK_FALSE(machine.memory().own_history);
}

TEST_CASE(
    "machine: a requested copy that is cancelled has failed, unless another one replaces it") {
  for (const bool replaced : {false, true}) {
    auto c = healthy();
    ha::Machine machine(c.id);
    const auto step = [&](ha::Event event) { machine.step(t0, WallTime{}, std::move(event)); };
    c.node().observed_at = t0;
    step(ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
    step(ha::ClusterRead{c.cluster()});
    ha::OperatorRequest request;
    request.id = 1;
    request.kind = ha::OperatorRequest::Kind::reinitialize;
    request.force = true;
    step(ha::OperatorAsked{request});
    step(ha::PostgresObserved{c.node()});
    REQUIRE((machine.facts().task && machine.facts().task->task.force));
    ++request.id;
    if (replaced) step(ha::OperatorAsked{request});
    step(ha::TaskDone{machine.facts().task->id, Error(errc::cancelled, "copy")});
    CHECK(machine.memory().last_copy_problem.empty() == replaced);
  }
}

TEST_CASE("machine: after a failed write of `status` the next one waits for a read") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;  // its begin is written immediately
  c.cluster().status_version = {13, 70};
  ha::Machine machine(c.id);
  const auto written = [](const ha::Decision& decision) -> std::optional<dcs::Version> {
    for (const auto& effect : decision.effects)
      if (const auto* write = std::get_if<ha::WriteKey>(&effect))
        if (write->kind == ha::InFlight::status) return write->at;
    return {};
  };
  const auto read = [&](TimePoint at) {
    c.cluster().read_started = at;
    return machine.step(at, WallTime{}, ha::ClusterRead{c.cluster()});
  };
  machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
  machine.step(t0, WallTime{}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
  CHECK(written(read(t0 + 1ms)) == dcs::Version{13, 70});
  REQUIRE(machine.facts().task);  // the first reload
  machine.step(t0 + 1ms, WallTime{}, ha::TaskDone{machine.facts().task->id, {}});
  c.node().observed_at = t0 + 1ms;
  machine.step(t0 + 1ms, WallTime{}, ha::PostgresObserved{c.node()});
  // An earlier write, whose answer was lost, has changed the key.
  const ha::WriteFailed conflict{ha::InFlight::status, Error(errc::conflict, "changed")};
  CHECK_FALSE(written(machine.step(t0 + 2ms, WallTime{}, conflict)));
  c.cluster().status_version = {13, 71};
  CHECK(written(read(t0 + 2ms)) == dcs::Version{13, 71});
}

TEST_CASE("machine: an agent that is told to stop forgets that an earlier stop has failed") {
  auto c = healthy();
  c.i_lead();
  c.config().failsafe_mode = false;
  ha::Machine machine(c.id);
  const auto step = [&](TimePoint at, ha::Event event) {
    return machine.step(at, WallTime{}, std::move(event));
  };
  const auto stops = [](const ha::Decision& decision) {
    const auto* start = effect_of<ha::StartTask>(decision);
    return start != nullptr && start->task.kind == TaskKind::stop;
  };
  look(machine, c, t0);
  step(t0, ha::LockAcquired{.leader = *c.cluster().leader, .term = c.cluster().term});
  look(machine, c, t0);
  // The lease is running out, and the disk hangs.
  step(t0 + 8s, ha::RenewalFailed{Error(errc::timed_out, "no answer")});
  REQUIRE(stops(step(t0 + 9s, ha::Woke{})));
  step(t0 + 9100ms, ha::LeaseRenewed{SessionId("s1"), t0 + 19s});
  step(t0 + 9100ms, ha::TaskDone{machine.facts().task->id, Error(errc::timed_out, "no answer")});
  look(machine, c, t0 + 10s);
  const auto first = step(t0 + 10s, ha::StopAsked{});
  CHECK(effect_of<ha::KillServer>(first) == nullptr);
  REQUIRE(stops(first));
  step(t0 + 11s, ha::TaskDone{machine.facts().task->id, Error(errc::timed_out, "no answer")});
  c.node().observed_at = t0 + 11s;
  CHECK(effect_of<ha::KillServer>(step(t0 + 11s, ha::PostgresObserved{c.node()})) != nullptr);
}

TEST_CASE("machine: a primary takes its vanished leader key again, however long its lease is") {
  struct {
    Duration ttl, device;
  } const rows[] = {{10s, 0s}, {10s, 5s}, {300s, 0s}};
  for (const auto& row : rows) {
    CAPTURE(in_seconds(row.ttl));
    CAPTURE(in_seconds(row.device));
    for (const Duration left : {2000ms, 500ms}) {
      auto c = healthy();
      c.i_lead();
      c.config().timing.ttl = row.ttl;
      ha::Machine machine(c.id);
      const auto deadline = [&] {
        const auto known =
            ha::guard_deadline(machine.identity(), machine.facts(), machine.memory());
        return known.value_or(TimePoint{});
      };
      machine.step(t0, {}, ha::WatchdogSet{row.device});
      look(machine, c, t0);
      machine.step(t0, {}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
      look(machine, c, t0);
      const auto before = deadline();
      const auto vanished = before - left;
      c.cluster().leader.reset();
      c.cluster().read_started = vanished;
      const auto decision = machine.step(vanished, {}, ha::ClusterRead{c.cluster()});
      CHECK(decision.rule == "reclaim-lock");
      CHECK(effect_of<ha::AcquireLock>(decision) != nullptr);
      // The server has ended 1 s after the loss, and never later than before the loss.
      CHECK(deadline() == std::min(before, vanished + 1s - c.id.hard_stop));
    }
  }
}

TEST_CASE("machine: a primary whose lease runs out when a pause ends can still renew it") {
  for (const Duration device : {0s, 5s}) {
    for (const auto left : {700ms, 100ms}) {
      CAPTURE(in_seconds(device));
      CAPTURE(in_seconds(left));
      auto c = healthy();
      c.i_lead();
      c.config().pause = true;
      ha::Machine machine(c.id);
      machine.step(t0, {}, ha::WatchdogSet{device});
      look(machine, c, t0);
      machine.step(t0, {}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
      look(machine, c, t0);
      const auto resumed = t0 + 10s - device - left;
      c.config().pause = false;
      c.cluster().read_started = resumed;
      CHECK(machine.step(resumed, {}, ha::ClusterRead{c.cluster()}).rule == "rebind-lock");
      CHECK_FALSE(machine.facts().task);
      const ha::LeaseRenewed renewed{SessionId("s1"), resumed + 10s};
      CHECK(machine.step(resumed + 10ms, {}, renewed).rule == "keep-lock");
    }
  }
}

TEST_CASE("machine: a leader needs no lease once it has written the pause into `status`") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.cluster().term.holder = c.id.node;
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  machine.step(t0, {}, ha::ClusterRead{c.cluster()});
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  const auto fenced_after = [&](const char* status) {
    machine.step(t0, {}, ha::Written{ha::InFlight::status, status, {}, {}});
    return ha::guard_deadline(c.id, machine.facts(), machine.memory()) != TimePoint{};
  };
  CHECK(fenced_after("{}"));
  CHECK_FALSE(fenced_after(R"({"paused":"n1"})"));
}

TEST_CASE("machine: a leader removes a pause from `status` only if `config` is unchanged") {
  auto c = healthy();
  c.i_lead();
  c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
  REQUIRE(c.cluster().config_version != dcs::Version{});
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(std::ranges::any_of(decision.effects, [&](const ha::Effect& effect) {
    const auto* write = std::get_if<ha::WriteKey>(&effect);
    return write != nullptr && write->kind == ha::InFlight::status &&
           write->config_version == c.cluster().config_version;
  }));
}

TEST_CASE("machine: a leader does not rely on a pause that it is removing from `status`") {
  auto c = healthy();
  c.i_lead();
  c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  // The next pause begins before the removal has reached the store.
  c.config().pause = true;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(ha::guard_deadline(c.id, c.facts, decision.memory).value_or(TimePoint{}) > t0);
  CHECK(std::ranges::any_of(decision.effects, [](const ha::Effect& effect) {
    const auto* write = std::get_if<ha::WriteKey>(&effect);
    return write != nullptr && write->value.find(R"("paused":"n1")") != std::string::npos;
  }));
}

TEST_CASE("machine: a primary without a known lease continues only in a recorded pause") {
  for (const bool recorded : {false, true}) {
    auto c = healthy();
    c.i_lead();
    c.config().pause = true;
    c.memory = ha::Memory{};
    c.memory.started_at = t0 - 20s;
    c.cluster().term.holder = c.id.node;
    c.cluster().leader->session = SessionId("of the previous run");
    if (recorded) c.cluster().status.paused = c.id.node;
    c.facts.store_answers = false;
    c.facts.store_answered_at = t0 - 10s;
    const bool killed = ha::decide(c.id, c.facts, c.memory).memory.killed_at == t0;
    CHECK(killed != recorded);
  }
}

TEST_CASE("machine: a restarted leader keeps its guard's deadline until it has written the pause") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.cluster().status.paused = c.cluster().term.holder = c.id.node;
  SUBCASE("under its old name") {}
  SUBCASE("under a new name") {
    c.cluster().status.paused = NodeName();
    c.id.node = NodeName("renamed");
  }
  const auto recorded = R"({"paused":")" + c.id.node.str() + R"("})";
  for (const bool armed : {false, true}) {
    ha::Machine machine(c.id);
    const auto fenced_after = [&](ha::Event event) {
      machine.step(t0, {}, std::move(event));
      return ha::guard_deadline(c.id, machine.facts(), machine.memory()) != TimePoint{};
    };
    // The events have the same order as at the start of spilod.
    CHECK(fenced_after(ha::ClusterRead{c.cluster()}));
    CHECK(fenced_after(ha::Woke{}));
    const ha::GuardReady adopted{.ready = true, .deadline = armed ? t0 + 5s : TimePoint{}};
    CHECK(fenced_after(adopted) == armed);
    CHECK(fenced_after(ha::PostgresObserved{c.node()}) == armed);
    CHECK_FALSE(fenced_after(ha::Written{ha::InFlight::status, recorded, {}, {}}));
  }
}

TEST_CASE("decide: two reasons to observe PostgreSQL start only one observation") {
  auto c = healthy();
  c.nobody_leads();
  c.node().observed_at = t0 - 10ms;
  c.memory.unlocked_since = c.facts.observation_asked_at = t0;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "race-evidence");
  CHECK(std::ranges::count(decision.effects, ha::Effect(ha::ObservePostgres{})) == 1);
}

TEST_CASE("machine: a primary needs no lease if its grant has recorded the pause") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.cluster().term.holder = c.id.node;
  ha::LockAcquired grant{.leader = *c.cluster().leader, .term = c.cluster().term};
  c.cluster().leader.reset();
  for (const bool recorded : {false, true}) {
    ha::Machine machine(c.id);
    machine.step(t0, {}, ha::ClusterRead{c.cluster()});
    machine.step(t0, {}, ha::PostgresObserved{c.node()});
    if (recorded) grant.paused = c.id.node;
    machine.step(t0, {}, grant);
    const auto deadline = ha::guard_deadline(c.id, machine.facts(), machine.memory());
    CHECK((deadline == TimePoint{}) == recorded);
  }
}
