// Table tests of configure(): each row has some environment variables, and the configuration that
// must result from them.
#include "appliance/settings/configure.hpp"

#include <doctest/doctest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <vector>

#include "appliance/container/image_check.hpp"
#include "appliance/settings/variables.hpp"
#include "common/system/files.hpp"
#include "support/text.hpp"

using namespace appliance;
using namespace backup;
using namespace common;
using spilo::config::Environment;
using spilo::test::joined;

namespace {

Facts machine() {
  Facts out;
  out.host_name = "n1";
  out.address = "10.0.0.1";
  out.memory_mib = 4096;
  out.processors = 4;
  out.engines = {{15, "/usr/lib/postgresql/15/bin"}, {17, "/usr/lib/postgresql/17/bin"}};
  return out;
}

// Returns the variables that each deployment sets, changed by `more`. An empty value removes a
// variable.
Environment with(const Environment& more = {}) {
  Environment out{{"SCOPE", "demo"},
                  {"ETCD3_HOSTS", "etcd:2379"},
                  {"PGPASSWORD_SUPERUSER", "one"},
                  {"PGPASSWORD_STANDBY", "two"},
                  {"ALLOW_NOSSL", "true"}};
  for (const auto& [name, value] : more) out[name] = value;
  return out;
}

std::string at(const Configuration& configuration, const std::string& key) {
  const auto* found = configuration.document.find_path(key);
  if (found == nullptr) return "(none)";
  return found->is_string() ? *found->as_string() : spilo::json::dump(*found);
}

}  // namespace

