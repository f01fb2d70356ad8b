// Converts the variables that describe a repository for backups to RepositoryOptions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/options.hpp"
#include "common/system/lookup.hpp"
#include "spilo/config/load.hpp"

namespace appliance {

// A variable that tells where the repository is. If the variable's name ends in PREFIX, its value
// is the complete address. Otherwise each cluster gets its own directory below the value.
struct Place {
  std::string_view variable;
  backup::Storage storage;
};

class RepositoryReader {
 public:
  // `clone`: read the variables that describe the source of a clone. They have the prefix CLONE_.
  RepositoryReader(common::Lookup& lookup, bool clone, std::vector<std::string>& errors);

  // Returns the variable that tells where the repository is, or null if none is set.
  const Place* find_place();
  // `variable` is the full name of the variable in `place`. It has the prefix CLONE_ if the user
  // has set the variable with this prefix.
  backup::RepositoryOptions read(const Place& place,
                                 const std::string& variable,
                                 const std::string& scope);
  // Returns the variables from which read() has filled the fields.
  const backup::FieldNames& names() const { return names_; }
  // Returns the name of the directory in which the Spilo image keeps wal-g's backups of a cluster.
  // For NAMESPACE=default this name has no prefix. The name of pgBackRest's directory has one, and
  // must keep it: existing clusters have their backups there.
  std::string walg_directory(const std::string& scope) const;
  // Returns the variables that the tools need for this repository. An empty value hides the
  // container's variable of that name.
  spilo::config::Environment tool_variables(const backup::RepositoryOptions& options) const;

 private:
  std::string directory(const std::string& scope) const;  // of pgBackRest
  std::string with_affixes(const std::string& prefix, const std::string& scope) const;
  std::string named(std::string_view name) const;
  std::string value(std::string_view name) const;
  std::string field(backup::BackupField which, std::string_view name);
  backup::S3Options read_s3();

  common::Lookup& lookup_;
  const bool clone_;
  std::vector<std::string>& errors_;
  backup::FieldNames names_;
};

}  // namespace appliance
