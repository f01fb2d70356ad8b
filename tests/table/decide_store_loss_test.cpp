// Table tests of a node's decisions after the store has lost everything.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// n1 is the first node that comes back after the store was emptied, while all machines were down.
// All old leases have expired.
void first_back(Case& c) {
  c.nobody_leads();
  c.wiped();
  c.cluster().initialize = system_id.str();
  c.cluster().members.clear();
  c.facts.known_members.clear();
  c.memory.last_leader = NodeName();
  c.memory.remembered = ClusterMemory{};
  c.memory.started_at = c.memory.unlocked_since = t0 - 11s;
  c.node().upstream.clear();
  c.node().streaming = false;
  c.node().observed_at = t0;
}

// A restarted agent finds its primary and an empty store. The data directory remembers n2.
void primary_with_old_lease(Case& c, Duration left) {
  first_back(c);
  c.node().role = NodeView::Role::primary;
  c.node().flushed = Lsn{1000};
  c.node().remembered.members = {NodeName("n2")};
  c.facts.guard_deadline = t0 + left;
}

void is_back(Case& c, const char* name) {
  Member member;
  member.name = NodeName(name);
  member.api_url = std::string("http://") + name;
  member.role = "replica";
  c.facts.known_members[member.name] = member;
}

}  // namespace

TEST_CASE("decide: a primary says that its claim waits for its member key") {
  auto c = healthy();
  first_back(c);
  c.cluster().initialize.reset();
  c.node().role = NodeView::Role::primary;
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.find("member key") != std::string::npos, summary);
}

TEST_CASE("decide: a standby cluster waits only for the members that it had under its own scope") {
  auto c = healthy();
  first_back(c);
  c.id.bootstrap_dcs = *json::parse(R"({"standby_cluster":{"host":"10.9.9.9"}})");
  c.node().remembered.members = {NodeName("n2")};  // all that remains of another scope's notes
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  c.node().remembered.newest_grant = 2;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-missing");
}

