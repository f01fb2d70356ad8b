// Table tests of the notes that a node keeps in its data directory.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The leader n2 is lost, and n3 has less WAL than this node.
Case after_loss_of_site_leader() {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  c.cluster().term.holder = NodeName("n2");
  return c;
}

}  // namespace

TEST_CASE("decide: what a node remembers of its cluster") {
  auto c = healthy();
  auto memory = ha::decide(c.id, c.facts, c.memory).memory;
  const std::set<NodeName> both{NodeName("n2"), NodeName("n3")};
  CHECK(memory.remembered.members == both);
  // A member whose key has vanished is remembered for some minutes, or without a limit while no
  // node leads.
  c.facts.known_members.erase(NodeName("n3"));
  c.facts.now += 30s;
  memory = ha::decide(c.id, c.facts, memory).memory;
  CHECK(memory.remembered.members == both);
  auto leaderless = c;
  leaderless.cluster().leader.reset();
  leaderless.facts.now += 1h;
  CHECK(ha::decide(c.id, leaderless.facts, memory).memory.remembered.members == both);
  c.facts.now += 2min;
  memory = ha::decide(c.id, c.facts, memory).memory;
  CHECK(memory.remembered.members == std::set<NodeName>{NodeName("n2")});
}

TEST_CASE("decide: a node notes how new the store is only if it writes its notes anyway") {
  auto c = healthy();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  const auto noted = [&](Duration later, std::uint64_t count) {
    c.facts.now = t0 + later;
    c.cluster().status_version = {8, count};
    c.memory = ha::decide(c.id, c.facts, c.memory).memory;
    return c.memory.remembered.status.count;
  };
  CHECK(noted(0s, 50) == 50);
  CHECK(noted(10min, 70) == 50);
  // The file is written for another reason.
  c.cluster().sync.version = {9, 75};
  CHECK(noted(11min, 80) == 80);
  // A leader that has released the lock may be named by an old backup.
  c.cluster().leader.reset();
  c.cluster().term.holder = c.id.node;
  c.cluster().term.released = true;
  CHECK(noted(31min, 100) == 100);
}

TEST_CASE("decide: the data directory keeps its memory until the cluster was read") {
  auto c = healthy();
  c.node().remembered.members = {NodeName("n2"), NodeName("n3"), NodeName("n4")};
  c.node().remembered.newest_grant = 1;
  auto unread = c;
  unread.facts.cluster.reset();
  unread.facts.known_members.clear();
  auto memory = ha::decide(c.id, unread.facts, c.memory).memory;
  CHECK(ha::memory_to_store(unread.facts, memory) == nullptr);
  memory = ha::decide(c.id, c.facts, memory).memory;
  const auto* stored = ha::memory_to_store(c.facts, memory);
  REQUIRE(stored != nullptr);
  CHECK(stored->members == c.node().remembered.members);
  CHECK(stored->newest_grant == c.cluster().term.number);
  CHECK(stored->failsafe == c.cluster().failsafe);
  c.node().remembered = *stored;
  CHECK(ha::memory_to_store(c.facts, memory) == nullptr);
}

TEST_CASE("decide: the notes of a bootstrap stay until an observation has read them") {
  auto c = healthy();
  c.node().remembered = {};
  const auto memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.facts.last_task.emplace().task.kind = ha::TaskKind::bootstrap;
  CHECK(ha::memory_to_store(c.facts, memory) != nullptr);
  c.facts.node_changed_at = c.node().observed_at + std::chrono::seconds(1);
  CHECK(ha::memory_to_store(c.facts, memory) == nullptr);
}

TEST_CASE("decide: the data directory stores which server last had a lease") {
  auto c = healthy();
  c.i_lead();
  c.memory.remembered = ClusterMemory{};
  const auto noted = [&] {
    return ha::decide(c.id, c.facts, c.memory).memory.remembered.led_server;
  };
  c.node().start_time = "first";
  CHECK(noted() == "first");
  c.node().remembered.led_server = "first";
  c.node().start_time = "second";
  CHECK(noted() == "second");
  c.facts.session_valid_until = t0 - 1ms;
  CHECK(noted() == "first");
}

TEST_CASE("decide: the timeline of a second primary in a pause does not count for the cluster") {
  auto c = healthy();
  c.config().pause = true;
  c.cluster().term.reserved = TimelineId{2};
  c.node().role = NodeView::Role::primary;
  c.node().timeline = TimelineId{3};
  const auto own = ha::decide(c.id, c.facts, c.memory).memory.own_history;
  CHECK((own && own->promoted_by_hand()));
  c.cluster().term.holder = c.id.node;
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.own_history);
}

TEST_CASE("decide: a primary that leads throughout a loss of the store keeps the origin") {
  auto c = healthy();
  c.i_lead();
  c.memory.last_term = c.cluster().term;
  c.memory.last_term.origin = "old";
  c.cluster().leader.reset();
  c.cluster().term = Term{};
  c.memory.reclaim_until = t0 + 5s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* lock = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(lock != nullptr, decision.summary);
  CHECK(lock->next.origin == "old");
}

