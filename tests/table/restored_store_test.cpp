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
  // Patroni has led last, and its default ttl is 30 s.
  for (const auto at : {55s, 62s, 69s}) CHECK(look(machine, c, t0 + at).rule == "race-elsewhere");
  CHECK(look(machine, c, t0 + 70s).rule == "acquire-lock");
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

TEST_CASE("machine: a leader whose lease has expired reads the store, and gives its lock back") {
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
  CHECK_FALSE(takes_lock(machine.step(t0 + 41s, {}, ha::ClusterRead{view})));
  CHECK(machine.facts().in_flight.contains(ha::InFlight::release));
}

TEST_CASE("decide: the next leader does not carry out a switchover from the backup of the store") {
  auto c = healthy();
  c.nobody_leads();
  c.memory.restored_at = t0 - 1min;
  c.request("n1", "n2");
  c.memory.named_since = c.memory.restored_at;
  c.answered("n2", 900);
  c.answered("n3", 900);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_MESSAGE(effect_of<ha::AcquireLock>(decision) != nullptr, decision.summary);
  CHECK(decision.memory.served_request == c.cluster().failover.version);
}

TEST_CASE("decide: a standby does not report a restore in `sync` while it requests the lock") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  c.memory.restored_at = t0 - 1min;
  c.answered("n2", 900);
  c.answered("n3", 900);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_MESSAGE(effect_of<ha::AcquireLock>(decision) != nullptr, decision.summary);
  CHECK(effect_of<ha::WriteKey>(decision) == nullptr);
}

