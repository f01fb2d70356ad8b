#include "appliance/settings/backup_variables.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <sstream>
#include <string_view>
#include <utility>

#include "appliance/settings/repository_variables.hpp"
#include "appliance/settings/wording.hpp"
#include "backup/engine/catalog.hpp"
#include "backup/engine/settings.hpp"

#include "config/archiving.hpp"
#include "model/shell_word.hpp"
#include "model/spelling.hpp"

namespace appliance {
namespace {

using namespace common;
using spilo::config::Environment;
namespace json = spilo::json;

bool is_remote(const backup::Repository& repository) {
  return repository.address.contains("://");
}

bool asks_walg_to_encrypt(std::string_view name) {
  return starts_with_any(name,
                         {"WALG_LIBSODIUM_",
                          "WALG_PGP_",
                          "WALG_GPG_",
                          "WALE_GPG_",
                          "WALG_ENVELOPE_PGP_",
                          "WALG_CSE_",
                          "WALG_S3_SSE_C",
                          "GCS_ENCRYPTION_KEY",
                          "YC_CSE_"});
}

// Returns true for the variables that wal-g reads, except those that tell where its repository is.
bool is_for_walg(std::string_view name) {
  const auto is_word = [](unsigned char letter) { return std::isalnum(letter) || letter == '_'; };
  return std::ranges::all_of(name, is_word) &&
         !starts_with_any(
             name, {"WALG_S3_PREFIX", "WALG_GS_PREFIX", "WALG_AZ_PREFIX", "WALG_FILE_PREFIX"}) &&
         (starts_with_any(name, {"AWS_", "WALG_", "S3_", "GOOGLE_", "GCS_", "AZURE_"}) ||
          asks_walg_to_encrypt(name) || spilo::lower_case(name).ends_with("_proxy"));
}

// Returns shell commands that set the variables. An empty value removes a variable.
std::string as_shell_commands(const Environment& variables) {
  std::string out;
  for (const auto& [name, text] : variables)
    out += text.empty() ? fmt::format("unset {}\n", name)
                        : fmt::format("export {}={}\n", name, spilo::shell_word(text));
  return out;
}

class BackupReader {
 public:
  BackupReader(const Environment& environment, const backup::Server& server)
      : environment_(environment), lookup_(environment), server_(server) {}

  BackupSettings read() {
    refuse_pgbackrest_variables();
    read_speed();
    read_own();
    read_clone();
    warn_of_proxies();
    out_.used = std::move(lookup_.used);
    return std::move(out_);
  }

 private:
  // ---- environment variables

  const std::string* find(std::string_view name) { return lookup_.find(name); }

  void error(std::string_view name, std::string_view sentence) {
    out_.errors.push_back(fmt::format("{}: {}", name, sentence));
  }
  void warning(std::string_view name, std::string_view sentence) {
    out_.warnings.push_back(fmt::format("{}: {}", name, sentence));
  }

  std::string field(backup::BackupField which, const char* name) {
    names_.names[which] = name;
    const auto* text = find(name);
    return text == nullptr ? std::string() : *text;
  }

  std::optional<std::int64_t> number(const std::string& name) {
    const auto* text = find(name);
    if (text == nullptr) return {};
    if (const auto out = number_of(*text)) return out;
    error(name, fmt::format("must be a number, but is \"{}\"", *text));
    return {};
  }

  // pgBackRest's own variables win over its configuration files. If they were passed on, they would
  // change both this cluster's repository and the source of a clone.
  void refuse_pgbackrest_variables() {
    for (const auto& [name, text] : environment_)
      if (starts_with_any(name, {"PGBACKREST_", "CLONE_PGBACKREST_"}) && !text.empty() &&
          !is_service_link(name, text))
        error(
            name,
            "is not passed on to pgBackRest; remove it. The variables in `spilo-appliance --help` "
            "describe the repository, such as BACKUP_PASSPHRASE for its encryption, and "
            "BACKUP_OPTIONS takes further options");
  }

  void warn_of_proxies() {
    if (!is_remote(out_.backups.own) && !is_remote(out_.backups.source)) return;
    for (const char* name : {"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"})
      if (find(name) != nullptr)
        warning(name, "has no effect on pgBackRest, which connects to the repository directly");
  }

  // Reads the compression method and the number of parallel processes. Both apply to all
  // repositories.
  void read_speed() {
    // wal-g has one compression method for WAL and another one for backups. pgBackRest has only one
    // for both. If both variables are set, use the method for WAL.
    const bool of_wal = find("WALG_COMPRESSION_METHOD") != nullptr;
    options_.compression =
        field(backup::BackupField::compression,
              of_wal ? "WALG_COMPRESSION_METHOD" : "WALG_BACKUP_COMPRESSION_METHOD");
    options_.upload_processes = number("WALG_UPLOAD_CONCURRENCY");
    options_.download_processes = number("WALG_DOWNLOAD_CONCURRENCY");
  }

