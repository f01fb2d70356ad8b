#include "pg/settings/settings.hpp"

#include <doctest/doctest.h>

#include <algorithm>

using namespace spilo;
using namespace spilo::pg;

namespace {

PgOptions some_options() {
  PgOptions options;
  options.name = NodeName("n1");
  options.scope = Scope("demo");
  options.listen = "0.0.0.0";
  options.replication.username = "rep";
  options.replication.password = "s:e\\cret";
  options.superuser.username = "super";
  return options;
}

DynamicConfig dynamic_with(std::string_view postgresql) {
  DynamicConfig out;
  out.document = json::Value::object();
  out.document.set("postgresql", *json::parse(postgresql));
  return out;
}

}  // namespace

TEST_CASE("settings: layers, protected parameters and odd values") {
  auto options = some_options();
  options.parameters = *json::parse(
      R"({"work_mem":"8MB","max_connections":500,"port":1,"a b":1,"log_lock_waits":true,
          "checkpoint_timeout":300,"x.y":1.5,"bad":["list"],"standby_mode":"on","gone":null})");
  const auto dynamic = dynamic_with(
      R"({"parameters":{"work_mem":"4MB","max_connections":20,"max_wal_senders":"12",
          "wal_level":"hot_standby","hot_standby":"off","wal_keep_segments":8,
          "Deadlock_Timeout":"2s","track_commit_timestamp":true}})");
  const auto settings = effective_settings(options, dynamic, 15);
  CHECK(*settings.parameter("work_mem") == "8MB");
  CHECK(*settings.parameter("log_lock_waits") == "on");
  CHECK(*settings.parameter("deadlock_timeout") == "2s");
  CHECK(*settings.parameter("checkpoint_timeout") == "300");
  CHECK(*settings.parameter("x.y") == "1.5");
  CHECK(*settings.parameter("wal_keep_size") == "128MB");
  for (const char* absent : {"max_connections", "port", "a b", "bad", "standby_mode", "gone"})
    CHECK(settings.parameter(absent) == nullptr);
  CHECK(*settings.fixed_value("max_connections") == "100");  // 20 is below the minimum
  CHECK(*settings.fixed_value("max_wal_senders") == "12");
  CHECK(*settings.fixed_value("wal_level") == "replica");
  CHECK(*settings.fixed_value("hot_standby") == "on");
  CHECK(*settings.fixed_value("wal_log_hints") == "on");
  CHECK(*settings.fixed_value("track_commit_timestamp") == "on");
  CHECK(*settings.fixed_value("cluster_name") == "demo");
  CHECK(settings.warnings.size() == 8);
  CHECK(std::ranges::count(settings.warnings,
                           "postgresql.parameters.work_mem of the dynamic configuration is not "
                           "used: the local file has another value") == 1);
  const auto as_text = dynamic_with(R"({"parameters":{"wal_keep_segments":"30"}})");
  CHECK(*effective_settings(options, as_text, 15).parameter("wal_keep_size") == "480MB");
}

TEST_CASE("settings: addresses and paths of a server come from its node's file") {
  auto options = some_options();
  options.parameters = *json::parse(R"({"hba_file":"/etc/hba","data_directory":"/n2"})");
  const auto dynamic = dynamic_with(
      R"({"parameters":{"data_directory":"/n1","Config_File":"/n1/c","hba_file":"/n1/h",
          "ident_file":"/n1/i","external_pid_file":"/n1/p","primary_conninfo":"host=n1",
          "recovery_target_time":"2026-01-01"},
          "recovery_conf":{"restore_command":"get"}})");
  const auto settings = effective_settings(options, dynamic, 15);
  for (const char* name : {"data_directory", "config_file", "ident_file", "external_pid_file"})
    CHECK(settings.parameter(name) == nullptr);
  CHECK(*settings.parameter("hba_file") == "/etc/hba");
  // The recovery settings in `parameters` are ignored, so only restore_command is left.
  CHECK(settings.recovery == std::vector<Assignment>{{"restore_command", "get"}});
  CHECK(settings.warnings.size() == 8);
  CHECK(settings.warnings.front() ==
        "postgresql.parameters.data_directory of the dynamic configuration is not used: "
        "postgresql.data_dir of each node decides it");
  const ServerPlace place{"/n2", "/n2/postgresql.conf", "/n2/pg_hba.conf", "/n2/pg_ident.conf"};
  const auto arguments = postmaster_arguments(settings, 15, place, {});
  for (const char* argument : {"--data_directory=/n2",
                               "--hba_file=/etc/hba",
                               "--ident_file=/n2/pg_ident.conf",
                               "--promote_trigger_file="})
    CHECK(std::ranges::count(arguments, argument) == 1);
  CHECK(std::ranges::count(postmaster_arguments(settings, 16, place, {}),
                           "--promote_trigger_file=") == 0);
}

