// Converts the variables that describe a repository for backups to options of pgBackRest.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/backup/plan.hpp"
#include "common/system/lookup.hpp"
#include "spilo/config/load.hpp"

namespace appliance {

// A variable that tells where the repository is. If the variable's name ends in PREFIX, its value
// is the complete address. Otherwise each cluster gets its own directory below the value.
struct Place {
  std::string_view variable;
  std::string_view type;
};

class RepositoryReader {
 public:
  // `clone`: read the variables that describe the source of a clone. They have the prefix CLONE_.
  RepositoryReader(Lookup& lookup, bool clone, std::vector<std::string>& errors);

  // Returns the variable that tells where the repository is, or null if none is set.
  const Place* find_place();
  // `variable` is the full name of the variable in `place`. It has the prefix CLONE_ if the user
  // has set the variable with this prefix.
  Repository read(const Place& place, const std::string& variable, const std::string& scope);
  // Returns the name of the directory in which the Spilo image keeps wal-g's backups of a cluster.
  // For NAMESPACE=default this name has no prefix. The name of pgBackRest's directory has one, and
  // must keep it: existing clusters have their backups there.
  std::string walg_directory(const std::string& scope) const;
  // Returns the variables that the tools need for the repository of the last read(). An empty value
  // hides the container's variable of that name.
  const spilo::config::Environment& tool_variables() const { return tool_variables_; }

 private:
  std::string directory(const std::string& scope) const;  // of pgBackRest
  std::string with_affixes(const std::string& prefix, const std::string& scope) const;
  std::string named(std::string_view name) const;
  std::string value(std::string_view name) const;
  void error(std::string_view name, std::string_view sentence);
  void set(std::string_view option, std::string_view text, std::string_view variable);
  void add_s3(const std::string& bucket);
  void add_s3_credentials();
  void add_gcs();
  void add_azure();

  Lookup& lookup_;
  const bool clone_;
  std::vector<std::string>& errors_;
  std::string conf_;
  spilo::config::Environment tool_variables_;
};

}  // namespace appliance
