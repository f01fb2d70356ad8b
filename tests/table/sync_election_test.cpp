// Table tests of a node's decisions: which node may lead after a leader with synchronous
// replication was lost.
#include <doctest/doctest.h>

#include <string>

#include "model/codec.hpp"
#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: the next leader after a synchronous leader") {
  const auto lost = [](Case& c, const std::string& voters, int quorum) {
    leads(c, quorum > 0 ? "quorum" : "on", voters, quorum, "");
    c = [&] {
      auto fresh = healthy();
      fresh.cluster().config = c.facts.cluster->config;
      fresh.cluster().sync = c.cluster().sync;
      return fresh;
    }();
    c.nobody_leads();
    c.cluster().sync.leader = NodeName("n2");
    c.unreachable("n2");
  };
  const auto older = [](Case& c) -> PeerStatus& {
    auto& peer = c.answered("n3", 2000);
    peer.timeline = TimelineId{1};
    peer.home = "its@boot";
    return peer;
  };
  const auto ended = [](Case& c, std::uint64_t end) {
    auto& term = c.cluster().term;
    term.released = true;
    term.end = Lsn{end};
    term.end_timeline = TimelineId{2};
  };
  check({
      {"a synchronous standby that starts alone does not wait for the other members",
       [&](Case& c) {
         lost(c, "1", 0);
         c.config().failsafe_mode = false;
         c.cluster().failsafe.reset();
         c.unreachable("n3");
         c.memory.started_at = t0 - 1s;
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})"}},
      {"a last leader without synchronous standbys does not wait if it starts alone",
       [&](Case& c) {
         lost(c, "3", 0);
         ended(c, 1000);
         c.cluster().term.holder = c.cluster().sync.leader = c.id.node;
         c.cluster().sync.voters.clear();
         c.config().failsafe_mode = false;
         c.cluster().failsafe.reset();
         c.unreachable("n3");
         c.memory.started_at = t0 - 1s;
         c.memory.last_leader = NodeName();
         c.memory.last_term = Term{};
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})"}},
      {"the synchronous standby takes the lock although an asynchronous replica has more WAL",
       [&](Case& c) {
         lost(c, "1", 0);
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})"}},
      {"a node that has never read a configuration does not ignore `sync`",
       [&](Case& c) {
         lost(c, "3", 0);
         c.unreachable("n3");
         c.cluster().config.reset();
         c.memory.sync_assumed = true;
       },
       "race-synchronous",
       {}},
      {"a node that has never read a configuration tells its server the mode that `sync` shows",
       [&](Case& c) {
         lost(c, "3", 0);
         c.unreachable("n3");
         c.cluster().config.reset();
       },
       "race-synchronous",
       {"configure", "start-task reload"}},
      {"a synchronous standby that takes the lock leaves the others in `sync`",
       [&](Case& c) {
         lost(c, "13", 0);
         c.answered("n3", 1000);
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":"n3",)"
        R"("replayed":{"n1":1000}})"}},
      {"in strict mode a new leader puts the last one into `sync` if there is no other standby",
       [&](Case& c) {
         lost(c, "1", 0);
         c.config().synchronous_mode_strict = true;
         c.unreachable("n3");
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":"n2",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"the only synchronous standby takes the lock although it lacks WAL and timelines of the "
       "last leader",
       [&](Case& c) {
         lost(c, "1", 0);
         c.unreachable("n3");
         c.node().timeline = TimelineId{1};
         c.cluster().status.optime = Lsn{100'000'000};
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})"}},
      {"a standby on an older timeline takes the lock if no voter has reached the newer one",
       [&](Case& c) {
         lost(c, "13", 1);
         c.node().timeline = TimelineId{1};
         older(c).lsn = Lsn{900};
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a standby on an older timeline gets no vote from a member on the newer one",
       [&](Case& c) {
         lost(c, "13", 1);
         c.node().timeline = TimelineId{1};
         c.answered("n3", 900).home = "its@boot";
       },
       "acquire-lock",
       {}},
      {"a standby on an older timeline gets no vote from a Patroni node",
       [&](Case& c) {
         lost(c, "13", 1);
         c.node().timeline = TimelineId{1};
         c.answered("n3", 900).timeline = TimelineId{1};
       },
       "acquire-lock",
       {}},
      {"a replica that is no voter does not take the lock on an older timeline",
       [&](Case& c) {
         lost(c, "34", 1);
         c.node().timeline = TimelineId{1};
         older(c).lsn = Lsn{900};
       },
       "race-behind",
       {}},
      {"a standby with the whole log of a leader that stopped in order needs no votes",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
         c.unreachable("n3");
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a standby with the whole log of the last leader does not wait for the positions of others",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
       },
       "acquire-lock",
       {"probe n3",
        R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a standby with the whole log of the last leader waits for a member with a higher priority",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
         c.facts.known_members[NodeName("n3")].tags.failover_priority = 2;
       },
       "acquire-lock",
       {"probe n3"}},
      {"an asynchronous replica with the whole log of a leader that stopped in order takes the "
       "lock",
       [&](Case& c) {
         lost(c, "3", 0);
         ended(c, 1000);
         c.unreachable("n3");
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":"n3",)"
        R"("replayed":{"n1":1000}})"}},
      {"an asynchronous replica with the whole log takes the lock beside a synchronous standby",
       [&](Case& c) {
         lost(c, "3", 0);
         ended(c, 1000);
         c.memory.unlocked_since = t0 - 400ms;
         c.answered("n3", 1000);
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":0,"sync_standby":"n3",)"
        R"("replayed":{"n1":1000}})"}},
      {"a standby whose log ends before that of the last leader needs votes",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1001);
         c.memory.unlocked_since = t0 - 1min;
         c.unreachable("n3");
       },
       "acquire-lock",
       {}},
      {"a standby whose log ends on another timeline than that of the last leader needs votes",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
         c.cluster().term.end_timeline = TimelineId{3};
         c.unreachable("n3");
       },
       "acquire-lock",
       {}},
      {"a replica on another timeline with the same number lacks the last leader's log",
       [&](Case& c) {
         lost(c, "3", 0);
         ended(c, 1000);
         c.cluster().term.holder = NodeName("n2");
         c.cluster().history =
             std::vector{HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{800}}};
         c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}}};
         c.unreachable("n3");
       },
       "race-synchronous",
       {}},
      {"a replica on another timeline with the same number does not ask for votes",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
         c.cluster().term.holder = NodeName("n2");
         c.cluster().history =
             std::vector{HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{800}}};
         c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}}};
         c.unreachable("n3");
       },
       "race-excluded",
       {}},
      {"a standby needs votes if the recorded end of the last leader's log has no timeline",
       [&](Case& c) {
         lost(c, "13", 1);
         ended(c, 1000);
         c.cluster().term.end_timeline = TimelineId{};
         c.unreachable("n3");
       },
       "acquire-lock",
       {}},
      {"a standby does not take the lock while a vote is missing",
       [&](Case& c) {
         lost(c, "13", 1);
         c.unreachable("n3");
       },
       "acquire-lock",
       {}},
      {"a standby that still replays its own log gives no vote",
       [&](Case& c) {
         lost(c, "13", 1);
         c.answered("n3", 1000).has_more = true;
       },
       "acquire-lock",
       {}},
      {"a former leader on an older timeline gives a vote although it has WAL that was never "
       "acknowledged",
       [&](Case& c) {
         lost(c, "13", 1);
         older(c);
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a Patroni node that has replayed only an older timeline gives no vote",
       [&](Case& c) {
         lost(c, "13", 1);
         older(c).home.clear();
       },
       "acquire-lock",
       {}},
      {"a member on an older timeline gives no vote to a timeline that the store does not know",
       [&](Case& c) {
         lost(c, "13", 1);
         older(c);
         c.cluster().losses = {{TimelineId{1}, Lsn{1}}};
         c.cluster().history = std::vector<HistoryLine>{};
         c.cluster().term.timeline = c.cluster().term.reserved = TimelineId{1};
       },
       "acquire-lock",
       {}},
      {"a standby that gets its vote takes the lock and puts the last leader into `sync`",
       [&](Case& c) {
         lost(c, "13", 1);
         c.answered("n3", 1000);
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a standby that can't lead itself gives a vote",
       [&](Case& c) {
         lost(c, "13", 1);
         c.answered("n3", 900).watchdog_failed = true;
       },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"the candidate of a switchover does not take the lock while a vote is missing",
       [&](Case& c) {
         lost(c, "13", 1);
         c.cluster().term.released = true;
         c.request("n2", "n1");
         c.unreachable("n3");
       },
       "acquire-lock",
       {}},
      {"a synchronous standby whose data were replaced does not take the lock",
       [&](Case& c) {
         lost(c, "1", 0);
         c.cluster().sync.homes[NodeName("n1")] = "old";
         c.node().home = "new@boot";
       },
       "race-synchronous",
       {}},
      {"a synchronous standby whose data are older than before does not take the lock",
       [&](Case& c) {
         lost(c, "1", 0);
         c.cluster().status.replayed[NodeName("n1")] = Lsn{1001};
       },
       "race-synchronous",
       {}},
      {"a new synchronous standby with older data does not take the lock before the next heartbeat",
       [&](Case& c) {
         lost(c, "1", 0);
         c.cluster().sync.replayed[NodeName("n1")] = Lsn{1001};
       },
       "race-synchronous",
       {}},
      {"a standby with older data does not take the lock after it was renamed only in case",
       [&](Case& c) {
         lost(c, "1", 0);
         c.cluster().sync.voters = {NodeName("N1")};
         c.cluster().status.replayed[NodeName("N1")] = Lsn{1001};
       },
       "race-synchronous",
       {}},
      // Its own data may be a snapshot, and the other standby may have the only copy of a commit.
      {"a synchronous standby keeps waiting for a standby whose replaced data have more WAL",
       [&](Case& c) {
         lost(c, "13", 0);
         c.cluster().sync.homes[NodeName("n3")] = "old";
         c.facts.known_members[NodeName("n3")].home = c.answered("n3", 2000).home = "new@boot";
         c.cluster().members.back().home = "new@boot";
         c.memory.unlocked_since = t0 - 1min;
       },
       "acquire-lock",
       {}},
      {"a standby whose data were replaced gives no vote",
       [&](Case& c) {
         lost(c, "13", 1);
         c.cluster().sync.homes[NodeName("n3")] = "old";
         c.answered("n3", 900).home = "new@boot";
       },
       "acquire-lock",
       {}},
      {"a standby whose own data were replaced needs one more vote",
       [&](Case& c) {
         lost(c, "13", 1);
         c.cluster().sync.homes[NodeName("n1")] = "old";
         c.node().home = "new@boot";
         c.answered("n3", 900);
       },
       "acquire-lock",
       {}},
      {"an operator's candidate takes the lock without votes",
       [&](Case& c) {
         lost(c, "13", 1);
         c.request("", "n1");
         c.unreachable("n3");
       },
       "race-by-request",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
  });
}

