// Tests how an agent recognises a restored store, and what it keeps from before the restore.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// Lets the agent read the store of `c`. Returns true if the agent then takes the store for a restored one.
bool doubts_after_read(ha::Machine& machine, Case& c, TimePoint at) {
  auto view = c.cluster();
  view.read_started = at;
  machine.step(at, WallTime{}, ha::ClusterRead{std::move(view)});
  return machine.memory().restored_at != TimePoint{};
}

}  // namespace

TEST_CASE("machine: reads that show less than before come from a restored store") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const auto read = [&](TimePoint at, ClusterView view) {
    view.read_started = at;
    return machine.step(at + 1ms, WallTime{}, ha::ClusterRead{std::move(view)});
  };
  machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});

  // The restored store shows an old grant of n1, whose session still exists. In fact n2 has led
  // after that grant.
  auto old = c.cluster();
  old.leader = LeaderKey{NodeName("n1"), {30, 30}, SessionId("s1")};
  old.term.holder = c.id.node;
  old.term.number = 2;
  old.term.version = {12, 11};
  read(t0 + 10ms, c.cluster());
  CHECK(machine.memory().restored_at == TimePoint{});
  const auto decision = read(t0 + 20ms, old);
  CHECK(machine.memory().restored_at != TimePoint{});
  CHECK(decision.rule == "lock-of-before");
  CHECK(effect_of<ha::StartTask>(decision) == nullptr);
  CHECK(machine.memory().last_leader == NodeName("n2"));
  // The session of n2 ends. Its server may still accept writes, so n2 must still be asked.
  std::erase_if(old.members, [](const Member& one) { return one.name == NodeName("n2"); });
  read(t0 + 22ms, old);
  CHECK(machine.facts().known_members.contains(NodeName("n2")));

  machine.step(t0 + 25ms, WallTime{}, ha::LockReleased{});
  // The next grant gets a higher number than all grants before, even those that the restored store
  // has lost. From then on, the store counts as up to date.
  auto next = old;
  next.leader = LeaderKey{NodeName("n3"), {50, 50}, SessionId("s3")};
  next.term.holder = NodeName("n3");
  next.term.number = 4;
  next.term.version = {12, 50};
  read(t0 + 30ms, next);
  CHECK(machine.memory().restored_at == TimePoint{});
}

TEST_CASE("machine: a grant that is not new comes from a backup, also in an emptied store") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const auto restored = [&](TimePoint at, std::uint64_t grant) {
    auto view = c.cluster();
    view.read_started = at;
    view.term = Term{};
    view.leader.reset();
    if (grant != 0) {
      view.leader = LeaderKey{NodeName("n2"), {30, 30 + grant}, SessionId("s2")};
      view.term.holder = NodeName("n2");
      view.term.number = grant;
      view.term.version = {12, 30 + grant};
    }
    machine.step(at, WallTime{}, ha::ClusterRead{std::move(view)});
    return machine.memory().restored_at == at;
  };
  CHECK_FALSE(restored(t0, 5));
  CHECK_FALSE(restored(t0 + 1s, 0));
  SUBCASE("a node leads after the loss") {
    CHECK_FALSE(restored(t0 + 2s, 6));
  }
  SUBCASE("a backup is restored after the loss") {
    CHECK(restored(t0 + 2s, 4));
    CHECK_FALSE(restored(t0 + 3s, 4));
    CHECK(restored(t0 + 4s, 5));  // a newer backup
    CHECK_FALSE(restored(t0 + 5s, 6));
    CHECK(machine.memory().restored_at == TimePoint{});
  }
}

TEST_CASE("machine: the ttl from before a restore counts although the store shows a shorter one") {
  auto c = healthy();
  const auto ttl = c.config().timing.ttl;
  c.config().timing.ttl = ttl * 4;
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  auto old = c.cluster();
  old.config->timing.ttl = ttl;
  old.config_version = {11, 9};
  const auto read = [&](TimePoint at) {
    old.read_started = at;
    machine.step(at, WallTime{}, ha::ClusterRead{old});
    return machine.memory().ttl_before_restore;
  };
  CHECK(read(t0 + 1s) == ttl * 4);
  old.config_version = {11, 12};
  CHECK(read(t0 + 2s) == ttl * 4);
  CHECK(machine.facts().cluster->config->timing.ttl == ttl);
}