TEST_CASE("settings: recovery parameters, flags, slots") {
  auto options = some_options();
  options.recovery_conf = *json::parse(R"({"restore_command":"local","recovery_target_time":"x"})");
  CHECK(effective_settings(options, DynamicConfig{}, 15).recovery ==
        std::vector<Assignment>{{"restore_command", "local"}});
  const auto dynamic = dynamic_with(
      R"({"parameters":{"restore_command":"from dynamic"},"use_pg_rewind":false,
          "pg_hba":["host all all all md5"]})");
  auto settings = effective_settings(options, dynamic, 15);
  CHECK(settings.recovery == std::vector<Assignment>{{"restore_command", "from dynamic"}});
  CHECK_FALSE(settings.use_pg_rewind);
  CHECK(settings.pg_hba == std::vector<std::string>{"host all all all md5"});
  options.local_document = *json::parse(R"({"use_pg_rewind":true})");
  options.pg_hba = {"local all all trust"};
  settings = effective_settings(options, dynamic, 15);
  CHECK(settings.use_pg_rewind);
  CHECK(settings.pg_hba == options.pg_hba);
}

TEST_CASE("settings: what counts in one role only") {
  auto options = some_options();
  options.parameters = *json::parse(R"({"work_mem":"8MB"})");
  options.local_document =
      *json::parse(R"({"parameters_primary":{"work_mem":"16MB","max_connections":5}})");
  options.pg_hba = {"always"};
  const auto dynamic = dynamic_with(
      R"({"parameters_replica":{"work_mem":"1MB","jit":false},"pg_hba_replica":["on a replica"]})");
  const auto primary = effective_settings(options, dynamic, 15, "primary");
  CHECK(*primary.parameter("work_mem") == "16MB");
  CHECK(primary.parameter("jit") == nullptr);
  CHECK(primary.pg_hba == std::vector<std::string>{"always"});
  CHECK(*primary.fixed_value("max_connections") == "100");
  CHECK(primary.warnings.size() == 1);
  CHECK(primary.depends_on_role);
  const auto replica = effective_settings(options, dynamic, 15, "replica");
  CHECK(*replica.parameter("work_mem") == "1MB");
  CHECK(*replica.parameter("jit") == "off");
  CHECK(replica.pg_hba == std::vector<std::string>{"on a replica"});
  CHECK_FALSE(effective_settings(options, DynamicConfig{}, 15, "replica").parameter("jit"));
}

TEST_CASE("settings: the cluster can require channel binding, unless the account differs") {
  auto options = with_dynamic(some_options(), dynamic_with(R"({"channel_binding":"require"})"));
  const auto has = [&](const char* text) {
    return primary_conninfo(options, ConnectParams(), "/p", 15).find(text) != std::string::npos;
  };
  CHECK(has("channel_binding=require"));
  options.replication.channel_binding = "disable";
  CHECK(has("channel_binding=disable"));
}

TEST_CASE("settings: the dynamic configuration gives the values that the local file lacks") {
  const auto dynamic = dynamic_with(
      R"({"callbacks":{"on_start":"a"},"basebackup":["verbose"],"create_replica_methods":["w"],
          "w":{"command":"x"},"pre_promote":"p","pg_ctl_timeout":90,"use_unix_socket":"yes",
          "custom_conf":"c.conf","krbsrvname":"k","database":"d"})");
  auto options = with_dynamic(some_options(), dynamic);
  CHECK(options.callbacks.at("on_start") == "a");
  CHECK(options.basebackup == CommandOptions{{"verbose", ""}});
  CHECK(options.replica_methods.at(0).command == "x");
  CHECK(options.pre_promote == "p");
  CHECK(options.pg_ctl_timeout == std::chrono::seconds(90));
  CHECK(options.use_unix_socket);
  CHECK(options.custom_conf == "c.conf");
  CHECK(options.krbsrvname == "k");
  CHECK(options.database == "d");
  auto local = some_options();
  local.callbacks["on_stop"] = "b";
  local.local_document =
      *json::parse(R"({"callbacks":{"on_stop":"b"},"pg_ctl_timeout":60,"use_unix_socket":false})");
  options = with_dynamic(local, dynamic);
  CHECK(options.callbacks.size() == 1);
  CHECK(options.pg_ctl_timeout == std::chrono::seconds(60));
  CHECK_FALSE(options.use_unix_socket);
  // A node's file can list a method whose command is only in the dynamic configuration.
  local.local_document = *json::parse(R"({"create_replica_methods":["w","basebackup"]})");
  CHECK(with_dynamic(local, dynamic).replica_methods.at(0).command == "x");
  CHECK(with_dynamic(local, dynamic).replica_methods.at(1).command.empty());
  local.local_document = *json::parse(R"({"w":{"command":"y"}})");
  CHECK(with_dynamic(local, dynamic).replica_methods.at(0).command == "y");
}