  // ---- backups of this cluster

  void read_own() {
    RepositoryReader reader(lookup_, false, out_.errors);
    const auto* place = reader.find_place();
    const std::string variable(place == nullptr ? "" : place->variable);
    out_.wording = find("HELM_RELEASE") == nullptr ? variable : "HELM_RELEASE";
    if (place == nullptr) {
      warn_of_missing_repository();
    } else {
      refuse_walg_encryption();
      options_.repository = reader.read(*place, variable, server_.scope);
      read_schedules();
      read_tool_options();
      add_archiving_rows(variable);
    }
    names_.names.merge(wording_for(out_.wording).names);
    names_.names.insert(reader.names().names.begin(), reader.names().names.end());

    auto planned = backup::plan_backups(options_, server_);
    for (const auto& problem : planned.errors) out_.errors.push_back(problem.text(names_));
    for (const auto& problem : planned.warnings) out_.warnings.push_back(problem.text(names_));
    out_.backups = std::move(planned.plan);
    out_.backups.names = names_;
  }

  void warn_of_missing_repository() {
    for (const auto& [name, text] : environment_) {
      const bool asks =
          starts_with_any(
              name, {"BACKUP_SCHEDULE", "BACKUP_NUM_", "BACKUP_DAYS_", "BACKUP_PASSPHRASE"}) ||
          (name == "USE_WALG_BACKUP" && flag_of(text) == true);
      if (asks && !text.empty())
        return warning(name, "has no effect, because no variable names a repository");
    }
  }

  void refuse_walg_encryption() {
    for (const auto& [name, text] : environment_)
      if (!text.empty() && asks_walg_to_encrypt(name))
        return error(name,
                     "asks for encryption by wal-g, which makes no backups here; set "
                     "BACKUP_PASSPHRASE instead");
  }

  void read_schedules() {
    options_.full_schedule = field(backup::BackupField::full_schedule, "BACKUP_SCHEDULE");
    options_.differential_schedule =
        field(backup::BackupField::differential_schedule, "BACKUP_SCHEDULE_DIFF");
    options_.incremental_schedule =
        field(backup::BackupField::incremental_schedule, "BACKUP_SCHEDULE_INCR");
    auto& verify = options_.verify_schedule;
    verify = field(backup::BackupField::verify_schedule, "BACKUP_SCHEDULE_VERIFY");
    if (verify.empty()) verify = "0 4 * * 0";
    if (flag_of(verify) == false) verify.clear();
    options_.verify_dir = field(backup::BackupField::verify_dir, "BACKUP_VERIFY_DIR");
    options_.keep = number(names_.names[backup::BackupField::keep] = "BACKUP_NUM_TO_RETAIN");
    options_.keep_days =
        number(names_.names[backup::BackupField::keep_days] = "BACKUP_DAYS_TO_RETAIN");
    const auto* from_replica = find("WALG_BACKUP_FROM_REPLICA");
    options_.from_replica = from_replica != nullptr && flag_of(*from_replica).value_or(false);
  }

  void read_tool_options() {
    std::istringstream words(field(backup::BackupField::tool_options, "BACKUP_OPTIONS"));
    for (std::string word; words >> word;) {
      const auto equals = word.find('=');
      if (equals == word.npos)
        return error("BACKUP_OPTIONS", "must be a list of NAME=VALUE, separated by spaces");
      options_.tool_options[word.substr(0, equals)] = word.substr(equals + 1);
    }
  }

  void add_archiving_rows(const std::string& variable) {
    for (auto& [key, value] :
         spilo::config::archiving_settings("spilo-appliance", server_.run_dir, server_.data_dir))
      out_.rows.push_back({key, std::move(value), variable});
    out_.rows.push_back({"bootstrap.dcs.postgresql.parameters.archive_timeout",
                         spilo::config::archive_timeout_seconds,
                         variable});
    for (const char* name : {"WALE_BACKUP_THRESHOLD_MEGABYTES", "WALE_BACKUP_THRESHOLD_PERCENTAGE"})
      if (const auto limit = number(name))
        out_.rows.push_back({std::string("postgresql.backup.") +
                                 (std::string_view(name).ends_with("E") ? "percent" : "megabytes"),
                             *limit,
                             name});
  }

  // ---- the source of a clone