TEST_CASE("machine: the next leader retains the slot of a member that joined after the backup") {
  auto c = healthy();
  ha::Machine machine(c.id);
  c.cluster().status.retain_slots = {"gone"};
  REQUIRE_FALSE(doubts_after_read(machine, c, t0));
  c.cluster().status.retain_slots.clear();
  c.cluster().config_version = {11, 9};
  REQUIRE(doubts_after_read(machine, c, t0 + 1s));
  c.i_lead();
  machine.step(t0 + 2s, {}, ha::LockAcquired{*c.cluster().leader, c.cluster().term, {}});
  CHECK(machine.memory().slots_seen.contains("gone"));
}

TEST_CASE("machine: a standby that has seen nothing newer learns from `sync` of a restored store") {
  auto c = healthy();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  const auto doubts = [&] {
    ha::Machine machine(c.id);
    machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
    machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
    return machine.memory().restored_at != TimePoint{};
  };
  CHECK_FALSE(doubts());
  c.cluster().sync = {.leader = NodeName("n2"), .version = {9, 20}, .restored = true};
  CHECK_FALSE(doubts());  // the leader will write `sync` again
  c.cluster().leader.reset();
  CHECK(doubts());
}

TEST_CASE(
    "machine: an agent that starts on a restored store knows a later grant from its last run") {
  auto c = healthy();
  const auto restored = [&c](bool store_first) {
    ha::Machine machine(c.id);
    if (store_first) machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
    machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
    if (!store_first) machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
    return machine.memory().restored_at != TimePoint{};
  };
  for (const bool store_first : {true, false}) {
    CAPTURE(store_first);
    auto& last_run = c.node().remembered;
    last_run = {.newest_grant = c.cluster().term.number, .sync = {8, 9}};
    c.cluster().sync.version = {8, 9};
    c.cluster().losses.clear();
    CHECK_FALSE(restored(store_first));
    c.cluster().sync.version = {8, 8};
    CHECK(restored(store_first));
    c.cluster().sync.version = {8, 9};
    last_run.status = {7, 50};
    c.cluster().status_version = {7, 49};
    CHECK(restored(store_first));
    c.cluster().status_version = {7, 51};
    CHECK_FALSE(restored(store_first));
    c.cluster().sync.version = {8, 8};
    // The leader has survived the restore and was granted the lock again, so the store now knows a
    // newer grant than this agent.
    last_run.newest_grant = c.cluster().term.number - 1;
    CHECK_FALSE(restored(store_first));
    last_run.newest_grant = c.cluster().term.number + 1;
    CHECK(restored(store_first));
    // After a loss of all keys, grants can be counted from the beginning again. So a lower number
    // does not prove a restore.
    c.cluster().losses = {{TimelineId{1}, Lsn{500}}};
    CHECK_FALSE(restored(store_first));
  }
}

TEST_CASE(
    "machine: a leader that keeps its lock leads, whatever an earlier run of the agent knew") {
  auto c = healthy();
  // The cluster was removed from the store and created again, so its grants are counted from the
  // beginning.
  c.node().remembered.newest_grant = c.cluster().term.number + 40;
  for (auto& member : c.cluster().members) member.home = member.name.str();  // none runs Patroni
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
  const auto in_doubt = [&](TimePoint at) { return doubts_after_read(machine, c, at); };
  const auto ttl = c.config().timing.ttl;
  CHECK(in_doubt(t0));
  CHECK(in_doubt(t0 + 2 * ttl));
  CHECK(in_doubt(t0 + 3 * ttl));  // the leader has given no sign of life yet
  c.cluster().members[1].xlog_location = Lsn{2000};
  c.cluster().members[1].read_failed = true;
  CHECK(in_doubt(t0 + 4 * ttl));  // the leader lives, but may have missed the restore
  c.cluster().members[1].read_failed = false;
  CHECK_FALSE(in_doubt(t0 + 5 * ttl));
  CHECK(machine.memory().remembered.newest_grant == c.cluster().term.number);
}

TEST_CASE("machine: a standby leader that keeps its lock ends the doubt about a restored store") {
  for (const bool follows : {true, false}) {
    CAPTURE(follows);
    auto c = healthy();
    for (auto& member : c.cluster().members) member.home = member.name.str();  // none runs Patroni
    c.cluster().members[1].role = "standby_leader";
    c.cluster().term.follows_outside = follows;
    ++c.cluster().term.number;
    ha::Machine machine(c.id);
    machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
    const auto in_doubt = [&](TimePoint at) { return doubts_after_read(machine, c, at); };
    CHECK_FALSE(in_doubt(t0));
    --c.cluster().term.number;
    c.cluster().term.follows_outside = true;
    CHECK(in_doubt(t0 + 1s));
    c.cluster().members[1].xlog_location = Lsn{2000};
    CHECK(in_doubt(t0 + 4 * c.config().timing.ttl) != follows);
  }
}

