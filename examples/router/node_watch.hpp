// The source of members for a router without a store: it asks the agents for GET /cluster.
//
// Each node has a thread, so a silent one delays no other.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "proxy/plan.hpp"
#include "settings.hpp"
#include "spilo/client.hpp"

namespace router {

class NodeWatch {
 public:
  // `on_answer` runs on another thread, and never after the destructor.
  explicit NodeWatch(std::function<void()> on_answer);
  NodeWatch(const NodeWatch&) = delete;
  NodeWatch& operator=(const NodeWatch&) = delete;
  ~NodeWatch();

  enum class Pace {
    calm,     // the nodes take turns, one in each second
    planned,  // they take turns, one every 100 ms: each question costs a read of the store
    urgent,   // all are asked at once, and again every 100 ms: any of them may be lost
  };

  // Asks the configured nodes, and those that the last answer has listed.
  void follow(const Settings& settings, Pace pace);
  // The newest answer since the last call, or the reason why none has come for some seconds.
  std::optional<spilo::Expected<spilo::Client::State>> take_news();
  // What the newest answer says about reads without a leader.
  std::optional<proxy::Leaderless> leaderless() const;

 private:
  struct Shared;
  class Asker;
  std::shared_ptr<Shared> shared_;
};

}  // namespace router