TEST_CASE("decide: a member without data no longer reports data that the leader lacks") {
  auto c = healthy();
  c.stopped();
  c.node().data_dir = NodeView::DataDir::empty;
  c.memory.own_history = ha::OwnHistory{.what = std::string(Member::by_hand)};
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.own_history);
}

TEST_CASE("decide: a replica that has caught up with the leader reports no promotion by hand") {
  auto c = healthy();
  c.memory.own_history = ha::OwnHistory{.what = std::string(Member::by_hand)};
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.own_history);
  SUBCASE("it does not stream") {
    c.node().streaming = false;
  }
  SUBCASE("it does not replay the leader's WAL") {
    c.node().replayed = Lsn{900};
  }
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.own_history);
}

TEST_CASE("decide: the notes of data that are kept after a restore get another origin") {
  auto c = healthy();
  c.cluster().term.origin = c.memory.remembered.origin = c.node().remembered.origin = "first";
  c.node().streaming = false;
  c.memory.store_went_back = true;
  const auto origin = [&] { return ha::decide(c.id, c.facts, c.memory).memory.remembered.origin; };
  CHECK(origin() == "first");
  c.memory.own_history = ha::OwnHistory{.what = "timeline 2", .compared_at = t0};
  CHECK(origin() != "first");
}

TEST_CASE("decide: a restarted agent still knows that a person has promoted its server") {
  auto c = healthy();
  c.nobody_leads();
  auto& term = c.cluster().term;
  term.holder = NodeName("n2");
  term.reserved = c.node().timeline;
  c.node().timeline = TimelineId{to_int(term.reserved) + 1};
  c.node().streaming = false;
  CHECK(!ha::decide(c.id, c.facts, c.memory).memory.own_history);
  auto first_run = c.memory;
  first_run.own_history = ha::OwnHistory{.what = std::string(Member::by_hand)};
  c.node().remembered = ha::decide(c.id, c.facts, first_run).memory.remembered;
  const auto mark = ha::decide(c.id, c.facts, c.memory).memory.own_history;
  REQUIRE(mark);
  CHECK(mark->what == Member::by_hand);
}

TEST_CASE("decide: a promoted site does not elect a replica on the other site's newer timeline") {
  auto c = after_loss_of_site_leader();
  auto& term = c.cluster().term;
  term.reserved = c.node().timeline;
  c.node().timeline = TimelineId{to_int(term.reserved) + 1};
  c.memory.outside.host = "10.9.9.9";
  c.node().upstream = c.memory.outside.endpoint();
  SUBCASE("its server still follows the other site") {}
  SUBCASE("its server has started again without an upstream") {
    c.memory.remembered.from_outside = c.node().remembered.from_outside =
        ha::decide(c.id, c.facts, c.memory).memory.remembered.from_outside;
    c.node().upstream.clear();
  }
  SUBCASE("its agent has restarted too") {
    c.node().remembered.from_outside = true;
    c.memory.remembered = {};
    c.memory.outside = {};
    c.node().upstream.clear();
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.summary.find("has followed the other site") != std::string::npos);
  REQUIRE(decision.memory.own_history);
  CHECK(decision.memory.own_history->what == Member::by_hand);
}

TEST_CASE("decide: a restarted agent forgets the other site only on the leader's timeline") {
  auto c = healthy();
  c.memory.remembered = {};
  c.node().remembered.from_outside = true;
  c.node().streaming = true;
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.remembered.from_outside);
  c.node().upstream = "10.9.9.9:5432";
  c.node().timeline = TimelineId{5};
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.remembered.from_outside);
}

TEST_CASE("decide: a replica recognises another timeline with the number of a promoted site") {
  auto c = after_loss_of_site_leader();
  auto& term = c.cluster().term;
  term.timeline = term.reserved = c.node().timeline = TimelineId{3};
  term.lsn = Lsn{500};
  HistoryLine promotion{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}};
  promotion.new_leader = "n2";
  c.cluster().history = std::vector{promotion};
  c.node().history = {promotion, HistoryLine{.timeline = TimelineId{2}, .switch_lsn = Lsn{800}}};
  bool foreign = true;
  SUBCASE("both sites have left the shared timeline at one position") {}
  SUBCASE("the other site has left the shared timeline later") {
    term.lsn = Lsn{510};
    c.node().history.front().switch_lsn = Lsn{600};
  }
  SUBCASE("the replica has the leader's history") {
    c.node().history = {promotion};
    foreign = false;
  }
  SUBCASE("the replica has not reached the timeline of the last promotion") {
    c.node().history = {promotion};
    promotion.timeline = TimelineId{3};
    promotion.switch_lsn = term.lsn = Lsn{1000};
    term.reserved = TimelineId{4};
    c.cluster().history->push_back(promotion);
    foreign = false;
  }
  SUBCASE("the replica has begun the timeline, and the next leader's promotion has failed") {
    c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{600}}};
    term.lsn = Lsn{700};
    term.lsn_timeline = TimelineId{2};
    term.reserved = TimelineId{4};
    foreign = false;
  }
  SUBCASE("the store's history lacks the leader's second promotion") {
    term.lsn = Lsn{800};
    foreign = false;
  }
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK(summary.starts_with("not taking the lock: timeline 3 of this server") == foreign);
}

