// Keeps clients out of a server whose data may still be discarded. That server listens only on a
// socket in a new directory. Only the agent's user can enter it, so the server needs no password.
#pragma once

#include <string>
#include <vector>

#include "server/local_session.hpp"

namespace spilo::pg {

class PrivateSocket {
 public:
  explicit PrivateSocket(LocalSession& session) : session_(session) {}
  ~PrivateSocket();
  PrivateSocket(const PrivateSocket&) = delete;
  PrivateSocket& operator=(const PrivateSocket&) = delete;

  // Creates the directory, and returns the arguments for the server. The session uses the socket
  // until this object is destroyed.
  Result<std::vector<std::string>> open(const std::string& data_dir);
  const std::string& directory() const noexcept { return directory_; }

 private:
  LocalSession& session_;
  std::string directory_;
};

}  // namespace spilo::pg
