#include "backup/engine/repository.hpp"

#include <fmt/format.h>

#include <regex>
#include <utility>

#include "core/trimmed.hpp"
#include "os/distribution.hpp"

namespace backup {
namespace {

// Returns the region in the name of a bucket or a host, such as eu-west-1, or an empty text.
std::string region_in(const std::string& name) {
  static const std::regex region(
      "(us|eu|ap|sa|ca|me|af|il|mx|cn)(-gov)?-(north|south|east|west|central|(north|south)(east|"
      "west))"
      "-[0-9]");
  std::smatch found;
  return std::regex_search(name, found, region) ? found.str() : std::string();
}

std::string_view without_scheme(std::string_view address) {
  const auto scheme = address.find("://");
  return scheme == address.npos ? address : address.substr(scheme + 3);
}

class RepositoryWriter {
 public:
  RepositoryWriter(const RepositoryOptions& options, std::vector<FieldProblem>& errors)
      : options_(options), errors_(errors) {}

  Repository write() {
    switch (options_.storage) {
      case Storage::directory:
        out_.address = options_.path;
        set("path", options_.path, BackupField::repository);
        break;
      case Storage::s3:
        add_bucket("s3", "s3-bucket");
        add_s3();
        break;
      case Storage::gcs:
        add_bucket("gcs", "gcs-bucket");
        add_gcs();
        break;
      case Storage::azure:
        add_bucket("azure", "azure-container");
        add_azure();
        break;
    }

    if (options_.storage != Storage::directory)
      set("storage-ca-file",
          options_.ca_file.empty() ? spilo::system_ca_bundle() : options_.ca_file,
          BackupField::ca_file);
    if (!options_.passphrase.empty()) {
      set("cipher-type", "aes-256-cbc");
      set("cipher-pass", options_.passphrase, BackupField::passphrase);
    }
    return std::move(out_);
  }

 private:
  void set(std::string_view option, std::string_view text) {
    out_.conf += fmt::format("repo1-{}={}\n", option, text);
  }

  // The same for a text of the user.
  void set(std::string_view option, std::string_view text, BackupField field) {
    if (text.empty()) return;
    if (text.find_first_of("\r\n") != text.npos || text.front() == ' ' || text.back() == ' ')
      return errors_.push_back(
          {field, "must be one line that neither begins nor ends with a space"});
    set(option, text);
  }

  // pgBackRest uses a directory of its own, so that it does not change files of wal-g in the same
  // place.
  void add_bucket(std::string_view type, std::string_view option) {
    const auto path = options_.path.empty() ? "pgbackrest" : options_.path + "/pgbackrest";
    out_.address = fmt::format("{}://{}/{}", type, options_.bucket, path);
    set("type", type);
    set("path", "/" + path, BackupField::repository);
    set(option, options_.bucket, BackupField::repository);
  }

  void add_s3() {
    const auto& s3 = options_.s3;
    auto [region, host, path_style] = s3_service(options_);
    if (region.empty())
      errors_.push_back({BackupField::s3_region,
                         "is not set; it is the region of the bucket, such as eu-central-1"});
    if (s3.endpoint.starts_with("http://") || s3.endpoint.starts_with("http+"))
      errors_.push_back({BackupField::s3_endpoint,
                         "must begin with https://, because pgBackRest only speaks TLS"});
    if (const auto colon = host.rfind(':');
        colon != host.npos && host.find(']', colon) == host.npos) {
      set("storage-port", host.substr(colon + 1), BackupField::s3_endpoint);
      host.erase(colon);
    }
    set("s3-region", region, BackupField::s3_region);
    set("s3-endpoint", host, BackupField::s3_endpoint);
    set("s3-uri-style", path_style ? "path" : "host");
    set("s3-kms-key-id", s3.kms_key_id, BackupField::s3_kms_key_id);

    if (s3.key_id.empty() != s3.secret_key.empty())
      errors_.push_back({s3.key_id.empty() ? BackupField::s3_key_id : BackupField::s3_secret_key,
                         "is not set; a key needs both its id and its secret"});
    set("s3-key", s3.key_id, BackupField::s3_key_id);
    set("s3-key-secret", s3.secret_key, BackupField::s3_secret_key);
    set("s3-token", s3.token, BackupField::s3_token);
    if (s3.key_id.empty()) set("s3-key-type", s3.web_identity ? "web-id" : "auto");
  }

  void add_gcs() {
    set("gcs-key", options_.gcs_key_file, BackupField::gcs_key_file);
    if (options_.gcs_key_file.empty()) set("gcs-key-type", "auto");
  }

  void add_azure() {
    const auto& [account, key, token] = options_.azure;
    if (account.empty()) errors_.push_back({BackupField::azure_account, "is not set"});
    set("azure-account", account, BackupField::azure_account);
    if (!key.empty()) return set("azure-key", key, BackupField::azure_key);

    if (token.empty())
      errors_.push_back(
          {BackupField::azure_key, "is not set, and neither is", BackupField::azure_sas_token});
    set("azure-key-type", "sas");
    set("azure-key", token.substr(token.starts_with('?') ? 1 : 0), BackupField::azure_sas_token);
  }

  const RepositoryOptions& options_;
  std::vector<FieldProblem>& errors_;
  Repository out_;
};

}  // namespace

Repository describe_repository(const RepositoryOptions& options,
                               std::vector<FieldProblem>& errors) {
  return RepositoryWriter(options, errors).write();
}

void set_bucket_and_path(RepositoryOptions& options, std::string_view address) {
  const auto text = without_scheme(address);
  const auto slash = text.find('/');
  options.bucket = text.substr(0, slash);
  options.path = slash == text.npos ? std::string() : without_slashes(text.substr(slash));
}

std::string without_slashes(std::string_view text) {
  return std::string(spilo::trimmed(text, "/"));
}

S3Service s3_service(const RepositoryOptions& options) {
  const auto& s3 = options.s3;
  const bool amazon = s3.endpoint.empty();
  S3Service out{s3.region, without_slashes(without_scheme(s3.endpoint))};
  out.path_style = s3.path_style.value_or(!amazon);

  if (out.region.empty() && s3.endpoint.contains(".amazonaws.com"))
    out.region = region_in(s3.endpoint);
  if (out.region.empty()) out.region = region_in(options.bucket);
  if (out.region.empty() && !amazon) out.region = "us-east-1";
  if (amazon)
    out.endpoint = fmt::format(
        "s3.{}.amazonaws.com{}", out.region, out.region.starts_with("cn-") ? ".cn" : "");
  return out;
}

}  // namespace backup