TEST_CASE("decide: the next leader after a loss of the store") {
  check({
      {"in an emptied store a node that remembers no other member takes the lock",
       [](Case& c) { first_back(c); },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"in an emptied store a node waits for the members that it remembers",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2"), NodeName("n3")};
       },
       "race-missing",
       {}},
      {"in an emptied store a node asks a member that is back for its position",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
       },
       "race-missing",
       {"probe n2"}},
      {"in an emptied store a node waits for a member whose volume is not mounted",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         auto& member = c.facts.known_members.at(NodeName("n2"));
         member.role = "uninitialized";
         member.data_unusable = true;
       },
       "race-missing",
       {}},
      {"in an emptied store a node waits for a member that still reads its own log",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 900).has_more = true;
       },
       "race-missing",
       {}},
      {"in an emptied store a node does not wait for a member that itself waits with a backup",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         auto& peer = c.answered("n2", 0);
         peer.reachable = false;
         peer.starting = peer.from_backup = true;
       },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"in an emptied store the node with the most WAL takes the lock once all members are back",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 900);
       },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"in an emptied store a replica takes the lock once all members that it remembers have "
       "answered",
       [](Case& c) {
         first_back(c);
         c.cluster().initialize.reset();
         c.node().remembered.newest_grant = 3;
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 900);
       },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"in an emptied store a replica waits while a member that it remembers is silent",
       [](Case& c) {
         first_back(c);
         c.cluster().initialize.reset();
         c.node().remembered.newest_grant = 3;
         c.node().remembered.members = {NodeName("n2"), NodeName("n3")};
         is_back(c, "n2");
         c.answered("n2", 900);
       },
       "race-missing",
       {}},
      {"standbys that have never seen a leader wait for the agent of their primary",
       [](Case& c) {
         first_back(c);
         c.cluster().initialize.reset();
         is_back(c, "n2");
         c.answered("n2", 900);
       },
       "race-excluded",
       {}},
      {"a standby waits for its primary although a former primary has claimed the cluster",
       [](Case& c) {
         first_back(c);
         is_back(c, "n2");
         c.answered("n2", 900).timeline = TimelineId{1};
       },
       "race-excluded",
       {}},
      {"a stopped primary leads although a former primary has claimed the cluster",
       [](Case& c) {
         first_back(c);
         c.memory.had_primary_data = true;
         is_back(c, "n2");
         c.answered("n2", 900).timeline = TimelineId{1};
       },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"a primary does not claim the cluster before the store has its member key",
       [](Case& c) {
         first_back(c);
         c.cluster().initialize.reset();
         c.node().role = NodeView::Role::primary;
       },
       "adopt-primary",
       {}},
      {"a primary claims the cluster once the store has its member key",
       [](Case& c) {
         const auto key = c.cluster().members.front();
         first_back(c);
         c.cluster().members = {key};
         c.cluster().initialize.reset();
         c.node().role = NodeView::Role::primary;
       },
       "adopt-primary",
       {"write initialize=7268616322854375442"}},
      {"in an emptied store a replica without a memory of its cluster waits for an operator",
       [](Case& c) {
         first_back(c);
         c.cluster().initialize.reset();
       },
       "race-excluded",
       {}},
      {"in an emptied store a node leaves the lock to a newer timeline even without check_timeline",
       [](Case& c) {
         first_back(c);
         c.id.bootstrap_dcs = json::Value::object().set("check_timeline", false);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 900).timeline = TimelineId{3};
       },
       "acquire-lock",
       {}},
      {"in an emptied store a node does not lead without the newer data of a member that may not "
       "lead",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 1100).nofailover = true;
       },
       "acquire-lock",
       {}},
      {"in an emptied store a node leads beside a member that may not lead and has no newer data",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 1000).nofailover = true;
       },
       "acquire-lock",
       {"acquire-lock term=0"}},
      {"in an emptied store an operator's candidate takes the lock without the missing members",
       [](Case& c) {
         first_back(c);
         c.node().remembered.members = {NodeName("n2"), NodeName("n3")};
         c.request("", "n1");
       },
       "race-by-request",
       {"acquire-lock term=0"}},
      {"in an emptied store an operator's candidate first asks the members that are back for their "
       "timelines",
       [](Case& c) {
         first_back(c);
         is_back(c, "n2");
         c.request("", "n1");
       },
       "race-by-request",
       {"probe n2"}},
      {"in an emptied store an operator's candidate asks members again that answered before the "
       "request",
       [](Case& c) {
         first_back(c);
         is_back(c, "n2");
         c.unreachable("n2", t0 - 100ms);
         c.request("", "n1");
       },
       "race-by-request",
       {"probe n2"}},
      {"in an emptied store an operator's candidate does not lead if a member has a newer timeline",
       [](Case& c) {
         first_back(c);
         is_back(c, "n2");
         c.answered("n2", 900).timeline = TimelineId{3};
         c.request("", "n1");
       },
       "race-by-request",
       {}},
      {"in an emptied store a primary that was started with its machine stops if members are "
       "missing",
       [](Case& c) {
         first_back(c);
         c.node().role = NodeView::Role::primary;
         c.node().flushed = Lsn{1000};
         c.node().remembered.members = {NodeName("n2")};
       },
       "adopt-primary",
       {"start-task stop"}},
      {"in an emptied store a primary of a paused cluster continues if members are missing",
       [](Case& c) {
         first_back(c);
         c.id.bootstrap_dcs = json::Value::object().set("pause", true);
         c.node().role = NodeView::Role::primary;
         c.node().flushed = Lsn{1000};
         c.node().remembered.members = {NodeName("n2")};
       },
       "adopt-primary",
       {}},
      {"in an emptied store a primary of a paused cluster takes the lock once all members are back",
       [](Case& c) {
         first_back(c);
         c.id.bootstrap_dcs = json::Value::object().set("pause", true);
         c.node().role = NodeView::Role::primary;
         c.node().flushed = Lsn{1000};
         c.node().remembered.members = {NodeName("n2")};
         is_back(c, "n2");
         c.answered("n2", 900);
       },
       "adopt-primary",
       {"acquire-lock term=0"}},
      {"in an empty store a primary waits for its members while its old lease lasts",
       [](Case& c) { primary_with_old_lease(c, 5s); },
       "adopt-primary",
       {}},
      {"in an empty store a primary asks a member again whose server was still starting",
       [](Case& c) {
         primary_with_old_lease(c, 5s);
         is_back(c, "n2");
         c.answered("n2", 900);
         auto& answer = c.facts.peers.at(NodeName("n2"));
         answer.reachable = false;
         answer.asked_at = t0 - 1s;
       },
       "adopt-primary",
       {"probe n2"}},
      {"in an empty store a primary stops in order if its members have not reported in time",
       [](Case& c) { primary_with_old_lease(c, 900ms); },
       "adopt-primary",
       {"start-task stop"}},
  });
}

TEST_CASE("decide: the grant for a paused primary settles the failover that names this primary") {
  auto c = healthy();
  first_back(c);
  c.id.bootstrap_dcs = json::Value::object().set("pause", true);
  c.node().role = NodeView::Role::primary;
  c.node().remembered.members = {NodeName("n2")};
  c.request("", "n1");
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_MESSAGE(effect_of<ha::AcquireLock>(decision) != nullptr, decision.summary);
  CHECK(decision.memory.served_request == c.cluster().failover.version);
}

