#include "common/backup/settings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <string_view>
#include <utility>

#include "common/backup/catalog.hpp"
#include "common/backup/repository.hpp"
#include "config/archiving.hpp"

#include "spilo/model/shell_word.hpp"
#include "spilo/model/spelling.hpp"

namespace appliance {
namespace {

using spilo::config::Environment;
namespace json = spilo::json;

bool is_remote(const Repository& repository) {
  return repository.address.find("://") != std::string::npos;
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

class Reader {
 public:
  Reader(const Environment& environment, const Server& server)
      : environment_(environment), lookup_(environment), server_(server) {}

  BackupSettings read() {
    out_.backups.server = server_;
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
            "describe the repository, such as BACKUP_PASSPHRASE for its encryption");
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
    compression_ = "zst";
    // wal-g has one compression method for WAL and another one for backups. pgBackRest has only one
    // for both. If both variables are set, use the method for WAL.
    const bool of_wal = find("WALG_COMPRESSION_METHOD") != nullptr;
    const auto* variable = of_wal ? "WALG_COMPRESSION_METHOD" : "WALG_BACKUP_COMPRESSION_METHOD";
    if (const auto* method = find(variable); method != nullptr) {
      const std::string_view known[] = {"lz4", "gz", "bz2", "none"};
      if (std::ranges::find(known, *method) != std::end(known))
        compression_ = *method;
      else if (*method != "zstd")
        warning(variable,
                fmt::format("is {}, which pgBackRest does not know, so zstd is used", *method));
    }
    const auto processes = std::clamp<std::int64_t>(server_.processors, 1, 10);
    const auto at_least_one = [&](const char* name) {
      return std::max<std::int64_t>(number(name).value_or(processes), 1);
    };
    uploads_ = at_least_one("WALG_UPLOAD_CONCURRENCY");
    downloads_ = at_least_one("WALG_DOWNLOAD_CONCURRENCY");
  }

  // Returns the whole configuration file of pgBackRest. `repository` and `more` are the settings
  // that depend on the repository. Small files are stored together (repo1-bundle): a new cluster
  // has a thousand of them, and each request to S3 takes some milliseconds.
  std::string whole_conf(const std::string& repository, const std::string& more = {}) const {
    return fmt::format(
        "[global]\n{}{}"
        "lock-path={}\nspool-path={}\nlog-level-file=off\nlog-level-stderr=off\n"
        "log-level-console=warn\ncompress-type={}\nprocess-max={}\nstart-fast=y\nrepo1-bundle=y\n"
        "[global:restore]\nprocess-max={}\n"
        "[{}]\npg1-path={}\npg1-port={}\n{}pg1-user={}\n",
        repository,
        more,
        server_.run_dir,
        server_.run_dir,
        compression_,
        uploads_,
        downloads_,
        stanza,
        server_.data_dir,
        server_.port,
        server_.socket_dir.empty() ? "" : "pg1-socket-path=" + server_.socket_dir + "\n",
        server_.user);
  }

  // ---- backups of this cluster

  std::optional<Schedule> schedule(const char* name, const char* otherwise = "") {
    const auto* given = find(name);
    const auto text = given != nullptr ? *given : std::string(otherwise);
    if (text.empty()) return {};
    auto out = Schedule::parse(text);
    if (!out || !out->last(spilo::WallTime(std::chrono::hours(24 * 365 * 50))))
      error(name,
            fmt::format("must have the five fields of a crontab, such as \"0 1 * * *\", but is "
                        "\"{}\"",
                        text));
    return out;
  }

  std::string retention() {
    const auto count = number("BACKUP_NUM_TO_RETAIN");
    const auto days = number("BACKUP_DAYS_TO_RETAIN");
    if (count && days) error("BACKUP_DAYS_TO_RETAIN", "can't be used with BACKUP_NUM_TO_RETAIN");
    const auto keep = days ? *days : count.value_or(5);
    // pgBackRest has no setting for "keep all", so 0 becomes a very large count.
    return fmt::format("repo1-retention-full-type={}\nrepo1-retention-full={}\n",
                       days && keep != 0 ? "time" : "count",
                       keep == 0 ? 9999999 : keep);
  }

  void read_own() {
    RepositoryReader reader(lookup_, false, out_.errors);
    const auto* place = reader.find_place();
    if (place == nullptr) {
      for (const auto& [name, text] : environment_) {
        const bool asks =
            starts_with_any(
                name, {"BACKUP_SCHEDULE", "BACKUP_NUM_", "BACKUP_DAYS_", "BACKUP_PASSPHRASE"}) ||
            (name == "USE_WALG_BACKUP" && flag_of(text) == true);
        if (asks && !text.empty())
          return warning(name, "has no effect, because no variable names a repository");
      }
      return;
    }
    for (const auto& [name, text] : environment_)
      if (!text.empty() && asks_walg_to_encrypt(name)) {
        error(name,
              "asks for encryption by wal-g, which makes no backups here; set "
              "BACKUP_PASSPHRASE instead");
        break;
      }
    auto& own = out_.backups.own;
    const std::string variable(place->variable);
    own = reader.read(*place, variable, server_.scope);
    const auto more = retention();
    out_.backups.full = schedule("BACKUP_SCHEDULE", nightly_schedule);
    out_.backups.differential = schedule("BACKUP_SCHEDULE_DIFF");
    out_.backups.incremental = schedule("BACKUP_SCHEDULE_INCR");
    const auto* from_replica = find("WALG_BACKUP_FROM_REPLICA");
    out_.backups.from_replica = from_replica != nullptr && flag_of(*from_replica).value_or(false);
    own.conf = whole_conf(own.conf, more);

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
    if (!time_with_zone(text))
      error("CLONE_TARGET_TIME",
            fmt::format("must be a time with its zone, such as 2026-05-06 07:08:09+00, but is "
                        "\"{}\"",
                        text));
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
      return error("CLONE_SCOPE", "is not set; it is the name of the cluster to clone");
    auto& source = out_.backups.source;
    source = reader.read(*place, variable, scope == nullptr ? std::string() : *scope);
    if (in_place)
      check_in_place();
    else if (source.address == out_.backups.own.address)
      return error(scope == nullptr ? variable : "CLONE_SCOPE",
                   fmt::format("names {}, into which this cluster would archive, too; give this "
                               "cluster another SCOPE or another WAL_BUCKET_SCOPE_SUFFIX, such as "
                               "-2, on each of its nodes. If that cluster is lost and this one "
                               "takes its place, set CLONE_IN_PLACE=true",
                               source.address));
    source.conf = whole_conf(source.conf);
    auto variables = reader.tool_variables();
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
                      "{}; correct CLONE_SCOPE and CLONE_WAL_BUCKET_SCOPE_SUFFIX",
                      source));
    for (const char* name : {"CLONE_TARGET_TIME", "CLONE_TARGET_TIMELINE"})
      if (find(name) != nullptr)
        error(
            name,
            fmt::format("can't be used with CLONE_IN_PLACE, because the later backups in {} would "
                        "not fit the cluster; set another WAL_BUCKET_SCOPE_SUFFIX, such as -2, in "
                        "place of CLONE_IN_PLACE",
                        own));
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
    add("bootstrap.clone.config", source_conf(server_.run_dir), "CLONE_METHOD");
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
    if (out_.backups.own.variable.empty()) {
      warning("CLONE_METHOD", "the clone has no backups of its own; name a repository for them");
    } else if (!in_place) {
      add("bootstrap.clone.own", own_conf(server_.run_dir), "CLONE_METHOD");
    }
    if (walg)
      add("bootstrap.clone.walg", variables_file(source_conf(server_.run_dir)), "CLONE_METHOD");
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
      if (of_source || out_.backups.own.variable.empty()) lookup_.used.insert(name);
    }
    const auto kind = place.type == "s3" ? "S3" : place.type == "gcs" ? "GS" : "AZ";
    const auto scheme = place.type == "s3" ? "s3" : place.type == "gcs" ? "gs" : "azure";
    auto address = *find(variable);
    if (place.type == "posix") {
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
  const Server& server_;
  std::string compression_;
  std::int64_t uploads_ = 1, downloads_ = 1;
  BackupSettings out_;
};

}  // namespace

BackupSettings make_backups(const Environment& environment, const Server& server) {
  return Reader(environment, server).read();
}

}  // namespace appliance
