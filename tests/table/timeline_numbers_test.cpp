// Tests that no two promotions start timelines with the same number.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: two promotions never start timelines with the same number (747)") {
  // When a node takes the lock, it reserves a timeline number that no earlier leader has reserved.
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  c.cluster().term.reserved =
      TimelineId{3};  // the promotion of n2, of which no node here has any data
  auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(decision)->next.reserved == TimelineId{4});
  // A primary that takes its lock again continues on its own timeline, so it needs no new number.
  c = healthy();
  c.i_lead();
  c.lead("n1", "s0");
  c.memory.reclaim_until = t0 + 5s;
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(decision)->next.reserved == TimelineId{2});
  // PostgreSQL would choose timeline 3 by itself. The promotion gets a number only if PostgreSQL's
  // own choice would be too low.
  c = healthy();
  c.lead("n1", "s1");
  c.cluster().term.reserved = TimelineId{3};
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::StartTask>(decision) != nullptr);
  CHECK(effect_of<ha::StartTask>(decision)->task.timeline_min == TimelineId{});
  c.cluster().term.reserved = TimelineId{4};
  decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(effect_of<ha::StartTask>(decision)->task.timeline_min == TimelineId{4});
}

TEST_CASE("decide: after a loss of the store no timeline number is used twice (4217)") {
  // An operator chooses n1 as the leader while the last leader is away. The last leader may have
  // begun a timeline of which no node here has any data.
  auto c = healthy();
  c.nobody_leads();
  c.wiped();
  c.request("", "n1");
  c.unreachable("n2");
  c.answered("n3", 900);
  auto decision = ha::decide(c.id, c.facts, c.memory);
  // n1 must wait, because the last leader's machine might only be suspended. It would then still
  // have a lease that the store has forgotten (simulator seed 5003619).
  CHECK(decision.rule == "race-unknown");
  CHECK(effect_of<ha::AcquireLock>(decision) == nullptr);
  c.memory.unlocked_since = t0 - c.id.timing.ttl;
  c.facts.last_primary_asked_at = t0 - 300ms;
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(to_int(effect_of<ha::AcquireLock>(decision)->next.reserved) > 10);
  // An operator has written a new configuration since the loss of the store. This does not bring
  // back the reserved timeline numbers, so n1 must still leave out a range of numbers (simulator
  // seed 347).
  c.cluster().config = DynamicConfig{};
  c.cluster().config_version = {90, 90};
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(to_int(effect_of<ha::AcquireLock>(decision)->next.reserved) > 10);
}

TEST_CASE("decide: a member's timeline shows that a restored store has forgotten numbers (1116)") {
  auto c = healthy();
  c.nobody_leads();
  c.config().check_timeline = false;
  c.cluster().term.reserved = TimelineId{2};
  c.unreachable("n2");
  c.unreachable("n3");
  const auto reserved = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::AcquireLock>(decision);
    REQUIRE(order != nullptr);
    return to_int(order->next.reserved);
  };
  CHECK(reserved() == 3);
  // n3 is on a timeline that the restored store does not know. Other members may have begun more
  // timelines that the store does not know, so n1 leaves out a range of numbers.
  c.facts.known_members[NodeName("n3")].timeline = TimelineId{3};
  CHECK(reserved() > 10);
}

TEST_CASE("decide: a leader that was renamed in a pause keeps the position of its promotion") {
  auto c = healthy();
  c.nobody_leads();
  c.config().pause = true;
  c.node().role = NodeView::Role::primary;
  c.node().flushed = Lsn{1000};
  auto& term = c.cluster().term;
  term.holder = NodeName("n0");
  term.conn_url = c.id.conn_url;
  term.lsn = Lsn{900};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(order != nullptr, decision.summary);
  CHECK(order->next.lsn == Lsn{900});
}

