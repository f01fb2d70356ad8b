// Connections to the local server. One of them is kept open, and used again.
#pragma once

#include <memory>
#include <string>

#include "base/background.hpp"
#include "pg/base/connection.hpp"
#include "pg/base/options.hpp"
#include "server/postmaster.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// The address of the local server, its database, and the superuser's account.
ConnectParams local_login(const PgOptions& options, const PostmasterFile& file);

// An SQL condition that is true for the agent's own rows of pg_stat_activity.
inline constexpr const char* is_own_session =
    "usename = session_user AND application_name = current_setting('application_name')";

class LocalSession {
 public:
  LocalSession(const PgOptions& options,
               Postmaster& postmaster,
               Clock& clock,
               Background& background,
               Logger log)
      : options_(options),
        postmaster_(postmaster),
        clock_(clock),
        background_(background),
        log_(std::move(log)) {}

  // Returns the parameters of a new connection, for a caller that can't use the connection that is
  // kept open.
  ConnectParams params(const PostmasterFile& file, bool statement_timeout) const;
  // Returns the connection that is kept open, or a new one. First waits a moment if another caller has
  // just taken the kept one, because a login takes much longer than a statement.
  Async<std::unique_ptr<Connection>> take(TimePoint deadline);
  void give_back(std::unique_ptr<Connection> connection);
  bool has_kept_one() const noexcept { return idle_ != nullptr; }
  // Runs one statement on the connection that is kept open.
  Async<Rows> ask(std::string statement, TimePoint deadline);

  // Checks from time to time whether the postmaster still answers new connections.
  void look_for_silence(const PostmasterFile& file);
  bool silent() const noexcept { return frozen_; }

  // Lets one login wait in the background. Until it has ended, take() fails at once. Call this if
  // new sessions wait for a lock: each further login would take up one more connection.
  void wait_for_login(const PostmasterFile& file);

  // From now on, connects through the socket in this directory. See PrivateSocket.
  // Empty: connects as usual again.
  void use_private_socket(std::string directory) { private_socket_ = std::move(directory); }
  bool is_private() const noexcept { return !private_socket_.empty(); }

  // Closes the connection that is kept open. Call this when the server has ended or another one has
  // taken its place.
  void forget_server();
  void close() { idle_.reset(); }

 private:
  Async<void> probe(PostmasterFile file);
  Async<void> log_in(PostmasterFile file);

  const PgOptions& options_;
  Postmaster& postmaster_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  std::unique_ptr<Connection> idle_;
  pid_t idle_of_ = 0;
  std::string address_;      // the server's IP address in the last kept connection; empty: none
  TimePoint back_by_{};      // when the connection that was taken last is expected back
  pid_t logging_in_to_ = 0;  // the postmaster for which log_in() runs
  std::string private_socket_;
  bool probing_ = false;
  bool frozen_ = false;
  TimePoint probed_at_{};
};

}  // namespace spilo::pg
