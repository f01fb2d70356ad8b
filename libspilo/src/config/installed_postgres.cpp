#include "spilo/config/installed_postgres.hpp"

#include <unistd.h>

#include <charconv>
#include <filesystem>

#include "model/supported_versions.hpp"

namespace spilo::config {

std::string newest_installed_postgres() {
  int newest = 0;
  std::string programs;
  std::error_code failed;
  const std::filesystem::directory_iterator versions("/usr/lib/postgresql", failed);
  if (failed) return {};
  for (const auto& entry : versions) {
    const auto name = entry.path().filename().string();
    int major = 0;
    const auto* end = name.data() + name.size();
    if (std::from_chars(name.data(), end, major).ptr != end || major <= newest) continue;
    if (!postgres_version_problem(major).empty()) continue;
    auto found = (entry.path() / "bin").string();
    if (::access((found + "/postgres").c_str(), X_OK) != 0) continue;
    newest = major;
    programs = std::move(found);
  }
  return programs;
}

}  // namespace spilo::config
