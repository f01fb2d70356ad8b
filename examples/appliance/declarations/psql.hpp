// Runs SQL as the superuser in one database of this node, with psql.
#pragma once

#include <stdexcept>
#include <string>

#include "backup/engine/plan.hpp"
#include "common/system/process.hpp"
#include "spilo/core/json.hpp"

namespace appliance {

// Ends the work on one role or database. The text is the reason.
struct DeclarationFailure : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// Each call is a connection of its own, and throws DeclarationFailure if psql fails.
class Psql {
 public:
  Psql(const backup::Server& server, const std::string& database);

  // Runs the statements in one transaction.
  void execute(const std::string& sql) const;
  // Returns the first row of the query as an object, or null if there is none.
  spilo::json::Value row(const std::string& query) const;
  // Sends only a SCRAM verifier to the server.
  void set_password(const std::string& role, const std::string& password) const;
  // Runs `first` and then a script of psql, in one transaction.
  void run_script(const std::string& first, const std::string& file) const;

 private:
  common::Outcome call(const std::string& sql,
                       const common::Words& more = {},
                       const std::string& input = {}) const;

  const backup::Server& server_;
  std::string target_;
};

}  // namespace appliance