TEST_CASE("appliance: a variable, and what it makes of the configuration") {
  struct Row {
    Environment given;
    std::string key;
    std::string value;
    std::string source;
  };
  const std::string parameters = "postgresql.parameters.";
  const std::string cluster = "bootstrap.dcs.postgresql.parameters.";
  const std::string super = "postgresql.authentication.superuser.";
  const std::vector<Row> rows = {
      {{}, "scope", "demo", "SCOPE"},
      {{}, "name", "n1", "host name of the container"},
      {{{"HOSTNAME", "db-0"}}, "name", "db-0", "HOSTNAME"},
      {{{"HOSTNAME", "db-0"}, {"PATRONI_NAME", "x"}}, "name", "x", "PATRONI_NAME"},
      {{{"PATRONI_SITE", "eu-1a"}}, "site", "eu-1a", "PATRONI_SITE"},
      {{{"PATRONI_SITE", "1"}}, "site", "1", "PATRONI_SITE"},
      {{{"PATRONI_SITE", ""}}, "site", "(none)", ""},
      {{{"NAMESPACE", "prod"}}, "namespace", "prod", "NAMESPACE"},
      {{}, "postgresql.connect_address", "10.0.0.1:5432", "address of the container"},
      {{{"POD_IP", "10.9.9.9"}}, "restapi.connect_address", "10.9.9.9:8008", "POD_IP"},
      {{{"POD_IP", "fd00::1"}}, "postgresql.connect_address", "[fd00::1]:5432", "POD_IP"},
      {{{"PGPORT", "6000"}},
       "postgresql.connect_address",
       "10.0.0.1:6000",
       "address of the container"},
      {{{"PGPORT", "6000"}, {"PG_CONNECT_ADDRESS", "db"}},
       "postgresql.connect_address",
       "db:6000",
       "PG_CONNECT_ADDRESS"},
      {{{"RESTAPI_CONNECT_ADDRESS", "[fd00::1]"}},
       "restapi.connect_address",
       "[fd00::1]:8008",
       "RESTAPI_CONNECT_ADDRESS"},
      {{{"PGPORT", "6000"}}, "postgresql.listen", "*:6000", "PGPORT"},
      {{{"APIPORT", "8009"}}, "restapi.listen", "*:8009", "APIPORT"},
      {{{"PG_CONNECT_ADDRESS", "db:1"}},
       "postgresql.connect_address",
       "db:1",
       "PG_CONNECT_ADDRESS"},
      {{{"ETCD3_HOSTS", "a:2379,b:2379"}}, "etcd3.hosts", R"(["a:2379","b:2379"])", "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", "'a:2379','b:2379'"}},
       "etcd3.hosts",
       R"(["a:2379","b:2379"])",
       "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", "[fd00::1]:2379, 'b:2379'"}},
       "etcd3.hosts",
       R"(["[fd00::1]:2379","b:2379"])",
       "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", R"(["[fd00::1]:2379"])"}},
       "etcd3.hosts",
       R"(["[fd00::1]:2379"])",
       "ETCD3_HOSTS"},
      {{{"ETCD_HOSTS", "old:2379"}}, "etcd3.hosts", R"(["etcd:2379"])", "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", ""}, {"ETCD_HOST", "a:2379"}}, "etcd3.host", "a:2379", "ETCD_HOST"},
      {{{"ETCD3_HOSTS", ""}, {"ETCD_HOSTS", "a:2379,b:2379"}},
       "etcd3.hosts",
       R"(["a:2379","b:2379"])",
       "ETCD_HOSTS"},
      {{{"ETCD3_HOSTS", ""}, {"ETCD_DISCOVERY_DOMAIN", "x.org"}},
       "etcd3.srv",
       "x.org",
       "ETCD_DISCOVERY_DOMAIN"},
      {{{"ETCD3_PROTOCOL", "https"}}, "etcd3.protocol", "https", "ETCD3_PROTOCOL"},
      {{{"ETCD_PORT", "tcp://10.0.0.1:2379"}}, "etcd3.port", "(none)", ""},
      {{{"ETCD3_HOSTS", ""}, {"CONSUL_HOST", "c"}}, "consul.host", "c", "CONSUL_HOST"},
      {{{"ETCD3_HOSTS", ""}, {"ZOOKEEPER_HOSTS", "z:2181"}},
       "zookeeper.hosts",
       R"(["z:2181"])",
       "ZOOKEEPER_HOSTS"},
      {{{"ETCD3_HOSTS", ""}, {"SPILO_SQLITE_PATH", "/s.db"}},
       "sqlite.path",
       "/s.db",
       "SPILO_SQLITE_PATH"},
      // Special characters in a password stay as they are.
      {{{"PGPASSWORD_SUPERUSER", R"(&<>"'\{{x}}$(y)#: ü)"}},
       super + "password",
       R"(&<>"'\{{x}}$(y)#: ü)",
       "PGPASSWORD_SUPERUSER"},
      {{{"PATRONI_SUPERUSER_PASSWORD", "p"}},
       super + "password",
       "p",
       "PATRONI_SUPERUSER_PASSWORD"},
      {{}, super + "username", "postgres", "default"},
      {{}, "postgresql.authentication.replication.username", "standby", "default"},
      {{}, "postgresql.data_dir", "/home/postgres/pgdata/pgroot/data", "default"},
      {{{"PGROOT", "/v/"}}, "postgresql.data_dir", "/v/data", "default"},
      {{{"PGDATA", "/v/d"}}, "postgresql.data_dir", "/v/d", "PGDATA"},
      {{}, "postgresql.bin_dir", "/usr/lib/postgresql/17/bin", "newest version in the image"},
      {{{"PGVERSION", "15"}}, "postgresql.bin_dir", "/usr/lib/postgresql/15/bin", "PGVERSION"},
      {{{"PGVERSION", "15"}},
       "postgresql.bin_name.pg_basebackup",
       "/usr/lib/postgresql/17/bin/pg_basebackup",
       "newest version in the image"},
      {{{"CALLBACK_SCRIPT", "/c x"}}, "postgresql.callbacks.on_stop", "/c x", "CALLBACK_SCRIPT"},
      {{}, parameters + "shared_buffers", "1024MB", "memory of the container"},
      {{{"KUBERNETES_SERVICE_HOST", "k"}},
       parameters + "shared_buffers",
       "819MB",
       "memory of the container"},
      {{}, cluster + "max_connections", "136", "memory of the container"},
      {{}, parameters + "max_parallel_workers", "4", "processors of the container"},
      {{{"SPILO_CONFIGURATION", "{postgresql: {parameters: {shared_buffers: 1GB}}}"}},
       parameters + "shared_buffers",
       "1GB",
       "SPILO_CONFIGURATION"},
      // A value that the user sets for the whole cluster must not be replaced by a value that the
      // image derives for this node.
      {{{"SPILO_CONFIGURATION",
         "{bootstrap: {dcs: {postgresql: {parameters: {shared_buffers: 1GB}}}}}"}},
       parameters + "shared_buffers",
       "(none)",
       ""},
      {{{"SPILO_CONFIGURATION", "{scope: x}"}, {"PATRONI_SCOPE", "y"}},
       "scope",
       "x",
       "SPILO_CONFIGURATION"},
      {{{"PATRONI_CONFIGURATION", "{scope: x}"}}, "scope", "x", "PATRONI_CONFIGURATION"},
      {{{"SPILO_CONFIGURATION", "postgresql:\nbootstrap:\n  dcs:\n"}},
       "bootstrap.dcs.postgresql.parameters.wal_compression",
       "on",
       "default"},
      {{{"SPILO_CONFIGURATION", "{postgresql: {pg_hba: [local all all peer]}}"},
        {"ALLOW_NOSSL", ""}},
       "postgresql.pg_hba",
       R"(["local all all peer"])",
       "SPILO_CONFIGURATION"},
      {{}, "bootstrap.initdb", R"([{"locale":"en_US.UTF-8"}])", "default"},
      {{{"INITDB_LOCALE", "C"}}, "bootstrap.initdb", R"([{"locale":"C.UTF-8"}])", "INITDB_LOCALE"},
      {{{"SPILO_CONFIGURATION", "{bootstrap: {initdb: [{auth-local: trust}]}}"}},
       "bootstrap.initdb",
       R"([{"auth-local":"trust"},{"locale":"en_US.UTF-8"}])",
       "SPILO_CONFIGURATION"},
  };
  for (const auto& row : rows) {
    const auto result = configure(with(row.given), machine());
    CAPTURE(row.key);
    CAPTURE(joined(result.errors));
    CHECK(at(result, row.key) == row.value);
    const auto source = result.sources.find(row.key);
    CHECK((source == result.sources.end() ? "" : source->second) == row.source);
    CHECK(result.errors.empty());
  }
}

