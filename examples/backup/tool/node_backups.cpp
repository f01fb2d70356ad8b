#include "backup/tool/node_backups.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <pwd.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <set>

#include "backup/engine/repository.hpp"
#include "backup/engine/settings.hpp"
#include "backup/engine/tool_options.hpp"
#include "common/system/failure.hpp"
#include "common/system/lookup.hpp"
#include "common/system/resources.hpp"
#include "config/archiving.hpp"
#include "config/node_options.hpp"
#include "os/host_programs.hpp"
#include "pg/base/files.hpp"
#include "pg/server/local_session.hpp"
#include "pg/server/postmaster.hpp"

namespace backup {
namespace {

using namespace common;
using spilo::config::Config;
using spilo::config::Environment;

std::string backup_setting(const Config& config, std::string_view key) {
  const auto* value = config.document.find_path(fmt::format("backup.{}", key));
  return value == nullptr || value->is_null() ? "" : value->scalar_text();
}

std::string tool_value(const spilo::json::Value& value) {
  if (const auto flag = value.as_bool()) return *flag ? "y" : "n";
  return value.is_null() || value.is_array() || value.is_object() ? "" : value.scalar_text();
}

// Reads the keys of the section, and notes which ones it has read.
class SectionReader {
 public:
  explicit SectionReader(const Config& config) : config_(config) {}

  BackupOptions read() {
    BackupOptions out;
    out.repository = repository();
    out.full_schedule = text("schedule");
    out.differential_schedule = text("schedule_diff");
    out.incremental_schedule = text("schedule_incr");
    out.verify_schedule = text("schedule_verify");
    out.verify_dir = text("verify_dir");
    out.keep = number("keep");
    out.keep_days = number("keep_days");
    out.compression = text("compression");
    out.upload_processes = number("processes");
    out.from_replica = flag_of(text("from_replica")).value_or(false);
    if (const auto* given = config_.document.find_path("backup.pgbackrest");
        given != nullptr && given->is_object())
      for (const auto& [name, value] : *given->as_object())
        out.tool_options[name] = tool_value(value);

    // For example, a `password` beside a directory could be mistaken for encryption.
    for (const char* key :
         {"region", "endpoint", "path_style", "username", "password", "token", "keyfile"})
      if (!read_.contains(key) && !text(key).empty())
        fail("backup.{}: does not apply to this kind of repository; remove it", key);
    return out;
  }

 private:
  std::string text(std::string_view key) {
    read_.insert(key);
    return backup_setting(config_, key);
  }

  std::optional<std::int64_t> number(std::string_view key) {
    const auto given = text(key);
    const auto out = number_of(given);
    if (out || given.empty()) return out;
    fail("backup.{}: must be a number, but is \"{}\"", key, given);
  }

  RepositoryOptions repository() {
    RepositoryOptions out;
    out.passphrase = text("encryption.password");
    out.ca_file = text("cacert");
    auto place = text("repository");
    while (place.ends_with('/')) place.pop_back();
    const auto directory = config_.node->identity.scope.str() + text("suffix");

    if (place.starts_with('/') && !place.contains("://")) {
      out.path = fmt::format("/{}/{}", without_slashes(place), directory);
      return out;
    }
    set_bucket_and_path(out, place + "/" + directory);
    if (place.starts_with("s3://")) {
      out.storage = Storage::s3;
      out.s3.region = text("region");
      out.s3.endpoint = text("endpoint");
      out.s3.path_style = flag_of(text("path_style"));
      out.s3.key_id = text("username");
      out.s3.secret_key = text("password");
      out.s3.token = text("token");
    } else if (place.starts_with("gs://")) {
      out.storage = Storage::gcs;
      out.gcs_key_file = text("keyfile");
    } else if (place.starts_with("azure://")) {
      out.storage = Storage::azure;
      out.azure = {text("username"), text("password"), text("token")};
    } else {
      fail(
          "backup.repository: must be an absolute path, s3://BUCKET, gs://BUCKET or "
          "azure://CONTAINER");
    }
    return out;
  }

