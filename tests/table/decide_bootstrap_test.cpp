// Table tests of a node's decisions: what a node with an empty data directory does, and which node
// may create a cluster.
#include <doctest/doctest.h>

#include "model/keys.hpp"
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: an empty data directory") {
  const auto empty = [](Case& c) {
    c.node() = NodeView{};
    c.node().observed_at = t0 - 100ms;
    c.memory.last_callback_role.clear();
  };
  const auto creator_lost = [&](Case& c) {
    empty(c);
    c.cluster().leader.reset();
    c.wiped();
    c.memory.unlocked_since = t0 - 11s;
    c.facts.last_primary_asked_at = t0 - 100ms;
    for (auto& [name, member] : c.facts.known_members) member.role = "uninitialized";
    auto& creator = c.facts.known_members[NodeName("n2")];
    creator.state = "initializing new cluster";
    creator.conn_url = "postgres://n2";
  };
  const auto offers_in_two_zones = [&](Case& c, const char* own) {
    empty(c);
    c.id.zone = own;
    auto& members = c.cluster().members;
    members[2].tags.clonefrom = true;
    members.push_back(members[2]);
    members[2].zone = "a";
    members[3].zone = "b";
    members[3].name = NodeName("n4");
    for (const char* name : {"n3", "n4"}) c.answered(name, 1000).streaming = true;
  };
  check({
      {"an empty node copies the leader", empty, "clone", {"start-task clone upstream=n2"}},
      {"an empty node first asks a member with the tag clonefrom for its position",
       [&](Case& c) {
         empty(c);
         c.cluster().members[2].tags.clonefrom = true;
       },
       "clone",
       {"probe n3"}},
      {"an empty node copies a member with the tag clonefrom that has all WAL of the leader",
       [&](Case& c) {
         empty(c);
         c.cluster().members[2].tags.clonefrom = true;
         c.answered("n3", 1000).streaming = true;
       },
       "clone",
       {"start-task clone upstream=n3"}},
      {"an empty node prefers a member with the tag clonefrom in its own zone",
       [&](Case& c) { offers_in_two_zones(c, "a"); },
       "clone",
       {"start-task clone upstream=n3"}},
      {"an empty node in the other zone prefers the other member",
       [&](Case& c) { offers_in_two_zones(c, "b"); },
       "clone",
       {"start-task clone upstream=n4"}},
      {"an empty node copies the leader if the member with the tag clonefrom lags",
       [&](Case& c) {
         empty(c);
         c.cluster().members[2].tags.clonefrom = true;
         c.answered("n3", 999).streaming = true;
       },
       "clone",
       {"start-task clone upstream=n2"}},
      {"an empty node copies the leader if the member with the tag clonefrom does not stream",
       [&](Case& c) {
         empty(c);
         c.cluster().members[2].tags.clonefrom = true;
         c.answered("n3", 1000);
       },
       "clone",
       {"start-task clone upstream=n2"}},
      {"an empty synchronous standby copies the leader because commits rely on its data",
       [&](Case& c) {
         empty(c);
         c.config().synchronous_mode = true;
         c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}};
         c.cluster().members[2].tags.clonefrom = true;
         c.answered("n3", 1000).streaming = true;
       },
       "clone",
       {"start-task clone upstream=n2"}},
      {"an empty node claims a cluster that does not exist yet",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.wiped();
         for (auto& [name, member] : c.facts.known_members) member.role = "uninitialized";
       },
       "claim-cluster",
       {"write initialize="}},
      {"an empty node creates no cluster if only `initialize` was deleted",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize.reset();
         for (auto& [name, member] : c.facts.known_members) member.role = "uninitialized";
       },
       "claim-cluster",
       {}},
      {"an empty node creates no cluster if only `initialize` and `status` were deleted",
       [&](Case& c) {
         creator_lost(c);
         c.cluster().term = healthy().cluster().term;
         c.cluster().config_version = {3, 3};
       },
       "claim-cluster",
       {}},
      {"an empty node creates no standby cluster if only `initialize` was deleted",
       [&](Case& c) {
         creator_lost(c);
         c.cluster().status.optime = Lsn{1000};
         c.id.bootstrap_dcs = *json::parse(R"({"standby_cluster":{"host":"10.9.9.9"}})");
       },
       "claim-cluster",
       {}},
      {"an empty node claims the cluster if a creator has failed right after its grant",
       [&](Case& c) {
         creator_lost(c);
         c.cluster().term = healthy().cluster().term;
       },
       "claim-cluster",
       {"write initialize="}},
      {"an empty node creates no cluster with the configuration of a removed one",
       [&](Case& c) {
         creator_lost(c);
         c.cluster().config = parse_dynamic_config(json::Value::object().set("ttl", 10)).value();
       },
       "claim-cluster",
       {}},
      {"an empty node asks the server of a lost creator before it claims the cluster",
       [&](Case& c) {
         creator_lost(c);
         c.facts.last_primary_asked_at = TimePoint{};
       },
       "claim-cluster",
       {"ask-last-primary postgres://n2"}},
      {"an empty node creates no cluster beside the server of a lost creator",
       [&](Case& c) {
         creator_lost(c);
         c.facts.last_primary_led_at = c.facts.last_primary_asked_at;
       },
       "claim-cluster",
       {}},
      {"an empty node claims the cluster if a lost creator has been frozen for a ttl",
       [&](Case& c) {
         creator_lost(c);
         c.memory.unlocked_since = c.facts.last_primary_led_at = t0 - 10s;
         c.facts.last_primary_refusal = ha::LastPrimaryAnswered::frozen;
       },
       "claim-cluster",
       {"write initialize="}},
      {"an empty node claims the cluster if the server of a lost creator is gone",
       creator_lost,
       "claim-cluster",
       {"write initialize="}},
      {"the node that has claimed a cluster creates it",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.cluster().initialize_session = SessionId("s1");
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
       },
       "bootstrap",
       {"start-task bootstrap"}},
      {"the creator of a cluster applies the parameters of bootstrap.dcs first",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.cluster().initialize_session = SessionId("s1");
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
         c.id.bootstrap_dcs = json::Value::object();
         c.id.bootstrap_dcs.set("ttl", 20);
       },
       "bootstrap",
       {"configure", "start-task bootstrap"}},
      {"commits of a new cluster wait from its first start in a synchronous mode",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.cluster().initialize_session = SessionId("s1");
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
         c.cluster().config.reset();
         c.id.level = ProtocolLevel::own;
         c.id.bootstrap_dcs = json::Value::object();
       },
       "bootstrap",
       {"configure",
        "start-task bootstrap sync-names=__patroni_strict_sync_replica_placeholder__"}},
      {"a node that has given its claim back creates no second cluster",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
       },
       "bootstrap",
       {}},
      {"a node whose claim has expired creates no cluster",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s0");
       },
       "bootstrap",
       {}},
      {"a new primary whose claim has expired is killed",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.memory.was_primary = false;
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s0");
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"an empty node waits while another one creates the cluster",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
         c.cluster().initialize = "";
       },
       "wait-for-leader",
       {}},
      {"an existing cluster without a leader is never created again",
       [&](Case& c) {
         empty(c);
         c.cluster().leader.reset();
       },
       "wait-for-leader",
       {}},
      {"a node without data releases the lock",
       [&](Case& c) {
         empty(c);
         c.lead("n1", "s1");
       },
       "release-without-data",
       {"release-lock "}},
      {"a data directory that can't be used is left alone",
       [&](Case& c) {
         empty(c);
         c.node().data_dir = NodeView::DataDir::unusable;
         c.node().problem = "it belongs to another user";
       },
       "data-dir-unusable",
       {}},
      {"the creator of a new cluster takes the lock",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.cluster().initialize = "";
         c.cluster().term = Term{};
         c.memory = ha::Memory{};
         c.memory.started_at = t0 - 5s;
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
         c.memory.config_applied = {11, 11};
         c.memory.last_callback_role = "primary";
       },
       "adopt-primary",
       {"acquire-lock term=0"}},
  });
}

