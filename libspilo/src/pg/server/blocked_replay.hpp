// Frees the replay of a standby from queries that hold it up.
#pragma once

#include <set>
#include <string>

#include "pg/part.hpp"

namespace spilo::pg {

class BlockedReplay : Part {
 public:
  using Part::Part;

  // These two return true if something held up the replay.
  Async<bool> end_blocking_sessions(Connection* connection, TimePoint deadline);
  Async<bool> free(Duration patience = {});
  // Tells an operator what the replay waits for. Empty: neither a query nor a delay holds it up.
  boost::asio::awaitable<std::string> describe();
  // For a server that answers no new session.
  void end_sessions_unasked(pid_t server);

 private:
  std::set<std::string> ended_sessions_;  // process ids that were logged
};

}  // namespace spilo::pg
