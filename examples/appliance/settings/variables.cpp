#include "appliance/settings/variables.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "backup/engine/plan.hpp"

namespace appliance {
namespace {

constexpr Variable table[] = {
    {"SCOPE", Type::text, "", "scope", "Name of the cluster, the same on each node. Required."},
    {"NAMESPACE",
     Type::text,
     "service",
     "namespace",
     "Path in the store above the cluster's name."},
    {"HOSTNAME",
     Type::text,
     "the container's host name",
     "",
     "Name of the node. It must be unique in the cluster and survive a restart."},
    {"POD_IP",
     Type::text,
     "first address of the container",
     "",
     "Address under which the other nodes reach this one."},
    {"RESTAPI_CONNECT_ADDRESS",
     Type::text,
     "POD_IP:APIPORT",
     "restapi.connect_address",
     "Address and port of the agent, as the other nodes reach it."},
    {"PG_CONNECT_ADDRESS",
     Type::text,
     "POD_IP:PGPORT",
     "postgresql.connect_address",
     "Address and port of PostgreSQL, as the other nodes reach it."},
    {"ETCD3_HOSTS",
     Type::text,
     "",
     "",
     "Members of etcd, such as `a:2379,b:2379`. `ETCD3_HOST`, `ETCD_HOSTS` and `ETCD_HOST` mean "
     "the same. `ETCD3_PROTOCOL`, `ETCD3_CACERT`, `ETCD3_CERT`, `ETCD3_KEY`, `ETCD3_USERNAME` and "
     "`ETCD3_PASSWORD` describe the connection."},
    {"ETCD_DISCOVERY_DOMAIN",
     Type::text,
     "",
     "",
     "Domain whose SRV records name the members of etcd."},
    {"CONSUL_HOST", Type::text, "", "", "Address of Consul, if Consul is the store."},
    {"ZOOKEEPER_HOSTS", Type::text, "", "", "Members of ZooKeeper, if ZooKeeper is the store."},
    {"DCS_ENABLE_KUBERNETES_API",
     Type::flag,
     "false",
     "",
     "`true`: the Kubernetes API is the store. The next variables count only then."},
    {"POD_NAMESPACE",
     Type::text,
     "default",
     "",
     "Namespace of the Pod. It is also the default of `NAMESPACE`."},
    {"KUBERNETES_USE_CONFIGMAPS",
     Type::text,
     "",
     "",
     "Any value, even `false`: the state is in ConfigMaps. Otherwise it is in Endpoints, which "
     "also lead the Service `SCOPE` to the primary."},
    {"KUBERNETES_LABELS",
     Type::yaml,
     "{\"application\": \"spilo\"}",
     "",
     "Labels of the cluster's Pods and objects."},
    {"KUBERNETES_SCOPE_LABEL", Type::text, "version", "", "Label whose value is `SCOPE`."},
    {"KUBERNETES_ROLE_LABEL",
     Type::text,
     "spilo-role",
     "",
     "Label that tells the role of a Pod. A replica has the value `replica`."},
    {"KUBERNETES_LEADER_LABEL_VALUE", Type::text, "master", "", "Its value on the primary."},
    {"KUBERNETES_STANDBY_LEADER_LABEL_VALUE",
     Type::text,
     "master",
     "",
     "Its value on the leader of a standby cluster."},
    {"KUBERNETES_BOOTSTRAP_LABELS",
     Type::yaml,
     "",
     "",
     "Labels of a Pod while its data are created or copied."},
    {"PGUSER_SUPERUSER",
     Type::text,
     "postgres",
     "postgresql.authentication.superuser.username",
     "Name of the superuser."},
    {"PGPASSWORD_SUPERUSER",
     Type::secret,
     "",
     "postgresql.authentication.superuser.password",
     "Password of the superuser, the same on each node. Required."},
    {"PGUSER_STANDBY",
     Type::text,
     "standby",
     "postgresql.authentication.replication.username",
     "Name of the role that replicas use."},
    {"PGPASSWORD_STANDBY",
     Type::secret,
     "",
     "postgresql.authentication.replication.password",
     "Password of that role, the same on each node. Required."},
    {"PGPASSWORD_ADMIN",
     Type::secret,
     "",
     "",
     "If set, a new cluster gets a role with this password that may create roles and databases."},
    {"PGUSER_ADMIN", Type::text, "admin", "", "Name of that role."},
    {"USE_ADMIN", Type::flag, "true", "", "`false`: do not create that role."},
    {"HUMAN_ROLE",
     Type::text,
     "",
     "",
     "If set, a new cluster gets a group role of this name. With `DCS_ENABLE_KUBERNETES_API` it "
     "also gets the roles `admin` and `cron_admin`, which the Zalando operator expects."},
    {"PGPASSWORD_APP",
     Type::secret,
     "",
     "",
     "If set, a new cluster gets a role with this password for an application, and a database that "
     "belongs to it."},
    {"PGUSER_APP", Type::text, "app", "", "Name of that role."},
    {"PGDATABASE_APP", Type::text, "PGUSER_APP", "", "Name of that database."},
    {"DECLARATIONS",
     Type::yaml,
     "",
     "",
     "Roles, databases and extensions that the leader creates and keeps up to date."},
    {"DECLARATIONS_FILE",
     Type::path,
     "",
     "",
     "The same in a file, whose changes apply without a restart."},
    {"ALLOW_NOSSL",
     Type::flag,
     "false",
     "",
     "`true`: clients and replicas may connect without TLS."},
    {"SSL_CERTIFICATE_FILE",
     Type::path,
     "a certificate made at the start",
     "",
     "Certificate of PostgreSQL. `SSL_CERTIFICATE` has the text itself instead of a file, and so "
     "on "
     "for the next three variables."},
    {"SSL_PRIVATE_KEY_FILE", Type::path, "", "", "Its key, without a passphrase."},
    {"SSL_CA_FILE", Type::path, "", "", "Authorities for the certificates of clients."},
    {"SSL_CRL_FILE", Type::path, "", "", "Certificates of clients that were revoked."},
    {"PGVERSION",
     Type::integer,
     "the newest in the image",
     "",
     "Major version of PostgreSQL for a new cluster. Existing data keeps its version."},
    {"PGPORT", Type::port, "5432", "", "Port of PostgreSQL."},
    {"APIPORT", Type::port, "8008", "", "Port of the agent: health checks and `spiloctl`."},
    {"RESTAPI_LOGIN",
     Type::flag,
     "true without your own allowlist or verify_client",
     "",
     "`true`: a change through that port needs a login, which each node derives from the "
     "superuser's password."},
    {"PGROOT",
     Type::path,
     "/home/postgres/pgdata/pgroot",
     "",
     "Directory on the volume for data and logs."},
    {"PGDATA", Type::path, "PGROOT/data", "postgresql.data_dir", "Data directory."},
    {"PGWAL",
     Type::path,
     "",
     "",
     "Directory for WAL in a second volume, such as `/home/postgres/pgwal/wal`."},
    {"RW_DIR",
     Type::path,
     "/dev/shm/spilo",
     "",
     "Directory for the socket and the node's configuration, in memory."},
    {"INITDB_LOCALE",
     Type::text,
     "en_US",
     "",
     "Locale of a new cluster; `.UTF-8` is appended. `build.sh --locale` adds locales to the "
     "image."},
    {"CALLBACK_SCRIPT",
     Type::text,
     "",
     "",
     "Command that runs when the server starts, stops or changes its role. It gets the action, the "
     "role and the cluster's name."},
    {"BACKUP_DIRECTORY",
     Type::path,
     "",
     "",
     "Directory for backups, the same on each node, such as a mounted NFS share."},
    {"WAL_S3_BUCKET",
     Type::text,
     "",
     "",
     "Bucket for backups. `WAL_GS_BUCKET` means one of Google."},
    {"WALG_S3_PREFIX",
     Type::text,
     "",
     "",
     "The same with a path, such as `s3://bucket/path`. `WALG_GS_PREFIX` and `WALG_AZ_PREFIX` "
     "(`azure://container/path`) mean the other stores."},
    {"AWS_REGION",
     Type::text,
     "the region in the name of AWS's endpoint or of the bucket",
     "",
     "Region of the bucket, such as `eu-central-1`."},
    {"AWS_ENDPOINT",
     Type::text,
     "",
     "",
     "Address of another store that speaks S3, such as `https://minio:9000`. It must use TLS."},
    {"AWS_ACCESS_KEY_ID",
     Type::text,
     "",
     "",
     "Id of the key. Default: the role of the machine, or `AWS_ROLE_ARN`."},
    {"AWS_SECRET_ACCESS_KEY", Type::secret, "", "", "The key."},
    {"AWS_S3_FORCE_PATH_STYLE",
     Type::flag,
     "true with AWS_ENDPOINT",
     "",
     "`true`: the bucket stands in the path, not in the name of the host."},
    {"WALG_S3_CA_CERT_FILE",
     Type::path,
     "",
     "",
     "Certificate of the authority that signed the store's certificate."},
    {"GOOGLE_APPLICATION_CREDENTIALS",
     Type::path,
     "",
     "",
     "File with the key of a service account. Default: the machine's account."},
    {"AZURE_STORAGE_ACCOUNT", Type::text, "", "", "Account of the Azure container."},
    {"AZURE_STORAGE_ACCESS_KEY", Type::secret, "", "", "Its key."},
    {"AZURE_STORAGE_SAS_TOKEN",
     Type::secret,
     "",
     "",
     "A shared access signature in place of the key."},
    {"WAL_BUCKET_SCOPE_PREFIX",
     Type::text,
     "NAMESPACE-",
     "",
     "Text before SCOPE in the repository's path. It may be empty."},
    {"WAL_BUCKET_SCOPE_SUFFIX",
     Type::text,
     "",
     "",
     "Text after SCOPE in the repository's path. A clone from backups then also needs "
     "`CLONE_WAL_BUCKET_SCOPE_SUFFIX`, which may be empty."},
    {"BACKUP_PASSPHRASE",
     Type::secret,
     "",
     "",
     "Encrypts the repository. It can't be changed later, and without it no backup can be read."},
    {"BACKUP_SCHEDULE",
     Type::text,
     backup::nightly_schedule,
     "",
     "When full backups are made, as in a crontab, in UTC."},
    {"BACKUP_SCHEDULE_DIFF",
     Type::text,
     "",
     "",
     "When differential backups are made, with what has changed since the last full one."},
    {"BACKUP_SCHEDULE_INCR",
     Type::text,
     "",
     "",
     "When incremental backups are made, with what has changed since the last backup."},
    {"BACKUP_SCHEDULE_VERIFY",
     Type::text,
     "0 4 * * 0, with a replica",
     "",
     "When a replica restores the newest backup as a test. `off`: never."},
    {"BACKUP_VERIFY_DIR",
     Type::path,
     "the parent of PGDATA",
     "",
     "Directory on a volume for the copy of that test."},
    {"BACKUP_NUM_TO_RETAIN",
     Type::integer,
     "5",
     "",
     "Number of full backups that are kept, with all that depends on them. 0: all."},
    {"BACKUP_DAYS_TO_RETAIN",
     Type::integer,
     "",
     "",
     "In place of the number: the days for which a restore must be possible."},
    {"BACKUP_OPTIONS",
     Type::secret,
     "",
     "",
     "Further options of pgBackRest, separated by spaces: `archive-async=y compress-level=6`."},
    {"WALG_BACKUP_FROM_REPLICA",
     Type::flag,
     "false",
     "",
     "`true`: a replica makes the backups. The nodes then also need port 8432 of each other."},
    {"WALG_UPLOAD_CONCURRENCY",
     Type::integer,
     "one for each processor",
     "",
     "Number of processes that make a backup. `WALG_DOWNLOAD_CONCURRENCY` is that for a restore."},
    {"WALG_COMPRESSION_METHOD",
     Type::text,
     "zstd",
     "",
     "Compression of backups and WAL: `zstd`, `lz4`, `gz`, `bz2` or `none`."},
    {"WALE_BACKUP_THRESHOLD_PERCENTAGE",
     Type::integer,
     "30",
     "",
     "A new replica is made from the last backup if the WAL since then has at most this share of "
     "the "
     "database's size."},
    {"WALE_BACKUP_THRESHOLD_MEGABYTES", Type::integer, "102400", "", "The same in MB."},
    {"CLONE_METHOD",
     Type::text,
     "",
     "",
     "`CLONE_WITH_BASEBACKUP`: a new cluster begins as a copy of a running server. "
     "`CLONE_WITH_PGBACKREST`: a new cluster begins with a backup of another one. "
     "`CLONE_WITH_WALG`: the same, also from a repository of the Spilo image. All variables of a "
     "repository count for the source with `CLONE_` before their names."},
    {"CLONE_HOST", Type::text, "", "", "Address of that server."},
    {"CLONE_PORT", Type::port, "5432", "", "Its port."},
    {"CLONE_USER", Type::text, "", "", "Role on that server that may replicate."},
    {"CLONE_PASSWORD", Type::secret, "", "", "Password of that role."},
    {"CLONE_SCOPE", Type::text, "", "", "SCOPE of the source."},
    {"CLONE_TARGET_TIME",
     Type::text,
     "the end of the archive",
     "",
     "The moment that the clone shows, with its time zone: `2026-05-06 07:08:09+00`."},
    {"CLONE_TARGET_TIMELINE",
     Type::text,
     "that of the target",
     "",
     "Timeline that the clone follows."},
    {"CLONE_TARGET_INCLUSIVE",
     Type::flag,
     "true",
     "",
     "`false`: leave out what was committed at exactly that moment."},
    {"CLONE_IN_PLACE",
     Type::flag,
     "false",
     "",
     "`true`: the source is this cluster's own repository. The cluster is lost, and continues at "
     "the end of its archive."},
    {"STANDBY_HOST",
     Type::text,
     "",
     "",
     "A new cluster follows the server at this address as its standby. It uses the roles and "
     "passwords of that server."},
    {"STANDBY_PORT", Type::port, "5432", "", "Port of that server."},
    {"STANDBY_PRIMARY_SLOT_NAME", Type::text, "", "", "Replication slot on that server."},
    {"CRONTAB",
     Type::yaml,
     "",
     "",
     "List of crontab lines, such as `[\"0 3 * * * vacuumdb --all\"]`, in UTC unless `TZ` is set. "
     "Each "
     "node runs them; their output and their result are in the log."},
    {"SPILO_CONFIGURATION",
     Type::yaml,
     "",
     "",
     "YAML or JSON with keys of the agent's configuration. It wins over all other variables."},
    {"PATRONI_CONFIGURATION", Type::yaml, "", "", "The same, if SPILO_CONFIGURATION is not set."},
    {"AGENT_CONFIGURATION_FILE",
     Type::path,
     "",
     "",
     "File with such keys. It wins over SPILO_CONFIGURATION, and its changes apply without a "
     "restart."},
    {"HELM_RELEASE",
     Type::text,
     "",
     "",
     "The Helm chart sets it, so that messages about backups name the chart's values."},
};

constexpr std::string_view backups = "asks for a kind of repository that pgBackRest does not know";
constexpr std::string_view api_tls =
    "asks for TLS of the agent; set certfile and keyfile below restapi in SPILO_CONFIGURATION";
constexpr std::string_view upload = "has no effect: this image sends no logs";
constexpr std::string_view rate = "has no effect: pgBackRest has no such limit";
constexpr std::string_view fixed = "has no effect: the place is fixed in this image";

constexpr Foreign foreign[] = {
    {"STANDBY_*",
     true,
     "asks for a standby cluster that is made from a backup, which this image can't do; set "
     "STANDBY_HOST"},
    {"WAL_SWIFT_BUCKET", true, backups},
    {"WALE_SWIFT_PREFIX", true, backups},
    {"WALG_SWIFT_PREFIX", true, backups},
    {"WALG_SSH_PREFIX", true, backups},
    {"SSL_RESTAPI_*", true, api_tls},
    {"EXHIBITOR_*", true, "asks for Exhibitor, which this image can't use; set ZOOKEEPER_HOSTS"},
    {"USE_OLD_LOCALES",
     false,
     "has no effect: this image has no old sort order of text, so run REINDEX after the first "
     "start"},
    {"LOG_S3_BUCKET", false, upload},
    {"LOG_SHIP_*", false, upload},
    {"PGBOUNCER_*", false, "has no effect: this image has no pgbouncer"},
    {"PAM_OAUTH2", false, "has no effect: this image has no login by token"},
    {"SSL_TEST_RELOAD", false, "has no effect: changed certificates are always used"},
    {"WALG_DELTA_MAX_STEPS",
     false,
     "has no effect: BACKUP_SCHEDULE_DIFF and BACKUP_SCHEDULE_INCR tell which backups are "
     "complete"},
    {"WALG_FILE_PREFIX", false, "has no effect: BACKUP_DIRECTORY names a directory for backups"},
    {"WALG_DISK_RATE_LIMIT", false, rate},
    {"WALG_NETWORK_RATE_LIMIT", false, rate},
    {"WAL_RESTORE_TIMEOUT",
     false,
     "has no effect: a promotion does not wait for a repository that does not answer"},
    {"ENABLE_WAL_PATH_COMPAT",
     false,
     "has no effect: pgBackRest keeps the WAL of all versions apart; for wal-g, set "
     "CLONE_WALG_S3_PREFIX to the path that holds the backups"},
    {"USE_PAUSE_AT_RECOVERY_TARGET",
     false,
     "has no effect: a clone accepts writes as soon as it has reached CLONE_TARGET_TIME"},
    {"PGHOME", false, fixed},
    {"PGLOG", false, "has no effect: the server's log goes to the container's output"},
};

std::string_view type_name(Type type) {
  switch (type) {
    case Type::text:
      return "text";
    case Type::secret:
      return "secret";
    case Type::path:
      return "path";
    case Type::port:
      return "port";
    case Type::integer:
      return "number";
    case Type::flag:
      return "true, false";
    case Type::yaml:
      return "YAML";
  }
  return "";
}

}  // namespace

std::span<const Variable> variables() noexcept {
  return table;
}

const Variable* find_variable(std::string_view name) noexcept {
  const auto* found = std::ranges::find(table, name, &Variable::name);
  return found == std::end(table) ? nullptr : found;
}

const Foreign* find_foreign(std::string_view name) noexcept {
  const auto* found = std::ranges::find_if(foreign, [&](const Foreign& entry) {
    return entry.name.ends_with('*') ? name.starts_with(entry.name.substr(0, entry.name.size() - 1))
                                     : name == entry.name;
  });
  return found == std::end(foreign) ? nullptr : found;
}

std::string variables_as_markdown() {
  std::string out = "| variable | type | default | effect |\n|---|---|---|---|\n";
  for (const auto& row : table)
    out += fmt::format(
        "| `{}` | {} | {} | {} |\n", row.name, type_name(row.type), row.otherwise, row.effect);
  return out;
}

std::string foreign_as_markdown() {
  std::string out = "| variable | in this image, it … |\n|---|---|\n";
  for (const auto* entry = std::begin(foreign); entry != std::end(foreign);) {
    std::string names;
    const auto reason = entry->reason;
    const bool stops = entry->stops;
    for (; entry != std::end(foreign) && entry->reason == reason; ++entry)
      names += fmt::format("{}`{}`", names.empty() ? "" : ", ", entry->name);
    out += fmt::format("| {} | {}.{} |\n", names, reason, stops ? " The container ends." : "");
  }
  return out;
}

std::string variables_as_text() {
  std::string out;
  for (const auto& row : table) {
    std::string effect(row.effect);
    std::erase(effect, '`');
    out += fmt::format("  {:<25} {}", row.name, effect);
    if (!row.otherwise.empty()) out += fmt::format(" Default: {}.", row.otherwise);
    out += '\n';
  }
  return out;
}

}  // namespace appliance