TEST_CASE("decide: a cluster that is not in the store") {
  const auto lost_cluster = [](Case& c) {
    c.node() = NodeView{};
    c.node().observed_at = t0 - 100ms;
    c.memory.last_callback_role.clear();
    c.cluster().leader.reset();
    c.cluster().initialize.reset();
    c.memory.unlocked_since = t0 - 1s;
  };
  const auto creates = [&](Case& c) {
    lost_cluster(c);
    c.cluster().initialize = "";
    c.cluster().initialize_session = c.memory.claim_session = SessionId("s1");
    c.memory.bootstrapped_here = true;
    c.task(ha::TaskKind::bootstrap);
  };
  const auto may_restore = [&](Case& c) {
    lost_cluster(c);
    c.id.copies_without_leader = true;
    c.cluster().initialize = system_id.str();
    c.cluster().term = Term{};
    c.cluster().status.optime = Lsn{};
  };
  check({
      {"an empty node restores no backup in an emptied store beside members with data",
       may_restore,
       "wait-for-leader",
       {}},
      {"an empty node creates no second cluster in an emptied store if it knows of data (725)",
       lost_cluster,
       "claim-cluster",
       {}},
      {"the creation of a cluster is cancelled if another node has claimed it",
       [&](Case& c) {
         creates(c);
         c.cluster().members.clear();
         c.facts.known_members.clear();
         c.cluster().initialize_session = SessionId("s2");
       },
       "task-running",
       {"cancel-task"}},
      {"the creation of a cluster is cancelled if a member with data appears",
       creates,
       "task-running",
       {"cancel-task"}},
      {"the creation of a cluster goes on beside empty members",
       [&](Case& c) {
         creates(c);
         for (auto& [name, member] : c.facts.known_members) member.role = "uninitialized";
       },
       "task-running",
       {}},
      {"a long restore goes on although a member with data appears",
       [&](Case& c) {
         creates(c);
         c.facts.task->started = t0 - 61s;
       },
       "task-running",
       {}},
      {"the creator of a complete cluster whose server went down writes its system identifier "
       "(258)",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.node().role = NodeView::Role::primary;
         c.cluster().initialize = "";
         c.cluster().initialize_version = {70, 70};
         c.cluster().initialize_session = SessionId("s1");
         c.memory.bootstrapped_here = true;
         c.memory.claim_session = SessionId("s1");
       },
       "claim-for-data",
       {"write initialize=7268616322854375442"}},
      {"a replica deletes the old claim of its node in a store that was restored",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().initialize = "";
         c.cluster().initialize_session = SessionId("s1");
       },
       "claim-for-data",
       {"erase initialize"}},
      {"a server that is down is not started as a replica while another node's claim stands",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.node().role = NodeView::Role::primary;
         c.cluster().initialize = "";
         c.cluster().initialize_session = SessionId("s9");
       },
       "start-server",
       {}},
  });
}