TEST_CASE("decide: a standby that failed before its promotion is elected again") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n1"), .version = {9, 9}};
  c.unreachable("n2");
  c.unreachable("n3");
  c.node().timeline = TimelineId{1};
  c.cluster().status.optime = Lsn{100'000'000};
  auto& term = c.cluster().term;
  term.holder = c.memory.last_leader = c.id.node;
  term.lsn = Lsn{1000};
  term.reserved = TimelineId{3};
  const auto races = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    return effect_of<ha::AcquireLock>(decision) != nullptr;
  };
  CHECK(races());
  c.config().quorum_mode = true;
  c.cluster().sync.voters = {NodeName("n2"), NodeName("n3")};
  c.cluster().sync.quorum = 1;
  CHECK(races());
  SUBCASE("not if a voter has more WAL of the same timeline") {
    auto& voter = c.answered("n3", 1001);
    voter.timeline = TimelineId{1};
    voter.home = "its@boot";
  }
  SUBCASE("not if it has led on the reserved timeline") {
    term.reserved = TimelineId{2};
  }
  SUBCASE("not if it was elected on a newer timeline") {
    term.timeline = TimelineId{2};
  }
  SUBCASE("not if it was elected with much more WAL") {
    term.lsn = Lsn{100'000'000};
  }
  CHECK_FALSE(races());
}

