// Connects a program that is not PostgreSQL to libspilo. The class implements two interfaces:
// spilo::Postgres starts and stops the program, and spilo::Guard ends it if the agent cannot do so.
//
// The supervisor treats a node as a primary if the program runs there, and as a replica otherwise.
// There is no data, so each replica counts as up to date, and copying takes no time.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <string>
#include <vector>

#include "os/keeper.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/guard.hpp"
#include "spilo/ports/postgres.hpp"

namespace example {

class Program final : public spilo::Postgres, public spilo::Guard {
 public:
  // `lock`: a file that this process has locked. The keeper shares that lock until the program ends.
  Program(boost::asio::any_io_executor executor,
          spilo::Clock& clock,
          int lock,
          std::vector<std::string> command);

  // ---- spilo::Postgres ----
  spilo::Async<spilo::NodeView> observe(spilo::TimePoint deadline) override;
  spilo::Async<void> perform(spilo::ha::Task task) override;
  void may_write_until(spilo::TimePoint until) override { may_run_until_ = until; }
  spilo::Result<void> kill_now() override;
  void on_change(std::function<void()> wake) override { wake_ = std::move(wake); }
  // Only PostgreSQL needs these functions, so here they do nothing.
  spilo::Async<void> set_sync_names(spilo::SyncNames, spilo::TimePoint) override {
    co_return spilo::Result<void>();
  }
  spilo::Async<void> sync_slots(spilo::SlotPlan, spilo::TimePoint) override {
    co_return spilo::Result<void>();
  }
  spilo::Async<bool> leads(std::string, spilo::TimePoint) override {
    // `false` would say that a standby runs there, which may still complete its promotion.
    co_return spilo::Error(spilo::errc::unavailable, "the program of another node can't be asked");
  }
  void configure(const spilo::DynamicConfig&) override {}
  std::string progress() const override { return {}; }
  void run_callback(std::string, std::string) override {}

  // ---- spilo::Guard ----
  // Each program is started by its own keeper process. So ensure() need not start a guard.
  spilo::Result<void> ensure() override { return {}; }
  spilo::Result<void> hold_until(spilo::TimePoint deadline) override;
  spilo::Result<void> hold_no_longer_than(spilo::TimePoint limit) override;
  spilo::Result<void> stand_down() override;
  void on_death(std::function<void()>) override {}

 private:
  spilo::Async<void> start();
  spilo::Async<void> stop(spilo::Duration patience);
  void follow(const spilo::ha::Task& task);
  void keeper_ended();

  spilo::Clock& clock_;
  int lock_;
  std::vector<std::string> command_;
  spilo::Keeper keeper_;
  boost::asio::posix::stream_descriptor keeper_end_;
  bool is_member_ = false;  // it has created the cluster, or has joined it
  bool leads_ = false;
  spilo::TimePoint may_run_until_ = spilo::TimePoint::max();
  bool follows_ = false;
  bool stopped_in_order_ = true;
  std::string upstream_;
  std::function<void()> wake_;
};

}  // namespace example