// An operator has lowered `ttl`, and names a candidate in the emptied store. The last leader is cut
// off, and still relies on a longer lease.
TEST_CASE("machine: an emptied store does not shorten the leases from before") {
  auto c = healthy();
  c.cluster().term.ttl = 30s;
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  c.wiped();
  c.cluster().leader.reset();
  c.request("", "n1");
  // The store renews the session of this node all the time.
  for (auto after = 1s; after < 30s; after += 5s) look(machine, c, t0 + after);
  CHECK(look(machine, c, t0 + 30s).rule == "race-unknown");
  CHECK(look(machine, c, t0 + 31s).rule == "race-by-request");
}

TEST_CASE("decide: the first leader writes the end of its log to the store") {
  auto c = healthy();
  first_back(c);
  c.node().remembered.losses = {{TimelineId{1}, Lsn{500}}};
  auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  REQUIRE(effect_of<ha::AcquireLock>(decision)->losses);
  CHECK(*effect_of<ha::AcquireLock>(decision)->losses ==
        std::vector<LogPosition>{{TimelineId{1}, Lsn{500}}, {TimelineId{2}, Lsn{1000}}});
  // The key `losses` protects data that may be newer than the leader's. This primary has led until
  // the store was emptied, so no newer data can exist, and it does not write `losses`.
  c = healthy();
  c.i_lead();
  c.cluster().leader.reset();
  c.wiped();
  c.cluster().initialize = system_id.str();
  c.memory.reclaim_until = t0 + 1s;
  decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
  CHECK_FALSE(effect_of<ha::AcquireLock>(decision)->losses);
}

// The recovery of a backup begins a new timeline. Members with WAL of the timeline before, from beyond
// this point, may have newer data.
TEST_CASE("decide: a leader with the data of a backup writes where its timeline began") {
  auto c = healthy();
  first_back(c);
  c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{800}}};
  const auto losses = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::AcquireLock>(decision);
    CAPTURE(decision.summary);
    REQUIRE(order != nullptr);
    return order->losses.value_or(std::vector<LogPosition>());
  };
  const LogPosition branch{TimelineId{1}, Lsn{800}};
  const LogPosition end{TimelineId{2}, Lsn{1000}};
  SUBCASE("a member that does not remember the cluster") {
    CHECK(losses() == std::vector{branch, end});
  }
  SUBCASE("a recovery that has followed the timeline of an earlier attempt") {
    c.node().history.push_back(HistoryLine{.timeline = TimelineId{2}, .switch_lsn = Lsn{900}});
    c.node().timeline = TimelineId{3};
    const LogPosition second{TimelineId{2}, Lsn{900}};
    CHECK(losses() == std::vector{branch, second, LogPosition{TimelineId{3}, Lsn{1000}}});
  }
  SUBCASE("a member that remembers the cluster") {
    c.memory.remembered.newest_grant = 3;
    CHECK(losses() == std::vector{end});
  }
  SUBCASE("the creator of a new cluster") {
    c.node().role = NodeView::Role::primary;
    c.node().flushed = Lsn{1000};
    c.memory.bootstrapped_here = true;
    c.memory.claim_session = c.facts.session;
    CHECK(losses() == std::vector{branch});
    c.node().history.clear();  // from initdb
    CHECK(losses().empty());
  }
}

TEST_CASE("decide: timeline numbers that a store may have forgotten are left out") {
  auto c = healthy();
  first_back(c);
  const auto reserved = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    REQUIRE(effect_of<ha::AcquireLock>(decision) != nullptr);
    return to_int(effect_of<ha::AcquireLock>(decision)->next.reserved);
  };
  CHECK(reserved() >= 2 + 16);
  // No agent has managed this data directory before. So no store can have reserved a timeline
  // number for its cluster.
  c.id.new_to_stores = true;
  CHECK(reserved() == 3);
  // This agent has seen a leader since it started, and then the store was lost. That leader may
  // have reserved timeline numbers.
  c.memory.newest_grant = 5;
  CHECK(reserved() >= 2 + 16);
}

TEST_CASE("decide: a leader writes a lost `status` before its next heartbeat") {
  auto c = healthy();
  c.i_lead();
  c.node().flushed = Lsn{1100};
  c.memory.status_at = c.cluster().read_started - 1ms;
  const auto writes = [&] {
    return std::ranges::any_of(ha::decide(c.id, c.facts, c.memory).effects, [](const auto& effect) {
      const auto* write = std::get_if<ha::WriteKey>(&effect);
      return write != nullptr && write->kind == ha::InFlight::status;
    });
  };
  CHECK_FALSE(writes());
  c.cluster().status = {};
  CHECK(writes());
}