TEST_CASE(
    "decide: a cluster whose first leader was lost before it had written the system identifier") {
  const auto lost = [](Case& c, const SystemId& led) {
    c.nobody_leads();
    c.cluster().initialize.reset();
    c.cluster().term.system_id = led;
    c.answered("n2", 900);
    c.answered("n3", 900);
  };
  check({
      {"a node with the data of a lost first leader takes the lock (500006)",
       [&](Case& c) { lost(c, system_id); },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a node with other data than those of a lost first leader does not take the lock",
       [&](Case& c) { lost(c, SystemId("7268616322854370000")); },
       "race-excluded",
       {}},
  });
}

TEST_CASE("decide: a claim that was written without an answer is still ours (835)") {
  auto c = healthy();
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  ClusterView view;
  view.initialize = "";
  view.initialize_version = {70, 70};
  view.initialize_session = SessionId("s1");
  view.read_started = t0 + 1ms;
  machine.step(t0 + 2ms, WallTime{}, ha::ClusterRead{view});
  CHECK(machine.memory().bootstrapped_here);
  CHECK(machine.memory().claim_session == SessionId("s1"));

  ha::Machine other(c.id);
  other.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s2"), t0 + 10s});
  other.step(t0 + 2ms, WallTime{}, ha::ClusterRead{view});
  CHECK(!other.memory().bootstrapped_here);

  // A backup of the store has brought the claim back. This node has created the cluster long ago.
  ha::Machine creator(c.id);
  creator.step(t0, WallTime{}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
  creator.step(t0 + 1ms, WallTime{}, ha::PostgresObserved{c.node()});
  creator.step(t0 + 2ms, WallTime{}, ha::ClusterRead{view});
  CHECK(!creator.memory().bootstrapped_here);
}

TEST_CASE("decide: the first node in a wiped store does not lead at once with old data (6086)") {
  // The store has lost all keys. The agent of n1 has just started, and has written the system
  // identifier of its old data to the key `initialize`. The other members have newer data, but n1
  // does not know these members, because their keys are lost, too.
  auto c = healthy();
  c.nobody_leads();
  c.wiped();
  c.cluster().initialize = tables::system_id.str();
  c.cluster().members.clear();
  c.facts.known_members.clear();
  c.memory.started_at = t0 - 300ms;
  auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "race-unknown");
  CHECK(effect_of<ha::AcquireLock>(decision) == nullptr);
  CHECK(decision.wake_at <= c.memory.unlocked_since + 10s);
  // No other member has come back within one ttl, so n1 considers its own data the newest.
  c.memory.unlocked_since = t0 - 11s;
  c.node().observed_at = t0;
  decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(effect_of<ha::AcquireLock>(decision) != nullptr);
}