TEST_CASE("settings: files") {
  Settings settings;
  settings.parameters = {{"archive_command", "echo 'a\\b'\nport = 1"}};
  settings.recovery = {{"restore_command", "cp"}};
  Following following;
  following.conninfo = "host=a password='x'";
  following.slot = "n1";
  CHECK(render_postgresql_conf(settings, "postgresql.base.conf", std::nullopt, "/h", "/i") ==
        "# Do not edit this file manually!\n# It will be overwritten by libspilo!\n"
        "include 'postgresql.base.conf'\n\n"
        "archive_command = 'echo ''a\\\\b''\\nport = 1'\nhba_file = '/h'\nident_file = '/i'\n"
        "\n# recovery.conf\nrestore_command = 'cp'\n");
  const auto replica =
      render_postgresql_conf(settings, "postgresql.base.conf", following, "/h", "/i");
  CHECK(replica.find("\n# recovery.conf\nprimary_conninfo = 'host=a password=''x'''\n"
                     "primary_slot_name = 'n1'\n") != std::string::npos);
  CHECK(replica.find("recovery_target_timeline = 'latest'\n") != std::string::npos);
  CHECK(replica.find("\nrestore_command = 'cp'\n") != std::string::npos);
  CHECK(without_recovery_parameters("# keep\nwork_mem = 1\n primary_conninfo = 'x'\n"
                                    "Restore_Command='y'\nlast = 1") ==
        "# keep\nwork_mem = 1\nlast = 1\n");
  CHECK(blamed_parameters("LOG: invalid value for parameter \"archive_command\": 1",
                          settings.parameters) == std::vector<std::string>{"archive_command"});
}

TEST_CASE("settings: a value beyond its range becomes the nearest one within") {
  const auto refused = [](const char* value) {
    return "LOG:  x\nFATAL:  " + std::string(value) +
           " is outside the valid range for parameter \"work_mem\" (64 .. 2147483647)\n";
  };
  CHECK(nearest_allowed(refused("1 kB"), "work_mem") == "64");
  CHECK(nearest_allowed(refused("3000000000 kB"), "work_mem") == "2147483647");
  CHECK(nearest_allowed(refused("1 kB"), "mem").empty());
  CHECK(nearest_allowed("invalid value for parameter \"work_mem\": \"x\"", "work_mem").empty());
  CHECK(nearest_allowed("512 8kB is outside the valid range for parameter \"b\" (0 8kB .. 256 8kB)",
                        "b") == "256");
  CHECK(nearest_allowed("-1 is outside the valid range for parameter \"a\" (0 .. 1)", "a") == "0");
}

TEST_CASE("settings: PostgreSQL's description of a parameter") {
  constexpr const char* messages =
      "2026-12-20 19:00:25.075 UTC [1] LOG:  unrecognized configuration parameter \"a\" in file "
      "\"/d/postgresql.conf\" line 18\n"
      "LOG:  invalid value for parameter \"work_mem\": \"lots\"\n"
      "FATAL:  configuration file \"/d/postgresql.conf\" contains errors\n";
  CHECK(complaint_about(messages, "a") == "unrecognized configuration parameter \"a\"");
  CHECK(complaint_about(messages, "work_mem") ==
        "invalid value for parameter \"work_mem\": \"lots\"");
  CHECK(complaint_about(messages, "b").empty());
}

