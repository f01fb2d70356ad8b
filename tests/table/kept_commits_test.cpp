// Tests a standby cluster that keeps commits which its external server lacks.
#include "model/codec.hpp"
#include "old_grant_cases.hpp"
#include "rows.hpp"
#include "standby_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

Case without_leader() {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.unreachable("n3");
  c.config().standby_cluster = StandbyCluster{.host = "10.9.9.9"};
  c.cluster().term.follows_outside = c.cluster().term.own_history = true;
  c.cluster().term.timeline = c.node().timeline;
  return c;
}

}  // namespace

TEST_CASE("decide: a member that lacks commits which its site keeps does not lead the site") {
  auto c = without_leader();
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  c.cluster().status.optime = Lsn{1100};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
}

TEST_CASE("decide: a member on the other site's timeline leads if it has all commits of its site") {
  auto c = without_leader();
  const auto own = c.node().timeline;
  c.node().timeline = TimelineId{to_int(own) + 2};
  c.cluster().status.optime = c.cluster().term.lsn = Lsn{900};
  c.node().history = {HistoryLine{}};
  c.node().history[0].timeline = own;
  c.node().history[0].switch_lsn = Lsn{900};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  c.node().history[0].switch_lsn = Lsn{899};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
}

TEST_CASE("decide: a member waits only a limited time for one on the other site's timeline") {
  auto c = without_leader();
  c.answered("n3", 5000).timeline = TimelineId{to_int(c.node().timeline) + 2};
  const auto takes_lock = [&] {
    return ha::decide(c.id, c.facts, c.memory).summary.starts_with("requesting the lock");
  };
  CHECK_FALSE(takes_lock());
  c.memory.unlocked_since = t0 - 10min;
  CHECK(takes_lock());
}

TEST_CASE("decide: a site keeps its commits although its store was emptied") {
  auto c = without_leader();
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.cluster().term = Term{};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(grant != nullptr, decision.summary);
  CHECK(grant->next.own_history);
}

TEST_CASE("decide: a member of a standby cluster follows although the store was once lost") {
  auto c = healthy();
  c.config().standby_cluster = StandbyCluster{.host = "10.9.9.9"};
  c.cluster().term.follows_outside = true;
  c.cluster().members[1].role = "standby_leader";
  c.cluster().losses = {{TimelineId{1}, Lsn{1}}};
  c.node().upstream.clear();
  CHECK(effect_of<ha::StartTask>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a standby cluster hears its members after the store has lost everything") {
  auto c = without_leader();
  c.wiped();
  c.id.bootstrap_dcs.set("standby_cluster", json::Value::object().set("host", "10.9.9.9"));
  c.node().remembered.members = {NodeName("n2")};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-missing");
}

TEST_CASE("machine: a site that was promoted after the backup of its store waits for an operator") {
  auto c = healthy();
  c.id.last_config = json::Value::object().set("ttl", 30);
  c.config() = *parse_dynamic_config(*json::parse(R"({"standby_cluster":{"host":"10.9.9.9"}})"));
  c.cluster().term.follows_outside = true;
  c.node().remembered.led_itself = true;
  c.node().streaming = false;
  ha::Machine machine(c.id);
  c.nobody_leads();
  c.node().remembered.newest_grant = 4;
  CHECK(look(machine, c, t0).rule == "race-unconfigured");
  CHECK_FALSE(machine.facts().cluster->term.follows_outside);
  CHECK_FALSE(machine.facts().cluster->config->standby_cluster);
}

TEST_CASE("decide: a member that lacks commits does not lead after a demotion was undone") {
  auto c = without_leader();
  c.config().standby_cluster.reset();
  c.cluster().status.optime = Lsn{1100};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
}

TEST_CASE("decide: a new standby cluster may lack commits of the site that it replaces") {
  auto c = without_leader();
  c.cluster().term = Term{};
  c.cluster().status = ClusterStatus{};
  c.memory.remembered = ClusterMemory{};
  c.memory.bootstrapped_here = true;
  c.memory.claim_session = c.facts.session;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* lock = effect_of<ha::AcquireLock>(decision);
  REQUIRE_MESSAGE(lock != nullptr, decision.summary);
  CHECK(lock->losses == std::vector<LogPosition>{{c.node().timeline, c.node().last_lsn()}});
}

TEST_CASE("machine: a site knows that it had a primary although the key term is damaged") {
  auto c = healthy();
  c.id.last_config = *json::parse(R"({"standby_cluster":{"host":"10.9.9.9"}})");
  c.config() = *parse_dynamic_config(c.id.last_config);
  ha::Machine machine(c.id);
  SUBCASE("the agent has read the key before") {
    look(machine, c, t0);
  }
  SUBCASE("the agent starts afterwards") {
    c.node().remembered.newest_grant = c.cluster().term.number;
    c.node().remembered.led_itself = true;
  }
  c.cluster().term = Term{};
  c.cluster().term.version = {12, 60};
  look(machine, c, t0 + 1s);
  CHECK(machine.facts().led_itself);
}

TEST_CASE("decide: the leader of a demoted site that returns with older data releases the lock") {
  const auto rule = [](NodeView::Role role, bool own_history, Lsn end) {
    auto c = without_leader();
    was_down(c);
    c.memory.remembered.members = {NodeName("n2")};
    c.cluster().term.own_history = own_history;
    c.node().role = role;
    c.node().flushed = c.node().received = c.node().replayed = end;
    return std::string(ha::decide(c.id, c.facts, c.memory).rule);
  };
  CHECK(rule(NodeView::Role::primary, true, Lsn{900}) == "older-data");
  CHECK(rule(NodeView::Role::primary, false, Lsn{900}) == "older-data");
  CHECK(rule(NodeView::Role::replica, true, Lsn{900}) == "older-data");
  CHECK(rule(NodeView::Role::replica, false, Lsn{900}) == "rebind-lock");
  CHECK(rule(NodeView::Role::primary, true, Lsn{1000}) == "rebind-lock");
}

TEST_CASE("decide: a former primary that lacks commits of its site starts without new WAL") {
  auto c = without_leader();
  c.crashed();
  c.memory.remembered.members = {NodeName("n2")};
  c.node().role = NodeView::Role::primary;
  c.node().flushed = Lsn{900};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(start != nullptr, decision.summary);
  CHECK(start->task.kind == ha::TaskKind::start);
  CHECK(start->task.keeps_log_end);
  CHECK(start->task.own_wal_first);
}

TEST_CASE("decide: a replica with the tag nostream reloads once its demoted site has streamed") {
  auto c = without_leader();
  c.id.tags.nostream = true;
  const auto reloads = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* start = effect_of<ha::StartTask>(decision);
    return decision.memory.reload_due ||
           (start != nullptr && start->task.kind == ha::TaskKind::reload);
  };
  c.memory.remembered.own_history = c.node().remembered.own_history = true;
  CHECK_FALSE(reloads());
  c.cluster().term.own_history = false;
  CHECK(reloads());
}