TEST_CASE("appliance: what stops the start, in one sentence that begins with the variable") {
  struct Row {
    Environment given;
    std::string variable;
  };
  const std::vector<Row> rows = {
      {{{"SCOPE", ""}}, "SCOPE"},
      {{{"SCOPE", "a/b"}}, "SCOPE"},
      {{{"ETCD3_HOSTS", ""}}, "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", "a:port"}}, "ETCD3_HOSTS"},
      {{{"ETCD3_HOSTS", "[a"}}, "ETCD3_HOSTS"},
      {{{"CONSUL_HOST", "c"}}, "ETCD3_HOSTS"},
      {{{"POD_IP", "10.0.0.1:5432"}}, "POD_IP"},
      {{{"PGPASSWORD_SUPERUSER", ""}}, "PGPASSWORD_SUPERUSER"},
      {{{"PGPASSWORD_STANDBY", ""}}, "PGPASSWORD_STANDBY"},
      {{{"ALLOW_NOSSL", ""}, {"SPILO_CONFIGURATION", "{postgresql: {parameters: {ssl: 'off'}}}"}},
       "ALLOW_NOSSL"},
      {{{"ALLOW_NOSSL", "maybe"}}, "ALLOW_NOSSL"},
      {{{"PGPORT", "x"}}, "PGPORT"},
      {{{"APIPORT", "5432"}}, "APIPORT"},
      {{{"PGROOT", "relative"}}, "PGROOT"},
      {{{"PGVERSION", "16"}}, "PGVERSION"},
      {{{"PGVERSION", "new"}}, "PGVERSION"},
      {{{"SPILO_CONFIGURATION", "{a"}}, "SPILO_CONFIGURATION"},
      {{{"SPILO_CONFIGURATION", "[a]"}}, "SPILO_CONFIGURATION"},
      {{{"SPILO_CONFIGURATION", "{bootstrap: {post_init: x}}"}, {"HUMAN_ROLE", "people"}},
       "HUMAN_ROLE"},
      {{{"PATRONI_RESTAPI_LISTEN", "x"}}, "PATRONI_RESTAPI_LISTEN"},
      {{{"PATRONI_SITE", "a,b"}}, "PATRONI_SITE"},
      {{{"CLONE_SCOPE", "other"}, {"CLONE_METHOD", "CLONE_WITH_WALE"}}, "CLONE_METHOD"},
      {{{"CLONE_METHOD", "CLONE_WITH_BASEBACKUP"}, {"CLONE_HOST", "h"}, {"CLONE_USER", "u"}},
       "CLONE_PASSWORD"},
      {{{"CLONE_HOST", "h"}}, "CLONE_HOST"},
      {{{"CLONE_SCOPE", "old"}}, "CLONE_SCOPE"},
      {{{"CLONE_TARGET_TIME", "2026-12-21 00:00:00+00"}}, "CLONE_TARGET_TIME"},
      {{{"CLONE_METHOD", "CLONE_WITH_BASEBACKUP"},
        {"CLONE_HOST", "h"},
        {"CLONE_USER", "u"},
        {"CLONE_PASSWORD", "p"},
        {"CLONE_TARGET_TIME", "2026-12-21 00:00:00+00"}},
       "CLONE_TARGET_TIME"},
      {{{"STANDBY_HOST", "h:5433"}}, "STANDBY_HOST"},
      {{{"STANDBY_PORT", "1"}}, "STANDBY_PORT"},
      {{{"STANDBY_WALE_S3_PREFIX", "x"}}, "STANDBY_WALE_S3_PREFIX"},
      {{{"BACKUP_DIRECTORY", "/b"},
        {"CLONE_METHOD", "CLONE_WITH_WALG"},
        {"CLONE_SCOPE", "old"},
        {"CLONE_WALG_SSH_PREFIX", "ssh://h/p"}},
       "CLONE_WALG_SSH_PREFIX"},
      {{{"CRONTAB", "[\"0 3 * *\"]"}}, "CRONTAB"},
      {{{"CRONTAB", "0 3 * * * true"}}, "CRONTAB"},
      {{{"PGUSER_APP", "x"}}, "PGUSER_APP"},
      {{{"WAL_S3_BUCKET", "b"}}, "AWS_REGION"},
      {{{"SSL_CERTIFICATE_FILE", "/tls/x"}}, "SSL_PRIVATE_KEY_FILE"},
      {{{"SSL_PRIVATE_KEY", "x"}}, "SSL_CERTIFICATE_FILE"},
      {{{"SSL_CA", "x"}, {"SSL_CA_FILE", "x"}}, "SSL_CA_FILE"},
  };
  for (const auto& row : rows) {
    const auto result = configure(with(row.given), machine());
    CAPTURE(row.variable);
    CAPTURE(joined(result.errors));
    REQUIRE(result.errors.size() == 1);
    CHECK(result.errors[0].starts_with(row.variable + ": "));
  }
}

