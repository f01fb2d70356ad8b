#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "config/node_options.hpp"
#include "config_texts.hpp"
#include "support/mounted_file.hpp"

using namespace spilo;
using namespace spilo::config;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("config: the zone comes from `site` or from its variable") {
  const auto with = [](const std::string& zone) { return std::string(least) + "site: " + zone; };
  CHECK(loaded(least).node->identity.zone.empty());
  CHECK(loaded(with("eu-1a")).node->identity.zone == "eu-1a");
  CHECK(loaded(with("''")).node->identity.zone.empty());
  CHECK(loaded(with("2")).node->identity.zone == "2");
  CHECK(shown(load_text(with("2")).problems) == "");
  CHECK(loaded(with("a"), {{"PATRONI_SITE", "b"}}).node->identity.zone == "b");
  CHECK(loaded(least, {{"PATRONI_SITE", "b"}, {"SPILO_SITE", "c"}}).node->identity.zone == "c");
  // A Pod without the topology label gets an empty variable.
  CHECK(loaded(with("a"), {{"PATRONI_SITE", ""}}).node->identity.zone == "a");

  for (const char* bad : {"[a]", "no", "'a,b'", "' a'", R"("a\r")"}) {
    CAPTURE(bad);
    CHECK(shown(load_text(with(bad)).problems).find("error: site: must") != std::string::npos);
  }
  CHECK_FALSE(load_text(least, {{"PATRONI_SITE", "a\n"}}).config.has_value());
}

