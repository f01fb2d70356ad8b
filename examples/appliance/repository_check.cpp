#include "repository_check.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <system_error>

#include "configure.hpp"
#include "tools.hpp"

namespace appliance {
namespace {

namespace fs = std::filesystem;
using namespace std::chrono_literals;

// Returns true if the directory is part of the image and not of a volume.
bool is_in_image(const std::string& directory) {
  struct statx place {};
  struct statx root {};
  return ::statx(AT_FDCWD, directory.c_str(), 0, STATX_MNT_ID, &place) == 0 &&
         ::statx(AT_FDCWD, "/", 0, STATX_MNT_ID, &root) == 0 &&
         (place.stx_mask & STATX_MNT_ID) != 0 && place.stx_mnt_id == root.stx_mnt_id;
}

// Returns an error message if the backups in the repository belong to another cluster than this
// standby cluster. If the store has a configuration of the cluster, the cluster is not new, and the
// backups are its own.
std::string standby_problem(const Backups& plan, const std::string& variable) {
  const auto asked =
      run({"spiloctl", "-c", configuration_file(plan.server.run_dir), "show-config"}, 20s);
  if (asked.ok()) return {};
  if (asked.output.find("has no configuration") == std::string::npos)
    return "the store does not tell whether this cluster exists: " + asked.words();
  return fmt::format(
      "{}: asks for a standby cluster, but {} already holds the backups of a cluster, and both "
      "would archive into it after `spiloctl promote-cluster`. Set another SCOPE, or "
      "WAL_BUCKET_SCOPE_SUFFIX=-2, on each node of the standby cluster",
      variable,
      plan.own.address);
}

}  // namespace

std::string repository_problem(const Backups& plan, const std::string& standby) {
  const auto& own = plan.own;
  if (own.variable.empty()) return {};
  if (own.address.starts_with('/')) {
    std::error_code failure;
    fs::create_directories(own.address, failure);
    if (failure || ::access(own.address.c_str(), W_OK | X_OK) != 0)
      return fmt::format(
          "{}: user {} can't write to {}; mount a directory that belongs to this user",
          own.variable,
          ::geteuid(),
          own.address);
    if (is_in_image(own.address))
      return fmt::format(
          "{}: {} is in no volume, so the backups would be lost with the container; "
          "mount a directory there",
          own.variable,
          own.address);
  }
  const auto conf = own_conf(plan.server.run_dir);
  const auto unusable = [&](const std::string& reason) {
    return fmt::format("{}: the repository {} {}", own.variable, own.address, reason);
  };
  const auto written = run(pgbackrest(conf, {"--io-timeout=10", "repo-put", "check"}), 60s, "ok\n");
  if (!written.ok()) return unusable("does not answer: " + written.words());
  const auto catalog = read_catalog(conf);
  if (!catalog) return unusable(catalog.error().detail());
  return standby.empty() || catalog->system_id.empty() ? "" : standby_problem(plan, standby);
}

}  // namespace appliance
