#include "common/backup/repository.hpp"

#include <fmt/format.h>

#include <optional>
#include <regex>
#include <utility>

namespace appliance {
namespace {

constexpr std::string_view default_authorities = "/etc/ssl/certs/ca-certificates.crt";

constexpr Place places[] = {{"BACKUP_DIRECTORY", "posix"},
                            {"WALG_S3_PREFIX", "s3"},
                            {"WALE_S3_PREFIX", "s3"},
                            {"WAL_S3_BUCKET", "s3"},
                            {"WALG_GS_PREFIX", "gcs"},
                            {"WALE_GS_PREFIX", "gcs"},
                            {"WAL_GS_BUCKET", "gcs"},
                            {"WAL_GCS_BUCKET", "gcs"},
                            {"WALE_GCS_PREFIX", "gcs"},
                            {"WALG_AZ_PREFIX", "azure"}};

std::string without_slashes(std::string text) {
  while (text.ends_with('/')) text.pop_back();
  text.erase(0, text.find_first_not_of('/'));
  return text;
}

// Returns the region in the name of a bucket or a host, such as eu-west-1, or an empty text.
std::string region_in(const std::string& name) {
  static const std::regex region(
      "(us|eu|ap|sa|ca|me|af|il|mx|cn)(-gov)?-(north|south|east|west|central|(north|south)(east|"
      "west))"
      "-[0-9]");
  std::smatch found;
  return std::regex_search(name, found, region) ? found.str() : std::string();
}

}  // namespace

RepositoryReader::RepositoryReader(Lookup& lookup, bool clone, std::vector<std::string>& errors)
    : lookup_(lookup), clone_(clone), errors_(errors) {}

void RepositoryReader::error(std::string_view name, std::string_view sentence) {
  errors_.push_back(fmt::format("{}: {}", name, sentence));
}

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

// Adds an option for the repository to the configuration file of pgBackRest.
void RepositoryReader::set(std::string_view option,
                           std::string_view text,
                           std::string_view variable) {
  if (text.empty()) return;
  if (text.find_first_of("\r\n") != text.npos || text.front() == ' ' || text.back() == ' ')
    return error(named(variable), "must be one line that neither begins nor ends with a space");
  conf_ += fmt::format("repo1-{}={}\n", option, text);
}

std::string RepositoryReader::directory(const std::string& scope) const {
  const auto* space = lookup_.find("NAMESPACE");
  const auto name = space == nullptr ? std::string() : without_slashes(*space);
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
    if (out == nullptr) {
      out = &place;
    } else if (out->type != place.type) {
      error(name,
            fmt::format("names a second repository beside {}; keep one of them",
                        named(out->variable)));
    }
  }
  return out;
}

Repository RepositoryReader::read(const Place& place,
                                  const std::string& variable,
                                  const std::string& scope) {
  Repository out;
  out.variable = variable;
  conf_.clear();
  tool_variables_.clear();
  auto text = *lookup_.find(variable);
  const auto scheme = text.find("://");
  if (scheme != text.npos) text.erase(0, scheme + 3);
  if (place.type == "posix") {
    if (!text.starts_with('/') || scheme != text.npos)
      error(variable,
            fmt::format("must be an absolute path, but is \"{}\"", *lookup_.find(variable)));
    out.address = fmt::format("/{}/{}", without_slashes(text), directory(scope));
    set("path", out.address, place.variable);
  } else {
    const auto slash = text.find('/');
    const auto bucket = text.substr(0, slash);
    auto path = slash == text.npos ? std::string() : without_slashes(text.substr(slash));
    const bool whole = place.variable.ends_with("PREFIX");
    if (!whole) path += (path.empty() ? "spilo/" : "/spilo/") + directory(scope);
    // pgBackRest uses a directory of its own, so that it does not change files of wal-g in the same
    // place.
    path = path.empty() ? "pgbackrest" : path + "/pgbackrest";
    out.address = fmt::format("{}://{}/{}", place.type, bucket, path);
    set("type", place.type, place.variable);
    set("path", "/" + path, place.variable);
    set(place.type == "azure" ? "azure-container" : fmt::format("{}-bucket", place.type),
        bucket,
        place.variable);
    if (place.type == "s3") add_s3(bucket);
    if (place.type == "gcs") add_gcs();
    if (place.type == "azure") add_azure();
    const auto authorities = value("WALG_S3_CA_CERT_FILE");
    set("storage-ca-file",
        authorities.empty() ? std::string(default_authorities) : authorities,
        "WALG_S3_CA_CERT_FILE");
  }
  if (const auto passphrase = value("BACKUP_PASSPHRASE"); !passphrase.empty()) {
    set("cipher-type", "aes-256-cbc", "BACKUP_PASSPHRASE");
    set("cipher-pass", passphrase, "BACKUP_PASSPHRASE");
  }
  out.conf = conf_;
  return out;
}

