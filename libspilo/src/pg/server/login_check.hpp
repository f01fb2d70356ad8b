// Notices a server that refuses new sessions. The agent's kept connection can outlive the cause, for
// example the removal of the server's shared memory files by systemd's RemoveIPC.
#pragma once

#include <optional>
#include <string>

#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "server/server_log.hpp"

namespace spilo::pg {

class LoginCheck : Part {
 public:
  LoginCheck(const Context& context, const ServerLog& server_log)
      : Part(context), server_log_(server_log) {}

  // Starts a login in the background if one is due. `view` is of a server that runs.
  void start_if_due(const NodeView& view, const PostmasterFile& file);
  // Adds the result of the last login to `view`. A server that can serve no new session counts as
  // hung. Any other refusal is only a warning.
  void report(NodeView& view) const;

 private:
  // The checks of one postmaster.
  struct State {
    pid_t server = 0;
    bool waits = false;  // a login has not ended yet
    TimePoint tried_at{};
    std::optional<std::uintmax_t> log_size;  // at the first observation after that login
    std::string refusal;                     // empty: the login has succeeded
    int faults = 0;  // successive checks in which the server itself was at fault
  };

  bool is_due(const NodeView& view);
  Async<void> check(PostmasterFile file);

  const ServerLog& server_log_;
  State state_;
};

}  // namespace spilo::pg