TEST_CASE("decide: a node notes how new the store is when a member joins") {
  auto c = healthy();
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.cluster().status_version = {8, 50};
  c.facts.known_members[NodeName("n4")].role = "replica";
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.remembered.status.count == 50);
}

TEST_CASE("decide: a node forgets no member because of the keys in a restored store") {
  auto c = healthy();
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.memory.restored_at = t0;
  c.facts.known_members[NodeName("n2")].role = "uninitialized";
  c.facts.known_members.erase(NodeName("n3"));
  c.facts.now += 2min;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.remembered.members.size() == 2);
}

TEST_CASE("machine: the first grant in an emptied store has no `sync` to go back to") {
  auto c = healthy();
  const ha::LockAcquired grant{.leader = LeaderKey{c.id.node, {60, 60}, SessionId("s1")},
                               .term = c.cluster().term,
                               .sync = SyncState{.leader = c.id.node, .version = {60, 60}}};
  c.nobody_leads();
  c.wiped();
  ha::Machine machine(c.id);
  look(machine, c, t0);
  machine.step(t0, {}, grant);
  CHECK_FALSE(machine.memory().sync_before);
}

TEST_CASE("decide: each grant adds to `losses` until a leader has written its position") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().losses = {LogPosition{TimelineId{2}, Lsn{5000}}};
  c.cluster().status = ClusterStatus{};
  c.unreachable("n2");
  c.answered("n3", 900);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* lock = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(lock != nullptr, decision.summary);
  REQUIRE(lock->losses);
  CHECK(lock->losses->size() == 2);
}

TEST_CASE("decide: a grant in a restored store writes the `losses` that the backup lacks") {
  auto c = healthy();
  c.i_lead();
  c.memory.restored_at = t0;
  c.memory.remembered.losses = {LogPosition{TimelineId{1}, Lsn{500}}};
  c.cluster().term.origin = "before-loss";
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* lock = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(lock != nullptr, decision.summary);
  REQUIRE(lock->losses);
  CHECK(*lock->losses == c.memory.remembered.losses);
  CHECK(lock->next.origin != "before-loss");
}

TEST_CASE("decide: a replica that has run without standby.signal is not started for an election") {
  auto c = healthy();
  c.node().home = "data@boot";
  c.node().streaming = false;  // it gets its WAL from an archive
  c.node().remembered = ha::decide(c.id, c.facts, c.memory).memory.remembered;
  // A standby cluster takes the same note, for the election after its promotion.
  auto site = healthy();
  site.config().standby_cluster.emplace().host = "10.1.0.1";
  CHECK(ha::decide(site.id, site.facts, site.memory).memory.remembered.followed ==
        site.node().timeline);
  c.nobody_leads();
  c.crashed();
  c.node().home = "data@next";
  const auto starts = [&] {
    return effect_of<ha::StartTask>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK_FALSE(starts());
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).conclusion.empty());  // so the log shows it
  SUBCASE("unless an operator names it") {
    c.request("", "n1");
  }
  SUBCASE("unless it has crashed as a standby") {
    c.node().control_state = "in archive recovery";
  }
  SUBCASE("unless it was promoted") {
    c.node().timeline = TimelineId{to_int(c.node().timeline) + 1};
  }
  SUBCASE("unless this node has begun the timeline that its note lacks") {
    c.node().remembered.followed = TimelineId{1};
    c.cluster().term.reserved = c.node().timeline;
    c.cluster().term.holder = NodeName("n2");
    CHECK_FALSE(starts());
    c.cluster().term.holder = c.id.node;
  }
  SUBCASE("unless its timeline is old, and the mode is asynchronous") {
    c.node().remembered.followed = c.node().timeline = TimelineId{1};
    c.config().synchronous_mode = true;
    c.cluster().sync.leader = NodeName("n2");
    CHECK_FALSE(starts());
    c.config().synchronous_mode = false;
  }
  SUBCASE("unless it has other data") {
    c.node().home = "copy@next";
  }
  CHECK(starts());
}

TEST_CASE(
    "decide: a nostream replica with its own WAL is compared with the leader before it starts") {
  auto c = healthy();
  c.id.tags.nostream = true;
  c.node().home = "data@boot";
  c.node().remembered = ha::decide(c.id, c.facts, c.memory).memory.remembered;
  c.crashed();
  c.node().role = NodeView::Role::replica;  // a person has created standby.signal again
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE(start != nullptr);
  CHECK(start->task.kind == ha::TaskKind::rejoin);
}