TEST_CASE("decide: a store that was restored from a backup") {
  check({
      {"a primary takes the lock back from the leader that a restored store names",
       outlives_store,
       "replace-old-grant",
       {"acquire-lock rebind term=3"}},
      {"a primary takes the lock back although its member key in the backup has another address",
       [](Case& c) {
         outlives_store(c);
         c.memory.published_at = t0 - 1min;
         c.cluster().members[0].session = SessionId("s0");
         c.cluster().members[0].api_url = "http://10.0.0.9:8008/patroni";
       },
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
      {"a replica asks for an operator if the holder of an imported lock stays away",
       [](Case& c) {
         store_restored(c);
         c.cluster().leader->session = SessionId{};
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "lock-imported",
       {}},
      {"a replica does not follow the leader of a restored store before a longer lease has expired",
       [](Case& c) {
         c.node().upstream = "10.0.0.3:5432";
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
         c.memory.ttl_before_restore = c.config().timing.ttl * 4;
       },
       "leader-of-before",
       {}},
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
       "race-missing",
       {R"(write sync={"leader":"n2","quorum":0,"sync_standby":null,"restored":true})"}},
      {"in a restored store a synchronous standby waits for a member whose key has expired",
       [](Case& c) {
         c.nobody_leads();
         c.config().synchronous_mode = true;
         c.answered("n3", 900);
         c.unreachable("n2");
         c.facts.known_members.erase(NodeName("n2"));
         c.node().remembered.members = {NodeName("n2")};
         store_restored(c);
         c.memory.restored_at = t0 - c.config().timing.ttl;
       },
       "race-missing",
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
      {"a switchover from the backup of the store does not name a leader",
       [](Case& c) {
         c.nobody_leads();
         c.config().synchronous_mode = true;
         c.memory.restored_at = t0 - 1min;
         c.cluster().sync.restored = true;
         c.request("n2", "n1");
         c.memory.named_since = c.memory.restored_at;
         c.answered("n2", 1100);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {}},
      {"a replica that a restored store names needs an election although it has the most WAL",
       [](Case& c) {
         named_without_grant(c, "s1");
         store_restored(c);
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "lock-of-before",
       {"release-lock "}},
      {"a replica in pause does not follow the leader of a restored store",
       [](Case& c) {
         c.lead("n3", "s3");
         store_restored(c);
         c.config().pause = true;
       },
       "leader-of-before",
       {}},
      {"a replica takes no new grant if the backup of the store has its lock and a pause",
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
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})"}},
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

TEST_CASE("decide: no node races beside a primary that uses another copy of the store") {
  auto c = healthy();
  c.nobody_leads();
  c.say_failsafe_mode();
  c.memory.last_leader = NodeName();
  c.memory.last_term = Term{};
  c.cluster().failsafe = {{NodeName("n1"), c.id.api_url}, {NodeName("n3"), "http://n3"}};
  std::erase_if(c.cluster().members, [&](const Member& one) { return one.name != c.id.node; });
  std::erase_if(c.facts.known_members, [&](const auto& one) { return one.first != c.id.node; });
  c.answered("n3", 2000).in_recovery = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(
      decision.summary.starts_with("not taking the lock: n3 runs as a primary, but has no key"),
      decision.summary);
}

TEST_CASE("decide: in a restored store only a request that has appeared since then counts") {
  auto c = healthy();
  c.nobody_leads();
  c.answered("n2", 900);
  c.answered("n3", 900);
  c.memory.restored_at = t0 - c.config().timing.ttl;
  c.cluster().failover.led_by = NodeName("n2");
  c.cluster().failover.candidate = NodeName("n3");
  c.memory.request_seen_at = c.memory.named_since = c.memory.restored_at;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  c.memory.request_seen_at = c.memory.named_since = c.memory.unlocked_since = t0 - 1s;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-by-request");
  // The position in the backup does not show that the candidate has the newest data.
  c.cluster().failover.candidate = c.id.node;
  c.answered("n2", 5000);
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.memory.own_history = ha::OwnHistory{.what = "kept commits", .compared_at = t0 - 5s};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: no replica is promoted beside a primary that the backup lacks") {
  auto c = healthy();
  c.nobody_leads();
  c.memory.restored_at = t0 - 1min;
  c.answered("n2", 900);
  c.answered("n3", 900);
  c.memory.remembered.failsafe[NodeName("n4")] = "http://10.0.0.4:8008/patroni";
  c.answered("n4", 1100).in_recovery = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.summary.starts_with("not taking the lock: n4 runs as a primary"));
}

TEST_CASE("decide: in a restored store an asynchronous replica hears every member, or is named") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.facts.last_primary_instead = "its address refuses the connection";
  c.answered("n3", 900);
  c.memory.restored_at = t0 - 1min;
  const auto waiting = ha::decide(c.id, c.facts, c.memory);
  CHECK(waiting.rule == "race-missing");
  CHECK(waiting.summary.ends_with("`spiloctl failover --candidate n1`"));
  SUBCASE("the member reports") {
    c.answered("n2", 900);
  }
  SUBCASE("an operator names this node after the restore") {
    c.request("", "n1");
    c.memory.request_seen_at = c.memory.named_since = c.memory.restored_at;  // from the backup
    CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
    c.memory.request_seen_at = t0;
  }
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("machine: a node notes a reported promise before an operator names it") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto status = c.answered("n3", 900);
  status.promised = true;
  machine.step(t0, WallTime{}, ha::PeerAnswered{status});
  CHECK(machine.memory().promise_reported_at == t0);
}

TEST_CASE("decide: a named candidate gives way to a newer timeline that the store does not know") {
  auto c = healthy();
  c.nobody_leads();
  c.request("", "n1");
  c.memory.restored_at = t0 - 1min;
  c.answered("n2", 900);
  auto& member = c.answered("n3", 900);
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  member.wal_timeline = TimelineId{3};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.node().wal_timeline = TimelineId{3};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  member.timeline = TimelineId{3};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
}

TEST_CASE("decide: a node does not request the lock with a session whose lease has expired") {
  auto c = healthy();
  SUBCASE("a restored store names it as the leader") {
    c.i_lead();
    c.stopped();
    c.memory.restored_at = t0;
  }
  SUBCASE("the lock is free") {
    c.nobody_leads();
    c.answered("n2", 900);
    c.answered("n3", 900);
  }
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  c.facts.session_valid_until = t0 - 1s;
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
}