TEST_CASE("config: each error has its cure") {
  struct Row {
    std::string text;
    const char* problems;
  };
  const Row rows[] = {
      {replaced("sqlite: {path: /tmp/store.db}", "zookeeper: {hosts: [z1], use_ssl: true}"),
       "node.yml:5: error: zookeeper.use_ssl: can't be used: the ZooKeeper client here speaks no "
       "TLS; put a tunnel such as stunnel before the servers and set use_ssl: false\n"},
      {replaced("scope: batman", "scpoe: batman"),
       "node.yml:2: warning: scpoe: unknown key, it has no effect; did you mean scope?\n"
       "error: scope: is not set; it names the cluster, the same on all of its nodes\n"},
      {replaced("data_dir: /tmp/data", "data_dir: [a]"),
       "node.yml:8: error: postgresql.data_dir: must be text (put it in quotes), but is a list\n"
       "node.yml:8: error: postgresql.data_dir: is not set; PostgreSQL's files go there, for "
       "example /var/lib/postgresql/15/main\n"},
      {replaced("{username: postgres}", "{username: postgres, password: [secret]}"),
       "node.yml:10: error: postgresql.authentication.superuser.password: must be text (put it in "
       "quotes), but is a list\n"},
      {replaced("  data_dir: /tmp/data\n", ""),
       "node.yml:6: error: postgresql.data_dir: is not set; PostgreSQL's files go there, for "
       "example "
       "/var/lib/postgresql/15/main\n"},
      {replaced("sqlite: {path: /tmp/store.db}\n", ""),
       "error: no store is configured; add one section: sqlite (all nodes on this machine), etcd3, "
       "consul, zookeeper or kubernetes\n"},
      {replaced("sqlite: {path: /tmp/store.db}",
                "sqlite: {path: /tmp/store.db}\nconsul: {host: x}\nraft: {}"),
       "node.yml:6: error: consul: a second store beside sqlite: the nodes must agree on one; "
       "remove "
       "consul and raft\n"},
      {replaced("sqlite: {path: /tmp/store.db}", "raft: {}"),
       "node.yml:5: error: raft: is not supported; use one of sqlite, etcd3, consul, zookeeper or "
       "kubernetes\n"},
      {replaced("sqlite: {path: /tmp/store.db}", "sqlite: {}"),
       "node.yml:5: error: sqlite.path: is not set; give the file that all nodes of this machine "
       "share, "
       "for example /var/lib/spilo/store.db\n"},
      {replaced("sqlite: {path: /tmp/store.db}", "etcd3: {protocol: http}"),
       "node.yml:5: error: etcd3: names no server; set hosts, for example [10.0.0.1:2379, "
       "10.0.0.2:2379]\n"},
      {replaced("sqlite: {path: /tmp/store.db}", "etcd: {hosts: ['a b', 'c:99999999']}"),
       "node.yml:5: error: etcd.hosts: must be a host such as 10.0.0.1:2379 or a URL such as "
       "http://10.0.0.1:2379; the value given is neither\n"
       "node.yml:5: error: etcd.hosts: must be a host such as 10.0.0.1:2379 or a URL such as "
       "http://10.0.0.1:2379; the value given is neither\n"},
      {replaced("sqlite: {path: /tmp/store.db}", "etcd: {host: h, username: u}"),
       "node.yml:5: error: etcd.password: is not set, but username is; etcd asks for both "
       "(password or "
       "password_file)\n"},
      {replaced("name: n1", "name: '*'"),
       "node.yml:3: error: name: must not be \"*\", which PostgreSQL reads as any standby\n"},
      {replaced("name: n1", R"(name: "n1\r")"),
       "node.yml:3: error: name: must not contain the control character 0x0d; check for Windows "
       "line ends if the name comes from a file of variables\n"},
      {replaced("name: n1", "name: a/b"),
       "node.yml:3: error: name: must not contain '/', but is \"a/b\"\n"},
      {replaced("listen: '127.0.0.1:8008'", "listen: 127.0.0.1"),
       "node.yml:4: error: restapi.listen: must be an address with a port such as 10.0.0.1:8008, "
       "but is "
       "\"127.0.0.1\"\n"},
      {replaced("{listen: '127.0.0.1:8008'}", "{listen: '*:8008'}"),
       "node.yml:4: error: restapi.connect_address: must be the address under which the other "
       "nodes reach this one, for example 10.0.0.1:8008; a wildcard is not allowed\n"
       "node.yml:4: warning: restapi: requests that change something will be refused from other "
       "machines; set authentication, verify_client or allowlist to allow them\n"},
      {replaced("listen: 127.0.0.1:5432", "listen: 0.0.0.0:5432"),
       "node.yml:6: error: postgresql.connect_address: must be the address under which the other "
       "nodes "
       "reach this server, for example 10.0.0.1:5432; it is not set\n"},
      {replaced("listen: 127.0.0.1:5432", "listen: 127.0.0.1:x"),
       "node.yml:7: error: postgresql.listen: must be addresses and a port such as "
       "127.0.0.1,10.0.0.1:5432, but is \"127.0.0.1:x\"\n"},
      {replaced("listen: 127.0.0.1:5432", "listen: 127.0.0.1:8008"),
       "node.yml:4: error: restapi.listen: must not use port 8008, which postgresql.listen uses; "
       "give it "
       "another\n"},
      {replaced("'127.0.0.1:8008'}",
                "'127.0.0.1:8008', verify_client: maybe, authentication: {username: u}}"),
       "node.yml:4: error: restapi.authentication.password: is not set, but username is; both are "
       "needed\n"
       "node.yml:4: error: restapi.verify_client: must be none, optional or required, but is "
       "\"maybe\"\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', verify_client: required}"),
       "node.yml:4: error: restapi.certfile: is not set, but verify_client is: client certificates "
       "need "
       "TLS\n"
       "node.yml:4: error: restapi.cafile: is not set; it says which authority signs the clients' "
       "certificates\n"},
      {replaced("name: n1", "name: n1\nlog: {level: loud, file_num: -1}\nwatchdog: {mode: 5}"),
       "node.yml:5: error: watchdog.mode: must be off, automatic or required, but is 5\n"
       "node.yml:4: warning: log.level: must be DEBUG, INFO, WARNING, ERROR or CRITICAL, but is "
       "\"LOUD\"; INFO is used\n"
       "node.yml:4: warning: log.file_num: must be from 0 to 10000, but is -1; 0 is used\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {initdb: [pwfile: x, 5]}"),
       "node.yml:4: error: bootstrap.initdb: must be a list of options such as [data-checksums, "
       "{encoding: UTF8}], but one is 5\n"
       "node.yml:4: warning: bootstrap.initdb: the option pwfile is not used, because libspilo "
       "sets it; remove it\n"},
      {"a: [", "node.yml: error: not YAML: line 1, column 1: end of sequence flow not found\n"},
      {"- a\n", "node.yml: error: must hold keys and values, but is a list\n"},
      {"", "error: the configuration is empty\n"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.text);
    const auto result = load_text(row.text);
    CHECK_FALSE(result.config.has_value());
    CHECK(shown(result.problems) == row.problems);
  }
}

