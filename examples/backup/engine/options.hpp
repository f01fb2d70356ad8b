// What a user can choose about backups. The image fills these options from its variables, and
// spilo-backup from the node's file.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace backup {

// The settings that messages about backups can name.
enum class BackupField {
  repository,
  scope,
  suffix,
  passphrase,
  ca_file,
  s3_region,
  s3_endpoint,
  s3_key_id,
  s3_secret_key,
  s3_token,
  s3_kms_key_id,
  gcs_key_file,
  azure_account,
  azure_key,
  azure_sas_token,
  full_schedule,
  differential_schedule,
  incremental_schedule,
  verify_schedule,
  verify_dir,
  keep,
  keep_days,
  compression,
  tool_options,
  // Of a restore:
  source_repository,
  source_scope,
  source_suffix,
  source_passphrase,
  target_time,
};

// A product's own words for the fields, such as BACKUP_SCHEDULE or backup.schedule.
struct FieldNames {
  std::map<BackupField, std::string> names;

  std::string operator[](BackupField field) const {
    const auto found = names.find(field);
    return found == names.end() ? "the setting" : found->second;
  }
};

struct FieldProblem {
  BackupField field;
  std::string sentence;                   // continues the field's name: "is not set"
  std::optional<BackupField> other = {};  // its name ends the sentence

  std::string text(const FieldNames& names) const {
    return names[field] + ": " + sentence + (other ? " " + names[*other] : "");
  }
};

enum class Storage { directory, s3, gcs, azure };

struct S3Options {
  std::string region;
  std::string endpoint;            // empty: Amazon's
  std::optional<bool> path_style;  // by default, only with an endpoint
  std::string key_id, secret_key, token;
  bool web_identity = false;  // without a key: use the role in pgBackRest's environment
  std::string kms_key_id;
};

struct AzureOptions {
  std::string account, key, sas_token;
};

// An empty text means that the user has not set the option.
struct RepositoryOptions {
  Storage storage = Storage::directory;
  std::string bucket;
  std::string path;  // the cluster's own directory; in a bucket, without a leading slash
  std::string passphrase;
  std::string ca_file;
  S3Options s3;
  std::string gcs_key_file;
  AzureOptions azure;
};

struct BackupOptions {
  std::optional<RepositoryOptions> repository;  // none: the cluster makes no backups
  std::string full_schedule, differential_schedule, incremental_schedule;
  std::string verify_schedule, verify_dir;  // of test restores
  std::optional<std::int64_t> keep, keep_days;
  std::string compression;
  std::optional<std::int64_t> upload_processes, download_processes;
  bool from_replica = false;
  std::map<std::string, std::string> tool_options;  // pgBackRest's own, such as archive-async
};

}  // namespace backup
