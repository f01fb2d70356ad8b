// What clients, consumers and the archive do to three servers, with or without agents.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "bench.hpp"
#include "support/child.hpp"

namespace bench {

struct WorkloadSize {
  int scale = 40;      // of pgbench
  int rate = 600;      // transactions a second
  int sessions = 200;  // idle ones
  int seconds = 15;    // of load before each fault
};

// Each condition lasts until this object is destroyed.
class Workload {
 public:
  // The servers need these parameters. Their archive is below `directory`.
  static Parameters parameters(const std::string& directory, const WorkloadSize& size);

  Workload(std::string directory, WorkloadSize size, std::vector<std::string> nodes, int primary);
  ~Workload();

  void load_data();
  void prune_archive() const;

  void write();  // returns after WorkloadSize::seconds
  void write_beside_sessions();
  void block_replay();
  void stall_consumer();
  void slow_down_archive();
  void slow_down_restore();
  void saturate();
  bool still_writes() { return pgbench_->running(); }

 private:
  void start_pgbench(std::vector<std::string> arguments);
  void await_on_standbys(const std::string& condition) const;

  std::string directory_;
  WorkloadSize size_;
  std::string primary_;
  std::vector<std::string> standbys_;
  std::vector<Connection> sessions_;
  std::unique_ptr<spilo::test::Process> pgbench_;
};

}  // namespace bench
