// A node whose store has not answered since its agent started.
#include "runtime/stand_in.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <functional>
#include <vector>

#include "testing/world/sim_world.hpp"

using namespace spilo;
using namespace std::chrono_literals;

namespace {

// Shows a given state, and keeps the tasks.
class ShownPostgres final : public Postgres {
 public:
  NodeView view;
  std::vector<ha::Task> tasks;

  Async<NodeView> observe(TimePoint) override { co_return view; }
  Async<void> perform(ha::Task task) override {
    tasks.push_back(std::move(task));
    view.process = NodeView::Process::running;
    co_return Result<void>{};
  }
  Async<void> sync_slots(SlotPlan, TimePoint) override { co_return Result<void>{}; }
  Async<void> set_sync_names(SyncNames, TimePoint) override { co_return Result<void>{}; }
  Async<bool> leads(std::string, TimePoint) override { co_return false; }
  void configure(const DynamicConfig&) override {}
  void may_write_until(TimePoint) override {}
  Result<void> kill_now() override {
    view.process = NodeView::Process::crashed;
    return {};
  }
  void on_change(std::function<void()>) override {}
  std::string progress() const override { return {}; }
  void run_callback(std::string, std::string) override {}
};

struct Row {
  const char* sentence;
  std::function<void(NodeView& node, FailsafeQuestion& question)> delta;
  bool starts;
};

}  // namespace

TEST_CASE("without a store only a stopped replica of the leader that asks is started") {
  const std::vector<Row> rows = {
      {"a replica that was shut down goes on", [](auto&, auto&) {}, true},
      {"a replica that crashed goes on",
       [](auto& node, auto&) { node.process = NodeView::Process::crashed; },
       true},
      {"a running replica is left alone",
       [](auto& node, auto&) { node.process = NodeView::Process::running; },
       false},
      {"a former primary waits for the store",
       [](auto& node, auto&) { node.role = NodeView::Role::primary; },
       false},
      {"an interrupted copy waits for the store",
       [](auto& node, auto&) { node.problem = "a copy was interrupted"; },
       false},
      {"a replica of another server waits for the store",
       [](auto&, auto& question) { question.conn_url = "postgres://10.0.0.3:5432/postgres"; },
       false},
      {"a standby that has voted against this leader waits for the store",
       [](auto& node, auto& question) { node.fenced_in = question.term = 3; },
       false},
      {"without a question the replica waits for the store",
       [](auto&, auto& question) { question.leader = NodeName(); },
       false},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      ShownPostgres postgres;
      postgres.view.data_dir = NodeView::DataDir::initialized;
      postgres.view.role = NodeView::Role::replica;
      FailsafeQuestion question;
      question.leader = NodeName("n1");
      question.conn_url = "postgres://10.0.0.1:5432/postgres";
      row.delta(postgres.view, question);

      testing::SimWorld world(1);
      const auto node = world.add_node("n2");
      StatusBoard board;
      StandIn stand_in(world.executor(node),
                       world.clock(node),
                       postgres,
                       board,
                       ha::Identity(),
                       std::nullopt,
                       "10.0.0.1:5432",
                       Logger());
      boost::asio::co_spawn(world.executor(node), stand_in.run(), boost::asio::detached);
      world.run_for(3s);
      CHECK(postgres.tasks.empty());
      // The status must show the address of the leader, because only known members may ask for a
      // promise.
      REQUIRE(board.get()->node->upstream == "10.0.0.1:5432");
      CHECK(board.get()->read_failed);  // this node can't take the lock
      if (!question.leader.empty()) stand_in.hear_failsafe(question);
      world.run_for(3s);
      REQUIRE(postgres.tasks.size() == (row.starts ? 1U : 0U));
      if (row.starts) CHECK(postgres.tasks[0].unchanged);
      stand_in.end();
      world.run_for(3s);
    }
  }
}

TEST_CASE("without a store a primary that certainly has no lease is ended, unless in pause") {
  ShownPostgres postgres;
  postgres.view.data_dir = NodeView::DataDir::initialized;
  postgres.view.role = NodeView::Role::primary;
  postgres.view.process = NodeView::Process::running;
  postgres.view.never_led = true;
  DynamicConfig last;
  bool ends = false;
  SUBCASE("no agent has led with this server") {
    ends = true;
  }
  SUBCASE("an agent may have led with it") {
    postgres.view.never_led = false;
  }
  SUBCASE("the cluster was paused when last seen") {
    last.pause = true;
  }
  testing::SimWorld world(1);
  const auto node = world.add_node("n2");
  StatusBoard board;
  StandIn stand_in(
      world.executor(node), world.clock(node), postgres, board, ha::Identity(), last, "", Logger());
  boost::asio::co_spawn(world.executor(node), stand_in.run(), boost::asio::detached);
  world.run_for(100ms);
  CHECK(postgres.view.running() != ends);
  stand_in.end();
  world.run_for(3s);
}
