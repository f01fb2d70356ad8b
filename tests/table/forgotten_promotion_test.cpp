// Tests a store that is restored from a backup from before `promote-cluster`.
#include "standby_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// An agent that has read the store of `c` once.
class Agent {
 public:
  explicit Agent(Case& c) : case_(c), machine_(c.id) {
    machine_.step(now_, WallTime{}, ha::PostgresObserved{c.node()});
    read();
  }

  // Reads the store again.
  const ha::Machine& read() {
    auto view = case_.cluster();
    view.read_started = now_ += 10ms;
    machine_.step(now_, WallTime{}, ha::ClusterRead{std::move(view)});
    return machine_;
  }

 private:
  Case& case_;
  ha::Machine machine_;
  TimePoint now_ = t0 - 1s;
};

void restore_standby_cluster(Case& c) {
  standby(c);
  --c.cluster().term.number;
  c.cluster().term.follows_outside = true;
  c.cluster().term.timeline = TimelineId{1};
}

}  // namespace

TEST_CASE("machine: a member repeats a promotion until the restored store has a new grant") {
  auto c = healthy();
  Agent agent(c);
  restore_standby_cluster(c);
  CHECK(agent.read().memory().repeats_promotion);
  c.cluster().term.number += 2;
  ++c.cluster().leader->version.count;
  CHECK_FALSE(agent.read().memory().repeats_promotion);
}

TEST_CASE("decide: a member announces a repeated promotion before it writes the configuration") {
  auto c = healthy();
  c.say_failsafe_mode();
  c.memory.restored_at = t0 - 1s;
  c.memory.restored_config = c.cluster().config_version;
  c.memory.repeats_promotion = true;
  const auto first = ha::decide(c.id, c.facts, c.memory);
  CHECK(first.memory.published.repeats_promotion);
  CHECK(effect_of<ha::WriteKey>(first) == nullptr);
  c.cluster().members[0].repeats_promotion = true;
  CHECK(effect_of<ha::WriteKey>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("machine: a standby leader is promoted by an operator but not by a repeated promotion") {
  for (const bool repeated : {true, false}) {
    CAPTURE(repeated);
    auto c = healthy();
    i_lead_it(c);
    Agent agent(c);
    c.config() = DynamicConfig{};
    ++c.cluster().config_version.count;
    c.cluster().members[1].repeats_promotion = repeated;
    const auto& memory = agent.read().memory();
    c.memory.restored_at = memory.restored_at;
    c.memory.restored_leader = memory.restored_leader;
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    CHECK(decision.rule == (repeated ? "lock-of-before" : "promote"));
    CHECK((effect_of<ha::ReleaseLock>(decision) != nullptr) == repeated);
  }
}

TEST_CASE("machine: a promoted site does not measure its lag against a restored standby leader") {
  auto c = healthy();
  Agent agent(c);
  const auto own = c.cluster().status.optime;
  restore_standby_cluster(c);
  c.cluster().status.optime = Lsn{100'000'000};
  CHECK(agent.read().facts().cluster->status.optime == own);
  CHECK(agent.read().facts().cluster->status.optime == own);
}

TEST_CASE("machine: a restarted agent also ignores the position of a restored standby leader") {
  auto c = healthy();
  c.id.last_config = json::Value::object().set("ttl", 30);
  c.node().remembered.led_itself = true;
  c.node().remembered.newest_grant = c.cluster().term.number;
  restore_standby_cluster(c);
  c.cluster().status.optime = Lsn{100'000'000};
  Agent agent(c);
  CHECK(agent.read().facts().cluster->status.optime == c.node().last_lsn());
}

TEST_CASE("decide: a member that has missed a promotion does not race with a higher timeline") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().term.follows_outside = true;
  c.node().timeline = TimelineId{7};
  c.node().streaming = false;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule != "race-behind");
  c.cluster().members[2].repeats_promotion = true;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
}

TEST_CASE("decide: a stream from a forgotten primary does not end the protection of its commits") {
  auto c = healthy();
  restore_standby_cluster(c);
  c.memory.store_went_back = true;
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.store_went_back);
  c.node().timeline = TimelineId{6};
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.store_went_back);
}

TEST_CASE("decide: an equal timeline number does not end the protection of forgotten commits") {
  auto c = healthy();
  restore_standby_cluster(c);
  c.memory.store_went_back = true;
  c.node().history = {{.timeline = TimelineId{1}, .switch_lsn = Lsn{900}}};
  for (const auto began : {Lsn{800}, Lsn{900}}) {
    for (auto& member : c.cluster().members) member.timeline_began = began;
    CHECK(ha::decide(c.id, c.facts, c.memory).memory.store_went_back == (began != Lsn{900}));
  }
}

TEST_CASE("decide: a replica of a standby leader notes its kept commits for the next run") {
  auto c = healthy();
  restore_standby_cluster(c);
  c.node().streaming = false;
  c.memory.store_went_back = true;
  c.memory.own_history = ha::OwnHistory{.what = "timeline 6", .compared_at = t0 - 1s};
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.remembered.origin != c.cluster().term.origin);
}

TEST_CASE("decide: a named member says that a higher timeline may be the other site's") {
  auto c = healthy();
  c.nobody_leads();
  c.node().streaming = false;
  c.config().check_timeline = true;
  c.cluster().term.timeline = TimelineId{7};
  c.cluster().failover.candidate = c.id.node;
  c.memory.repeats_promotion = true;
  c.answered("n2", 1000).timeline = TimelineId{7};
  c.answered("n3", 1000);
  CHECK(ha::decide(c.id, c.facts, c.memory).summary.find("n2 has missed") != std::string::npos);
}

TEST_CASE("decide: a grant to a standby leader requires the configuration that it has read") {
  auto c = healthy();
  i_lead_it(c);
  c.cluster().leader->session = SessionId("s0");
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* grant = effect_of<ha::AcquireLock>(decision);
  REQUIRE(grant != nullptr);
  CHECK(grant->config.empty());
  CHECK(grant->config_version == c.cluster().config_version);
}