TEST_CASE("config: settings without an effect are warnings") {
  const auto restoring = [](const std::string& keys) {
    return replaced("name: n1",
                    "name: n1\nbootstrap: {method: pitr, pitr: {command: restore, " + keys + "}}");
  };
  struct Row {
    std::string text;
    const char* problems;
  };
  const std::string sqlite = "sqlite: {path: /tmp/store.db}";
  const Row rows[] = {
      {replaced(sqlite, "etcd3: {hosts: [e1], cacert: /dev/null}"),
       "node.yml:5: warning: etcd3.cacert: has no effect: the connection is not encrypted; set "
       "protocol: https\n"},
      {replaced(sqlite, "etcd3: {hosts: [e1], protocol: HTTPS, cacert: /dev/null}"), ""},
      {replaced(sqlite, "consul: {cert: /dev/null}"),
       "node.yml:5: warning: consul.cert: has no effect: the connection is not encrypted; set "
       "scheme: https\n"},
      {replaced(sqlite, "consul: {scheme: https, cacert: /dev/null}"), ""},
      {replaced(sqlite, "zookeeper: {hosts: [z1], key: /dev/null}"),
       "node.yml:5: warning: zookeeper.key: has no effect: the connection is not encrypted; set "
       "up a TLS tunnel such as stunnel\n"},
      {replaced("name: n1", "name: 'n1 '"),
       "node.yml:3: warning: name: begins or ends with a space, so synchronous_mode and "
       "failsafe_mode do not work with this node; remove the space\n"},
      {replaced("name: n1", "name: n1\ntags: {nofailover: true, failover_priority: 1}"),
       "node.yml:4: warning: tags.nofailover: Conflicting configuration between nofailover: True "
       "and "
       "failover_priority: 1. Defaulting to nofailover: True\n"},
      {replaced("name: n1", "name: n1\ntags: {nofailover: true, failover_priority: 0}"), ""},
      {replaced("name: n1", "name: n1\ntags: {nofailover: 'yes', failover_priority: '1'}"),
       "node.yml:4: warning: tags.nofailover: Conflicting configuration between nofailover: True "
       "and failover_priority: 1. Defaulting to nofailover: True\n"},
      {replaced("name: n1", "name: n1\ntags: {nosync: 'false', sync_priority: 0}"),
       "node.yml:4: warning: tags.nosync: Conflicting configuration between nosync: False and "
       "sync_priority: 0. Defaulting to nosync: False\n"},
      {replaced("name: n1",
                "name: n1\ntags: {nofailvoer: true, nosync: maybe, sync_priority: high, "
                "replicatefrom: n1}"),
       "node.yml:4: warning: tags.nosync: must be true or false, but is the text \"maybe\"; true "
       "is used\n"
       "node.yml:4: warning: tags.sync_priority: must be a whole number, but is the text \"high\"; "
       "it is not used\n"
       "node.yml:4: warning: tags.replicatefrom: is this node itself: it follows the leader\n"
       "node.yml:4: warning: tags.nofailvoer: unknown tag, it has no effect; did you mean "
       "tags.nofailover?\n"},
      {replaced("  listen: 127", "  paramters: {}\n  listen: 127"),
       "node.yml:7: warning: postgresql.paramters: unknown key, it has no effect; did you mean "
       "postgresql.parameters?\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {dcs: {postgresql: {paramters: {}}}}"),
       "node.yml:4: warning: bootstrap.dcs.postgresql.paramters: has no effect: unknown key, did "
       "you "
       "mean postgresql.parameters?\n"},
      {replaced("name: n1",
                "name: n1\nbootstrap: {dcs: {ttl: 20, loop_wait: 10, retry_timeout: 10}}"),
       "node.yml:4: warning: bootstrap.dcs.ttl: ttl 20, loop_wait 1 and retry_timeout 9 are used: "
       "ttl must be at least 3 seconds and loop_wait + 2*retry_timeout no more than ttl, or a slow "
       "store would cost the primary its lock\n"},
      {replaced("name: n1",
                "name: n1\nbootstrap: {dcs: {slots: {my-slot: {}}, postgresql: {parameters: "
                "{max_connections: 20}}}}"),
       "node.yml:4: warning: bootstrap.dcs.slots.my-slot: is no slot name: only lower-case "
       "letters, digits and underscores, at most 63; no such slot is made\n"
       "node.yml:4: warning: bootstrap.dcs.postgresql.parameters.max_connections: must be a whole "
       "number, at least 25, but is 20; 100 is used\n"},
      {replaced("name: n1", "name: n1\nname: n2"),
       "node.yml:4: warning: name: is given twice, in line 3 and in line 4: the last one is used; "
       "remove the other\n"},
      {replaced("    superuser: {username: postgres}\n", ""),
       "node.yml:9: warning: postgresql.authentication.superuser.username: is not set; initdb and "
       "our connections "
       "take the name of the system user that runs this\n"},
      {replaced("{username: postgres}", "{username: postgres, password: 1234}"),
       "node.yml:10: warning: postgresql.authentication.superuser.password: is a number: put it in "
       "quotes, or it may be read as another one (0123 is 83)\n"},
      {replaced("name: n1", "name: n1\nfoo: 1"),
       "node.yml:4: warning: foo: unknown key, it has no effect; remove it, or let its name begin "
       "with x- if only you use it\n"},
      {replaced("name: n1",
                "name: n1\nlog: {format: '%(pathname)s:%(lineno)d %(funcName)s %(message)s'}"),
       ""},
      {replaced("name: n1", "name: n1\nlog: {format: '%(mesage)s %(exc)s %(message)s'}"),
       "node.yml:4: warning: log.format: has unknown fields, which stay empty: mesage, exc; the "
       "known fields are asctime, msecs, levelname, levelno, message, name, process, processName, "
       "thread, threadName, taskName, created, relativeCreated, pathname, filename, module, "
       "lineno, funcName\n"},
      {replaced("name: n1",
                "name: n1\nlog: {type: json, format: [message, {levelname: severity}]}"),
       ""},
      {replaced("name: n1", "name: n1\nlog: {format: [message]}"),
       "node.yml:4: warning: log.format: has no effect: a list needs type: json; the default "
       "\"%(asctime)s %(levelname)s: %(message)s\" is used\n"},
      {replaced("name: n1", "name: n1\nlog: {format: 5}"),
       "node.yml:4: warning: log.format: has no effect: it must name what a line has, such as "
       "%(message)s, but is 5; the default is used\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', server_tokens: Prod}"),
       "node.yml:4: warning: restapi.server_tokens: must be Original, Minimal or ProductOnly, but "
       "is \"Prod\"; Original is used\n"},
      {replaced("  listen: 127", "  create_replica_methods: [wal_g, basebackup]\n  listen: 127"),
       "node.yml:6: warning: postgresql.wal_g: is not set in this file, although "
       "postgresql.create_replica_methods names this method. If the cluster's configuration does "
       "not set it either, the program wal_g runs without options\n"},
      {replaced("  listen: 127",
                "  create_replica_methods: [wal_g]\n  wal_g: {threads: 4}\n  listen: 127"),
       ""},
      {replaced("  listen: 127", "  from_archive: {command: restore}\n  listen: 127"), ""},
      {replaced("name: n1", "name: n1\nbootstrap: {method: pitr, pitr: {no_params: true}}"),
       "node.yml:4: warning: bootstrap.pitr.command: is not set, but bootstrap.method names this "
       "method: a new cluster is made by initdb, and is empty\n"},
      {restoring("recovery_conf: {recovery_target_nmae: a}"),
       "node.yml:4: warning: bootstrap.pitr.recovery_conf.recovery_target_nmae: is unknown; did "
       "you mean recovery_target_name?\n"},
      {restoring("recovery_conf: {recovery_target_time: }"),
       "node.yml:4: warning: bootstrap.pitr.recovery_conf.recovery_target_time: has no value; "
       "without a target, a restore replays the whole archive\n"},
      {restoring("recovery.conf: {recovery_target_name: a}"),
       "node.yml:4: warning: bootstrap.pitr.recovery.conf: is unknown; did you mean "
       "recovery_conf?\n"},
      {restoring("no_params: true, recovery_target_name: a"),
       "node.yml:4: warning: bootstrap.pitr.recovery_target_name: has no effect here; move it into "
       "the method's recovery_conf\n"},
      {restoring("recovery_conf: recovery_target_name = a"),
       "node.yml:4: warning: bootstrap.pitr.recovery_conf: must be an object such as "
       "{recovery_target_name: x}\n"},
      {restoring("recovery_target_name: a"), ""},
      {replaced("name: n1", "name: n1\nttl: 30"),
       "node.yml:4: warning: ttl: has no effect in this file: it applies to the whole cluster; "
       "change it with spiloctl edit-config (bootstrap.dcs sets it for a cluster that does not "
       "exist yet)\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {dcs: {max_lag_on_failover: 5, x-note: 1}}"),
       "node.yml:4: warning: bootstrap.dcs.max_lag_on_failover: unknown key, it has no effect\n"},
      {replaced("  listen: 127", "  parameters: {max_connections: 5, port: 1}\n  listen: 127"),
       "node.yml:7: warning: postgresql.parameters.max_connections: has no effect in this file: "
       "all "
       "nodes must agree on it; change it with spiloctl edit-config -p "
       "(bootstrap.dcs.postgresql.parameters sets it for a cluster that does not exist yet)\n"
       "node.yml:7: warning: postgresql.parameters.port: has no effect; set postgresql.listen\n"},
      {replaced("name: n1", "name: n1\nnofailover: true"),
       "node.yml:4: warning: nofailover: has no effect here; it belongs to tags.nofailover\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {dcs: {parameters: {}}}"),
       "node.yml:4: warning: bootstrap.dcs.parameters: has no effect here; it belongs to "
       "postgresql.parameters\n"},
      {replaced("name: n1",
                "name: n1\nbootstrap: {dcs: {postgresql: {parameters: {data_directory: /x}}}}"),
       "node.yml:4: warning: bootstrap.dcs.postgresql.parameters.data_directory: is not used: "
       "postgresql.data_dir of each node decides it\n"},
      {replaced("  listen: 127", "  parameters: {unix_socket_directories: .}\n  listen: 127"),
       "node.yml:7: warning: postgresql.parameters.unix_socket_directories: puts sockets into the "
       "data directory (.), where pg_rewind fails: each diverged primary is copied anew as a "
       "whole; use \"..\" for the directory above, or /var/run/postgresql\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', auth: secret}"),
       "node.yml:4: warning: restapi.auth: has no effect: it must be a text such as "
       "username:password\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', username: u, password: p}"),
       "node.yml:4: warning: restapi.username: has no effect here; it belongs to "
       "restapi.authentication.username\n"
       "node.yml:4: warning: restapi.password: has no effect here; it belongs to "
       "restapi.authentication.password\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {postgresql: {use_pg_rewind: true}}"),
       "node.yml:4: warning: bootstrap.postgresql: has no effect here; it belongs to the top level "
       "of the file, as postgresql\n"},
      {replaced("  listen: 127",
                "  cluster_name: c\n  port: 5433\n  hba_file: /x\n  watchdog: {}\n  listen: 127"),
       "node.yml:7: warning: postgresql.cluster_name: has no effect; the scope is the cluster's "
       "name\n"
       "node.yml:8: warning: postgresql.port: has no effect; postgresql.listen of each node "
       "decides "
       "it\n"
       "node.yml:9: warning: postgresql.hba_file: has no effect here; it belongs to "
       "postgresql.parameters.hba_file\n"
       "node.yml:10: warning: postgresql.watchdog: has no effect here; it belongs to the top level "
       "of the file, as watchdog\n"},
      {replaced("{username: postgres}", "{username: postgres, password: }"),
       "node.yml:10: warning: postgresql.authentication.superuser.password: is empty, so no "
       "password is used; if the password begins with #, put it in quotes\n"},
      {replaced("name: n1", "name: n1\n\u200Bttl: 30"),
       "node.yml:4: warning: \u200Bttl: has no effect: its name has an invisible character "
       "(U+200B); delete it\n"},
      {replaced("scope: batman", "scope: “batman”"),
       "node.yml:2: warning: scope: has typographic quotes, which belong to the value: write \" or "
       "'\n"},
      {replaced("scope: batman", "scope: batman\u00A0"),
       "node.yml:2: warning: scope: begins or ends with an invisible character (U+00A0), which "
       "belongs to the value: delete it\n"},
      {replaced("scope: batman", R"(scope: "batman\r")"),
       "node.yml:2: warning: scope: ends with a carriage return, which belongs to the value: check "
       "for Windows line ends\n"},
      {replaced("name: n1", "name: node<NODE_ID>"),
       "node.yml:3: warning: name: still has the placeholder <NODE_ID>: write the real value "
       "there\n"},
      {replaced("  listen: 127", "  connect_address: ${NODE_IP}:5432\n  listen: 127"),
       "node.yml:7: warning: postgresql.connect_address: still has the placeholder ${NODE_IP}: "
       "write the real value there\n"},
      {replaced("  listen: 127", "  parameters: {archive_command: 'cp %p ${A}/%f'}\n  listen: 127"),
       ""},
      {replaced("name: n1", "name: n1\nbootstrap: {dcs: {primary_race_backoff: 5}}"),
       "node.yml:4: warning: bootstrap.dcs.primary_race_backoff: is not needed and has no effect: "
       "a "
       "replica is not promoted while the last primary still accepts writes\n"},
      {replaced("name: n1", "name: n1\nbootstrap: {dcs: {standby_cluster: {host: 'h1:5432'}}}"),
       "node.yml:4: warning: bootstrap.dcs.standby_cluster.host: must be an address without a "
       "port, or several with commas, such as 10.0.0.1,10.0.0.2, but is the text \"h1:5432\"\n"},
      {replaced("data_dir: /tmp/data", "data_dir: ~/data\n  config_dir: None"),
       "node.yml:8: warning: postgresql.data_dir: begins with ~, which is no home directory here: "
       "write the whole path\n"
       "node.yml:9: warning: postgresql.config_dir: is the text None, which templates write for "
       "nothing: remove the key\n"},
      {replaced("name: n1", "name: n1\nlog: {type: JSON, file_num: 10080, file_size: 600}"),
       "node.yml:4: warning: log.file_size: must be from 1024 to 1099511627776, but is 600; 1024 "
       "is used\n"
       "node.yml:4: warning: log.file_num: must be from 0 to 10000, but is 10080; 10000 is used\n"},
      {replaced("name: n1",
                "name: n1\nlog: {type: xml, level: verbose, file_size: 25MB, mode: 644}"),
       "node.yml:4: warning: log.file_size: must be a whole number, but is the text \"25MB\"; it "
       "is not used\n"
       "node.yml:4: warning: log.type: must be plain or json, but is \"xml\"; plain is used\n"
       "node.yml:4: warning: log.level: must be DEBUG, INFO, WARNING, ERROR or CRITICAL, but is "
       "\"VERBOSE\"; INFO is used\n"
       "node.yml:4: warning: log.mode: must be an octal number such as 0640, but is 644; it is not "
       "used\n"},
      {replaced("name: n1", "name: n1\nlog: {loggers: [urllib3]}\nthread_pool_size: x"), ""},
      {replaced("name: n1", "name: n1\nbootstrap: {users: [{name: app}]}"),
       "node.yml:4: warning: bootstrap.users: is not supported yet and has no effect\n"},
      {replaced("  listen: 127", "  basebackup: [verbose, {wal-method: fetch}]\n  listen: 127"),
       "node.yml:7: warning: postgresql.basebackup: the option wal-method is not used, because "
       "libspilo sets it; remove it\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', allowlist: ['']}"),
       "node.yml:4: warning: restapi.allowlist: has only empty items, so all requests that change "
       "something are refused; name addresses, or remove the key\n"},
      {replaced("'127.0.0.1:8008'}", "'127.0.0.1:8008', keyfile: /k}"),
       "node.yml:4: warning: restapi.keyfile: has no effect: the interface speaks HTTP, because "
       "certfile is not set\n"},
      {replaced(
           "  listen: 127",
           "  parameters: ''\n  callbacks: []\n  pg_ident: {}\n  basebackup: ''\n  listen: 127"),
       ""},
      {replaced("  listen: 127",
                "  pg_hba:\n  - local all all trust\n  -\n  - host all all all md5\n  listen: 127"),
       ""},
      {replaced("  listen: 127", "  parameters: {Port: 5433}\n  listen: 127"),
       "node.yml:7: warning: postgresql.parameters.Port: has no effect; set postgresql.listen\n"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.text);
    const auto result = load_text(row.text);
    CHECK(result.config.has_value());
    CHECK(shown(result.problems) == row.problems);
  }
}

