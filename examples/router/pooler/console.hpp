// A connection to the admin console of a PgBouncer. libpq does not fit: it can't send several simple
// queries in one packet, and it waits for the answer to PAUSE, which may never come.
#pragma once

#include <sys/types.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "pooler/pgbouncer.hpp"
#include "proxy/wire.hpp"
#include "settings.hpp"
#include "system.hpp"

namespace router {

using Commands = std::vector<std::string>;
using Rows = std::vector<Values>;  // each row by the names of its columns

// The value of a numeric column, or 0 if this version of PgBouncer lacks the column.
long number_in(const Values& row, const std::string& column);

class Console {
 public:
  struct Broken : std::runtime_error {
    using std::runtime_error::runtime_error;
  };

  // Connects to the socket in this directory. Returns null if no PgBouncer listens there.
  static std::unique_ptr<Console> find(const std::string& directory);
  explicit Console(FileDescriptor socket);

  void log_in();
  // PgBouncer runs the commands without serving a client between them. Returns their rows, and
  // logs each refusal.
  Rows run(const Commands& commands);
  // The value of a setting.
  std::string setting(const std::string& name);
  // Kills PgBouncer, unless it has closed this connection.
  void kill_process();

  const Version& version() const { return version_; }

 private:
  bool readable(Duration limit) const;
  void send(std::string_view bytes);
  void receive();
  void read_until(const std::function<bool(const proxy::Piece&)>& is_last);

  FileDescriptor socket_;
  pid_t process_ = 0;
  Version version_{};
  std::string input_;
};

}  // namespace router