TEST_CASE("appliance: a usual environment gives no warning") {
  const auto result = configure(with({{"SPILO_PROVIDER", "local"},
                                      {"PGVERSION", "17"},
                                      {"SSL_CERT_DIR", "/etc/ssl/certs"},
                                      {"PGPASSWORD_STANDBY_FILE", "/p"},
                                      {"AWS_PROFILE", "for scripts"},
                                      {"MY_OWN", "x"},
                                      {"KUBERNETES_PORT", "tcp://10.0.0.1:443"},
                                      {"PGBACKREST_SERVICE_HOST", "10.0.0.2"},
                                      {"PGBACKREST_PORT_8432_TCP_PROTO", "tcp"}}),
                                machine());
  CHECK(joined(result.warnings) == "");
  CHECK(joined(result.errors) == "");
}

TEST_CASE("appliance: a variable without the effect that its user expects gives a warning") {
  const std::pair<Environment, std::string> rows[] = {
      {{{"PATRONI_SUPERUSER_PASSWORD", "other"}},
       "PGPASSWORD_SUPERUSER: has no effect, because PATRONI_SUPERUSER_PASSWORD is set, too\n"},
      {{{"PATRONI_SUPERUSER_PASSWORD", "one"}, {"PATRONI_NAME", "n7"}, {"HOSTNAME", "c0ffee"}}, ""},
      {{{"USE_WALG_BACKUP", "true"}},
       "USE_WALG_BACKUP: has no effect, because no variable names a repository\n"},
      {{{"USE_WALG_BACKUP", "false"}}, ""},
      {{{"WALG_FILE_PREFIX", "/backups"}},
       "WALG_FILE_PREFIX: has no effect: BACKUP_DIRECTORY names a directory for backups\n"},
      {{{"BACKUP_DIRECTORY", "/backups/$(SCOPE)"}},
       "BACKUP_DIRECTORY: still has the placeholder $(SCOPE): write the real value there\n"},
      {{{"PATRONI_TTL", "30"}},
       "PATRONI_TTL: has no effect here; it belongs to the configuration of the cluster (spiloctl "
       "edit-config), as ttl; bootstrap.dcs.ttl sets it for a cluster that does not exist yet\n"},
  };
  for (const auto& row : rows) {
    const auto result = configure(with(row.first), machine());
    CHECK(joined(result.errors) == "");
    CHECK(joined(result.warnings) == row.second);
  }
}

TEST_CASE("appliance: a setting that no step reads is named") {
  const Environment base = {{"WAL_S3_BUCKET", "b"},
                            {"AWS_REGION", "r"},
                            {"CLONE_METHOD", "CLONE_WITH_PGBACKREST"},
                            {"CLONE_SCOPE", "old"}};
  CHECK(joined(configure(with(base), machine()).warnings) == "");
  for (const std::string name : {"WALG_S3_STORAGE_CLASS",
                                 "WALE_TMPDIR",
                                 "BACKUP_PASSWORD",
                                 "AWS_ENDPOINT_URL",
                                 "AZURE_CLIENT_ID",
                                 "AZURE_STORAGE_ACCOUNT",
                                 "CLONE_TARGET_LSN",
                                 "CLONE_HOST",
                                 "CLONE_WALG_PGP_KEY",
                                 "POSTGRES_PASSWORD",
                                 "PGPASSWORD_REPLICATION",
                                 "KUBERNETES_LABELS",
                                 "ENABLE_PG_MON",
                                 "HTTPS_PROXY"}) {
    auto given = with(base);
    given[name] = "x";
    const auto result = configure(given, machine());
    CAPTURE(name);
    REQUIRE(result.warnings.size() == 1);
    CHECK(result.warnings[0].starts_with(name + ": has no effect"));
  }
}

TEST_CASE("appliance: a node of a Citus group is refused") {
  const auto result = configure(with({{"PATRONI_CITUS_GROUP", "1"}}), machine());
  CHECK(joined(result.errors).starts_with("PATRONI_CITUS_GROUP: Citus is not supported"));
}

TEST_CASE("appliance: variables for Kubernetes do not name a second store") {
  for (const std::string name : {"KUBERNETES_ROLE_LABEL", "PATRONI_KUBERNETES_NAMESPACE"}) {
    const auto result = configure(with({{name, "x"}}), machine());
    CAPTURE(name);
    CHECK(joined(result.errors) == "");
    CHECK(joined(result.warnings).starts_with(name + ": has no effect"));
    CHECK(result.document.find("kubernetes") == nullptr);
  }
}

