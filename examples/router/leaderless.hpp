// Reads the store again and again while fresh reads wait and no node leads. A watch would not do: its
// state can be old without a sign.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "proxy/plan.hpp"
#include "spilo/core/json.hpp"

namespace router {

// How the command line names the store.
struct StoreSource {
  std::string file, url, scope;
};

// Reads the value of libspilo/src/model/leaderless.hpp, from a request that was sent at `asked`.
std::optional<proxy::Leaderless> leaderless_in(const spilo::json::Value* value, Time asked);

class LeaderlessWatch {
 public:
  // `on_answer` runs on another thread, and never after the destructor.
  LeaderlessWatch(StoreSource source, std::function<void()> on_answer);
  LeaderlessWatch(const LeaderlessWatch&) = delete;
  LeaderlessWatch& operator=(const LeaderlessWatch&) = delete;
  ~LeaderlessWatch() { set_wanted(false); }

  // The watch has a thread and a connection only while it is wanted.
  void set_wanted(bool is_wanted);
  std::optional<proxy::Leaderless> last() const;

 private:
  struct Shared;
  static void run(Shared& shared);
  std::shared_ptr<Shared> shared_;
};

}  // namespace router
