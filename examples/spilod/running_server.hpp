// Reads the configuration of a PostgreSQL server on this machine.
#pragma once

#include <map>
#include <string>

#include "spilo/core/json.hpp"

namespace spilod {

struct RunningServer {
  // The configured parameters by their names in lower case. Paths, addresses and the parameters
  // that a standby must share are included even if they have their defaults.
  std::map<std::string, std::string> parameters;
  std::string altered;  // the parameters of ALTER SYSTEM, with commas
  std::string bin_dir;
  bool in_recovery = false;

  spilo::json::Value account;  // of this connection, as in `postgresql.authentication`
  std::string database;
  bool by_socket = false;
};

// `dsn` can be empty: libpq's variables and files apply. A terminal is asked for a missing password.
// Throws std::runtime_error with the cause and the cure.
RunningServer read_running_server(const std::string& dsn);

}  // namespace spilod