TEST_CASE("appliance: a small /dev/shm is named before PostgreSQL fails") {
  auto facts = machine();
  facts.shared_memory_mib = 256;
  CHECK(configure(with(), facts).warnings.empty());
  facts.shared_memory_mib = 64;
  CHECK(configure(with(), facts).warnings.size() == 1);
  facts.shared_memory_mib = 2;
  const auto tiny = configure(with(), facts);
  REQUIRE(tiny.errors.size() == 1);
  CHECK(tiny.errors[0].starts_with("/dev/shm: has 2 MB"));
}

TEST_CASE("appliance: a library or locale that the image lacks is named") {
  const auto problem = [](const Environment& more) {
    return image_problem(configure(with(more), machine()), {});
  };
  CHECK(problem({{"INITDB_LOCALE", "C"}}) == "");
  CHECK(problem({{"INITDB_LOCALE", "xx_YY"}}).starts_with("INITDB_LOCALE: "));
  CHECK(problem({{"INITDB_LOCALE", "C"},
                 {"SPILO_CONFIGURATION",
                  "{postgresql: {bin_dir: /usr/bin, parameters: {shared_preload_libraries: "
                  "none_such}}}"}})
            .starts_with("SPILO_CONFIGURATION: shared_preload_libraries names none_such"));
}

TEST_CASE("appliance: data keeps its version of PostgreSQL") {
  auto facts = machine();
  facts.data_major = 15;
  const auto result = configure(with({{"PGVERSION", "17"}}), facts);
  CHECK(at(result, "postgresql.bin_dir") == "/usr/lib/postgresql/15/bin");
  REQUIRE(result.warnings.size() == 1);
  CHECK(result.warnings[0].starts_with("PGVERSION: is 17"));
  facts.data_major = 14;
  const auto other = configure(with(), facts);
  REQUIRE(other.errors.size() == 1);
  CHECK(other.errors[0].starts_with("PGDATA: holds data of PostgreSQL 14"));
}

TEST_CASE("appliance: WAL is not kept for an archive that does not exist") {
  const std::string mode = "postgresql.parameters.archive_mode";
  const auto cluster = [](const std::string& parameters) {
    return configure(
        with({{"SPILO_CONFIGURATION",
               "{bootstrap: {dcs: {postgresql: {parameters: {" + parameters + "}}}}}"}}),
        machine());
  };
  CHECK(at(configure(with(), machine()), mode) == "off");
  CHECK(at(cluster("archive_mode: 'on', archive_command: x"), mode) == "(none)");
  const auto alone = cluster("archive_mode: 'on'");
  CHECK(at(alone, mode) == "off");
  CHECK(alone.warnings.size() == 1);
}

TEST_CASE("appliance: access rules") {
  const auto plain = configure(with({{"PGUSER_STANDBY", "a\"b"}}), machine());
  const auto rules = at(plain, "postgresql.pg_hba");
  CHECK(rules.find(R"("host all all all md5")") != rules.npos);
  CHECK(rules.find(R"(host replication \"a\"\"b\" all md5)") != rules.npos);
  const auto tls = at(configure(with({{"ALLOW_NOSSL", ""}}), machine()), "postgresql.pg_hba");
  CHECK(tls.find("hostssl all all all md5") != tls.npos);
  CHECK(tls.find("\"host all all all") == tls.npos);
}

TEST_CASE("appliance: only a new cluster in a private network limits the superuser") {
  const auto limits = [](const Environment& more, const Facts& facts) {
    return at(configure(with(more), facts), "postgresql.pg_hba").find("all reject") !=
           std::string::npos;
  };
  auto facts = machine();
  for (const char* address : {"10.0.0.1", "172.31.0.1", "100.127.0.1", "fd00::1"})
    CHECK(limits({{"POD_IP", address}}, facts));
  for (const char* address : {"192.0.2.1", "172.32.0.1", "2001:db8::1", "db.example.org"})
    CHECK(!limits({{"POD_IP", address}}, facts));

  facts.data_major = 15;
  facts.cluster_settings = *configure(with(), machine()).document.find_path("bootstrap.dcs");
  CHECK(limits({}, facts));
  facts.cluster_settings = spilo::json::Value().set("ttl", 10);
  CHECK(!limits({}, facts));
}

TEST_CASE("appliance: a new cluster requires channel binding, if its logins allow that") {
  const std::string key = "bootstrap.dcs.postgresql.channel_binding";
  const auto with_section = [&](const std::string& text) {
    return at(configure(with({{"SPILO_CONFIGURATION", "postgresql: " + text}}), machine()), key);
  };
  CHECK(with_section("{}") == "require");
  CHECK(with_section("{pg_hba: [host all all 127.0.0.1/32 trust, host all all all md5]}") ==
        "require");
  for (const char* text : {"{pg_hba: [hostssl replication all 10.0.0.0/8 cert]}",
                           "{parameters: {ssl: 'off'}}",
                           "{parameters: {password_encryption: md5}}",
                           "{authentication: {replication: {sslmode: disable}}}"})
    CHECK(with_section(text) == "(none)");
  CHECK(at(configure(with({{"STANDBY_HOST", "db"}}), machine()), key) == "(none)");

  auto facts = machine();
  facts.data_major = 15;
  CHECK(at(configure(with(), facts), key) == "(none)");
}

