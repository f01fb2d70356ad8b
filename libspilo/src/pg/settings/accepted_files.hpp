// What PostgreSQL has said about its configuration. AcceptedFiles are copies, in the data
// directory, of the configuration that PostgreSQL accepted last. Refusals are the settings that
// PostgreSQL has refused since.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "spilo/core/json.hpp"
#include "spilo/core/log.hpp"

namespace spilo::pg {

class AcceptedFiles {
 public:
  explicit AcceptedFiles(std::string data_dir) : data_dir_(std::move(data_dir)) {}

  // Returns the path of the file with an accepted configuration. `what`: "json" for the parameters,
  // "pg_hba" or "pg_ident" for the copy of the file with this name.
  std::string path(std::string_view what) const;
  // Returns the accepted parameters: an object with `parameters`, the name of the `node` whose server
  // accepted them, and `started`, the time at which that server started. Null: none are stored.
  json::Value parameters() const;
  std::string parameter(const std::string& name) const;  // empty: unknown

 private:
  std::string data_dir_;
};

// The settings that PostgreSQL refuses, with the reasons. The log reports each refusal twice: when
// it begins and when it ends.
class Refusals {
 public:
  explicit Refusals(Logger log) : log_(std::move(log)) {}

  // Stores why PostgreSQL refuses the setting or file `what`. An empty reason means that PostgreSQL
  // accepts it again. Returns false if this reason was stored already.
  bool note(const std::string& what, std::string why);
  std::string all() const;  // all reasons; empty: nothing is refused

 private:
  Logger log_;
  std::map<std::string, std::string> reasons_;
};

}  // namespace spilo::pg
