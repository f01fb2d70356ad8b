#include "backup/engine/settings.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "backup/engine/repository.hpp"
#include "backup/engine/tool_options.hpp"

namespace backup {
namespace {

using namespace common;

// Returns pgBackRest's name for a compression method, or nothing if it lacks this method.
std::optional<std::string> compress_type(const std::string& method) {
  if (method.empty() || method == "zstd") return "zst";
  for (const char* known : {"lz4", "gz", "bz2", "none"})
    if (method == known) return method;
  return {};
}

// Returns the whole configuration file of pgBackRest. `repository` has the lines that depend on the
// repository. Small files are stored together (repo1-bundle): a new cluster has a thousand of them,
// and each request to S3 takes some milliseconds.
//
// pgBackRest's locks are local to a node. So it must not resume a backup, into which an earlier
// leader can still write, and only the leader's keeper lets old backups expire.
std::string whole_conf(const std::string& repository,
                       const BackupOptions& options,
                       const Server& server) {
  const auto processes = [&](std::optional<std::int64_t> given) {
    return std::max<std::int64_t>(given.value_or(std::min(server.processors, 10)), 1);
  };
  return fmt::format(
      "[global]\n{}"
      "lock-path={}\nspool-path={}\nlog-level-file=off\nlog-level-stderr=off\n"
      "log-level-console=warn\ncompress-type={}\nprocess-max={}\nstart-fast=y\nrepo1-bundle=y\n"
      "resume=n\nexpire-auto=n\n"
      "[global:restore]\nprocess-max={}\n"
      "[{}]\npg1-path={}\npg1-port={}\n{}pg1-user={}\n",
      repository,
      server.run_dir,
      server.run_dir,
      compress_type(options.compression).value_or("zst"),
      processes(options.upload_processes),
      processes(options.download_processes),
      stanza,
      server.data_dir,
      server.port,
      server.socket_dir.empty() ? "" : "pg1-socket-path=" + server.socket_dir + "\n",
      server.user);
}

std::optional<Schedule> checked_schedule(const std::string& text,
                                         BackupField field,
                                         std::vector<FieldProblem>& errors) {
  if (text.empty()) return {};
  auto out = Schedule::parse(text);
  if (!out || !out->last(spilo::WallTime(std::chrono::hours(24 * 365 * 50))))
    errors.push_back(
        {field,
         fmt::format(R"(must have the five fields of a crontab, such as "0 1 * * *", but is "{}")",
                     text)});
  return out;
}

Retention retention_of(const BackupOptions& options) {
  const auto amount = options.keep_days.value_or(options.keep.value_or(5));
  // pgBackRest has no setting for "keep all", so 0 becomes a very large count.
  if (amount == 0) return {.amount = 9999999};
  return {.in_days = options.keep_days.has_value(), .amount = amount};
}

}  // namespace

PlannedBackups plan_backups(const BackupOptions& options, const Server& server) {
  PlannedBackups out;
  auto& [plan, errors, warnings] = out;
  plan.server = server;
  plan.options = options;
  if (!compress_type(options.compression))
    warnings.push_back({BackupField::compression,
                        fmt::format("is {}, which pgBackRest does not know, so zstd is used",
                                    options.compression)});
  if (!options.repository) return out;

  plan.own = describe_repository(*options.repository, errors);
  if (options.keep && options.keep_days)
    errors.push_back({BackupField::keep_days, "can't be used with", BackupField::keep});
  plan.retention = retention_of(options);
  plan.own.conf += fmt::format("repo1-retention-full-type={}\nrepo1-retention-full={}\n",
                               plan.retention.in_days ? "time" : "count",
                               plan.retention.amount);
  plan.own.conf = whole_conf(plan.own.conf, options, server);
  add_tool_options(plan, errors);

  const auto& full = options.full_schedule;
  plan.full =
      checked_schedule(full.empty() ? nightly_schedule : full, BackupField::full_schedule, errors);
  plan.differential =
      checked_schedule(options.differential_schedule, BackupField::differential_schedule, errors);
  plan.incremental =
      checked_schedule(options.incremental_schedule, BackupField::incremental_schedule, errors);
  plan.verify = checked_schedule(options.verify_schedule, BackupField::verify_schedule, errors);
  if (const auto& place = options.verify_dir;
      !place.empty() &&
      (!place.starts_with('/') || (place + "/").starts_with(server.data_dir + "/")))
    errors.push_back(
        {BackupField::verify_dir, "must be an absolute path outside of the data directory"});
  return out;
}

Repository plan_source(const RepositoryOptions& source,
                       const BackupOptions& options,
                       const Server& server,
                       std::vector<FieldProblem>& errors) {
  auto out = describe_repository(source, errors);
  out.conf = whole_conf(out.conf, options, server);
  return out;
}

}  // namespace backup
