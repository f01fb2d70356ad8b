// Table tests of a node's decisions: how WAL that its server has not replayed yet counts in an election.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a synchronous standby that still replays counts by the WAL in its files") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  c.cluster().status.replayed[c.id.node] = Lsn{2000};
  c.unreachable("n2");
  c.answered("n3", 900);
  c.node().replays_own_log = true;
  c.node().own_log_end = Lsn{1900};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-synchronous");
  c.node().own_log_end = Lsn{2000};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: WAL that a restarted server has not replayed yet does not count as lag") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().status.optime = Lsn{20'000'000};
  c.unreachable("n2");
  c.answered("n3", 900);
  c.node().replays_own_log = true;
  c.node().own_log_end = Lsn{10'000'000};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
  c.node().own_log_end = Lsn{20'000'000};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a quorum standby that still replays counts by the WAL in its files") {
  auto c = healthy();
  c.nobody_leads();
  c.config().synchronous_mode = c.config().quorum_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"),
                      .voters = {NodeName("n1"), NodeName("n3")},
                      .quorum = 1,
                      .version = {9, 9}};
  c.cluster().status.replayed[c.id.node] = Lsn{2000};
  c.unreachable("n2");
  c.answered("n3", 900);
  c.node().replays_own_log = true;
  c.node().own_log_end = Lsn{1900};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.node().own_log_end = Lsn{2000};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a replica that still replays does not wait for a member with less WAL") {
  const auto takes_lock = [](std::uint64_t other) {
    auto c = healthy();
    c.nobody_leads();
    c.cluster().status.optime = Lsn{20'000'000};
    c.unreachable("n2");
    c.answered("n3", other);
    c.node().replays_own_log = true;
    c.node().own_log_end = Lsn{20'000'000};
    return effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK(takes_lock(10'000'000));
  CHECK_FALSE(takes_lock(20'000'000));
}

TEST_CASE("decide: a replica that still replays waits only 20 s for a member with a later replay") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().status.optime = Lsn{20'000'000};
  c.unreachable("n2");
  auto& other = c.answered("n3", 10'000'000);
  c.node().replays_own_log = true;
  c.node().own_log_end = Lsn{20'000'000};
  SUBCASE("that member also replays its own WAL") {
    other.has_more = true;
  }
  SUBCASE("in a standby cluster") {
    c.config().standby_cluster.emplace().host = "10.9.9.9";
    c.cluster().term.follows_outside = true;
  }
  c.memory.unlocked_since = t0 - 21s;
  c.memory.compared_since = t0 - 19s;
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.memory.compared_since = t0 - 20s;
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a replica passes a better candidate only within maximum_lag_on_failover") {
  const auto after_head_start = [](std::uint64_t other) {
    auto c = healthy();
    c.nobody_leads();
    c.unreachable("n2");
    c.answered("n3", other);
    const auto first = ha::decide(c.id, c.facts, c.memory);
    CHECK(effect_of<ha::AcquireLock>(first) == nullptr);

    c.memory = first.memory;
    const auto later = c.facts.now = t0 + 1min;
    c.facts.session_valid_until = later + 9s;
    c.node().observed_at = c.facts.last_primary_asked_at = c.facts.store_answered_at = later;
    c.unreachable("n2", later);
    c.answered("n3", other, later);
    return ha::decide(c.id, c.facts, c.memory);
  };

  const auto close = after_head_start(2000);
  CHECK_MESSAGE(effect_of<ha::AcquireLock>(close) != nullptr, close.summary);
  const auto distant = after_head_start(20'000'000);
  CHECK(effect_of<ha::AcquireLock>(distant) == nullptr);
  CHECK(distant.needs_operator);
}
