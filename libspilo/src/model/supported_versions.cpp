#include "supported_versions.hpp"

#include <fmt/format.h>

namespace spilo {

// The limits are those of the formats that pg/datadir/control_file.cpp and pg/wal/log_end.cpp read.
std::string unsupported_version(int major) {
  constexpr int oldest = 13;
  constexpr int newest = 19;
  if (major >= oldest && major <= newest) return {};
  return fmt::format("PostgreSQL {} is too {}: this version of libspilo supports {} to {}",
                     major,
                     major < oldest ? "old" : "new",
                     oldest,
                     newest);
}

std::string postgres_version_problem(int major) {
  auto problem = unsupported_version(major);
  if (!problem.empty()) problem += ". Set postgresql.bin_dir to the programs of such a version";
  return problem;
}

}  // namespace spilo
