// Reboots this machine at a time when the cluster can do without it.
#pragma once

#include <chrono>

namespace setup {

struct RebootOptions {
  int wait_seconds = 600;
  bool no_terminate = false;
  bool terminate = false;
  std::chrono::steady_clock::time_point began = std::chrono::steady_clock::now();
};

// Fails, and reboots nothing, if a node or a member of etcd is not healthy in time, or if running
// work does not end.
void reboot_machine(const RebootOptions& options, bool dry_run);

}  // namespace setup