  // Reads the time up to which the clone recovers. The time must include its time zone: PostgreSQL
  // would otherwise use the server's time zone, which the user might not know.
  std::string target_time() {
    const auto* given = find("CLONE_TARGET_TIME");
    if (given == nullptr) return {};
    auto text = *given;
    if (!backup::time_with_zone(text))
      error(names_[backup::BackupField::target_time],
            fmt::format("{}, but is \"{}\"", backup::needs_time_zone, text));
    return text;
  }

  void read_clone() {
    const auto* method = find("CLONE_METHOD");
    if (method == nullptr) {
      for (const auto& [name, text] : environment_)
        if (name.starts_with("CLONE_") && !text.empty() &&
            (name != "CLONE_IN_PLACE" || flag_of(text) == true))
          return error(name, "describes the source of a clone, but CLONE_METHOD is not set");
      return;
    }
    const auto* scope = find("CLONE_SCOPE");         // the Spilo image needs it for every method
    if (*method == "CLONE_WITH_BASEBACKUP") return;  // see new_cluster.cpp
    const bool walg = *method == "CLONE_WITH_WALE" || *method == "CLONE_WITH_WALG";
    if (!walg && *method != "CLONE_WITH_PGBACKREST")
      return error("CLONE_METHOD",
                   fmt::format("must be CLONE_WITH_PGBACKREST, CLONE_WITH_WALG or "
                               "CLONE_WITH_BASEBACKUP, but is \"{}\"",
                               *method));
    const auto* switch_text = find("CLONE_IN_PLACE");
    const bool in_place = switch_text != nullptr && flag_of(*switch_text) == true;
    const auto* place = RepositoryReader(lookup_, true, out_.errors).find_place();
    const bool has_own = place != nullptr;
    // A restore in place needs no variable that describes its source.
    const bool described = !in_place || has_own || scope != nullptr;
    if (!described) scope = &server_.scope;
    RepositoryReader reader(lookup_, described, out_.errors);
    if (!has_own) place = RepositoryReader(lookup_, false, out_.errors).find_place();
    if (place == nullptr)
      return error("CLONE_METHOD",
                   "asks for a clone from backups, but no variable names their repository, such as "
                   "CLONE_BACKUP_DIRECTORY or CLONE_WAL_S3_BUCKET");
    const auto variable = fmt::format("{}{}", has_own ? "CLONE_" : "", place->variable);
    if (scope == nullptr && !place->variable.ends_with("PREFIX"))
      return error(names_[backup::BackupField::source_scope],
                   "is not set; it is the name of the cluster to clone");
    auto& source = out_.backups.source;
    const auto options = reader.read(*place, variable, scope == nullptr ? std::string() : *scope);
    out_.backups.names.names[backup::BackupField::source_repository] = variable;
    std::vector<backup::FieldProblem> problems;
    source = backup::plan_source(options, options_, server_, problems);
    for (const auto& problem : problems) out_.errors.push_back(problem.text(reader.names()));
    if (in_place)
      check_in_place();
    else if (source.address == out_.backups.own.address)
      return error(scope == nullptr ? variable : names_[backup::BackupField::source_scope],
                   fmt::format("names {}, into which this cluster would archive, too; give this "
                               "cluster another {} or another {}, such as "
                               "-2, on each of its nodes. If that cluster is lost and this one "
                               "takes its place, set CLONE_IN_PLACE=true",
                               source.address,
                               names_[backup::BackupField::scope],
                               names_[backup::BackupField::suffix]));
    auto variables = reader.tool_variables(options);
    if (walg)
      variables.merge(walg_variables(
          *place, variable, reader.walg_directory(scope == nullptr ? std::string() : *scope)));
    out_.backups.source_variables = as_shell_commands(variables);
    add_clone_rows(*place, walg);
  }

  // A cluster can continue its own archive only at the end. After a recovery to an earlier point,
  // the newest backups would belong to an abandoned timeline, and later restores would use them.
  void check_in_place() {
    const auto& own = out_.backups.own.address;
    if (const auto& source = out_.backups.source.address; source != own)
      return error(
          "CLONE_IN_PLACE",
          fmt::format("needs the cluster's own repository as the source, but the source is "
                      "{}; correct {} and {}",
                      source,
                      names_[backup::BackupField::source_scope],
                      names_[backup::BackupField::source_suffix]));
    const auto refuse = [&](const std::string& name) {
      error(
          name,
          fmt::format("can't be used with CLONE_IN_PLACE, because the later backups in {} would "
                      "not fit the cluster; set another {}, such as -2, in place of CLONE_IN_PLACE",
                      own,
                      names_[backup::BackupField::suffix]));
    };
    if (find("CLONE_TARGET_TIME") != nullptr) refuse(names_[backup::BackupField::target_time]);
    if (find("CLONE_TARGET_TIMELINE") != nullptr) refuse("CLONE_TARGET_TIMELINE");
  }

