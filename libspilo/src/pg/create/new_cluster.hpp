// The steps that create a new cluster: initdb, the accounts, and the script post_bootstrap.
#pragma once

#include <functional>
#include <string>

#include "base/programs.hpp"
#include "copy/new_copy.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {

class NewCluster {
 public:
  // `say` is called with the progress.
  NewCluster(const PgOptions& options,
             const Places& places,
             NewCopy& copy,
             const Programs& programs,
             Postmaster& postmaster,
             LocalSession& session,
             Clock& clock,
             Logger log,
             std::function<void(std::string)> say)
      : options_(options),
        places_(places),
        copy_(copy),
        programs_(programs),
        postmaster_(postmaster),
        session_(session),
        clock_(clock),
        log_(std::move(log)),
        say_(std::move(say)) {}

  Async<void> run_initdb();
  // Creates the configured accounts. The server must be running.
  Async<void> create_users(bool restored = false);
  Async<void> run_post_bootstrap();
  // Both steps, for a server that listens on a PrivateSocket.
  Async<void> fill(bool restored);

 private:
  const PgOptions& options_;
  const Places& places_;
  NewCopy& copy_;
  const Programs& programs_;
  Postmaster& postmaster_;
  LocalSession& session_;
  Clock& clock_;
  Logger log_;
  std::function<void(std::string)> say_;
};

}  // namespace spilo::pg