TEST_CASE("config: an unreadable failsafe_mode does not switch failsafe mode off") {
  const auto config =
      loaded(replaced("name: n1", "name: n1\nbootstrap: {dcs: {failsafe_mode: maybe}}"));
  CHECK(config.node->identity.bootstrap_dcs.find("failsafe_mode") == nullptr);
}

TEST_CASE("config: quoted values mean the same as in Patroni") {
  const Environment environment = {{"PATRONI_RESTAPI_ALLOWLIST_INCLUDE_MEMBERS", "1"}};
  auto text = replaced("sqlite: {path: /tmp/store.db}",
                       "etcd3: {host: h, port: '2380', use_proxies: 'on'}\n"
                       "tags: {nofailover: 'false', nosync: 'yes', failover_priority: '2'}");
  const auto config = loaded(text, environment);
  CHECK(config.restapi.allowlist_include_members);
  CHECK(hosts_of(config.store) == std::vector<std::string>{"http://h:2380"});
  CHECK(config.store.own_settings.get_bool("use_proxies"));
  CHECK_FALSE(config.node->identity.tags.nofailover);
  CHECK(config.node->identity.tags.nosync);
  CHECK(config.node->identity.tags.failover_priority == 2);
  // Tags are published as the user has written them. Only the text "false" is published as a
  // boolean, because Patroni would treat this text as true.
  CHECK(json::dump(published_tags(config.node->identity.tags)) ==
        R"({"nofailover":false,"nosync":"yes","failover_priority":"2"})");
}

