// Table tests of a node's decisions: a store that was restored from a backup.
#include <doctest/doctest.h>

#include "old_grant_cases.hpp"
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

void store_restored(Case& c) {
  c.memory.restored_at = t0 - 1s;
  c.memory.restored_leader = c.cluster().leader ? c.cluster().leader->version : dcs::Version{};
}

// n1 leads with the fifth grant of the lock. The store was restored from a backup, and says that n2
// leads with the third grant.
void outlives_store(Case& c) {
  c.i_lead();
  c.memory.last_term.number = c.memory.newest_grant = 5;
  c.memory.failsafe_until = t0 + 6s;
  c.lead("n2", "s2");
  c.cluster().term.holder = NodeName("n2");
  store_restored(c);
}

// The store was restored from a backup that is older than the latest promotion, and n1 has not read
// the grant for that promotion. So only the other members can tell n1 that another node has led.
void forgets_promotion(Case& c) {
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  c.cluster().term.reserved = TimelineId{2};
  c.unreachable("n2");
}

}  // namespace

// The backup was made while no node led, and n1 has seen nothing newer. So it can't recognise it.
TEST_CASE("machine: after its session has expired a replica asks whether another member leads") {
  auto c = healthy();
  c.nobody_leads();
  c.node().remembered.newest_grant = c.cluster().term.number;
  ha::Machine machine(c.id);
  machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
  CHECK(look(machine, c, t0).rule == "acquire-lock");
  CHECK(look(machine, c, t0 + 5s).rule == "acquire-lock");
  SUBCASE("the backup has the old session") {}
  SUBCASE("the backup does not have it") {
    machine.step(t0 + 40s, {}, ha::SessionLost{Error(errc::session_lost, "expired")});
  }
  SUBCASE("the store ended the session before its time, and then was away") {
    machine.step(t0 + 6s, {}, ha::SessionLost{Error(errc::session_lost, "expired")});
  }
  CHECK(look(machine, c, t0 + 40s).rule == "race-elsewhere");
  CHECK(look(machine, c, t0 + 49s).rule == "race-elsewhere");
  CHECK(look(machine, c, t0 + 50s).rule == "acquire-lock");
}

TEST_CASE(
    "machine: an agent that was cut off doubts a release only if it has seen no leader since") {
  auto c = healthy();
  ha::Machine machine(c.id);
  look(machine, c, t0);
  look(machine, c, t0 + 40s);
  CHECK_FALSE(machine.memory().was_cut_off);
  c.cluster().leader.reset();
  look(machine, c, t0 + 80s);
  CHECK(machine.memory().was_cut_off);
}

TEST_CASE("machine: a leader whose lease has expired reads the store before it takes its lock") {
  auto c = healthy();
  std::erase_if(c.cluster().members, [&](const Member& one) { return one.name != c.id.node; });
  was_down(c);
  c.node().flushed = Lsn{1000};
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  c.cluster().leader = LeaderKey{c.id.node, {60, 60}, SessionId("s1")};
  machine.step(t0, {}, ha::LockAcquired{.leader = *c.cluster().leader, .term = c.cluster().term});
  look(machine, c, t0 + 1s);
  const auto takes_lock = [](const ha::Decision& decision) {
    CAPTURE(decision.summary);
    return effect_of<ha::AcquireLock>(decision) != nullptr;
  };
  CHECK_FALSE(takes_lock(machine.step(t0 + 40s, {}, ha::LeaseRenewed{SessionId("s2"), t0 + 50s})));
  auto view = c.cluster();
  view.read_started = t0 + 41s;
  CHECK(takes_lock(machine.step(t0 + 41s, {}, ha::ClusterRead{view})));
}

TEST_CASE("decide: the next leader does not carry out a switchover from the backup of the store") {
  auto c = healthy();
  c.nobody_leads();
  c.memory.restored_at = t0 - 1min;
  c.request("n1", "n2");
  c.answered("n2", 900);
  c.answered("n3", 900);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_MESSAGE(effect_of<ha::AcquireLock>(decision) != nullptr, decision.summary);
  CHECK(decision.memory.served_request == c.cluster().failover.version);
}

