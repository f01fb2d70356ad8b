#include "settings_table.hpp"

#include <algorithm>
#include <iterator>
#include <string>
#include <vector>

#include "core/assert.hpp"
#include "model/cluster_settings.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

constexpr Key login[] = {{"username"}, {"password"}, {"former_password"}};
constexpr Key limits[] = {
    {"body_bytes", Kind::integer, "1048576", "", Use::used, {}, 1024, 64 << 20},
    {"connections", Kind::integer, "256", "", Use::used, {}, 4, 65536},
    {"timeout", Kind::any, "10s"}};
constexpr Key restapi[] = {
    {"listen", Kind::text, "required", "`host:port` of the agent's HTTP interface"},
    {"connect_address", Kind::text, "required", "`host:port` under which the other nodes reach it"},
    {"authentication",
     Kind::object,
     "",
     "`username` and `password` for requests that change something. Agents and `spiloctl` sign "
     "with the password, and do not send it. `former_password` is for a "
     "[rotation](../security.md#passwords)",
     Use::used,
     login},
    {"certfile", Kind::text, "", "certificate and key; with them the interface speaks HTTPS"},
    {"keyfile"},
    {"keyfile_password"},
    {"cafile", Kind::text, "", "CA certificate that verifies clients"},
    {"verify_client",
     Kind::text,
     "`none`",
     "`optional`: changes need a client certificate. `required`: every request does"},
    {"ciphers", Kind::text, "", "OpenSSL's list of ciphers"},
    {"allowlist", Kind::texts, "", "addresses, networks and host names that may change something"},
    {"allowlist_include_members",
     Kind::boolean,
     "`false`",
     "also allow the addresses of the cluster's members"},
    {"http_extra_headers", Kind::object, "", "headers of each answer"},
    {"https_extra_headers", Kind::object},
    {"server_tokens",
     Kind::text,
     "`original`",
     "the header `Server`: `original`, `minimal`, `productonly`"},
    {"limits",
     Kind::object,
     "",
     "`body_bytes` (1048576), `connections` (256), `timeout` (10s)",
     Use::used,
     limits},
    {"request_queue_size", Kind::integer, "", "", Use::ignored},
    {.name = "thread_pool_size", .kind = Kind::integer, .use = Use::ignored, .variable = false}};
constexpr Key ctl[] = {
    {"authentication", Kind::object, "", "`username` and `password`", Use::used, login},
    {"certfile", Kind::text, "", "certificate that is shown to the node"},
    {"keyfile"},
    {"keyfile_password"},
    {"cacert", Kind::text, "", "CA certificate for the nodes' certificates"},
    {"insecure", Kind::boolean, "`false`", "the nodes' certificates are not checked"}};
constexpr Key watchdog[] = {
    {"mode",
     Kind::any,
     "`automatic`",
     "`off`, `automatic` (used if the device is there), `required` (no lead without it)"},
    {"device", Kind::text, "`/dev/watchdog`", "the device file"},
    {"safety_margin",
     Kind::integer,
     "5",
     "seconds between the device's reset and the end of the lease; -1: half of the `ttl`",
     Use::used,
     {},
     -1,
     3600},
    {"driver", Kind::text, "", "", Use::unlisted}};