TEST_CASE("appliance: all nodes derive the same REST login, unless the user protects the port") {
  const auto password = [](const Environment& more) {
    return at(configure(with(more), machine()), "restapi.authentication.password");
  };
  const std::string of_one = "b88d6a13b22d94ba60f0e73bdc9f2fd4";
  CHECK(password({}) == of_one);
  CHECK(password({{"HOSTNAME", "n2"}, {"PGPASSWORD_STANDBY", "other"}}) == of_one);
  CHECK(password({{"PATRONI_SUPERUSER_PASSWORD", "other"}}) != of_one);
  CHECK(password({{"PATRONI_RESTAPI_USERNAME", "u"}, {"PATRONI_RESTAPI_PASSWORD", "p"}}) == "p");
  CHECK(password({{"RESTAPI_LOGIN", "false"}}) == "(none)");
  CHECK(password({{"PATRONI_RESTAPI_ALLOWLIST", "10.0.0.0/8"}}) == "(none)");
  CHECK(password({{"PATRONI_RESTAPI_ALLOWLIST", "10.0.0.0/8"}, {"RESTAPI_LOGIN", "true"}}) ==
        of_one);
  CHECK(shown(configure(with(), machine())).find(of_one) == std::string::npos);
}

TEST_CASE("appliance: a cluster of an earlier image logs no values, unless the user asks for it") {
  auto facts = machine();
  facts.data_major = 15;
  facts.cluster_settings = *spilo::json::parse(R"({"postgresql": {"parameters":
      {"log_min_duration_statement": 500, "log_lock_waits": "on", "log_temp_files": 1024}}})");
  const auto own = [&](const std::string& name, const Environment& more = {}) {
    return at(configure(with(more), facts), "postgresql.parameters." + name);
  };
  CHECK(own("log_min_duration_statement") == "-1");
  CHECK(own("log_lock_waits") == "off");
  CHECK(own("log_temp_files") == "(none)");
  CHECK(own("log_lock_waits",
            {{"SPILO_CONFIGURATION", "postgresql: {parameters: {log_lock_waits: 'on'}}"}}) == "on");
  facts.cluster_settings.set("x-image-defaults", 2);
  CHECK(own("log_min_duration_statement") == "(none)");
}

