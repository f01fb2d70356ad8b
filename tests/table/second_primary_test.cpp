// Table tests of a node's decisions beside the last leader's server: this node is a new machine with
// that leader's name, a copy of it, or a replica that a person has promoted.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The cluster is paused, and the lock of n2 has expired. A person has promoted n1 at position 1000.
void promoted_in_pause(Case& c) {
  c.i_lead();
  c.nobody_leads();
  c.config().pause = true;
  c.memory.was_primary = false;
  c.cluster().term.holder = NodeName("n2");
  c.cluster().term.conn_url = "postgres://10.0.0.2:5432/postgres";
  c.node().timeline = TimelineId{3};
  c.memory.last_leader = NodeName("n2");
  c.node().history = {HistoryLine{.timeline = TimelineId{2}, .switch_lsn = Lsn{1000}}};
}

}  // namespace

TEST_CASE("decide: a second primary keeps the lock free") {
  check({
      {"an old answer as a standby does not free the lock of a leader that was lost in pause",
       [&](Case& c) {
         all_answer(c);
         c.cluster().status.paused = NodeName("n2");
         c.facts.last_primary_denied_at = c.memory.unlocked_since;
         c.facts.last_primary_undenied_at = t0;
       },
       "race-paused",
       {}},
      {"in pause a copy of the leader with another name does not take the lock",
       [&](Case& c) {
         c.i_lead();
         c.nobody_leads();
         c.config().pause = true;
         c.memory.was_primary = false;
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.conn_url = "postgres://10.0.0.2:5432/postgres";
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "adopt-primary",
       {}},
      {"in pause a promoted replica does not take the lock of a leader that is still a primary",
       [&](Case& c) {
         promoted_in_pause(c);
         c.facts.last_primary_led_at = c.facts.last_primary_asked_at;
       },
       "adopt-primary",
       {}},
      {"in pause a restored primary that lacks commits of the last leader does not take the lock",
       [&](Case& c) {
         promoted_in_pause(c);
         c.cluster().status.optime = Lsn{64 << 20};
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "adopt-primary",
       {}},
      {"in pause a promoted replica does not take the lock if a member has later WAL of the leader",
       [&](Case& c) {
         promoted_in_pause(c);
         c.unreachable("n2");
         c.answered("n3", 1001);
       },
       "adopt-primary",
       {}},
      {"in pause a promoted replica takes the lock if it has all WAL of the other members",
       [&](Case& c) {
         promoted_in_pause(c);
         c.unreachable("n2");
         c.answered("n3", 1000);
       },
       "adopt-primary",
       {"acquire-lock term=3"}},
      {"in pause a promoted replica does not take the lock beside another primary",
       [&](Case& c) {
         promoted_in_pause(c);
         c.unreachable("n2");
         c.answered("n3", 1000).in_recovery = false;
       },
       "adopt-primary",
       {}},
      {"in pause a promoted replica does not rely on status if the leader has run without the lock",
       [&](Case& c) {
         promoted_in_pause(c);
         c.memory.led_beside_at = c.facts.now;
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "adopt-primary",
       {}},
      {"in pause a promoted replica takes the lock if it is the only primary",
       [&](Case& c) {
         promoted_in_pause(c);
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "adopt-primary",
       {"acquire-lock term=3"}},
      {"a node with a new address takes the lock if nothing answers at its old one",
       [&](Case& c) {
         all_answer(c);
         (*c.cluster().failsafe)[c.id.node] = "http://10.0.0.9:8008/patroni";
         c.unreachable("n1");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a leader whose address has changed takes a new grant with this address",
       [](Case& c) {
         c.i_lead();
         c.cluster().term.conn_url = "postgres://10.0.0.9:5432/postgres";
         c.memory.last_term = c.cluster().term;
       },
       "note-timeline",
       {"acquire-lock rebind term=3"}},
      {"a leader takes a new grant if the key term is damaged",
       [](Case& c) {
         c.i_lead();
         c.memory.newest_grant = c.cluster().term.number;
         c.cluster().term = Term{};
         c.cluster().term.version = {12, 60};
       },
       "note-timeline",
       {"acquire-lock rebind term=0"}},
      {"a leader takes a new grant if a person has deleted the key term",
       [](Case& c) {
         c.i_lead();
         c.memory.last_term = c.cluster().term;
         c.memory.newest_grant = c.cluster().term.number;
         c.cluster().term = Term{};
       },
       "note-timeline",
       {"acquire-lock rebind term=0"}},
  });
}

TEST_CASE("decide: a replica that a person has promoted beside a paused leader tells the members") {
  auto c = healthy();
  c.config().pause = true;
  c.cluster().status.paused = NodeName("n2");
  c.cluster().term.reserved = TimelineId{2};
  c.node().role = NodeView::Role::primary;
  c.node().timeline = TimelineId{3};
  c.node().remembered.newest_grant = c.cluster().term.number;
  SUBCASE("the leader holds the lock") {}
  SUBCASE("the leader's key has expired, and its server answers as a primary") {
    c.nobody_leads();
    c.facts.last_primary_led_at = c.facts.last_primary_asked_at;
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(decision.memory.own_history);
  CHECK(decision.memory.own_history->promoted_by_hand());
}

TEST_CASE("decide: a promoted replica that lacks commits of a stopped leader tells the members") {
  auto c = healthy();
  promoted_in_pause(c);
  c.cluster().term.reserved = TimelineId{2};
  c.cluster().status.optime = Lsn{64 << 20};
  c.unreachable("n2");
  c.unreachable("n3");
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(decision.memory.own_history);
  CHECK(decision.memory.own_history->promoted_by_hand());
}

TEST_CASE("decide: a promoted replica takes a released lock only with the leader's whole log") {
  auto c = healthy();
  promoted_in_pause(c);
  c.unreachable("n2");
  c.unreachable("n3");
  auto& term = c.cluster().term;
  term.released = true;
  term.end_timeline = TimelineId{2};
  const auto takes_lock = [&](std::uint64_t end) {
    term.end = Lsn{end};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    return effect_of<ha::AcquireLock>(decision) != nullptr;
  };
  CHECK(takes_lock(1000));
  CHECK_FALSE(takes_lock(1100));
}

TEST_CASE("decide: a primary that takes the lock in a pause records the pause with the grant") {
  auto c = healthy();
  promoted_in_pause(c);
  c.unreachable("n2");
  c.unreachable("n3");
  c.cluster().term.released = true;
  c.cluster().term.end_timeline = TimelineId{2};
  c.cluster().term.end = Lsn{1000};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->status.find(R"("paused":"n1")") != std::string::npos);
}

TEST_CASE("decide: a primary that takes over the lock of Patroni records the pause with it") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.cluster().leader->session = SessionId("of Patroni");
  c.cluster().term = c.memory.last_term = Term{};
  c.memory.was_primary = false;
  c.facts.guard_deadline = TimePoint{};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->rebind.has_value());
  CHECK(grant->status.find(R"("paused":"n1")") != std::string::npos);
}

TEST_CASE("decide: a grant in a restored store records the pause again") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.cluster().status.paused = c.id.node;  // as read before the restore
  c.memory.restored_at = t0 - 1s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->status.find(R"("paused":"n1")") != std::string::npos);
  CHECK(grant->status_version == c.cluster().status_version);
}

TEST_CASE("decide: a grant in an emptied store records the pause and the last position again") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  SUBCASE("the agent has recorded this pause before") {
    c.memory.pause_told = true;
  }
  SUBCASE("the agent knows no record of this pause") {
    c.memory.status_written = ClusterStatus{};
    c.facts.guard_deadline = TimePoint{};
  }
  c.cluster().leader.reset();
  c.cluster().term = Term{};
  c.cluster().status = ClusterStatus{};
  c.cluster().status_version = dcs::Version{};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->status.find(R"("paused":"n1")") != std::string::npos);
  CHECK(grant->status.find(R"("optime":1000)") != std::string::npos);
}