void RepositoryReader::add_s3(const std::string& bucket) {
  auto endpoint = value("WALE_S3_ENDPOINT");  // such as https+path://host:port
  std::string_view variable = "WALE_S3_ENDPOINT";
  if (auto address = value("AWS_ENDPOINT"); !address.empty()) {
    endpoint = std::move(address);
    variable = "AWS_ENDPOINT";
  }
  const bool other = !endpoint.empty();
  auto region = value("AWS_REGION");
  if (region.empty() && endpoint.find(".amazonaws.com") != endpoint.npos)
    region = region_in(endpoint);
  if (region.empty()) region = region_in(bucket);
  if (region.empty() && !other)
    error(named("AWS_REGION"), "is not set; it is the region of the bucket, such as eu-central-1");
  if (endpoint.starts_with("http://") || endpoint.starts_with("http+"))
    error(named(variable), "must begin with https://, because pgBackRest only speaks TLS");
  if (const auto scheme = endpoint.find("://"); scheme != endpoint.npos)
    endpoint.erase(0, scheme + 3);
  while (endpoint.ends_with('/')) endpoint.pop_back();
  if (other) tool_variables_["AWS_ENDPOINT"] = "https://" + endpoint;
  if (const auto colon = endpoint.rfind(':');
      colon != endpoint.npos && endpoint.find(']', colon) == endpoint.npos) {
    set("storage-port", endpoint.substr(colon + 1), variable);
    endpoint.erase(colon);
  }
  if (region.empty()) region = "us-east-1";
  set("s3-region", region, "AWS_REGION");
  if (!other)
    endpoint = fmt::format("s3.{}.amazonaws.com{}", region, region.starts_with("cn-") ? ".cn" : "");
  set("s3-endpoint", endpoint, variable);
  const bool path = flag_of(value("AWS_S3_FORCE_PATH_STYLE")).value_or(other);
  set("s3-uri-style", path ? "path" : "host", "AWS_S3_FORCE_PATH_STYLE");
  set("s3-kms-key-id", value("WALG_S3_SSE_KMS_ID"), "WALG_S3_SSE_KMS_ID");
  tool_variables_["AWS_REGION"] = region;
  tool_variables_["AWS_S3_FORCE_PATH_STYLE"] = path ? "true" : "false";
  add_s3_credentials();
}

// pgBackRest has no options for the role and its token file. It reads both from its environment.
void RepositoryReader::add_s3_credentials() {
  // A key wins over a role. So if the source of a clone has a key or a role of its own, the key of
  // this cluster must not be used for the source.
  const bool separate = clone_ && (lookup_.find("CLONE_AWS_ACCESS_KEY_ID") != nullptr ||
                                   lookup_.find("CLONE_AWS_ROLE_ARN") != nullptr);
  for (const char* name : {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"})
    tool_variables_[name] = separate && lookup_.find(named(name)) == nullptr ? "" : value(name);
  const auto key = tool_variables_["AWS_ACCESS_KEY_ID"];
  const auto secret = tool_variables_["AWS_SECRET_ACCESS_KEY"];
  if (key.empty() != secret.empty())
    error(named(key.empty() ? "AWS_ACCESS_KEY_ID" : "AWS_SECRET_ACCESS_KEY"),
          "is not set; a key needs both its id and its secret");
  set("s3-key", key, "AWS_ACCESS_KEY_ID");
  set("s3-key-secret", secret, "AWS_SECRET_ACCESS_KEY");
  set("s3-token", tool_variables_["AWS_SESSION_TOKEN"], "AWS_SESSION_TOKEN");
  if (!key.empty()) return;
  for (const char* name : {"AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"})
    tool_variables_[name] = value(name);
  set("s3-key-type", value("AWS_ROLE_ARN").empty() ? "auto" : "web-id", "AWS_ROLE_ARN");
}

void RepositoryReader::add_gcs() {
  const auto file = value("GOOGLE_APPLICATION_CREDENTIALS");
  set("gcs-key", file, "GOOGLE_APPLICATION_CREDENTIALS");
  if (file.empty()) set("gcs-key-type", "auto", "GOOGLE_APPLICATION_CREDENTIALS");
}

void RepositoryReader::add_azure() {
  const auto account = value("AZURE_STORAGE_ACCOUNT");
  if (account.empty()) error(named("AZURE_STORAGE_ACCOUNT"), "is not set");
  set("azure-account", account, "AZURE_STORAGE_ACCOUNT");
  auto key = value("AZURE_STORAGE_ACCESS_KEY");
  auto signature = value("AZURE_STORAGE_SAS_TOKEN");
  if (key.empty() && signature.empty())
    error(named("AZURE_STORAGE_ACCESS_KEY"), "is not set, and AZURE_STORAGE_SAS_TOKEN neither");
  if (key.empty()) {
    if (signature.starts_with('?')) signature.erase(0, 1);
    set("azure-key-type", "sas", "AZURE_STORAGE_SAS_TOKEN");
    key = signature;
  }
  set("azure-key", key, "AZURE_STORAGE_ACCESS_KEY");
}

}  // namespace appliance
