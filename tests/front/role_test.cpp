// Tests which of a node's statuses change the role of an Agent.
#include "front/standing.hpp"

#include <doctest/doctest.h>

#include "front/agent_status.hpp"

using namespace spilo;

namespace {

// One status: `server` is "primary", "replica" or "down", and `role` is that of the member key.
struct Step {
  std::string server;
  std::string role;
  bool lock = false;
  bool hands_over = false;
  bool stopping = false;
};

std::string changes(Agent::Role role, const std::vector<Step>& steps) {
  std::string out;
  for (const auto& step : steps) {
    PublicStatus status;
    auto& node = status.node.emplace();
    node.process = step.server == "down" ? NodeView::Process::stopped : NodeView::Process::running;
    node.role = step.server == "primary" ? NodeView::Role::primary : NodeView::Role::replica;
    status.role = step.role;
    status.holds_lock = step.lock;
    status.lock_valid_until = TimePoint::max();
    status.hands_over = step.hands_over;
    status.stopping = step.stopping;
    const auto next = front::role_after(role, status, TimePoint{});
    if (next != role) out += std::string(">") + to_text(next);
    role = next;
  }
  return out;
}

}  // namespace

TEST_CASE("role: the steps between two roles are no change") {
  using enum Agent::Role;
  const std::vector<Step> promotion = {
      {"replica", "promoted", true}, {"replica", "replica", true}, {"primary", "primary", true}};
  CHECK(changes(replica, promotion) == ">primary");
  CHECK(changes(standby_leader, promotion) == ">primary");
  CHECK(changes(none, {{"down", "uninitialized"}, {"primary", "uninitialized"}}).empty());
  CHECK(changes(primary, {{"down", "demoted", true}, {"replica", "replica", true}}).empty());
  CHECK(changes(primary, {{"primary", "demoted"}, {"primary", "primary", true}}).empty());
  CHECK(changes(replica, {{"down", "replica"}, {"primary", "demoted"}}).empty());
  CHECK(changes(primary, {{"down", "demoted", true, true}}) == ">replica");
  CHECK(changes(primary, {{"down", "demoted"}, {"replica", "replica"}}) == ">replica");
  CHECK(changes(primary, {{"down", "demoted", true}, {"replica", "standby_leader", true}}) ==
        ">standby_leader");
  CHECK(changes(primary, {{"down", "demoted", false, false, true}}) == ">none");
}

TEST_CASE("role: a node that stops or hands over does not get its role back") {
  using enum Agent::Role;
  const auto flickers = [](Step runs) {
    auto down = runs;
    down.server = "down";
    return std::vector{runs, down, runs, down};
  };
  CHECK(changes(primary, flickers({"primary", "primary", true, false, true})) == ">none");
  CHECK(changes(replica, flickers({"replica", "replica", false, false, true})) == ">none");
  CHECK(changes(none, flickers({"primary", "primary", true, false, true})).empty());
  CHECK(changes(primary, flickers({"primary", "primary", true, true})) == ">replica");
  CHECK(changes(standby_leader, flickers({"replica", "standby_leader", true, true})) == ">replica");
}

TEST_CASE("standing: a renewal asks for one read, and the token outlives the leader key") {
  const auto at = [](int seconds) { return TimePoint(std::chrono::seconds(seconds)); };
  PublicStatus status;
  status.node.emplace().process = NodeView::Process::running;
  status.node->role = NodeView::Role::primary;
  status.role = "primary";
  status.holds_lock = true;
  status.token = 7;
  status.cluster.emplace().read_started = at(1);
  status.exclusive_until = status.lock_valid_until = at(10);
  const auto granted = front::Standing().after(status, at(0));
  CHECK_FALSE(granted.read_due().has_value());

  status.lock_valid_until = at(13);
  const auto renewed = granted.after(status, at(3));
  CHECK((renewed.read_due() == at(4)));
  CHECK_FALSE(renewed.may_write(at(11)));

  status.token = 0;
  CHECK(renewed.after(status, at(4)).token(at(4)) == 7);
}

TEST_CASE("status: the lag and the server's state are unknown without present evidence") {
  const TimePoint now{std::chrono::seconds(100)};
  PublicStatus status;
  status.alive_until = now;
  auto& node = status.node.emplace();
  node.process = NodeView::Process::running;
  node.role = NodeView::Role::replica;
  node.replayed = node.received = node.upstream_end = Lsn{1000};
  auto& cluster = status.cluster.emplace();
  cluster.leader.emplace();
  cluster.status.optime = Lsn{1500};
  const auto lag = [&] { return front::agent_status_of(status, now).lag; };

  CHECK(lag() == -1);
  status.store_answers = true;
  CHECK(lag() == 500);
  node.streaming = true;
  node.upstream_end = Lsn{1700};
  CHECK(lag() == 700);

  const auto late = front::agent_status_of(status, now + std::chrono::seconds(1));
  CHECK(late.server == Agent::ServerState::unknown);
  CHECK_FALSE(late.store_answers);

  node.process = NodeView::Process::crashed;
  CHECK(lag() == -1);
  CHECK_FALSE(front::agent_status_of(status, now).streaming);
}
