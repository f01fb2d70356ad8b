#include "appliance/container/repository_check.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <system_error>

#include "appliance/container/machine.hpp"
#include "backup/engine/tools.hpp"
#include "common/system/log.hpp"

namespace appliance {
namespace {

namespace fs = std::filesystem;
using namespace common;
using namespace std::chrono_literals;

// Errors are those of read_catalog(), which alone would take a missing bucket for an empty one.
spilo::Result<backup::Catalog> reach_and_list(const backup::Backups& plan) {
  const auto conf = backup::own_conf(plan.server.run_dir);
  const auto listed = run(backup::pgbackrest(conf, {"--io-timeout=10", "repo-ls"}), 60s);
  if (!listed.ok())
    return spilo::Error(spilo::errc::command_failed, "does not answer: " + listed.words());
  return backup::read_catalog(conf, plan.names[backup::BackupField::passphrase]);
}

// Returns the name of the variable that asks for a standby cluster, or an empty text.
std::string standby_variable(const Configuration& configuration) {
  const std::string section = "bootstrap.dcs.standby_cluster.";
  const auto found = configuration.sources.lower_bound(section);
  return found != configuration.sources.end() && found->first.starts_with(section) ? found->second
                                                                                   : "";
}

std::string refusal_of_empty_cluster(const Configuration& configuration) {
  const auto& plan = configuration.backups;
  const auto& release = configuration.helm_release;
  const auto restore = release.empty() ? "CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_IN_PLACE=true"
                                       : "clone.release=" + release;
  return fmt::format(
      "{}: {} holds the backups of a cluster that the store does not know, so this node creates no "
      "empty cluster. If a node still has the data, start it first. To restore the backups, set "
      "{}. To begin empty and keep the backups, set another {}, such as -2",
      plan.names[backup::BackupField::repository],
      plan.own.address,
      restore,
      plan.names[backup::BackupField::suffix]);
}

}  // namespace

std::string repository_problem(const Configuration& configuration, bool json) {
  const auto& plan = configuration.backups;
  const auto& own = plan.own;
  if (own.address.empty()) return {};
  const auto variable = plan.names[backup::BackupField::repository];
  if (own.address.starts_with('/')) {
    std::error_code failure;
    fs::create_directories(own.address, failure);
    if (failure || ::access(own.address.c_str(), W_OK | X_OK) != 0)
      return fmt::format(
          "{}: user {} can't write to {}; mount a directory that belongs to this user",
          variable,
          ::geteuid(),
          own.address);
    if (is_in_image(own.address))
      return fmt::format(
          "{}: {} is in no volume, so the backups would be lost with the container; "
          "mount a directory there",
          variable,
          own.address);
  }
  const auto& run_dir = plan.server.run_dir;
  const auto catalog = reach_and_list(plan);
  const auto standby = standby_variable(configuration);
  // A clone checks its repository itself, and a method of the user may restore from it.
  const auto* method = configuration.document.find_path("bootstrap.method");
  const bool restores = standby.empty() && method != nullptr && method->scalar_text() != "initdb";
  if (catalog && (catalog->system_id.empty() || restores)) return {};
  // The cluster exists if the store has its configuration.
  const auto asked = run({"spiloctl", "-c", configuration_file(run_dir), "show-config"}, 20s);
  if (!catalog) {
    const auto problem =
        fmt::format("{}: the repository {} {}", variable, own.address, catalog.error().detail());
    if (!asked.ok()) return problem;
    write_log(json, "warning: " + problem + ". The cluster exists, so this node starts anyway");
  }
  if (asked.ok()) return {};
  if (!asked.output.contains("has no configuration"))
    return "the store does not tell whether this cluster exists: " + asked.words();
  if (standby.empty()) return refusal_of_empty_cluster(configuration);
  return fmt::format(
      "{}: asks for a standby cluster, but {} already holds the backups of a cluster, and both "
      "would archive into it after `spiloctl promote-cluster`. Set another {}, or "
      "another {} such as -2, on each node of the standby cluster",
      standby,
      own.address,
      plan.names[backup::BackupField::scope],
      plan.names[backup::BackupField::suffix]);
}

}  // namespace appliance
