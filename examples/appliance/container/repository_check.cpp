#include "appliance/container/repository_check.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <system_error>

#include "appliance/settings/configure.hpp"
#include "common/backup/tools.hpp"
#include "common/system/log.hpp"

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

// Writes to the repository, and then lists its backups. Errors are those of read_catalog().
spilo::Result<Catalog> write_and_list(const std::string& conf) {
  const auto written = run(pgbackrest(conf, {"--io-timeout=10", "repo-put", "check"}), 60s, "ok\n");
  if (!written.ok())
    return spilo::Error(spilo::errc::command_failed, "does not answer: " + written.words());
  return read_catalog(conf);
}

}  // namespace

std::string repository_problem(const Backups& plan, const std::string& standby, bool json) {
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
  const auto& run_dir = plan.server.run_dir;
  const auto catalog = write_and_list(own_conf(run_dir));
  if (catalog && (standby.empty() || catalog->system_id.empty())) return {};
  // The cluster exists if the store has its configuration.
  const auto asked = run({"spiloctl", "-c", configuration_file(run_dir), "show-config"}, 20s);
  if (!catalog) {
    const auto problem = fmt::format(
        "{}: the repository {} {}", own.variable, own.address, catalog.error().detail());
    if (!asked.ok()) return problem;
    write_log(json, "warning: " + problem + ". The cluster exists, so this node starts anyway");
  }
  if (asked.ok()) return {};
  if (asked.output.find("has no configuration") == std::string::npos)
    return "the store does not tell whether this cluster exists: " + asked.words();
  return fmt::format(
      "{}: asks for a standby cluster, but {} already holds the backups of a cluster, and both "
      "would archive into it after `spiloctl promote-cluster`. Set another SCOPE, or "
      "WAL_BUCKET_SCOPE_SUFFIX=-2, on each node of the standby cluster",
      standby,
      own.address);
}

}  // namespace appliance
