// Distinguishes a new cluster's files from older data that have returned to data_dir. A clone of a
// snapshot has the inodes and creation times of its original. So the new files get a tag, which is
// an empty directory.
#pragma once

#include <string>

#include "base/files.hpp"

namespace spilo::pg {

// pg_basebackup and pg_rewind skip names that begin with pgsql_tmp.
inline std::string creation_tag(const std::string& directory) {
  return directory + "/pgsql_tmp.creating";
}

// Without a tag, the result matches the markers of older versions.
inline std::string tagged_identity(const std::string& directory) {
  return identity_of(directory + "/global") + identity_of(creation_tag(directory));
}

}  // namespace spilo::pg