TEST_CASE("decide: a candidate that could not be promoted restores the old value of `sync`") {
  auto c = healthy();
  c.lead("n1", "s1");
  c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3},
                                       .task = {.kind = ha::TaskKind::promote},
                                       .finished = t0 - 50ms,
                                       .failure = Error(errc::timed_out, "still replays")};
  c.memory.promote_failed_at = t0 - 50ms;
  c.cluster().term.reserved = TimelineId{3};
  c.cluster().sync = SyncState{.leader = NodeName("n1"), .version = {60, 60}};
  c.memory.sync_written = {60, 60};
  c.memory.sync_before = SyncState{
      .leader = NodeName("n2"), .voters = {NodeName("n1"), NodeName("n3")}, .version = {50, 50}};
  const auto given = [&] {
    for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
      if (const auto* release = std::get_if<ha::ReleaseLock>(&effect)) return release->sync;
    return std::optional<SyncState>{};
  };
  REQUIRE(given());
  CHECK(given()->leader == NodeName("n2"));
  CHECK(given()->version == dcs::Version{60, 60});
  c.node().timeline = TimelineId{3};  // n1 has been a primary
  CHECK_FALSE(given());
  c.node().timeline = TimelineId{2};
  c.cluster().sync.version = {61, 61};  // written by another node
  CHECK_FALSE(given());
}