// A promotion can fail after PostgreSQL has begun the new timeline, for example because
// `recovery_end_command` hangs. No client could write there.
TEST_CASE("decide: a failed promotion does not make the data of the other members older") {
  auto c = healthy();
  c.nobody_leads();
  auto& term = c.cluster().term;
  term.holder = c.id.node;
  term.timeline = TimelineId{2};
  term.lsn = Lsn{900};
  term.reserved = c.node().timeline = TimelineId{3};
  term.released = true;
  c.memory.last_leader = NodeName();
  c.unreachable("n2");
  c.unreachable("n3");
  auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::AcquireLock>(decision);
  REQUIRE(order != nullptr);
  CHECK(order->next.timeline == TimelineId{2});
  CHECK(order->next.lsn == Lsn{900});
  CHECK(order->next.reserved == TimelineId{4});
  // The other node returns. It has every commit, so it leads.
  const auto granted = order->next;
  c = healthy();
  c.nobody_leads();
  c.cluster().term = granted;
  c.cluster().term.holder = c.memory.last_leader;  // n2, whose promotion has failed again
  c.cluster().term.released = true;
  c.memory.unlocked_since = t0 - 5s;
  c.answered("n2", 1100).timeline = TimelineId{4};
  c.answered("n3", 900);
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a timeline on which a node has led counts although `history` lacks it") {
  const auto timeline = [](std::uint32_t reserved, std::uint64_t end) {
    auto c = healthy();
    c.nobody_leads();
    auto& term = c.cluster().term;
    term.holder = c.id.node;
    term.reserved = TimelineId{reserved};
    term.end = Lsn{end};
    term.released = true;
    c.node().timeline = TimelineId{3};
    c.memory.last_leader = NodeName();
    c.unreachable("n2");
    c.unreachable("n3");
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::AcquireLock>(decision);
    REQUIRE(order != nullptr);
    return to_int(order->next.timeline);
  };
  CHECK(timeline(3, 0) == 1);     // its promotion has failed
  CHECK(timeline(3, 1000) == 3);  // it was stopped in order before it could write `history`
  CHECK(timeline(2, 0) == 3);     // the store was restored, and has forgotten the promotion
}

TEST_CASE("decide: an agent that has just started skips no timeline number for an absent member") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  c.node().streaming = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(decision)->next.reserved == TimelineId{3});
}

TEST_CASE("decide: a replica leaves the lock to a last leader that has kept its timeline") {
  for (const bool kept : {false, true}) {
    auto c = healthy();
    c.nobody_leads();
    auto& term = c.cluster().term;
    term.holder = NodeName("n2");
    term.timeline = TimelineId{2};
    term.reserved = TimelineId{3};
    term.keeps_timeline = kept;
    term.released = true;
    c.memory.unlocked_since = t0 - 5s;
    c.answered("n2", 1100);
    c.answered("n3", 900);
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    CHECK((effect_of<ha::AcquireLock>(decision) == nullptr) == kept);
  }
}

TEST_CASE("decide: a timeline number is skipped if a member has left during a pause") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
  c.memory.servers_of_pause[NodeName("n4")].answered_at = t0;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK(to_int(effect_of<ha::AcquireLock>(decision)->next.reserved) ==
        to_int(c.node().timeline) + 2);
}

TEST_CASE("decide: WAL beyond the end of its timeline does not show that a standby is complete") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.unreachable("n3");
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  c.cluster().history->front().switch_lsn = Lsn{500};
  c.node().timeline = TimelineId{1};
  c.cluster().status.replayed[c.id.node] = Lsn{900};  // confirmed on timeline 2
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-synchronous");
  // The files of a restarted standby with a delay may continue on timeline 2.
  auto delayed = c;
  delayed.node().received = delayed.node().replayed = Lsn{400};
  delayed.node().own_log_end = Lsn{1000};
  CHECK(ha::decide(c.id, delayed.facts, c.memory).rule != "race-synchronous");
  c.cluster().status.replayed[c.id.node] = Lsn{500};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->sync.value().replayed.at(c.id.node) == Lsn{500});
}
