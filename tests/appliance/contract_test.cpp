// Many deployments of the Spilo image set these variables. Each variable must have an effect, or
// the log must name it. The only exceptions are variables that request what this image does anyway.
#include <doctest/doctest.h>

#include <string>
#include <vector>

#include "appliance/settings/configure.hpp"

using namespace appliance;
using spilo::config::Environment;

namespace {

// Returns all effects of a configuration as one text: files, settings, jobs and messages. Two
// configurations with equal texts have the same effect.
std::string effect_of(const Environment& environment) {
  Facts facts;
  facts.host_name = "n1";
  facts.address = "10.0.0.1";
  facts.engines = {{15, "/usr/lib/postgresql/15/bin"}, {17, "/usr/lib/postgresql/17/bin"}};
  const auto made = configure(environment, facts);
  auto out = spilo::json::dump(made.document) + made.run_dir + made.roles_sql + made.clone_script +
             made.backups.own.conf + made.backups.source.conf + made.backups.source_variables +
             (made.backups.options.from_replica ? "replica" : "");
  for (const auto& schedule : {made.backups.full, made.backups.differential})
    if (schedule)
      if (const auto last = schedule->last(spilo::WallTime(std::chrono::hours(24 * 365 * 50))))
        out += std::to_string(last->time_since_epoch().count());
  for (const auto& file : made.tls.files) out += file.path + file.text;
  for (const auto& job : made.jobs) out += job.name;
  for (const auto* lines : {&made.errors, &made.warnings})
    for (const auto& line : *lines) out += line;
  return out;
}

Environment changed(Environment base, const Environment& more) {
  for (const auto& [name, value] : more) base[name] = value;
  return base;
}

const Environment plain_node = {{"SCOPE", "demo"},
                                {"ETCD3_HOSTS", "etcd:2379"},
                                {"PGPASSWORD_SUPERUSER", "one"},
                                {"PGPASSWORD_STANDBY", "two"}};
const Environment node_with_s3 = changed(
    plain_node, {{"WAL_S3_BUCKET", "b"}, {"AWS_REGION", "eu-west-1"}, {"CLONE_METHOD", ""}});
const Environment cloned_node =
    changed(node_with_s3, {{"CLONE_METHOD", "CLONE_WITH_WALE"}, {"CLONE_SCOPE", "old"}});

}  // namespace