TEST_CASE("machine: a restored store does not weaken the synchronous mode") {
  const auto strict = *json::parse(
      R"({"synchronous_mode": true, "synchronous_mode_strict": true, "synchronous_node_count": 2})");
  for (const char* key : {"synchronous_mode", "synchronous_mode_strict", "synchronous_node_count"})
    for (const bool agent_runs : {true, false}) {
      CAPTURE(key);
      CAPTURE(agent_runs);
      auto c = healthy();
      c.nobody_leads();
      c.cluster().status_version = {7, 50};
      c.node().remembered.newest_grant = c.cluster().term.number;
      c.id.last_config = strict;
      c.config() = *parse_dynamic_config(strict);
      ha::Machine machine(c.id);
      if (agent_runs) look(machine, c, t0 - 1s);
      const auto store = [&](const json::Value& document, TimePoint at) {
        c.config() = *parse_dynamic_config(document);
        ++c.cluster().config_version.count;
        return look(machine, c, at);
      };
      auto backup = strict;
      backup.erase(key);
      --c.cluster().term.number;
      const auto waits = store(backup, t0);
      CHECK(waits.rule == "race-unconfigured");
      CHECK(waits.summary.find("--replace DATA_DIR/patroni.dynamic.json") != std::string::npos);
      CHECK_FALSE(machine.facts().in_flight.contains(ha::InFlight::config));
      // Another change is merged into the backup's configuration, and confirms nothing.
      CHECK(store(backup.set("loop_wait", 1), t0 + 1s).rule == "race-unconfigured");
      CHECK(machine.facts().cluster->config->document == strict);
      CHECK(store(strict, t0 + 2s).rule != "race-unconfigured");
      CHECK(store(backup, t0 + 3s).rule != "race-unconfigured");
      CHECK(machine.facts().cluster->config->document == backup);
    }
}

TEST_CASE("machine: other settings of a restored store apply, and so does a stricter mode") {
  auto c = healthy();
  c.node().remembered.newest_grant = c.cluster().term.number + 1;
  c.id.last_config = json::Value::object().set("ttl", 60);
  c.config() = *parse_dynamic_config(json::Value::object().set("synchronous_mode", "quorum"));
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.memory().restored_at != TimePoint{});
  CHECK(machine.facts().cluster->config->document == c.config().document);
}

TEST_CASE("machine: an order to follow a site counts if it was given before the agents started") {
  auto c = healthy();
  c.node().remembered.newest_grant = c.cluster().term.number + 1;
  c.node().remembered.led_itself = true;
  c.id.last_config = json::Value::object().set("synchronous_mode", true);
  c.config() = *parse_dynamic_config(*json::parse(R"({"standby_cluster": {"host": "b"}})"));
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.facts().cluster->config->standby_cluster);
  CHECK(machine.facts().cluster->config->synchronous_mode);
}

TEST_CASE("machine: a primary keeps its mode after a new grant in a restored store") {
  auto c = healthy();
  c.i_lead();
  c.node().remembered.newest_grant = c.cluster().term.number;
  c.node().remembered.config = {11, 12};
  c.id.last_config = json::Value::object().set("synchronous_mode", true);
  ++c.cluster().term.number;
  c.cluster().config_version = {11, 11};
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.facts().cluster->config->synchronous_mode);
  CHECK(machine.memory().remembered.config == c.node().remembered.config);
  CHECK(machine.memory().published.configuration_problem.find("--replace") != std::string::npos);
}

// Its grants of the lock begin again with 1.
TEST_CASE("machine: a cluster that was created again from a backup is no restored store") {
  auto c = healthy();
  c.id.last_config = json::Value::object().set("pause", true);
  ha::Machine machine(c.id);
  SUBCASE("this agent was down meanwhile") {
    c.node().remembered.newest_grant = 50;
  }
  SUBCASE("this agent was cut off from the store meanwhile") {
    auto before = c;
    before.config().pause = true;
    before.cluster().term.number = 50;
    look(machine, before, t0 - 1s);
  }
  c.cluster().losses = {{TimelineId{1}, Lsn{800}}};
  for (const int grant : {1, 2}) {
    CAPTURE(grant);
    c.cluster().term.number = static_cast<std::uint64_t>(grant);
    c.lead("n2", "s2");
    c.cluster().leader->version.count += static_cast<std::uint64_t>(grant);
    look(machine, c, t0 + grant * 1s);
    CHECK(machine.memory().restored_at == TimePoint{});
    CHECK_FALSE(machine.facts().in_flight.contains(ha::InFlight::config));
    CHECK_FALSE(machine.facts().cluster->config->pause);
  }
}