TEST_CASE("decide: a leader whose new server hangs still writes the system identifier (6887)") {
  // While a cluster is being created, the key `initialize` is empty and vanishes with the creator's
  // session. So the leader must write the system identifier to it, even while the server hangs.
  auto c = healthy();
  c.i_lead();
  c.cluster().initialize = "";
  c.node().process = NodeView::Process::hung;
  c.memory.hung_since = t0 - 1s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "server-hung");
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  CHECK(write->key == keys::initialize);
  CHECK(write->value == tables::system_id.str());
}

TEST_CASE(
    "decide: the creator of a standby cluster gives up its claim when another node leads "
    "(2011497)") {
  auto c = healthy();
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::LeaseRenewed{SessionId("s1"), t0 + 9s});
  auto view = c.cluster();
  view.leader.reset();
  view.initialize = "";
  view.initialize_session = SessionId("s1");
  view.read_started = t0 + 1ms;
  machine.step(t0 + 2ms, {}, ha::ClusterRead{view});
  CHECK(machine.memory().bootstrapped_here);
  machine.step(t0 + 3ms, {}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().bootstrapped_here);
  machine.step(t0 + 4ms, {}, ha::LockRefused{Error(errc::conflict, "n2 was faster")});
  view = c.cluster();
  view.read_started = t0 + 5ms;
  machine.step(t0 + 6ms, {}, ha::ClusterRead{view});
  CHECK_FALSE(machine.memory().bootstrapped_here);
  // This node is only a replica now. The guard must have no deadline, because it would otherwise
  // end the replica's server if the session were lost.
  CHECK(ha::guard_deadline(machine.identity(), machine.facts(), machine.memory()) == TimePoint{});
}

TEST_CASE("decide: the advice for a site without data names `standby_cluster`") {
  auto c = healthy();
  c.nobody_leads();
  c.node() = NodeView{};
  c.node().observed_at = t0;
  const auto advises = [&](std::string_view text) {
    return ha::decide(c.id, c.facts, c.memory).summary.find(text) != std::string::npos;
  };
  CHECK(!advises("spiloctl remove"));  // other members have data
  c.cluster().members.clear();
  c.cluster().term.holder = NodeName("n2");
  CHECK(!advises("spiloctl remove"));  // they may only start later
  c.memory.unlocked_since = t0 - 1min;
  CHECK(advises("Check whether n2, the last leader, runs"));
  CHECK(advises("stop all agents, run `spiloctl remove batman`"));
  CHECK(advises("run that command in one of them, and then restart them all"));
  c.config() = *parse_dynamic_config(*json::parse(R"({"standby_cluster":{"host":"10.9.9.9"}})"));
  CHECK(advises("check that `bootstrap.dcs` has `standby_cluster`"));
}

TEST_CASE("machine: a node without data tells a new cluster from a restored store") {
  auto c = healthy();
  c.node() = NodeView{};
  c.cluster().leader.reset();
  c.cluster().term.system_id = system_id;
  ha::Machine machine(c.id);
  look(machine, c, t0);
  look(machine, c, t0 + 1s);
  auto first_grant = c.cluster().term;
  REQUIRE(first_grant.number > 1);
  first_grant.number = 1;
  c.wiped();
  look(machine, c, t0 + 2s);
  bool created = false;
  SUBCASE("the empty store gets its backup") {}
  const auto claim = [&] {
    c.cluster().initialize = "";
    c.cluster().initialize_session = SessionId("creator");
    look(machine, c, t0 + 2500ms);
  };
  SUBCASE("the store gets its backup after a creation has failed") {
    claim();
  }
  SUBCASE("another node creates a cluster from a backup") {
    created = true;
    claim();
    first_grant.election.session = "creator";
  }
  SUBCASE("another node creates a cluster with initdb, and this node misses the claim") {
    created = true;
    first_grant.system_id = SystemId("7000000000000000099");
  }
  c.cluster().term = first_grant;
  look(machine, c, t0 + 3s);
  CHECK((machine.memory().restored_at == TimePoint{}) == created);
}
