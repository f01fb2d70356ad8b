// Single statements in any database of a server on this node.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "pg/base/connection.hpp"
#include "pg/base/options.hpp"

namespace spilo::pg {

// Options for each session of an upgrade, also for PGOPTIONS. They override the settings of
// databases and roles, so a login runs no code of users. `major`: the oldest server that gets them.
std::string upgrade_session_options(int major);

class Sessions {
 public:
  Sessions(Clock& clock, ConnectParams server, int major)
      : clock_(clock), server_(std::move(server)), major_(major) {}
  // The server in the data directory, with the superuser's account.
  Sessions(Clock& clock, const PgOptions& options);

  // `settings`: more options for the session, such as "-c work_mem=1GB".
  Async<Rows> ask(std::string sql, std::string database = {}, std::string settings = {}) const;
  // The first column of the answer.
  Async<std::vector<std::string>> list(std::string sql, std::string database = {}) const;
  Async<std::vector<std::string>> databases() const;
  // For PostgreSQL's programs. It has no password.
  std::string conninfo() const;

 private:
  Clock& clock_;
  ConnectParams server_;
  int major_;
};

}  // namespace spilo::pg