TEST_CASE("settings: a changed account keeps the upstream and the name in primary_conninfo") {
  auto options = some_options();
  ConnectParams upstream;
  upstream.set("host", "a,b").set("port", "1,2").set("application_name", "other/n1");
  upstream.set("target_session_attrs", "any");
  const auto written = [&] {
    return primary_conninfo(options, upstream, "/p", 17) + " host=b,a port=2,1";
  };
  const auto plain = written();
  const auto longer = "connect_timeout=5 " + plain;
  CHECK(with_present_account(longer, options, "/p", 17) == longer);

  options.replication.sslmode = "verify-full";
  options.replication.sslrootcert = "/the ca";
  CHECK(with_present_account(plain, options, "/p", 17) == written());
  CHECK(with_present_account(written(), some_options(), "/p", 17) == plain);

  for (const char* kept : {"", "host=a user=person password=x", "postgresql://a?sslmode=require"})
    CHECK(with_present_account(kept, options, "/p", 17) == kept);
}

TEST_CASE("settings: connection strings, password file, names") {
  CHECK(conninfo_text({{"host", "a b"}, {"user", "it's\\x"}, {"x", ""}, {"port", "1"}}) ==
        "host='a b' user='it\\'s\\\\x' x='' port=1");
  const std::vector<Assignment> pairs = {
      {"host", "a b"}, {"user", "it's\\x"}, {"x", ""}, {"port", "1"}};
  CHECK(conninfo_pairs(conninfo_text(pairs)) == pairs);
  CHECK(conninfo_pairs(" host = a\\ b\n\tuser='it\\'s\\\\x' x=''  port=1 ") == pairs);
  CHECK(conninfo_pairs("").empty());
  CHECK(conninfo_pairs("host=a nothing").empty());
  auto options = some_options();
  ConnectParams upstream;
  upstream.set("host", "10.0.0.1").set("port", "5433").set("password", "leak");
  CHECK(primary_conninfo(options, upstream, "/p", 15) ==
        "dbname=postgres user=rep passfile=/p host=10.0.0.1 port=5433 sslmode=prefer "
        "application_name=n1 gssencmode=prefer channel_binding=prefer keepalives_idle=15 "
        "keepalives_interval=15 keepalives_count=3 tcp_user_timeout=60000");
  upstream.set("application_name", "other/n1");
  CHECK(primary_conninfo(options, upstream, "/p", 15).find(" application_name=other/n1 ") !=
        std::string::npos);
  options.replication.sslkey = "/k";
  options.replication.sslpassword = "of the key";
  CHECK(
      primary_conninfo(options, upstream, "/p", 15).find(" sslkey=/k sslpassword='of the key' ") !=
      std::string::npos);
  CHECK(passfile_text(options) == "*:*:*:rep:s\\:e\\\\cret\n");
  CHECK(local_address("10.0.0.1, *") == "localhost");
  CHECK(local_address("10.0.0.1,10.0.0.2") == "10.0.0.1");
  CHECK(local_address("") == "localhost");
  CHECK(sqlstate_in("connection failed: FATAL:  57P03: the database system is starting up") ==
        "57P03");
  CHECK(sqlstate_in("connection failed: Connection refused").empty());
}

TEST_CASE("settings: how long another server may take for a checkpoint") {
  using namespace std::chrono_literals;
  CHECK(longest_checkpoint("5min", false) == 10min);
  CHECK(longest_checkpoint("1h", true) == 2h);
  CHECK(longest_checkpoint("45s", true) == 90s);
  // The result is twice the other server's checkpoint_timeout. If that is unknown, PostgreSQL's
  // maximum (24 h) is assumed for a spread checkpoint, and the default (5 min) for a fast one.
  CHECK(longest_checkpoint("", true) == 48h);
  CHECK(longest_checkpoint("", false) == 10min);
  CHECK(longest_checkpoint("nonsense", true) == 48h);
}

TEST_CASE("settings: a delayed replica keeps its delay in a standby cluster") {
  auto options = some_options();
  options.recovery_conf = *json::parse(R"({"recovery_min_apply_delay":"1h"})");
  DynamicConfig dynamic;
  dynamic.standby_cluster.emplace().recovery_min_apply_delay = "5min";
  CHECK(effective_settings(options, dynamic, 15, "replica").recovery ==
        std::vector<Assignment>{{"recovery_min_apply_delay", "1h"}});
  CHECK(effective_settings(options, dynamic, 15, "standby_leader").recovery ==
        std::vector<Assignment>{{"recovery_min_apply_delay", "5min"}});
}
