#include "appliance/settings/repository_variables.hpp"

#include <fmt/format.h>

#include <optional>

#include "backup/engine/repository.hpp"

namespace appliance {
namespace {

using namespace common;

constexpr Place places[] = {{"BACKUP_DIRECTORY", backup::Storage::directory},
                            {"WALG_S3_PREFIX", backup::Storage::s3},
                            {"WALE_S3_PREFIX", backup::Storage::s3},
                            {"WAL_S3_BUCKET", backup::Storage::s3},
                            {"WALG_GS_PREFIX", backup::Storage::gcs},
                            {"WALE_GS_PREFIX", backup::Storage::gcs},
                            {"WAL_GS_BUCKET", backup::Storage::gcs},
                            {"WAL_GCS_BUCKET", backup::Storage::gcs},
                            {"WALE_GCS_PREFIX", backup::Storage::gcs},
                            {"WALG_AZ_PREFIX", backup::Storage::azure}};

}  // namespace

RepositoryReader::RepositoryReader(Lookup& lookup, bool clone, std::vector<std::string>& errors)
    : lookup_(lookup), clone_(clone), errors_(errors) {}

std::string RepositoryReader::named(std::string_view name) const {
  return fmt::format("{}{}", clone_ ? "CLONE_" : "", name);
}

// Returns the value of a variable that describes the repository. For the source of a clone, this is
// the variable with the prefix CLONE_. If that one is not set, the variable without the prefix is
// used.
std::string RepositoryReader::value(std::string_view name) const {
  const auto* given = lookup_.find(named(name));
  if (given == nullptr) given = lookup_.find(std::string(name));
  return given == nullptr ? std::string() : *given;
}

std::string RepositoryReader::field(backup::BackupField which, std::string_view name) {
  names_.names[which] = named(name);
  return value(name);
}

std::string RepositoryReader::directory(const std::string& scope) const {
  const auto* space = lookup_.find("NAMESPACE");
  const auto name = space == nullptr ? std::string() : backup::without_slashes(*space);
  return with_affixes(name.empty() ? name : name + "-", scope);
}

std::string RepositoryReader::walg_directory(const std::string& scope) const {
  const auto* space = lookup_.find("NAMESPACE");
  return space != nullptr && *space == "default" ? with_affixes("", scope) : directory(scope);
}

// WAL_BUCKET_SCOPE_PREFIX replaces `prefix`, even if the variable is empty.
std::string RepositoryReader::with_affixes(const std::string& prefix,
                                           const std::string& scope) const {
  const auto exact = [&](const char* name) {
    lookup_.used.insert(named(name));
    const auto found = lookup_.all.find(named(name));
    return found == lookup_.all.end() ? std::optional<std::string>() : found->second;
  };
  return exact("WAL_BUCKET_SCOPE_PREFIX").value_or(prefix) + scope +
         exact("WAL_BUCKET_SCOPE_SUFFIX").value_or("");
}

const Place* RepositoryReader::find_place() {
  const Place* out = nullptr;
  for (const auto& place : places) {
    const auto name = named(place.variable);
    if (lookup_.find(name) == nullptr) continue;
    if (out == nullptr)
      out = &place;
    else if (out->storage != place.storage)
      errors_.push_back(fmt::format(
          "{}: names a second repository beside {}; keep one of them", name, named(out->variable)));
  }
  return out;
}

backup::RepositoryOptions RepositoryReader::read(const Place& place,
                                                 const std::string& variable,
                                                 const std::string& scope) {
  backup::RepositoryOptions out;
  out.storage = place.storage;
  out.passphrase = field(backup::BackupField::passphrase, "BACKUP_PASSPHRASE");
  names_.names[backup::BackupField::repository] = variable;
  const auto& text = *lookup_.find(variable);
  if (place.storage == backup::Storage::directory) {
    if (!text.starts_with('/') || text.contains("://"))
      errors_.push_back(fmt::format("{}: must be an absolute path, but is \"{}\"", variable, text));
    out.path = fmt::format("/{}/{}", backup::without_slashes(text), directory(scope));
    return out;
  }

  backup::set_bucket_and_path(out, text);
  if (!place.variable.ends_with("PREFIX"))
    out.path += (out.path.empty() ? "spilo/" : "/spilo/") + directory(scope);
  out.ca_file = field(backup::BackupField::ca_file, "WALG_S3_CA_CERT_FILE");
  if (place.storage == backup::Storage::s3) out.s3 = read_s3();
  if (place.storage == backup::Storage::gcs)
    out.gcs_key_file = field(backup::BackupField::gcs_key_file, "GOOGLE_APPLICATION_CREDENTIALS");
  if (place.storage == backup::Storage::azure)
    out.azure = {field(backup::BackupField::azure_account, "AZURE_STORAGE_ACCOUNT"),
                 field(backup::BackupField::azure_key, "AZURE_STORAGE_ACCESS_KEY"),
                 field(backup::BackupField::azure_sas_token, "AZURE_STORAGE_SAS_TOKEN")};
  return out;
}

backup::S3Options RepositoryReader::read_s3() {
  backup::S3Options out;
  out.region = field(backup::BackupField::s3_region, "AWS_REGION");
  // wal-e's variable has a value such as https+path://host:port.
  out.endpoint = field(backup::BackupField::s3_endpoint, "WALE_S3_ENDPOINT");
  if (!value("AWS_ENDPOINT").empty())
    out.endpoint = field(backup::BackupField::s3_endpoint, "AWS_ENDPOINT");
  out.path_style = flag_of(value("AWS_S3_FORCE_PATH_STYLE"));
  out.kms_key_id = field(backup::BackupField::s3_kms_key_id, "WALG_S3_SSE_KMS_ID");

  // A key wins over a role. So if the source of a clone has a key or a role of its own, the key of
  // this cluster must not be used for the source.
  const bool separate = clone_ && (lookup_.find("CLONE_AWS_ACCESS_KEY_ID") != nullptr ||
                                   lookup_.find("CLONE_AWS_ROLE_ARN") != nullptr);
  const auto credential = [&](backup::BackupField which, const char* name) {
    const auto text = field(which, name);
    return separate && lookup_.find(named(name)) == nullptr ? std::string() : text;
  };
  out.key_id = credential(backup::BackupField::s3_key_id, "AWS_ACCESS_KEY_ID");
  out.secret_key = credential(backup::BackupField::s3_secret_key, "AWS_SECRET_ACCESS_KEY");
  out.token = credential(backup::BackupField::s3_token, "AWS_SESSION_TOKEN");
  if (out.key_id.empty()) {
    out.web_identity = !value("AWS_ROLE_ARN").empty();
    lookup_.used.insert("AWS_WEB_IDENTITY_TOKEN_FILE");
  }
  return out;
}

spilo::config::Environment RepositoryReader::tool_variables(
    const backup::RepositoryOptions& options) const {
  if (options.storage != backup::Storage::s3) return {};
  const auto& s3 = options.s3;
  const auto service = backup::s3_service(options);
  spilo::config::Environment out{{"AWS_REGION", service.region},
                                 {"AWS_S3_FORCE_PATH_STYLE", service.path_style ? "true" : "false"},
                                 {"AWS_ACCESS_KEY_ID", s3.key_id},
                                 {"AWS_SECRET_ACCESS_KEY", s3.secret_key},
                                 {"AWS_SESSION_TOKEN", s3.token}};
  if (!s3.endpoint.empty()) out["AWS_ENDPOINT"] = "https://" + service.endpoint;

  // pgBackRest has no options for the role and its token file. It reads both from its environment.
  if (s3.key_id.empty())
    for (const char* name : {"AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"})
      out[name] = value(name);
  return out;
}

}  // namespace appliance