  // Sets the arguments of `spilo-appliance restore`.
  void add_clone_rows(const Place& place, bool walg) {
    const auto& source = out_.backups.source;
    const auto add = [&](const char* key, json::Value setting, const char* from) {
      out_.rows.push_back({key, std::move(setting), from});
    };
    add("bootstrap.method", "clone", "CLONE_METHOD");
    add("bootstrap.clone.command", "spilo-appliance restore", "CLONE_METHOD");
    add("bootstrap.clone.keep_existing_recovery_conf", true, "CLONE_METHOD");
    add("bootstrap.clone.config", backup::source_conf(server_.run_dir), "CLONE_METHOD");
    add("bootstrap.clone.address", source.address, "CLONE_METHOD");
    if (!server_.majors.empty())
      add("bootstrap.clone.majors",
          fmt::format("{}", fmt::join(server_.majors, " ")),
          "CLONE_METHOD");
    // After the loss of a cluster, its nodes get a new WAL_BUCKET_SCOPE_SUFFIX. So this cluster's
    // suffix does not tell which suffix the source had. An older source would lack changes.
    const bool in_place = source.address == out_.backups.own.address;
    if (!in_place && find("WAL_BUCKET_SCOPE_SUFFIX") != nullptr &&
        !place.variable.ends_with("PREFIX") &&
        !environment_.contains("CLONE_WAL_BUCKET_SCOPE_SUFFIX"))
      add("bootstrap.clone.unclear", "yes", "CLONE_METHOD");
    if (out_.backups.own.address.empty()) {
      warning("CLONE_METHOD", "the clone has no backups of its own; name a repository for them");
    } else if (in_place) {
      add("bootstrap.clone.in_place", "yes", "CLONE_IN_PLACE");
    } else {
      add("bootstrap.clone.own", backup::own_conf(server_.run_dir), "CLONE_METHOD");
    }
    if (walg)
      add("bootstrap.clone.walg",
          backup::variables_file(backup::source_conf(server_.run_dir)),
          "CLONE_METHOD");
    if (const auto time = target_time(); !time.empty())
      add("bootstrap.clone.time", time, "CLONE_TARGET_TIME");
    if (const auto* line = find("CLONE_TARGET_TIMELINE"))
      add("bootstrap.clone.timeline", *line, "CLONE_TARGET_TIMELINE");
    if (const auto* inclusive = find("CLONE_TARGET_INCLUSIVE");
        inclusive != nullptr && !flag_of(*inclusive).value_or(true))
      add("bootstrap.clone.exclusive", "yes", "CLONE_TARGET_INCLUSIVE");
  }

  // Returns the variables for wal-g. A variable with the prefix CLONE_ replaces the one without it.
  Environment walg_variables(const Place& place,
                             const std::string& variable,
                             const std::string& directory) {
    Environment out;
    for (const auto& [name, text] : environment_) {
      const bool of_source = name.starts_with("CLONE_");
      const auto plain = name.substr(of_source ? 6 : 0);
      if (text.empty() || !is_for_walg(plain)) continue;
      if (of_source || !out.contains(plain)) out[plain] = text;
      if (of_source || out_.backups.own.address.empty()) lookup_.used.insert(name);
    }
    const auto kind = place.storage == backup::Storage::s3    ? "S3"
                      : place.storage == backup::Storage::gcs ? "GS"
                                                              : "AZ";
    const auto scheme = place.storage == backup::Storage::s3    ? "s3"
                        : place.storage == backup::Storage::gcs ? "gs"
                                                                : "azure";
    auto address = *find(variable);
    if (place.storage == backup::Storage::directory) {
      out["WALG_FILE_PREFIX"] = fmt::format("{}/{}", address, directory);
    } else {
      if (!place.variable.ends_with("PREFIX"))
        address = fmt::format("{}://{}/spilo/{}/wal/{}", scheme, address, directory, server_.major);
      out[fmt::format("WALG_{}_PREFIX", kind)] = address;
    }
    return out;
  }

  const Environment& environment_;
  Lookup lookup_;
  const backup::Server& server_;
  backup::BackupOptions options_;
  backup::FieldNames names_;
  BackupSettings out_;
};

}  // namespace

BackupSettings make_backups(const Environment& environment, const backup::Server& server) {
  return BackupReader(environment, server).read();
}

}  // namespace appliance