  const Config& config_;
  std::set<std::string_view> read_;
};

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
  const auto& options = config.node->postgresql;
  Server out;
  out.scope = options.scope.str();
  out.name = options.name.str();
  out.run_dir = backup_setting(config, "work_dir");
  // pgBackRest compares this path with the server's data_directory.
  out.data_dir =
      std::filesystem::path(spilo::pg::without_links(options.data_dir)).lexically_normal();
  out.bin_dir = options.bin_dir;
  out.port = std::to_string(options.port);
  out.address = options.connect_address.substr(0, options.connect_address.rfind(':'));
  // pgBackRest listens on one address. Of several, the other nodes use the published one.
  out.backup_host = options.listen.contains(',') ? out.address : options.listen;
  out.backup_port =
      static_cast<int>(number_of(backup_setting(config, "port")).value_or(out.backup_port));
  out.user = options.superuser.username;
  if (const auto* self = ::getpwuid(::geteuid()); out.user.empty() && self != nullptr)
    out.user = self->pw_name;
  out.password = options.superuser.password;
  out.processors = processors();
  out.node_file = std::filesystem::absolute(file);
  out.login = [options] { return agent_login(options); };
  return out;
}

Backups plan_for(const Config& config, const Server& server) {
  auto [plan, errors, warnings] = plan_backups(SectionReader(config).read(), server);
  plan.names = key_names();
  for (const auto& warning : warnings)
    fmt::print(stderr, "warning: {}\n", warning.text(plan.names));
  if (errors.empty()) return std::move(plan);

  std::vector<std::string> lines;
  for (const auto& error : errors) lines.push_back(error.text(plan.names));
  fail("{}", fmt::join(lines, "\n"));
}

}  // namespace

NodeBackups read_node(const std::string& file, const Environment& environment) {
  auto loaded = spilo::config::load({file}, environment);
  for (const auto& problem : loaded.problems)
    if (problem.severity == spilo::config::Problem::Severity::error ||
        problem.path.starts_with("backup"))
      fmt::print(stderr, "{}\n", to_text(problem));
  if (!loaded.config) fail("correct the errors above first");
  if (backup_setting(*loaded.config, "repository").empty())
    fail("{} names no repository; add a line such as `backup: {{repository: /mnt/backups}}`", file);

  auto plan = plan_for(*loaded.config, server_of(*loaded.config, file));
  return {std::move(*loaded.config), std::move(plan), spilo::config::backup_program()};
}

FieldNames key_names() {
  using enum BackupField;
  return {{{repository, "backup.repository"},
           {scope, "`scope`"},
           {suffix, "backup.suffix"},
           {passphrase, "backup.encryption.password"},
           {ca_file, "backup.cacert"},
           {s3_region, "backup.region"},
           {s3_endpoint, "backup.endpoint"},
           {s3_key_id, "backup.username"},
           {s3_secret_key, "backup.password"},
           {s3_token, "backup.token"},
           {gcs_key_file, "backup.keyfile"},
           {azure_account, "backup.username"},
           {azure_key, "backup.password"},
           {azure_sas_token, "backup.token"},
           {full_schedule, "backup.schedule"},
           {differential_schedule, "backup.schedule_diff"},
           {incremental_schedule, "backup.schedule_incr"},
           {verify_schedule, "backup.schedule_verify"},
           {verify_dir, "backup.verify_dir"},
           {keep, "backup.keep"},
           {keep_days, "backup.keep_days"},
           {compression, "backup.compression"},
           {tool_options, "backup.pgbackrest"},
           {source_scope, "`scope`"},
           {source_suffix, "backup.suffix"},
           {source_passphrase, "backup.encryption.password"},
           {target_time, "--time"}}};
}

ConfInMemory::ConfInMemory(const Backups& plan) : file_(::memfd_create("pgbackrest.conf", 0)) {
  ::dprintf(file_.get(), "%s", plan.own.conf.c_str());
  // pgBackRest 2.59 refuses root. Earlier versions warn of the variable, and go on.
  if (::geteuid() == 0) ::setenv("PGBACKREST_ALLOW_ROOT", "y", 1);
}

std::string ConfInMemory::path() const {
  return fmt::format("/proc/self/fd/{}", file_.get());
}

void require_repository(const NodeBackups& node) {
  if (spilo::find_executable("pgbackrest", spilo::own_search_path()).empty())
    fail("pgbackrest is not in the PATH; install the package pgbackrest");
  if (auto problem = tool_options_problem(node.plan, ConfInMemory(node.plan).path());
      !problem.empty())
    fail("{}", problem);

  const auto place = backup_setting(node.config, "repository");
  if (place.starts_with('/') && ::access(place.c_str(), X_OK) != 0)
    fail(
        "backup.repository: {}: {}; mount a directory there that all nodes share, and "
        "give it to the user of PostgreSQL",
        place,
        std::strerror(errno));
}

}  // namespace backup
