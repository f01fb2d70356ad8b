#include "backup/node_backups.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <stdexcept>

#include "common/backup/catalog.hpp"
#include "common/backup/settings.hpp"
#include "common/system/resources.hpp"
#include "os/host_programs.hpp"
#include "pg/base/files.hpp"
#include "pg/server/local_session.hpp"
#include "pg/server/postmaster.hpp"

namespace appliance {
namespace {

using spilo::config::Config;
using spilo::config::Environment;

// Each key of the section has the meaning of a variable of the container image.
struct BackupKey {
  std::string_view key;
  std::string_view variable;
  std::string_view scheme = {};  // the key applies only to a repository that begins with it
};
constexpr BackupKey backup_keys[] = {{"repository", "BACKUP_DIRECTORY", "/"},
                                     {"repository", "WALG_S3_PREFIX", "s3://"},
                                     {"repository", "WALG_GS_PREFIX", "gs://"},
                                     {"repository", "WALG_AZ_PREFIX", "azure://"},
                                     {"suffix", "WAL_BUCKET_SCOPE_SUFFIX"},
                                     {"schedule_diff", "BACKUP_SCHEDULE_DIFF"},
                                     {"schedule_incr", "BACKUP_SCHEDULE_INCR"},
                                     {"schedule", "BACKUP_SCHEDULE"},
                                     {"keep", "BACKUP_NUM_TO_RETAIN"},
                                     {"keep_days", "BACKUP_DAYS_TO_RETAIN"},
                                     {"encryption.password", "BACKUP_PASSPHRASE"},
                                     {"compression", "WALG_COMPRESSION_METHOD"},
                                     {"processes", "WALG_UPLOAD_CONCURRENCY"},
                                     {"cacert", "WALG_S3_CA_CERT_FILE"},
                                     {"region", "AWS_REGION", "s3://"},
                                     {"endpoint", "AWS_ENDPOINT", "s3://"},
                                     {"path_style", "AWS_S3_FORCE_PATH_STYLE", "s3://"},
                                     {"username", "AWS_ACCESS_KEY_ID", "s3://"},
                                     {"password", "AWS_SECRET_ACCESS_KEY", "s3://"},
                                     {"token", "AWS_SESSION_TOKEN", "s3://"},
                                     {"keyfile", "GOOGLE_APPLICATION_CREDENTIALS", "gs://"},
                                     {"username", "AZURE_STORAGE_ACCOUNT", "azure://"},
                                     {"password", "AZURE_STORAGE_ACCESS_KEY", "azure://"},
                                     {"token", "AZURE_STORAGE_SAS_TOKEN", "azure://"}};

std::string backup_setting(const Config& config, std::string_view key) {
  const auto* value = config.document.find_path(fmt::format("backup.{}", key));
  return value == nullptr || value->is_null() ? "" : value->scalar_text();
}

Environment as_variables(const Config& config) {
  auto repository = backup_setting(config, "repository");
  while (repository.ends_with('/')) repository.pop_back();
  const auto applies = [&](const BackupKey& row) { return repository.starts_with(row.scheme); };
  const auto* place = std::ranges::find_if(backup_keys, applies);
  if (place->key != "repository")
    throw std::runtime_error(
        "backup.repository: must be an absolute path, s3://BUCKET, gs://BUCKET or "
        "azure://CONTAINER");

  Environment out;
  for (const auto& row : backup_keys) {
    const auto value = backup_setting(config, row.key);
    if (value.empty()) continue;
    if (applies(row)) out.emplace(row.variable, value);
    // For example, a `password` beside a directory could be mistaken for encryption.
    if (std::ranges::none_of(
            backup_keys, [&](const auto& other) { return other.key == row.key && applies(other); }))
      throw std::runtime_error(
          fmt::format("backup.{}: does not apply to this kind of repository; remove it", row.key));
  }

  // The variables for buckets name the cluster's own directory.
  if (place->scheme != "/")
    out[std::string(place->variable)] = fmt::format(
        "{}/{}{}", repository, config.identity.scope.str(), backup_setting(config, "suffix"));
  return out;
}

// Returns libpq's variables for the agent's own login, so that pg_hba needs no further line.
Environment agent_login(const spilo::pg::PgOptions& options) {
  const auto file = spilo::pg::read_postmaster_file(options.data_dir);
  const auto login = spilo::pg::local_login(options, file.value_or(spilo::pg::PostmasterFile{}));
  Environment out;
  for (const auto& [keyword, variable] : {std::pair("host", "PGHOST"),
                                          std::pair("sslmode", "PGSSLMODE"),
                                          std::pair("sslcert", "PGSSLCERT"),
                                          std::pair("sslkey", "PGSSLKEY"),
                                          std::pair("sslrootcert", "PGSSLROOTCERT")})
    if (const auto* value = login.find(keyword)) out[variable] = *value;
  return out;
}

Server server_of(const Config& config, const std::string& file) {
  const auto& options = config.postgresql;
  Server out;
  out.scope = options.scope.str();
  out.name = options.name.str();
  out.run_dir = backup_setting(config, "work_dir");
  // pgBackRest compares this path with the server's data_directory.
  out.data_dir =
      std::filesystem::path(spilo::pg::without_links(options.data_dir)).lexically_normal();
  out.bin_dir = options.bin_dir;
  out.port = std::to_string(options.port);
  out.user = options.superuser.username;
  if (const auto* self = ::getpwuid(::geteuid()); out.user.empty() && self != nullptr)
    out.user = self->pw_name;
  out.password = options.superuser.password;
  out.processors = processors();
  out.node_file = std::filesystem::absolute(file);
  out.login = [options] { return agent_login(options); };
  return out;
}

}  // namespace

NodeBackups read_node(const std::string& file, const Environment& environment) {
  auto loaded = spilo::config::load({file}, environment);
  for (const auto& problem : loaded.problems)
    if (problem.severity == spilo::config::Problem::Severity::error ||
        problem.path.starts_with("backup"))
      fmt::print(stderr, "{}\n", to_text(problem));
  if (!loaded.config) throw std::runtime_error("correct the errors above first");
  if (backup_setting(*loaded.config, "repository").empty())
    throw std::runtime_error(
        file + " names no repository; add a line such as `backup: {repository: /mnt/backups}`");

  auto plan = plan_for(*loaded.config, server_of(*loaded.config, file));
  return {std::move(*loaded.config), std::move(plan)};
}

Backups plan_for(const Config& config, const Server& server) {
  auto made = make_backups(as_variables(config), server);
  for (const auto& warning : made.warnings) fmt::print(stderr, "warning: {}\n", with_keys(warning));
  if (!made.errors.empty())
    throw std::runtime_error(with_keys(fmt::format("{}", fmt::join(made.errors, "\n"))));

  made.backups.reword = with_keys;
  return std::move(made.backups);
}

std::string with_keys(std::string message) {
  const auto replace = [&](std::string_view from, std::string_view to) {
    for (auto at = message.find(from); at != message.npos; at = message.find(from, at + to.size()))
      message.replace(at, from.size(), to);
  };
  replace("CLONE_TARGET_TIME", "--time");
  replace("CLONE_SCOPE", "`scope`");
  replace(clone_passphrase_advice, "");
  for (const auto& row : backup_keys) replace(row.variable, fmt::format("backup.{}", row.key));
  return message;
}

void require_repository(const NodeBackups& node) {
  if (spilo::find_executable("pgbackrest", spilo::own_search_path()).empty())
    throw std::runtime_error("pgbackrest is not in the PATH; install the package pgbackrest");

  const auto place = backup_setting(node.config, "repository");
  if (place.starts_with('/') && ::access(place.c_str(), X_OK) != 0)
    throw std::runtime_error(
        fmt::format("backup.repository: {}: {}; mount a directory there that all nodes share, and "
                    "give it to the user of PostgreSQL",
                    place,
                    std::strerror(errno)));
}

}  // namespace appliance
