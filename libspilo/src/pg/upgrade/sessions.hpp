// Single statements in any database of a server on this node.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "spilo/pg/connection.hpp"
#include "spilo/pg/options.hpp"

namespace spilo::pg {

class Sessions {
 public:
  Sessions(Clock& clock, ConnectParams server) : clock_(clock), server_(std::move(server)) {}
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
};

}  // namespace spilo::pg
