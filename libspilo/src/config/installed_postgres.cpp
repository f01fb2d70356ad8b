#include "config/installed_postgres.hpp"

#include "model/supported_versions.hpp"
#include "os/distribution.hpp"

namespace spilo::config {

std::string newest_installed_postgres() {
  for (int major = 99; major > 0; --major)
    if (unsupported_version(major).empty())
      for (const auto& place : packaged_postgres_places(major))
        if (has_postgres_server(place)) return place;
  return has_postgres_server(unversioned_postgres_programs) ? unversioned_postgres_programs : "";
}

}  // namespace spilo::config