constexpr Key log[] = {
    {"level", Kind::text, "`INFO`", "`DEBUG`, `INFO`, `WARNING`, `ERROR` or `CRITICAL`"},
    {"type",
     Kind::text,
     "`plain`",
     "`json` writes one object a line; `format` then lists its fields"},
    {"format", Kind::any},
    {"dateformat"},
    {"static_fields", Kind::object},
    {"dir",
     Kind::text,
     "standard error, 25000000, 4",
     "log files: directory, bytes of a file, number of old files, permissions"},
    {"file_size", Kind::integer, "", "", Use::used, {}, 1024, std::int64_t{1} << 40},
    {"file_num", Kind::integer, "", "", Use::used, {}, 0, 10'000},
    {"mode", Kind::integer, "", "", Use::used, {}, 0, 0777},
    {"deduplicate_heartbeat_logs",
     Kind::boolean,
     "`false`",
     "a line that repeats the last heartbeat is left out"},
    {"traceback_level", Kind::text, "", "", Use::ignored},
    {"max_queue_size", Kind::integer, "", "", Use::ignored},
    {"loggers", Kind::object, "", "", Use::ignored}};
constexpr Key backup_encryption[] = {{"password"}};
constexpr Key backup_section[] = {
    {"repository",
     Kind::text,
     "required",
     "a directory that all nodes share, `s3://bucket/path`, `gs://bucket/path` or "
     "`azure://container/path`. The cluster uses the directory `scope` in it"},
    {"suffix", Kind::name, "", "text after `scope` in the name of that directory, such as `-2`"},
    {"schedule", Kind::text, "`0 1 * * *`", "when full backups are made, as in a crontab, in UTC"},
    {"schedule_diff", Kind::text, "", "the same for differential and incremental backups"},
    {"schedule_incr"},
    {"schedule_verify",
     Kind::text,
     "",
     "when one replica restores the newest backup as a test, as in a crontab, in UTC"},
    {"verify_dir",
     Kind::text,
     "the `work_dir`",
     "directory with room for that copy of the database"},
    {"keep",
     Kind::integer,
     "5 backups",
     "number of full backups that are kept (0: all), or else the days for which a restore must be "
     "possible"},
    {"keep_days", Kind::integer},
    {"encryption",
     Kind::object,
     "",
     "its `password` encrypts the repository, and can't be changed later",
     Use::used,
     backup_encryption},
    {"username",
     Kind::text,
     "the machine's role",
     "S3: access key ID, secret key and session token. Azure: account, and its key or a SAS token"},
    {"password"},
    {"token"},
    {"keyfile", Kind::text, "the machine's account", "Google: key of a service account"},
    {"region", Kind::text, "", "S3: region of the bucket"},
    {"endpoint", Kind::text, "", "S3: address of another provider, such as `https://minio:9000`"},
    {"path_style",
     Kind::boolean,
     "`true` with `endpoint`",
     "S3: the bucket is in the path, not in the host name"},
    {"cacert", Kind::text, "", "CA certificate of the object store"},
    {"compression",
     Kind::text,
     "`zstd`, one for each CPU up to 10",
     "`zstd`, `lz4`, `gz`, `bz2` or `none`, and the number of processes that make a backup"},
    {"processes", Kind::integer},
    {"from_replica", Kind::boolean, "the leader", "`true`: a replica makes the scheduled backups"},
    {"port",
     Kind::integer,
     "port 8432",
     "where that replica reaches the leader's pgBackRest",
     Use::used,
     {},
     1,
     65535},
    {"pgbackrest",
     Kind::object,
     "",
     "further options of pgBackRest, such as `archive-async: true`"},
    {"work_dir",
     Kind::text,
     "`data_dir` + `.pgbackrest`",
     "this node's directory for pgBackRest's configuration and locks"}};
constexpr Key account[] = {{"username"},
                           {"password"},
                           {"former_password"},
                           {"sslmode"},
                           {"sslcert"},
                           {"sslkey"},
                           {"sslpassword"},
                           {"sslrootcert"},
                           {"sslcrl"},
                           {"sslcrldir"},
                           {"gssencmode"},
                           {"channel_binding"},
                           {"sslnegotiation"}};
constexpr Key accounts[] = {{"superuser", Kind::object, "", "", Use::used, account},
                            {"replication", Kind::object, "", "", Use::used, account},
                            {"rewind", Kind::object, "", "", Use::used, account},
                            {"router", Kind::object, "", "", Use::used, account},
                            {"proxy", Kind::object, "", "", Use::used, account}};
constexpr Key programs[] = {{"pg_ctl"},
                            {"initdb"},
                            {"pg_controldata"},
                            {"pg_basebackup"},
                            {"postgres"},
                            {"pg_isready"},
                            {"pg_rewind"}};
constexpr Key callbacks[] = {
    {"on_reload"}, {"on_restart"}, {"on_role_change"}, {"on_start"}, {"on_stop"}};
constexpr Key postgresql[] = {
    {"listen", Kind::text, "required", "`host[,host]:port` of the server"},
    {"connect_address", Kind::text, "required", "`host:port` under which the other nodes reach it"},
    {"proxy_address",
     Kind::text,
     "",
     "`host:port` of a pooler or proxy in front of the server; only published"},
    {"data_dir", Kind::text, "required", "data directory; created if it is missing"},
    {"config_dir",
     Kind::text,
     "`data_dir`, `postgresql`,",
     "where the server's configuration files are, their name, and a file that is included first"},
    {"config_base_name"},
    {"custom_conf"},
    {"bin_dir", Kind::text, "", "directory of PostgreSQL's binaries, and other names for them"},
    {"bin_name", Kind::object, "", "", Use::used, programs},
    {"pgpass", Kind::text, "", "file in which passwords are handed to PostgreSQL's binaries"},
    {"database", Kind::text, "`postgres`", "database for the agent's connections"},
    {"authentication",
     Kind::object,
     "required",
     "accounts `superuser`, `replication`, `rewind`, `router` and `proxy`: `username`, `password` "
     "and "
     "libpq's `ssl…`, `gssencmode`, `channel_binding`. `rewind` is the superuser if it is missing. "
     "With `router` or `proxy`, the leader creates [the routers' role and "
     "database](../operating.md#the-routers-role)",
     Use::used,
     accounts},
    {"use_unix_socket", Kind::boolean, "`false`", "the agent connects through the socket"},
    {"use_unix_socket_repl", Kind::boolean},
    {"krbsrvname", Kind::text, "", "Kerberos service name"},
    {"channel_binding",
     Kind::text,
     "`prefer`",
     "libpq's option for connections to other servers, unless the account has its own. With "
     "`require`, a server must prove over TLS that it knows the SCRAM secret"},
    {"parameters", Kind::object, "", "PostgreSQL's parameters of this node"},
    {"parameters_primary",
     Kind::object,
     "",
     "parameters that apply only in that role; `synchronous_commit` always has the primary's "
     "value"},
    {"parameters_replica", Kind::object},
    {"parameters_standby_leader", Kind::object},
    {"pg_hba", Kind::lines, "", "the lines of `pg_hba.conf` and `pg_ident.conf`"},
    {"pg_ident", Kind::lines},
    {"pg_hba_primary", Kind::lines, "", "lines that apply only in that role"},
    {"pg_hba_replica", Kind::lines},
    {"pg_hba_standby_leader", Kind::lines},
    {"pg_ident_primary", Kind::lines},
    {"pg_ident_replica", Kind::lines},
    {"pg_ident_standby_leader", Kind::lines},
    {"recovery_conf",
     Kind::object,
     "",
     "parameters of a server in recovery, such as `restore_command`"},
    {"use_slots",
     Kind::boolean,
     "`true`",
     "replicas use replication slots; can only be set in the cluster's configuration",
     Use::cluster_wide},
    {"create_replica_methods",
     Kind::texts,
     "`basebackup`",
     "how a new replica gets its data. Each other name is a section here with `command`, "
     "`keep_data`, `no_leader`, `no_params` and options for the command. With `no_params` the "
     "command gets only these options"},
    {"create_replica_method", Kind::texts},
    {"basebackup", Kind::options, "", "options for `pg_basebackup` and `pg_rewind`"},
    {"rewind", Kind::options},
    {"use_pg_rewind", Kind::boolean, "`true`", "a diverged server is rewound, not copied"},
    {"remove_data_directory_on_rewind_failure",
     Kind::boolean,
     "`true`",
     "a server that cannot be rewound is reinitialized. The old data are kept until the copy is "
     "complete"},
    {"remove_data_directory_on_diverged_timelines", Kind::boolean},
    {"callbacks",
     Kind::object,
     "",
     "scripts for `on_start`, `on_stop`, `on_restart`, `on_reload`, `on_role_change`, see "
     "[Callbacks](../operating.md#callbacks)",
     Use::used,
     callbacks},
    {"pre_promote",
     Kind::text,
     "",
     "scripts that run before a promotion and before an orderly stop. If `pre_promote` fails, the "
     "node is not promoted"},
    {"before_stop"},
    {"backup_status",
     Kind::text,
     "",
     "file in which a backup program writes a JSON object: `last` and `archived` (time of the last "
     "backup and of the last archived WAL, in seconds since 1970), `type`, `problem`. `spiloctl "
     "list` and the metrics show them"},
    {"pg_ctl_timeout",
     Kind::integer,
     "60",
     "seconds for a start or stop of the server",
     Use::used,
     {},
     1,
     86400},
    {"long_transaction_timeout",
     Kind::any,
     "5",
     "seconds for which a [planned stop](../operating.md#planned-stops-and-long-transactions) "
     "waits for long transactions while all clients still work; 0 to 10"},
    {"drain_timeout",
     Kind::any,
     "2",
     "seconds for which a planned stop waits for open transactions while the routers hold new "
     "ones; 0.1 to 8. An older transaction counts as long"},
    {"hold_timeout",
     Kind::any,
     "30",
     "seconds after which the routers end a hold by themselves; 10 to 600. A major upgrade asks "
     "for 600"},
    {"pg_rewind", Kind::object, "", "", Use::unlisted, account},  // accounts in the old layout
    {"replication", Kind::object, "", "", Use::unlisted, account},
    {"superuser", Kind::object, "", "", Use::unlisted, account},
    {"name", Kind::name, "", "", Use::ignored},
    {"scope", Kind::name, "", "", Use::ignored}};
constexpr Key bootstrap[] = {
    {"dcs",
     Kind::object,
     "",
     "the cluster's first configuration; `spiloctl edit-config` changes it afterwards"},
    {"initdb",
     Kind::options,
     "",
     "options for `initdb`, such as `[{locale: en_US.UTF-8}]`. A new cluster gets UTF-8 and data "
     "checksums, unless this list has another encoding or `no-data-checksums`"},
    {"pg_hba", Kind::lines, "", "lines that are added to `pg_hba.conf`"},
    {"method",
     Kind::text,
     "`initdb`",
     "name of another section below `bootstrap`, whose `command` makes the data, for example from "
     "a backup"},
    {"post_bootstrap",
     Kind::text,
     "",
     "script that runs once in the new cluster, before clients can connect. It gets the connection "
     "string of a private socket, also in `PGHOST` and `PGPORT`. WAL is not archived yet, so it "
     "can't make a backup"},
    {"post_init"},
    {"users", Kind::object, "", "", Use::not_yet}};
// The keys at the top level of the file that are listed before the sections of the stores.
constexpr Key node_keys[] = {
    {"scope", Kind::name, "required", "name of the cluster"},
    {"name", Kind::name, "required", "name of the node; unique in the cluster"},
    {"site", Kind::name, "", "the node's availability zone; empty: none"},
    {"namespace", Kind::name, "`/service/`", "where the store keeps its clusters"},
    {"store_plugin",
     Kind::name,
     "",
     "loads a [store plug-in](stores.md#plug-ins), whose settings are in the section of this "
     "name"},
    {"guard",
     Kind::boolean,
     "`true`",
     "a separate process kills PostgreSQL before the lease expires. Without it two primaries are "
     "possible"},
    {.name = "router",
     .kind = Kind::object,
     .about = "read only by [spilo-router](../router.md#settings)",
     .variable = false},
    {.name = "tags",
     .kind = Kind::object,
     .about = "see [Tags](../replication.md#tags)",
     .variable = false}};
constexpr Key other_keys[] = {{"restapi", Kind::object, "", "", Use::unlisted, restapi},
                              {"ctl", Kind::object, "", "", Use::unlisted, ctl},
                              {"postgresql", Kind::object, "", "", Use::unlisted},
                              {"bootstrap", Kind::object, "", "", Use::unlisted},
                              {"watchdog", Kind::object, "", "", Use::unlisted, watchdog},
                              {"log", Kind::object, "", "", Use::unlisted, log},
                              {"backup", Kind::any, "", "", Use::unlisted, backup_section},
                              {"exhibitor", Kind::object, "", "", Use::unlisted},
                              {"raft", Kind::object, "", "", Use::unlisted},
                              {"citus", Kind::object, "", "", Use::ignored},  // see check_citus()
                              {"thread_pool_size", Kind::integer, "", "", Use::ignored},
                              {"thread_stack_size", Kind::any, "", "", Use::ignored}};

std::vector<Key> top_level() {
  std::vector<Key> out(std::begin(node_keys), std::end(node_keys));
  std::string_view initial = "one is required";
  std::string_view about = "the store, see below";
  for (const auto& store : store_settings())
    for (const auto name : store.sections) {
      if (store.added != nullptr) continue;
      out.push_back({name, Kind::object, initial, about, Use::used, store.keys});
      initial = about = {};
    }
  out.insert(out.end(), std::begin(other_keys), std::end(other_keys));

  for (const auto& setting : cluster_settings)
    if (!std::ranges::contains(out, setting.name, &Key::name))
      out.push_back({setting.name, Kind::any, "", "", Use::cluster_wide});
  return out;
}

}  // namespace

std::span<const Key> keys_of(std::string_view section) {
  static const auto top = top_level();
  if (section.empty()) return top;
  if (section == "postgresql") return postgresql;
  if (section == "bootstrap") return bootstrap;
  return key_at(section).below;
}

const Key& key_at(std::string_view path) {
  const auto dot = path.rfind('.');
  const auto keys = keys_of(dot == path.npos ? "" : path.substr(0, dot));
  const auto found = std::ranges::find(keys, path.substr(dot + 1), &Key::name);
  SPILO_ASSERT(found != keys.end(), "no setting " + std::string(path));
  return *found;
}

std::string_view default_value(std::string_view initial) noexcept {
  if (initial.size() > 2 && initial.starts_with('`') && initial.ends_with('`'))
    initial = initial.substr(1, initial.size() - 2);
  const bool words = initial == "required" || initial.find_first_of(" ,`") != initial.npos;
  return words ? std::string_view() : initial;
}

}  // namespace spilo::config