TEST_CASE("machine: a restored store does not change which site has the primary") {
  auto c = healthy();
  c.cluster().status_version = {7, 50};
  const auto current = [&c] {
    auto view = c.cluster();
    auto document = json::Value::object();
    document.set("standby_cluster", json::Value::object().set("host", "10.9.9.9"));
    view.config = parse_dynamic_config(document);
    view.term.follows_outside = true;
    return view;
  }();
  // The backup is from before the demotion of this site, when n1 led.
  auto old = c.cluster();
  old.leader = LeaderKey{c.id.node, {30, 30}, SessionId("s0")};
  old.term.holder = c.id.node;
  old.term.number = 2;
  old.term.version = {12, 11};
  old.config_version = {11, 9};
  const auto takes_lock = [&](ha::Machine& machine, TimePoint at) {
    old.read_started = at;
    const auto decision = machine.step(at + 1ms, WallTime{}, ha::ClusterRead{old});
    const auto* order = effect_of<ha::AcquireLock>(decision);
    CAPTURE(decision.summary);
    REQUIRE(order != nullptr);
    CHECK(order->next.follows_outside);
    CHECK(machine.facts().cluster->config->standby_cluster);
  };
  const auto started = [&](const ha::Identity& id) {
    ha::Machine machine(id);
    machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
    machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
    return machine;
  };
  SUBCASE("while its agents run") {
    auto machine = started(c.id);
    auto view = current;
    view.read_started = t0 + 10ms;
    machine.step(t0 + 11ms, WallTime{}, ha::ClusterRead{view});
    takes_lock(machine, t0 + 20ms);
  }
  SUBCASE("while its agents are down") {
    c.node().remembered.newest_grant = 3;
    c.node().remembered.led_itself = false;
    c.id.last_config = current.config->document;
    auto machine = started(c.id);
    takes_lock(machine, t0 + 20ms);
  }
  SUBCASE("although an operator has written the configuration back before this agent starts") {
    c.node().remembered.newest_grant = 3;
    c.node().remembered.led_itself = false;
    c.id.last_config = current.config->document;
    old.config = current.config;
    old.config_version = {11, 15};
    auto machine = started(c.id);
    takes_lock(machine, t0 + 20ms);
  }
  SUBCASE("unless a node was granted the lock since the restore") {
    auto machine = started(c.id);
    auto view = current;
    view.read_started = t0 + 10ms;
    machine.step(t0 + 11ms, WallTime{}, ha::ClusterRead{view});
    view = old;
    view.leader = LeaderKey{NodeName("n2"), {30, 40}, SessionId("s2")};
    view.term.number = current.term.number + 1;
    view.read_started = t0 + 20ms;
    const auto decision = machine.step(t0 + 21ms, WallTime{}, ha::ClusterRead{view});
    CHECK(decision.rule != "leader-of-before");
    CHECK_FALSE(machine.facts().cluster->config->standby_cluster);
  }
}

TEST_CASE("machine: the leader's pause outlives a store that is first empty, then restored") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto last = c.cluster();
  last.status.paused = NodeName("n2");
  machine.step(t0, WallTime{}, ha::ClusterRead{last});
  machine.step(t0 + 1s, WallTime{}, ha::ClusterRead{ClusterView{}});
  machine.step(t0 + 2s, WallTime{}, ha::ClusterRead{c.cluster()});
  CHECK(machine.facts().cluster->status.paused == NodeName("n2"));
}

TEST_CASE("machine: an agent that starts on an empty store keeps its configuration at a restore") {
  auto c = healthy();
  c.id.last_config = json::Value::object();
  c.id.last_config.set("synchronous_mode", true);
  c.id.last_config.set("standby_cluster", json::Value::object().set("host", "other"));
  c.node().remembered.newest_grant = c.cluster().term.number + 1;
  c.node().remembered.led_itself = false;
  c.cluster().status_version = {7, 50};
  const auto backup = std::exchange(c.cluster(), ClusterView{});
  ha::Machine machine(c.id);
  look(machine, c, t0);
  c.cluster() = backup;
  look(machine, c, t0 + 1s);
  const auto& view = *machine.facts().cluster;
  CHECK(view.config->synchronous_mode);
  CHECK(view.config->standby_cluster);
  CHECK(view.term.follows_outside);
}