TEST_CASE("appliance: no variable of the Spilo image is ignored silently") {
  struct Row {
    const Environment& base;
    std::vector<std::pair<std::string, std::string>> variables;
  };
  const Row rows[] = {
      {plain_node,
       {{"SCOPE", "x"},
        {"NAMESPACE", "x"},
        {"HOSTNAME", "x"},
        {"POD_IP", "10.1.1.1"},
        {"RESTAPI_CONNECT_ADDRESS", "x:1"},
        {"PG_CONNECT_ADDRESS", "x:1"},
        {"ETCD3_HOSTS", "a:1,b:2"},
        {"ETCD3_HOST", "a:1"},
        {"ETCD_HOST", "a:1"},
        {"ETCD3_PROTOCOL", "https"},
        {"ETCD3_CACERT", "/x"},
        {"ETCD3_CERT", "/x"},
        {"ETCD3_KEY", "/x"},
        {"ETCD3_USERNAME", "x"},
        {"ETCD3_PASSWORD", "x"},
        {"CONSUL_HOST", "x"},
        {"CONSUL_TOKEN", "x"},
        {"ZOOKEEPER_HOSTS", "x:1"},
        {"DCS_ENABLE_KUBERNETES_API", "true"},
        {"KUBERNETES_ROLE_LABEL", "x"},
        {"USE_OLD_LOCALES", "true"},
        {"PGUSER_SUPERUSER", "x"},
        {"PGPASSWORD_SUPERUSER", "x"},
        {"PGUSER_STANDBY", "x"},
        {"PGPASSWORD_STANDBY", "x"},
        {"PGUSER_ADMIN", "x"},
        {"PGPASSWORD_ADMIN", "x"},
        {"HUMAN_ROLE", "x"},
        {"ALLOW_NOSSL", "true"},
        {"PGVERSION", "15"},
        {"PGPORT", "1"},
        {"APIPORT", "1"},
        {"PGHOME", "/x"},
        {"PGROOT", "/x"},
        {"PGDATA", "/x"},
        {"PGLOG", "/x"},
        {"RW_DIR", "/x"},
        {"INITDB_LOCALE", "de_DE"},
        {"SPILO_CONFIGURATION", "{scope: x}"},
        {"PATRONI_CONFIGURATION", "{scope: x}"},
        {"CALLBACK_SCRIPT", "x"},
        {"CRONTAB", "['0 1 * * * x']"},
        {"SSL_CERTIFICATE_FILE", "/x"},
        {"SSL_PRIVATE_KEY_FILE", "/x"},
        {"SSL_CA_FILE", "/x"},
        {"SSL_CRL_FILE", "/x"},
        {"SSL_CERTIFICATE", "x"},
        {"SSL_PRIVATE_KEY", "x"},
        {"SSL_CA", "x"},
        {"SSL_CRL", "x"},
        {"SSL_TEST_RELOAD", "x"},
        {"WAL_S3_BUCKET", "x"},
        {"WAL_GS_BUCKET", "x"},
        {"WAL_GCS_BUCKET", "x"},
        {"WAL_SWIFT_BUCKET", "x"},
        {"WALG_S3_PREFIX", "s3://x/y"},
        {"WALE_S3_PREFIX", "s3://x/y"},
        {"WALG_GS_PREFIX", "gs://x/y"},
        {"WALG_AZ_PREFIX", "azure://x/y"},
        {"WALG_SSH_PREFIX", "ssh://x/y"},
        {"STANDBY_HOST", "x"},
        {"STANDBY_PORT", "1"},
        {"STANDBY_PRIMARY_SLOT_NAME", "x"},
        {"STANDBY_WALE_S3_PREFIX", "s3://x/y"},
        {"CLONE_METHOD", "CLONE_WITH_BASEBACKUP"},
        {"CLONE_SCOPE", "x"}}},
      {node_with_s3,
       {{"WAL_BUCKET_SCOPE_PREFIX", "x"},
        {"WAL_BUCKET_SCOPE_SUFFIX", "x"},
        {"AWS_ACCESS_KEY_ID", "x"},
        {"AWS_SECRET_ACCESS_KEY", "x"},
        {"AWS_REGION", "x"},
        {"AWS_ENDPOINT", "https://x"},
        {"AWS_S3_FORCE_PATH_STYLE", "true"},
        {"WALG_S3_SSE_KMS_ID", "x"},
        {"WALG_S3_CA_CERT_FILE", "/x"},
        {"BACKUP_SCHEDULE", "5 5 * * *"},
        {"BACKUP_NUM_TO_RETAIN", "2"},
        {"BACKUP_OPTIONS", "archive-async=y compress-level=6"},
        {"WALG_BACKUP_FROM_REPLICA", "true"},
        {"WALG_COMPRESSION_METHOD", "lz4"},
        {"WALG_BACKUP_COMPRESSION_METHOD", "lz4"},
        {"WALG_DELTA_MAX_STEPS", "1"},
        {"WALG_UPLOAD_CONCURRENCY", "7"},
        {"WALG_DOWNLOAD_CONCURRENCY", "7"},
        {"WALG_DISK_RATE_LIMIT", "1"},
        {"WALG_NETWORK_RATE_LIMIT", "1"},
        {"WAL_RESTORE_TIMEOUT", "1"},
        {"ENABLE_WAL_PATH_COMPAT", "true"},
        {"WALG_LIBSODIUM_KEY", "x"},
        {"WALG_PGP_KEY", "x"},
        {"https_proxy", "x"}}},
      {cloned_node,
       {{"CLONE_SCOPE", "x"},
        {"CLONE_WAL_S3_BUCKET", "x"},
        {"CLONE_WALG_S3_PREFIX", "s3://x/y"},
        {"CLONE_AWS_ACCESS_KEY_ID", "x"},
        {"CLONE_AWS_SECRET_ACCESS_KEY", "x"},
        {"CLONE_AWS_ENDPOINT", "https://x"},
        {"CLONE_AWS_REGION", "x"},
        {"CLONE_WAL_BUCKET_SCOPE_SUFFIX", "x"},
        {"CLONE_TARGET_TIME", "2026-05-06 07:08:09+00"},
        {"CLONE_TARGET_TIMELINE", "3"},
        {"CLONE_TARGET_INCLUSIVE", "false"},
        {"USE_PAUSE_AT_RECOVERY_TARGET", "x"}}},
  };
  for (const auto& row : rows) {
    const auto before = effect_of(row.base);
    for (const auto& variable : row.variables) {
      CAPTURE(variable.first);
      CHECK(effect_of(changed(row.base, {variable})) != before);
    }
  }
}

TEST_CASE("appliance: variables of the Spilo image whose wish is fulfilled anyway") {
  // These variables change nothing, because they request what happens anyway: all backups use
  // pgBackRest, which needs no name of a provider, and the object store itself encrypts the bucket.
  for (const char* name :
       {"SPILO_PROVIDER", "USE_WALG_BACKUP", "USE_WALG_RESTORE", "WALG_S3_SSE"}) {
    CAPTURE(name);
    CHECK(effect_of(changed(node_with_s3, {{name, "x"}})) == effect_of(node_with_s3));
  }
}
