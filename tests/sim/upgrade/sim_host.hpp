// The files and programs of a major upgrade in the simulator. Each step takes time, and changes the
// disk only at its end. The unit tests of pg::Workspace interrupt the steps themselves.
#pragma once

#include <optional>

#include "node/upgrade/host.hpp"
#include "testing/world/sim_guard.hpp"
#include "testing/world/sim_postgres.hpp"

namespace spilo::test {

using namespace spilo::testing;
using namespace std::chrono_literals;

inline const SystemId upgraded_id{"7180000000000000018"};

enum class UpgradePlant {
  none,
  drops_old_data,   // the move to the new cluster deletes the old one
  hides_first_run,  // the agent does not notice that the new primary has run
};

// What survives the crash of an agent.
struct UpgradeMachine {
  UpgradeMachine(SimWorld& world, SimServers& servers, const std::string& name)
      : node(world.add_node(name)), server(servers.add(name)), guard(world, node, server) {}

  NodeId node;
  SimServer& server;
  SimGuard guard;
  bool agent_runs = false;

  struct Workspace {
    std::string run;
    SimDataDir fresh;
    SimDataDir old;
    SimDataDir aside;
    SimDataDir offer;
    bool linked = false;
  } space;
};

class SimUpgradeHost final : public node::UpgradeHost {
 public:
  SimUpgradeHost(SimWorld& world,
                 UpgradeMachine& machine,
                 const UpgradeMachine& leader,
                 Postgres& postgres,
                 UpgradePlant plant)
      : world_(world),
        node_(machine.node),
        server_(machine.server),
        space_(machine.space),
        leader_(leader),
        postgres_(postgres),
        plant_(plant) {}

  Postgres& postgres() override { return postgres_; }
  std::string home() const override { return server_.view().home; }
  Result<pg::ControlData> control() const override {
    return control_of(hides_run() ? space_.offer : server_.data());
  }
  bool server_runs() const override { return !server_.down() && !hides_run(); }
  Async<void> end_sessions(TimePoint) override { return work(10ms); }

  bool has_workspace() const override { return !space_.run.empty(); }
  bool belongs_to(const std::string& run) const override { return space_.run == run; }
  Result<pg::ControlData> new_control() const override { return control_of(space_.fresh); }
  Result<void> recover() override { return {}; }
  Async<void> discard() override { return create(""); }
  Async<void> create(std::string run) override {
    const auto done = co_await work(50ms);
    if (done.has_error()) co_return done;
    space_ = {};
    space_.run = run;
    co_return done;
  }

  Async<void> move(pg::Workspace::Move where) override {
    using Move = pg::Workspace::Move;
    const auto done = co_await work(50ms);
    if (done.has_error()) co_return done;
    if (!server_.down()) co_return Error(errc::conflict, "a server still runs");

    if (where == Move::to_new) exchange(space_.fresh, space_.old);
    if (where == Move::to_old) exchange(space_.old, space_.fresh);
    if (where == Move::aside) {
      space_.aside = server_.data();
      server_.lose_data();
    }
    if (plant_ == UpgradePlant::drops_old_data) space_.old = {};
    co_return done;
  }

  Async<pg::Findings> examine(upgrade::Record record) override {
    auto done = co_await create(record.id);
    if (done.has_value()) done = co_await work(500ms);
    if (done.has_error()) co_return done.error();
    pg::Findings found;
    found.report.checked = true;
    found.major = 15;
    co_return found;
  }

  Async<pg::Converted> convert(upgrade::Record, TimelineId timeline) override {
    const auto done = co_await work(1s);
    if (done.has_error()) co_return done.error();
    if (!server_.down()) world_.violation("pg_upgrade: the old server runs");

    auto& made = space_.fresh = server_.data();
    made.system_id = upgraded_id;
    made.copy += other_copy;
    made.history.push_back({timeline, made.end()});
    made.newest_seen = timeline;
    made.wal.push_back({.end = Lsn{to_int(made.end()) + record_bytes}, .id = ~std::uint64_t{0}});
    made.checkpoint = made.checkpoint_end = made.end();
    space_.offer = made;

    pg::Converted out;
    out.id = made.system_id;
    out.checkpoint = {timeline, control_of(made)->checkpoint};
    out.parts = 1;
    co_return out;
  }

  Async<std::vector<std::string>> look_after_new_primary(upgrade::Record) override {
    const auto done = co_await work(500ms);
    if (done.has_error()) co_return done.error();
    co_return std::vector<std::string>();
  }

  Async<void> prepare_rollback(upgrade::Record) override { return work(100ms); }

  Async<std::string> fetch_part(std::string, std::uint64_t, TimePoint) override {
    const auto done = co_await work(200ms);
    if (done.has_error()) co_return done.error();
    if (!leader_.agent_runs) co_return Error(errc::unavailable, "the connection is refused");
    if (!leader_.space.offer.initialized) co_return Error(errc::not_found, "no offer");
    fetched_ = leader_.space.offer;
    co_return std::string();
  }

  Async<void> take_part(upgrade::Record, std::uint64_t, std::string) override {
    const auto done = co_await work(100ms);
    if (done.has_error()) co_return done;
    if (!server_.down() || server_.data().end() != fetched_.history.back().begin)
      world_.violation("link: " + server_.name() + " has other tables than the leader");
    space_.fresh = fetched_;
    space_.fresh.copy = server_.data().copy + other_copy;
    co_return done;
  }

  Async<void> mark_linked() override {
    const auto done = co_await work(50ms);
    space_.linked = done.has_value();
    co_return done;
  }
  bool is_linked() const override { return space_.linked; }

 private:
  static constexpr std::uint64_t record_bytes = 256;  // of each simulated WAL record
  static constexpr std::uint64_t other_copy = 1000;   // new data have another home

  static Result<pg::ControlData> control_of(const SimDataDir& data) {
    if (!data.initialized) return Error(errc::not_found);
    pg::ControlData out;
    out.system_id = data.system_id;
    out.state = data.control_state;
    out.timeline = data.timeline();
    // SimDataDir has the end of the checkpoint's record, and pg_control its beginning.
    out.checkpoint = Lsn{to_int(data.checkpoint) - record_bytes};
    return out;
  }

  bool hides_run() const {
    return plant_ == UpgradePlant::hides_first_run && server_.data().system_id == upgraded_id;
  }

  // The agent's notes stay in the data directory.
  void exchange(SimDataDir& coming, SimDataDir& leaving) {
    if (!coming.initialized) return;
    leaving = server_.data();
    coming.memory = leaving.memory;
    coming.standby = leaving.standby;
    server_.set_back(std::exchange(coming, {}));
  }

  Async<void> work(Duration at_most) {
    auto& clock = world_.clock(node_);
    const auto end = clock.now() + world_.rng().between(at_most / 4, at_most);
    const bool ended = co_await sleep_until(clock, end);
    if (!ended) co_return Error(errc::cancelled);
    co_return Result<void>{};
  }

  SimWorld& world_;
  NodeId node_;
  SimServer& server_;
  UpgradeMachine::Workspace& space_;
  const UpgradeMachine& leader_;
  Postgres& postgres_;
  UpgradePlant plant_;
  SimDataDir fetched_;
};

}  // namespace spilo::test
