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

TEST_CASE("machine: a backup from before the promotion does not demote the running primary") {
  auto c = healthy();
  c.i_lead();
  c.cluster().status_version = {7, 50};
  Agent agent(c);
  restore_standby_cluster(c);
  CHECK_FALSE(agent.read().facts().cluster->config->standby_cluster);
  // The primary has taken its lock again, and the store still has the old configuration.
  c.cluster().term.number += 2;
  c.cluster().term.follows_outside = false;
  ++c.cluster().leader->version.count;
  CHECK(agent.read().memory().restored_at == TimePoint{});
  CHECK_FALSE(agent.read().facts().cluster->config->standby_cluster);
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
