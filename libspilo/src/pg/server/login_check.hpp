// Notices a server that refuses new sessions. The agent's kept connection can outlive the cause, for
// example the removal of the server's shared memory files by systemd's RemoveIPC.
#pragma once

#include <optional>
#include <string>

#include "model/node_view.hpp"
#include "server/local_session.hpp"
#include "server/server_log.hpp"

namespace spilo::pg {

class LoginCheck {
 public:
  LoginCheck(const LocalSession& session,
             const ServerLog& server_log,
             Clock& clock,
             Background& background,
             Logger log)
      : session_(session),
        server_log_(server_log),
        clock_(clock),
        background_(background),
        log_(std::move(log)) {}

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

  const LocalSession& session_;
  const ServerLog& server_log_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  State state_;
};

}  // namespace spilo::pg