TEST_CASE("decide: the leader of a demoted site keeps the lock if it restarts after its rewind") {
  auto c = without_leader();
  was_down(c);
  c.memory.remembered.members = {NodeName("n2")};
  c.node().role = NodeView::Role::replica;
  c.node().timeline = TimelineId{to_int(c.cluster().term.timeline) + 2};
  c.node().flushed = c.node().received = c.node().replayed = Lsn{900};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "rebind-lock");
}

TEST_CASE("decide: the position of a site that keeps commits omits an incomplete record") {
  const auto recorded = [](bool replays) {
    auto c = healthy();
    i_lead_it(c);
    c.cluster().term.own_history = true;
    c.memory.status_at = t0 - 1min;
    c.node().streaming = false;
    c.node().replays = replays;
    c.node().replayed = Lsn{1100};
    c.node().received = Lsn{1140};
    for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
      if (const auto* write = std::get_if<ha::WriteKey>(&effect);
          write != nullptr && write->kind == ha::InFlight::status)
        return codec::parse_status(write->value).optime;
    return Lsn{};
  };
  CHECK(recorded(false) == Lsn{1100});
  CHECK(recorded(true) == Lsn{1140});
}

TEST_CASE("machine: an agent that has missed a promotion forgets the former standby leader") {
  auto c = healthy();
  standby(c);
  auto& term = c.cluster().term;
  term.holder = NodeName("n2");
  term.follows_outside = true;
  c.id.tags.nofailover = true;  // a node that requests the lock ignores its reads
  ha::Machine machine(c.id);
  look(machine, c, t0);
  c.cluster().leader.reset();
  c.cluster().members.resize(1);
  const auto role_at = [&](TimePoint at) {
    look(machine, c, at);
    return machine.facts().known_members.at(NodeName("n2")).role;
  };
  CHECK(role_at(t0 + 1s) == "standby_leader");
  ++term.number;
  ++term.version.count;
  term.follows_outside = false;
  CHECK(role_at(t0 + 2s) != "standby_leader");
}
