// The timeouts with which a user can end the statements and sessions of PostgreSQL.
#pragma once

#include <string>

namespace spilo {

// Options for libpq that switch off each timeout of PostgreSQL `major`, and the server module's wait
// for the standbys before an answer. A later option for the same timeout overrides them. 0: only the
// timeouts that all versions have.
inline std::string internal_session_options(int major) {
  std::string out =
      "-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0";
  out += " -c spilo.internal=on";
  if (major >= 14) out += " -c idle_session_timeout=0";
  if (major >= 17) out += " -c transaction_timeout=0";
  return out;
}

}  // namespace spilo
