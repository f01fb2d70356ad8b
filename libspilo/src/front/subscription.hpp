// One watch's share of the threads and connections that all watches of the process use. They end with
// the last subscription.
#pragma once

#include <functional>
#include <memory>

#include "callback_pool.hpp"
#include "spilo/client.hpp"
#include "spilo/config/config.hpp"

namespace spilo::front {

// Throws as the constructor of the pool does.
std::shared_ptr<CallbackPool> shared_callback_pool();

class Subscription {
 public:
  // Runs on the shared thread, so it must neither block nor call the program's code.
  using Deliver = std::function<void(const Expected<Client::State>&)>;

  Subscription() = default;
  Subscription(const Subscription&) = delete;
  Subscription& operator=(const Subscription&) = delete;
  ~Subscription() { end(); }

  // Call it once. Throws as the constructor of Worker does.
  Expected<void> begin(const config::StoreOptions& store, Deliver deliver);
  // Afterwards `deliver` does not run, and is destroyed.
  void end();

 private:
  struct Hub;
  struct Filter;
  std::shared_ptr<Hub>
      hub_;  // the hub's own thread never owns it, because it could not join itself
  std::shared_ptr<Filter> filter_;
};

}  // namespace spilo::front
