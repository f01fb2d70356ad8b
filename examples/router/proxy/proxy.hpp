// The router's own proxy. It has its own threads, so a slow PgBouncer or store delays no client.
#pragma once

#include <functional>
#include <thread>

#include "proxy/plan.hpp"
#include "sockets.hpp"

namespace router::proxy {

// These run on the proxy's thread.
struct Callbacks {
  std::function<void()> on_progress;
  std::function<void()> on_life;  // at least once a second
};

class Proxy {
 public:
  // The listeners outlive the proxy.
  Proxy(const Listeners& listeners, const std::string& run_dir, Callbacks callbacks);
  Proxy(const Proxy&) = delete;
  Proxy& operator=(const Proxy&) = delete;
  // Closes all sessions.
  ~Proxy();

  void follow(Plan plan);
  Progress progress() const;
  Counts counts() const;
  // True if the proxy has acted on the last plan's door, and has no client. Other changes do not
  // count: in a busy cluster, each plan has new positions.
  bool is_idle() const;

 private:
  class Loop;
  std::unique_ptr<Loop> loop_;
  std::thread thread_;
};

}  // namespace router::proxy