TEST_CASE("decide: a standby that was elected on an older timeline keeps the lock") {
  auto c = healthy();
  c.lead("n1", "s1");
  c.config().synchronous_mode = c.config().quorum_mode = true;
  c.cluster().sync = {.leader = NodeName("n1"),
                      .voters = {NodeName("n2"), NodeName("n3")},
                      .quorum = 1,
                      .version = {9, 9}};
  c.node().timeline = TimelineId{1};
  const auto releases = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    return effect_of<ha::ReleaseLock>(decision) != nullptr;
  };
  c.cluster().term.reserved = TimelineId{3};
  CHECK_FALSE(releases());
  c.cluster().term.reserved = TimelineId{2};  // n1 has begun timeline 2, and has lost it since
  CHECK(releases());
}

TEST_CASE("decide: a replica names the synchronous standby that must not lead") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {9, 9}};
  const auto names_it = [&] {
    const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
    return summary.find("standby n3 can lead once you have removed its tag") != std::string::npos;
  };
  CHECK_FALSE(names_it());
  for (auto& member : c.cluster().members) member.tags.nofailover = member.name == NodeName("n3");
  CHECK(names_it());
  c.cluster().sync.voters.emplace_back("n4");  // this voter is lost
  CHECK(names_it());
  c.cluster().members.emplace_back().name = NodeName("n4");
  CHECK_FALSE(names_it());
}

TEST_CASE("decide: a standby without enough votes tells why the others give none") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"),
                      .voters = {NodeName("n1"), NodeName("n3")},
                      .quorum = 1,
                      .version = {9, 9}};
  c.unreachable("n2");
  std::string reason;
  SUBCASE("the voter is lost") {
    c.unreachable("n3");
    reason = "n3 does not answer (connection refused)";
  }
  SUBCASE("the voter's server does not answer its agent") {
    c.answered("n3", 0).reachable = false;
    reason = "The agent of n3 runs, but its PostgreSQL has not reported";
  }
  SUBCASE("the voter has other data") {
    c.cluster().sync.homes[NodeName("n3")] = "old";
    c.answered("n3", 1000).home = "new";
    reason = "The answer of n3 does not count: its data have been replaced";
  }
  SUBCASE("the voter has more WAL, but no guard") {
    c.answered("n3", 1001).watchdog_failed = true;
    reason = "n3 may have commits that this node lacks, but must not lead";
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CAPTURE(decision.summary);
  CHECK(effect_of<ha::AcquireLock>(decision) == nullptr);
  CHECK(decision.summary.find(reason) != std::string::npos);
}

TEST_CASE(
    "decide: positions from the time when the last leader still accepted writes do not count") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  SUBCASE("its server has outlived its agent") {
    c.facts.last_primary_led_at = t0;
  }
  SUBCASE("it relied on our promise") {
    c.memory.promises[NodeName("n2")] = {.given = t0, .until = t0 + 1s, .term = 3};
  }
  SUBCASE("its lock was deleted") {
    c.memory.lease_may_last = t0 + 1s;
    c.cluster().members[1].role = "demoted";  // n2 has noticed the deletion
  }
  const auto next = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    c.memory = decision.memory;
    return texts(decision);
  };
  using Texts = std::vector<std::string>;
  CHECK(next() == Texts{});
  c.facts.last_primary_led_at = TimePoint{};
  c.facts.last_primary_asked_at = c.facts.now = t0 + 1s;
  CHECK(next() == Texts{"observe-postgres"});
  c.node().observed_at = c.facts.now;
  CHECK(next() == Texts{"probe n2", "probe n3"});
}

TEST_CASE("decide: a leader with kept data takes over no voter of the last leader") {
  auto c = healthy();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {20, 20}};
  c.nobody_leads();
  c.request("", "n1");
  c.unreachable("n2");
  c.answered("n3", 900);
  const auto voters = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* grant = effect_of<ha::AcquireLock>(decision);
    REQUIRE_MESSAGE(grant != nullptr, decision.summary);
    REQUIRE(grant->sync);
    return grant->sync->voters.size();
  };
  CHECK(voters() == 1);
  c.memory.own_history = ha::OwnHistory{.what = "timeline 2", .compared_at = t0};
  CHECK(voters() == 0);
}

TEST_CASE("decide: a primary writes a missing `sync` together with its lock") {
  auto c = healthy();
  c.i_lead();
  c.config().synchronous_mode = true;
  c.cluster().leader.reset();
  c.cluster().sync = SyncState{};
  c.memory.unlocked_since = t0;
  c.memory.reclaim_until = t0 + 1s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::AcquireLock>(decision);
  REQUIRE(order != nullptr);
  REQUIRE(order->sync.has_value());
  CHECK(order->sync->leader == c.id.node);
  CHECK(order->sync->voters.empty());
}
