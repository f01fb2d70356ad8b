// The major versions of PostgreSQL that libspilo can run.
#pragma once

#include <string>

namespace spilo {

// Says why libspilo can't run this major version of PostgreSQL. Empty: the version is supported.
std::string unsupported_version(int major);
// The same, with advice for the file of a node.
std::string postgres_version_problem(int major);

}  // namespace spilo