TEST_CASE("appliance: the cluster's pg_hba gets those lines of the agent that it lacks") {
  const auto rules = [](const spilo::json::Array& own, const Environment& more = {}) {
    auto facts = machine();
    facts.cluster_settings.set("postgresql", spilo::json::Value().set("pg_hba", own));
    return at(configure(with(more), facts), "postgresql.pg_hba");
  };
  const auto has = [](const std::string& all, const char* rule) {
    return all.find(rule) != all.npos;
  };
  const char* replication = R"(host replication \"standby\" all md5)";
  const char* rewind = R"(host postgres \"postgres\" all md5)";

  const auto narrow = rules({"host all all 127.0.0.1/32 trust", "host all all all reject"});
  CHECK(narrow.starts_with(R"(["local all \"postgres\" trust",)"));
  CHECK(narrow.ends_with(R"("host all all all reject"])"));
  CHECK(has(narrow, replication));
  CHECK(has(narrow, rewind));

  const auto limited =
      rules({"hostssl replication a,\"standby\" 10.0.0.0/8 md5", "host all all 10.0.0.0/8 md5"});
  CHECK_FALSE(has(limited, replication));
  CHECK_FALSE(has(limited, rewind));
  CHECK_FALSE(has(rules({"host all postgres 0.0.0.0 0.0.0.0 reject"}), rewind));
  CHECK(has(rules({"# host all all all md5", ""}), rewind));

  CHECK(has(rules({"host a a all md5"}, {{"SPILO_ROUTER_PASSWORD", "x"}}), "host spilo_router "));
  CHECK(has(rules({"host a a all md5"}, {{"SPILO_PROXY_PASSWORD", "x"}}), "spilo_proxy"));
  CHECK(has(rules({}), "host all all all md5"));
  CHECK(rules({"host a a all md5"}, {{"SPILO_CONFIGURATION", "{postgresql: {pg_hba: [x]}}"}}) ==
        R"(["x"])");
}

TEST_CASE("appliance: a restore in place continues the cluster's own archive") {
  const auto restore = [](Environment more) {
    more.merge(Environment{{"WAL_S3_BUCKET", "b-eu-west-1"},
                           {"WAL_BUCKET_SCOPE_SUFFIX", "-2"},
                           {"CLONE_METHOD", "CLONE_WITH_PGBACKREST"},
                           {"CLONE_IN_PLACE", "true"}});
    return configure(with(more), machine());
  };
  const auto plain = restore({});
  CHECK(plain.errors.empty());
  CHECK(plain.backups.source.address == plain.backups.own.address);
  CHECK(at(plain, "bootstrap.clone.in_place") != "(none)");
  CHECK(at(plain, "bootstrap.clone.own") == "(none)");
  CHECK(at(plain, "bootstrap.clone.unclear") == "(none)");

  CHECK(restore({{"CLONE_SCOPE", "other"}}).errors.at(0).starts_with("CLONE_IN_PLACE: "));
  const auto earlier =
      restore({{"CLONE_TARGET_TIME", "2026-05-06 07:08:09+00"}, {"HELM_RELEASE", "db"}});
  CHECK(earlier.errors.at(0).starts_with("clone.time: "));
  CHECK(earlier.errors.at(0).find("another backups.suffix") != std::string::npos);

  const auto whole_path =
      restore({{"WALG_S3_PREFIX", "s3://b-eu-west-1/a"}, {"CLONE_TARGET_TIMELINE", "1"}});
  CHECK(whole_path.errors.at(0).find("at the end of WALG_S3_PREFIX") != std::string::npos);
}

TEST_CASE("appliance: a clone to a time checks that it has lost no database") {
  auto given = with(
      {{"BACKUP_DIRECTORY", "/b"}, {"CLONE_METHOD", "CLONE_WITH_WALG"}, {"CLONE_SCOPE", "other"}});
  CHECK(configure(given, machine()).roles_sql.empty());
  given["CLONE_TARGET_TIME"] = "2026-05-06 07:08:09+00";
  const auto result = configure(given, machine());
  CHECK(result.errors.empty());
  CHECK(result.roles_sql.find("datconnlimit = -2") != std::string::npos);
  CHECK(at(result, "bootstrap.post_bootstrap") != "(none)");
}

TEST_CASE("appliance: an empty passphrase for backups stops only a node without data") {
  const auto given = with({{"BACKUP_DIRECTORY", "/b"}, {"BACKUP_PASSPHRASE", ""}});
  auto facts = machine();
  CHECK(configure(given, facts).errors.at(0).starts_with("BACKUP_PASSPHRASE: is empty"));

  facts.strict = false;
  const auto existing = configure(given, facts);
  CHECK(existing.errors.empty());
  CHECK(std::ranges::any_of(existing.warnings, [](const std::string& warning) {
    return warning.starts_with("BACKUP_PASSPHRASE: is empty");
  }));
}

TEST_CASE("appliance: a wrong file of declarations stops only a node without data") {
  const auto given = with({{"DECLARATIONS_FILE", "/nonexistent/declarations"}});
  auto facts = machine();
  CHECK(configure(given, facts).errors.at(0).starts_with("DECLARATIONS_FILE: can't read"));

  facts.strict = false;
  CHECK(configure(given, facts).errors.empty());
  CHECK(configure(with({{"DECLARATIONS", "roles: {standby: }"}}), facts).errors.size() == 1);
}

TEST_CASE("appliance: roles of a new cluster") {
  CHECK(configure(with(), machine()).roles_sql.empty());
  const auto result =
      configure(with({{"PGPASSWORD_ADMIN", "it's \\"}, {"HUMAN_ROLE", "people"}}), machine());
  CHECK(result.roles_sql.find(
            "ALTER ROLE \"admin\" LOGIN CREATEROLE CREATEDB PASSWORD 'it''s \\';") !=
        std::string::npos);
  CHECK(result.roles_sql.find("quote_ident('people')") != std::string::npos);
  CHECK(at(result, "bootstrap.post_bootstrap").find("it's") == std::string::npos);
  CHECK(configure(with({{"PGPASSWORD_ADMIN", "x"}, {"USE_ADMIN", "false"}}), machine())
            .roles_sql.empty());
}

TEST_CASE("appliance: TLS, and the files that PostgreSQL reads") {
  const std::string parameters = "postgresql.parameters.";
  const auto made = configure(with(), machine());
  CHECK(at(made, parameters + "ssl") == "on");
  CHECK(at(made, parameters + "ssl_key_file") == "/dev/shm/spilo/server.key");
  CHECK(made.tls.files.empty());
  const auto given = configure(
      with({{"SSL_CERTIFICATE_FILE", "/tls/a"}, {"SSL_PRIVATE_KEY", "b"}, {"SSL_CA_FILE", "/c"}}),
      machine());
  CHECK(given.tls.files.size() == 3);
  CHECK(at(given, parameters + "ssl_ca_file") == "/dev/shm/spilo/ca.crt");
  const auto own = configure(
      with({{"SPILO_CONFIGURATION",
             "{postgresql: {parameters: {ssl: 'on', ssl_cert_file: /x, ssl_key_file: /y}}}"}}),
      machine());
  CHECK(own.tls.certificate.empty());
  CHECK(at(own, parameters + "ssl_cert_file") == "/x");
}

TEST_CASE("appliance: a new cluster from a running server") {
  const auto copy = configure(with({{"CLONE_METHOD", "CLONE_WITH_BASEBACKUP"},
                                    {"CLONE_SCOPE", "old"},
                                    {"CLONE_HOST", "db"},
                                    {"CLONE_USER", "standby"},
                                    {"CLONE_PASSWORD", "it's"}}),
                              machine());
  CHECK(joined(copy.errors) == "");
  CHECK(at(copy, "bootstrap.method") == "clone");
  CHECK(copy.clone_script.find("PGPASSWORD='it'\\''s'") != std::string::npos);
  CHECK(shown(copy).find("it's") == std::string::npos);
  const auto standby = configure(with({{"STANDBY_HOST", "db"}}), machine());
  CHECK(joined(standby.errors) == "");
  CHECK(at(standby, "bootstrap.dcs.standby_cluster") == R"({"host":"db","port":5432})");
}

TEST_CASE("appliance: scheduled jobs reach their node without arguments") {
  const auto result =
      configure(with({{"CRONTAB", R"(["PGDATABASE=app", "0 3 * * * vacuumdb"])"}}), machine());
  CHECK(joined(result.errors) == "");
  REQUIRE(result.jobs.size() == 1);
  CHECK(result.jobs[0].environment.at("PGHOST") == "/dev/shm/spilo");
  CHECK(result.jobs[0].environment.at("PGDATABASE") == "app");
  CHECK(result.jobs[0].environment.at("PATH") == "/usr/bin");
}

TEST_CASE("appliance: a job gets the programs that fit the data at the job's start") {
  char data_dir[] = "/tmp/spilo-data-XXXXXX";
  REQUIRE(::mkdtemp(data_dir) != nullptr);
  const auto jobs =
      configure(with({{"PGDATA", data_dir}, {"CRONTAB", R"(["@daily a", "PATH=/p", "@daily b"])"}}),
                machine())
          .jobs;
  REQUIRE(jobs.size() == 2);
  CHECK(jobs[0].programs() == "/usr/lib/postgresql/17/bin");
  CHECK(write_private(std::string(data_dir) + "/PG_VERSION", "15\n"));
  CHECK(jobs[0].programs() == "/usr/lib/postgresql/15/bin");
  CHECK_FALSE(jobs[1].programs);
  std::filesystem::remove_all(data_dir);
}

TEST_CASE("appliance: --print-config shows sources and no secrets") {
  const auto text = shown(configure(
      with({{"PGPASSWORD_SUPERUSER", "hidden-1"},
            {"ETCD3_HOSTS", "http://u:hidden-2@etcd:2379"},
            {"PATRONI_RESTAPI_USERNAME", "u"},
            {"PATRONI_RESTAPI_PASSWORD", "hidden-3"},
            {"WAL_S3_BUCKET", "b"},
            {"AWS_REGION", "eu-west-1"},
            {"AWS_ACCESS_KEY_ID", "hidden-5"},
            {"AWS_SECRET_ACCESS_KEY", "hidden-6"},
            {"BACKUP_PASSPHRASE", "hidden-7"},
            {"SPILO_CONFIGURATION",
             "{postgresql: {parameters: {primary_conninfo: 'host=a password=hidden-4'}}}"}}),
      machine()));
  CHECK(text.find("scope: demo  # SCOPE\n") != text.npos);
  CHECK(text.find(
            "postgresql.authentication.superuser.password: (secret)  # PGPASSWORD_SUPERUSER\n") !=
        text.npos);
  CHECK(text.find("backups.repo1-s3-region: eu-west-1  # WAL_S3_BUCKET\n") != text.npos);
  CHECK(text.find("hidden") == text.npos);
}

TEST_CASE("appliance: backups reach the server where the configuration puts it") {
  const auto made = configure(
      with({{"BACKUP_DIRECTORY", "/b"},
            {"CRONTAB", "['0 3 * * * vacuumdb --all']"},
            {"SPILO_CONFIGURATION",
             "{postgresql: {listen: '*:6000', parameters: {unix_socket_directories: '/s,/t'}}}"}}),
      machine());
  CHECK(joined(made.errors) == "");
  CHECK(made.backups.own.conf.find("pg1-port=6000\npg1-socket-path=/s\n") != std::string::npos);
  CHECK(made.backups.server.password == "one");
  REQUIRE(made.jobs.size() == 1);
  CHECK(made.jobs[0].environment.at("PGHOST") == "/s");
  CHECK(made.jobs[0].environment.at("PGPORT") == "6000");
}

TEST_CASE("appliance: the page has the table of the program") {
  std::ifstream file(APPLIANCE_PAGE);
  std::stringstream page;
  page << file.rdbuf();
  for (const auto& table :
       {cluster_defaults_as_markdown(), variables_as_markdown(), foreign_as_markdown()})
    CHECK_MESSAGE(
        page.str().find(table) != std::string::npos,
        "put the output of `spilo-appliance --variables` into examples/appliance/README.md");
}
