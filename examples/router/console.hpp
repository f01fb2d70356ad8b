// A connection to the admin console of a PgBouncer. libpq does not fit: it can't send several simple
// queries in one packet, and it waits for the answer to PAUSE, which may never come.
#pragma once

#include <sys/types.h>

#include <memory>
#include <string>
#include <vector>

#include "settings.hpp"
#include "system.hpp"

namespace router {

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
  explicit Console(Descriptor socket);

  void log_in();
  // PgBouncer runs the commands without serving a client between them. Returns their rows. A refused
  // command is not an error: PAUSE and RESUME are refused if they have nothing to do.
  Rows run(const std::vector<std::string>& commands);
  // The value of a setting.
  std::string setting(const std::string& name);
  // Kills PgBouncer, unless it has closed this connection.
  void kill_process();

  int version() const { return version_; }  // 124 for 1.24

 private:
  bool readable(Duration limit) const;
  void send(std::string_view bytes);
  std::string receive(std::size_t count);
  std::pair<char, std::string> next_message();

  Descriptor socket_;
  pid_t process_ = 0;
  int version_ = 0;
  std::string input_;
};

}  // namespace router
