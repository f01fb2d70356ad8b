// The steps that create a new cluster: initdb, the accounts, and the script post_bootstrap.
#pragma once

#include <string>

#include "copy/new_copy.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class NewCluster : Part {
 public:
  NewCluster(const Context& context, NewCopy& copy) : Part(context), copy_(copy) {}

  Async<void> run_initdb();
  // Creates the configured accounts. The server must be running.
  Async<void> create_users(bool restored = false);
  Async<void> run_post_bootstrap();
  // Both steps, for a server that listens on a PrivateSocket.
  Async<void> fill(bool restored);

 private:
  NewCopy& copy_;
};

}  // namespace spilo::pg
