// Keeps a node in its cluster while a major upgrade has taken the place of its supervisor. It renews
// the session, so the leader keeps its lock. It shows the store on the status board, and the node in
// its member key. It does nothing to PostgreSQL.
#pragma once

#include <string>

#include "context.hpp"
#include "runtime/lease_keeper.hpp"

namespace spilo::node {

class Interlude {
 public:
  // `view`: the last read of the store.
  Interlude(UpgradeContext& context, ClusterView view);

  // These run side by side until they are cancelled.
  boost::asio::awaitable<void> keep_session() { return keeper_.run(); }
  boost::asio::awaitable<void> keep_view();
  boost::asio::awaitable<void> keep_member_key();

  // Shows this sentence in place of the phase of the upgrade.
  void say(std::string sentence);

 private:
  const Timing& timing() const;
  bool lacks_member_key() const;
  void show();

  UpgradeContext& context_;
  ClusterView view_;
  LeaseKeeper keeper_;
  SessionId session_;
  std::string_view state_ = upgrade::member_state;
  std::string store_problem_;
  std::string said_;
  std::string shown_;  // the last sentence in the log
};

}  // namespace spilo::node