TEST_CASE("machine: a replica does not use a lock into which a person has written its name") {
  auto c = healthy();
  c.config().pause = true;
  c.lead("n1", "s2");
  c.cluster().term.holder = c.cluster().status.paused = NodeName("n2");
  for (auto& member : c.cluster().members)
    if (member.name == NodeName("n2")) member.session = SessionId("s2");
  ha::Machine machine(c.id);
  CHECK(look(machine, c, t0).rule != "rebind-lock");
  CHECK(machine.facts().cluster->leader->holder == NodeName("n2"));
}

TEST_CASE("machine: a running agent recognises a lock without a session, too") {
  auto c = healthy();
  ha::Machine machine(c.id);
  look(machine, c, t0);
  c.cluster().leader->session = SessionId{};
  ++c.cluster().leader->version.count;
  look(machine, c, t0 + 1s);
  CHECK(machine.memory().restored_at != TimePoint{});
}

TEST_CASE("machine: an older version of config shows a restore to an agent that starts") {
  auto c = healthy();
  c.node().remembered.newest_grant = c.cluster().term.number;
  c.cluster().config_version = {11, 11};
  c.node().remembered.config = {11, 12};
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.memory().restored_at != TimePoint{});
}

TEST_CASE("machine: a backup from the time of Patroni is recognised, although it has no term") {
  auto c = healthy();
  c.id.last_config = json::Value::object();
  c.id.last_config.set("standby_cluster", json::Value::object().set("host", "other"));
  c.node().remembered.newest_grant = 2;
  c.node().remembered.led_itself = false;
  c.node().remembered.status = {11, 12};
  c.cluster().term = Term{};
  c.cluster().status.optime = Lsn{100};
  c.cluster().status_version = {11, 11};
  ha::Machine machine(c.id);
  SUBCASE("the agent starts after the restore") {}
  SUBCASE("the agent starts on the empty store") {
    const auto backup = std::exchange(c.cluster(), ClusterView{});
    look(machine, c, t0);
    c.cluster() = backup;
  }
  look(machine, c, t0 + 1s);
  CHECK(machine.memory().restored_at != TimePoint{});
  CHECK(machine.facts().cluster->config->standby_cluster);
}

TEST_CASE("machine: a lock without a session shows that the keys were imported") {
  auto c = healthy();
  c.lead("n2", "");
  c.node().remembered.newest_grant = c.cluster().term.number;
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.memory().restored_at != TimePoint{});
  CHECK(look(machine, c, t0 + 1min).summary.find("never expires") != std::string::npos);
}

TEST_CASE("machine: an agent that starts after the next grant still recognises the restore") {
  auto c = healthy();
  auto& term = c.cluster().term;
  auto& kept = c.node().remembered;
  kept = {.newest_grant = term.number - 1, .sync = {5, 20}, .status = {6, 30}, .elected = "a"};
  auto& election = term.election = {term.number, "b", kept.sync, {6, 31}};
  // As on Consul, the keys have newer versions than the notes.
  c.cluster().sync.version = {5, 80};
  c.cluster().status_version = {6, 81};
  bool restored = true;
  SUBCASE("the grant follows what this node has read") {
    restored = false;
  }
  SUBCASE("the election has found an older sync") {
    election.sync = {5, 19};
  }
  SUBCASE("the election has found an older status") {
    election.status = {6, 29};
  }
  SUBCASE("another session has got the same number") {
    kept.newest_grant = term.number;
  }
  SUBCASE("this node has read the same grant") {
    kept.newest_grant = term.number;
    kept.elected = election.session;
    election.sync = {5, 19};
    restored = false;
  }
  c.stopped();
  c.node().streaming = false;
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  CHECK(machine.memory().store_went_back == restored);
}

TEST_CASE("decide: a leader's later grants keep the record of its election") {
  auto c = healthy();
  c.i_lead();
  c.lead("n1", "s0");
  c.cluster().term.election = {1, "s0", {5, 20}, {6, 30}};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->next.election == c.cluster().term.election);
}

TEST_CASE("machine: a restore does not erase a last leader that the agent knows only from `term`") {
  auto c = healthy();
  c.nobody_leads();
  ha::Machine machine(c.id);
  auto& term = c.cluster().term;
  term.holder = NodeName("n2");
  term.number = 3;
  term.reserved = c.cluster().timeline();
  REQUIRE_FALSE(doubts_after_read(machine, c, t0));
  term.holder = c.id.node;
  term.number = 2;
  REQUIRE(doubts_after_read(machine, c, t0 + 1s));
  CHECK(machine.memory().last_leader == NodeName("n2"));
}