TEST_CASE("validate: the data directory, the programs and the ports") {
  const Directory directory;
  const auto bin = directory.path() + "/bin";
  fs::create_directory(bin);
  for (const char* name : {"postgres", "initdb", "pg_controldata", "pg_basebackup", "pg_rewind"})
    directory.write(std::string("bin/") + name,
                    "#!/bin/sh\necho 'postgres (PostgreSQL) 15.4 (X 15.4)'\n",
                    0700);
  auto config = loaded(least);
  config.store.own_settings.set("path", directory.path() + "/store.db");
  config.node->postgresql.bin_dir = bin;
  config.node->postgresql.data_dir = directory.path() + "/data";
  ValidateOptions options;
  options.ignore_listen_ports = true;
  const auto check = [&] {
    auto problems = validate(config, options);
    // As root, validate() also warns that PostgreSQL refuses to run as root. Check this warning
    // here and remove it, so that the checks below are the same for all users.
    const auto as_root = std::erase_if(problems, [](const Problem& problem) {
      return problem.severity == Problem::Severity::warning &&
             problem.message.find("refuses to run as root") != std::string::npos;
    });
    CHECK(as_root == (::geteuid() == 0 ? 1u : 0u));
    return shown(problems);
  };
  CHECK(check() == "");

  fs::create_directory(config.node->postgresql.data_dir);
  fs::permissions(config.node->postgresql.data_dir, fs::perms::owner_all);
  CHECK(check() == "");
  directory.write("data/notes.txt", "x");
  CHECK(check().find("is not empty and is no data directory of PostgreSQL") != std::string::npos);
  fs::create_directories(config.node->postgresql.data_dir + "/15/main/global");
  directory.write("data/15/main/PG_VERSION", "15\n");
  directory.write("data/15/main/global/pg_control", "");
  CHECK(check().find("/data/15/main is one, set data_dir to it") != std::string::npos);
  directory.write("data/PG_VERSION", "14\n");
  CHECK(check().find("was made by PostgreSQL 14, but the programs are version 15") !=
        std::string::npos);
  directory.write("data/PG_VERSION", "15\n");
  CHECK(check() == "");
  // Root may check a configuration whose data directory belongs to another user.
  if (::geteuid() == 0) {
    REQUIRE(::chown(config.node->postgresql.data_dir.c_str(), 65534, 65534) == 0);
    CHECK(check() == "");
    REQUIRE(::chown(config.node->postgresql.data_dir.c_str(), 0, 0) == 0);
  }
  fs::permissions(config.node->postgresql.data_dir, fs::perms::all);
  CHECK(check() == "");  // the agent corrects it

  fs::remove(bin + "/initdb");
  CHECK(check().find("postgresql.bin_dir: initdb: not found in " + bin) != std::string::npos);
  directory.write("bin/initdb", "", 0700);
  config.store.own_settings.set("path", directory.path() + "/none/store.db");
  CHECK(check().find("sqlite.path: the directory") != std::string::npos);
  config.store.own_settings.set("path", directory.path() + "/store.db");
  if (const MountedFile mounted(directory.path() + "/store.db"); mounted)
    CHECK(check().find("store.db is mounted without its directory") != std::string::npos);
  config.restapi.certfile = "/nonexistent.crt";
  CHECK(check().find("restapi.certfile: /nonexistent.crt can't be read") != std::string::npos);
  config.restapi.certfile.clear();

  const int holder = ::socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  REQUIRE(::bind(holder, reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(::listen(holder, 1) == 0);
  REQUIRE(::getsockname(holder, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  options.ignore_listen_ports = false;
  config.node->postgresql.port = ntohs(address.sin_port);
  config.restapi.listen.port = config.node->postgresql.port;
  const auto taken = check();
  CHECK(taken.find("restapi.listen: port " + std::to_string(config.node->postgresql.port) +
                   " on 127.0.0.1 is taken by another program") != std::string::npos);
  CHECK(taken.find("postgresql.listen: port") != std::string::npos);
  // A port is not reported as taken if this node's own PostgreSQL uses it.
  directory.write("data/postmaster.pid", std::to_string(::getpid()) + "\n");
  CHECK(check().find("postgresql.listen") == std::string::npos);
  ::close(holder);
  CHECK(check() == "");
  config.restapi.listen.host = "192.0.2.1";
  CHECK(check().find("192.0.2.1 is no address of this machine") != std::string::npos);
}

TEST_CASE("validate: the version of PostgreSQL, scripts, and the system's tools") {
  const Directory directory;
  auto config = loaded(least);
  config.node->postgresql.bin_dir = directory.path();
  ValidateOptions options;
  options.ignore_listen_ports = true;
  const auto says = [&](const std::string& text) {
    return shown(validate(config, options)).find(text) != std::string::npos;
  };
  const auto install = [&](const std::string& version) {
    directory.write("postgres", "#!/bin/sh\necho 'postgres (PostgreSQL) " + version + "'\n", 0700);
  };
  install("99beta1");
  CHECK(says("error: postgresql.bin_dir: PostgreSQL 99 is too new"));
  install("9.6.24");
  CHECK(says("error: postgresql.bin_dir: PostgreSQL 9 is too old"));
  install("18.1");
  CHECK_FALSE(says(" is too "));

  const auto script = directory.path() + "/my script";
  config.node->postgresql.callbacks["on_start"] = config.node->postgresql.pre_promote =
      "'" + script + "' now";
  config.node->postgresql.parameters = json::Value::object();
  config.node->postgresql.parameters.set("archive_command", "'" + script + "' %p");
  for (const auto& [text, problem] :
       {std::pair("#!/bin/sh\r\ntrue\r\n", "Windows line ends"),
        {"#!/usr/bin/env sh\r\n", "Windows line ends"},
        {"\xEF\xBB\xBF#!/bin/sh\n", "byte order mark"},
        {"#!/nowhere/sh\n", "interpreter /nowhere/sh of"},
        {"#!/usr/bin/env no-such-sh\n", "interpreter no-such-sh of"}}) {
    directory.write("my script", text, 0700);
    CHECK(says(problem));
    for (const std::string key :
         {"callbacks.on_start", "pre_promote", "parameters.archive_command"})
      CHECK(says("error: postgresql." + key + ": "));
  }
  directory.write("my script", "true\n", 0700);
  CHECK(says("names no interpreter"));
  CHECK_FALSE(says("archive_command"));
  directory.write("my script", "#! /usr/bin/env sh\necho '\r'\n", 0700);
  CHECK_FALSE(says("my script"));

  CHECK_FALSE(says("not found in PATH"));
  options.search_path = directory.path();
  CHECK(says("cmp, grep, head, tail, tr: not found in PATH"));
}

TEST_CASE("config: a node of a Citus group is refused") {
  const auto in_file = load_text(std::string(least) + "citus: {group: 0, database: citus}\n");
  const auto in_variable = load_text(least, {{"PATRONI_CITUS_GROUP", "1"}});
  for (const auto& refused : {in_file, in_variable}) {
    CHECK_FALSE(refused.config.has_value());
    REQUIRE(refused.problems.size() == 1);
    CHECK(refused.problems.front().message.starts_with("Citus is not supported"));
  }
  CHECK(load_text(std::string(least) + "citus: {database: citus}\n").config.has_value());
}

TEST_CASE("config: a mistyped password is not repeated as an unknown key") {
  for (const char* account : {"{password:seKret}", "{username: postgres, password: ab,seKret}"}) {
    const auto loaded = load_text(replaced("{username: postgres}", account));
    std::string said;
    for (const auto& problem : loaded.problems) said += problem.path + ": " + problem.message;
    CHECK(said.find("superuser: has an unknown key without a value") != said.npos);
    CHECK(said.find("seKret") == said.npos);
  }
}