TEST_CASE("decide: a store that was restored from a backup") {
  check({
      {"a primary takes the lock back from the leader that a restored store names",
       outlives_store,
       "replace-old-grant",
       {"acquire-lock rebind term=3"}},
      {"a primary takes the lock again if the restored store names no leader",
       [](Case& c) {
         outlives_store(c);
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0;
       },
       "reclaim-lock",
       {"acquire-lock term=3"}},
      {"a primary without a lease is killed if the restored store names another leader",
       [](Case& c) {
         outlives_store(c);
         c.memory.failsafe_until = t0 - 1ms;
         c.facts.session = SessionId{};
       },
       "lock-taken",
       {"kill-server: another node leads"}},
      {"a primary is killed if another node was granted the lock after the store was restored",
       [](Case& c) {
         outlives_store(c);
         c.memory.restored_at = TimePoint{};
       },
       "lock-taken",
       {"kill-server: another node leads"}},
      {"a leader that the restored store still names is granted the lock again",
       [](Case& c) {
         c.i_lead();
         store_restored(c);
       },
       "rebind-lock",
       {"acquire-lock rebind term=3"}},
      {"a replica does not follow the leader that a restored store names",
       [](Case& c) {
         c.node().upstream = "10.0.0.3:5432";
         store_restored(c);
       },
       "leader-of-before",
       {}},
      {"a replica does not take the lock of a restored store before every forgotten lease has "
       "expired",
       [](Case& c) {
         c.nobody_leads();
         c.answered("n2", 900);
         c.answered("n3", 900);
         store_restored(c);
       },
       "race-restored",
       {}},
      {"a replica also waits for a forgotten lease that is longer than the ttl in the restored "
       "store",
       [](Case& c) {
         c.nobody_leads();
         c.answered("n2", 900);
         c.answered("n3", 900);
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
         c.memory.ttl_before_restore = c.config().timing.ttl * 4;
       },
       "race-restored",
       {}},
      {"a replica follows the leader of a restored store only after a read that shows its new "
       "lease",
       [](Case& c) {
         c.node().upstream = "10.0.0.3:5432";
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
         c.cluster().read_started = t0 - 1ms;
       },
       "leader-of-before",
       {"read-cluster"}},
      {"a replica does not follow the leader of a restored store before a longer lease has expired",
       [](Case& c) {
         c.node().upstream = "10.0.0.3:5432";
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
         c.memory.ttl_before_restore = c.config().timing.ttl * 4;
       },
       "leader-of-before",
       {}},
      {"a backup from a time as a standby cluster is no reason to leave the last leader's server "
       "out",
       [](Case& c) {
         c.nobody_leads();
         c.memory.restored_at = t0 - c.config().timing.ttl;
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.follows_outside = true;
         c.facts.last_primary_asked_at = TimePoint{};
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"ask-last-primary postgres://10.0.0.2:5432/postgres"}},
      {"the replica with the most WAL takes the lock of a restored store after one ttl",
       [](Case& c) {
         c.nobody_leads();
         c.answered("n2", 900);
         c.answered("n3", 900);
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"in a restored store a replica does not take the lock while a member promises a leader "
       "not to do so",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.answered("n3", 900).promised = true;
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "acquire-lock",
       {}},
      {"in a restored store the promise of a member counts even if its PostgreSQL is down",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.unreachable("n3");
         c.facts.peers[NodeName("n3")].answered = true;
         c.facts.peers[NodeName("n3")].promised = true;
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "acquire-lock",
       {}},
      {"in a restored store a synchronous standby waits for the position of each member",
       [](Case& c) {
         c.nobody_leads();
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
         c.unreachable("n2");
         c.answered("n3", 900);
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "acquire-lock",
       {R"(write sync={"leader":"n2","quorum":0,"sync_standby":null,"restored":true})"}},
      {"in a restored store a synchronous standby waits for a member whose key has expired",
       [](Case& c) {
         c.nobody_leads();
         c.config().synchronous_mode = true;
         c.answered("n3", 900);
         c.facts.known_members.erase(NodeName("n2"));
         c.node().remembered.members = {NodeName("n2")};
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "acquire-lock",
       {R"(write sync={"leader":null,"quorum":0,"sync_standby":null,"restored":true})"}},
      {"a synchronous standby that slept through a restore leaves the lock to a member on a "
       "timeline that the store has forgotten (1116)",
       [](Case& c) {
         forgets_promotion(c);
         c.facts.known_members[NodeName("n3")].timeline = TimelineId{3};
         c.unreachable("n3");
       },
       "race-behind",
       {}},
      {"an answer shows the forgotten timeline before the member's key does",
       [](Case& c) {
         forgets_promotion(c);
         c.answered("n3", 900).timeline = TimelineId{3};
       },
       "acquire-lock",
       {}},
      {"an answer shows the forgotten timeline of a member whose server is down",
       [](Case& c) {
         forgets_promotion(c);
         auto& down = c.answered("n3", 0);
         down.reachable = false;
         down.timeline = TimelineId{3};
       },
       "acquire-lock",
       {}},
      {"a switchover from the backup of the store does not name a leader",
       [](Case& c) {
         c.nobody_leads();
         c.config().synchronous_mode = true;
         c.memory.restored_at = t0 - 1min;
         c.cluster().sync.restored = true;
         c.request("n2", "n1");
         c.answered("n2", 1100);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {}},
      {"a replica that a restored store names waits for a member whose server is down",
       [](Case& c) {
         named_without_grant(c, "s1");
         store_restored(c);
         c.answered("n2", 0).reachable = false;
         c.answered("n3", 900);
       },
       "lock-of-before",
       {}},
      {"a replica in pause does not follow the leader of a restored store",
       [](Case& c) {
         c.lead("n3", "s3");
         store_restored(c);
         c.config().pause = true;
       },
       "leader-of-before",
       {}},
      {"a replica that a restored store names takes no new grant in pause (70133)",
       [](Case& c) {
         c.lead("n1", "s0");
         c.facts.lock_granted = dcs::Version{};
         c.memory.restored_at = t0 - 1s;
         c.config().synchronous_mode = true;
         c.config().pause = true;
       },
       "give-back",
       {"release-lock "}},
      {"a synchronous standby leads although a person has promoted another member",
       [](Case& c) {
         forgets_promotion(c);
         c.facts.known_members[NodeName("n3")].timeline = TimelineId{3};
         c.facts.known_members[NodeName("n3")].own_history = Member::by_hand;
         c.answered("n3", 1100).timeline = TimelineId{3};
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null})"}},
      {"a node does not lead while another member keeps newer data until an operator decides",
       [](Case& c) {
         forgets_promotion(c);
         c.facts.known_members[NodeName("n3")].timeline = TimelineId{3};
         c.facts.known_members[NodeName("n3")].own_history = "the timelines diverged";
         c.answered("n3", 1100).timeline = TimelineId{3};
       },
       "race-behind",
       {}},
      {"a release that a restored store shows does not end a newer promise",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().term.released = true;
         c.memory.promises[NodeName("n2")] = {.given = t0 - 1s, .until = t0 + 5s, .term = 4};
       },
       "race-promised",
       {}},
  });
}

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
  // A member that was down when the ttl was raised writes the configuration that it knows.
  old.config_version = {11, 12};
  CHECK(read(t0 + 2s) == ttl * 4);
  CHECK(machine.facts().cluster->config->timing.ttl == ttl);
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
  const auto in_doubt = [&](TimePoint at) {
    auto view = c.cluster();
    view.read_started = at;
    machine.step(at, WallTime{}, ha::ClusterRead{std::move(view)});
    return machine.memory().restored_at != TimePoint{};
  };
  const auto ttl = c.config().timing.ttl;
  CHECK(in_doubt(t0));
  CHECK(in_doubt(t0 + 2 * ttl));
  CHECK(in_doubt(t0 + 3 * ttl));  // the leader has given no sign of life yet
  c.cluster().members[1].xlog_location = Lsn{2000};
  CHECK_FALSE(in_doubt(t0 + 4 * ttl));
  CHECK(machine.memory().remembered.newest_grant == c.cluster().term.number);
}

TEST_CASE("machine: an agent that starts after a restore does not switch synchronous_mode off") {
  auto c = healthy();
  c.node().remembered.newest_grant = c.cluster().term.number + 1;
  c.id.last_config = json::Value::object().set("ttl", 60);
  c.config() = *parse_dynamic_config(json::Value::object().set("synchronous_mode", "quorum"));
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.facts().cluster->config->timing.ttl == 60s);
  CHECK(machine.facts().cluster->config->quorum_mode);
}

TEST_CASE("machine: an agent that starts keeps the configuration that a Patroni leader has used") {
  auto c = healthy();
  c.node().remembered.newest_grant = c.cluster().term.number + 1;
  c.id.last_config = json::Value::object().set("ttl", 60);
  c.cluster().term.ttl = 10s;
  const auto writes_config = [&c](const char* home) {
    c.cluster().members[1].home = home;
    ha::Machine machine(c.id);
    look(machine, c, t0);
    CHECK(machine.memory().restored_at != TimePoint{});
    return machine.facts().in_flight.contains(ha::InFlight::config);
  };
  CHECK(writes_config("its@boot"));
  CHECK_FALSE(writes_config(""));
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
    CHECK(order->config.find("10.9.9.9") != std::string::npos);
    CHECK(order->config_version == old.config_version);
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
    c.id.last_config = current.config->document;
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
  SUBCASE("unless an operator has changed the configuration since") {
    auto machine = started(c.id);
    auto view = current;
    view.read_started = t0 + 10ms;
    machine.step(t0 + 11ms, WallTime{}, ha::ClusterRead{view});
    view = old;
    view.leader.reset();
    view.read_started = t0 + 20ms;
    machine.step(t0 + 21ms, WallTime{}, ha::ClusterRead{view});
    CHECK(machine.facts().cluster->config->standby_cluster);
    view.config_version = {11, 15};
    view.read_started = t0 + 30ms;
    machine.step(t0 + 31ms, WallTime{}, ha::ClusterRead{view});
    CHECK_FALSE(machine.facts().cluster->config->standby_cluster);
  }
}

TEST_CASE("decide: in a restored store no old voter counts as complete from the new grant on") {
  auto c = healthy();
  c.i_lead();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = c.id.node, .voters = {NodeName("n2")}, .version = {9, 9}};
  store_restored(c);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::AcquireLock>(decision);
  REQUIRE(order != nullptr);
  REQUIRE(order->sync);
  CHECK(order->sync->leader == c.id.node);
  CHECK(order->sync->voters.empty());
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

TEST_CASE("machine: a lock without a session shows that the keys were imported") {
  auto c = healthy();
  c.lead("n2", "");
  c.node().remembered.newest_grant = c.cluster().term.number;
  ha::Machine machine(c.id);
  look(machine, c, t0);
  CHECK(machine.memory().restored_at != TimePoint{});
  CHECK(look(machine, c, t0 + 1min).summary.find("never expires") != std::string::npos);
}
