#include "model/dynamic_config.hpp"

#include <doctest/doctest.h>

#include "model/postgresql_section.hpp"
#include "model/spelling.hpp"
#include "unit/parsed.hpp"

using namespace spilo;
using test::parsed;
using namespace std::chrono_literals;

TEST_CASE("dynamic configuration: the defaults are those of libspilo") {
  const auto config = parse_dynamic_config(json::Value::object());
  REQUIRE(config);
  DynamicConfig defaults;
  defaults.document = json::Value::object();
  CHECK(*config == defaults);
  CHECK(config->timing.ttl == 10s);
  CHECK(config->timing.loop_wait == 2s);
  CHECK(config->timing.retry_timeout == 4s);
  CHECK(config->failsafe_mode);
  CHECK(config->check_timeline);
}

TEST_CASE("dynamic configuration: every key is read, also in the forms that Patroni takes") {
  const auto config = parse_dynamic_config(parsed(
      R"({"ttl":"30","loop_wait":10,"retry_timeout":10.0,"maximum_lag_on_failover":"5",
          "master_start_timeout":0,"primary_stop_timeout":"1min","max_timelines_history":7,"pause":"on",
          "failsafe_mode":false,"check_timeline":"no","synchronous_mode":"Quorum","synchronous_mode_strict":1,
          "synchronous_node_count":2,"member_slots_ttl":"2h","postgresql":{"use_slots":"off"},"own":{"x":1},
          "primary_response_timeout":"25"})"));
  REQUIRE(config);
  CHECK(config->timing == Timing{30s, 10s, 10s});
  CHECK(config->maximum_lag_on_failover == 5);
  CHECK(config->primary_start_timeout == 0s);
  CHECK(config->primary_stop_timeout == 60s);
  CHECK(config->primary_response_timeout == 25s);
  CHECK(config->max_timelines_history == 7);
  CHECK(config->pause);
  CHECK_FALSE(config->failsafe_mode);
  CHECK_FALSE(config->check_timeline);
  CHECK(config->synchronous_mode);
  CHECK(config->quorum_mode);
  CHECK(config->synchronous_mode_strict);
  CHECK(config->synchronous_node_count == 2);
  CHECK(config->member_slots_ttl == 2h);
  CHECK_FALSE(config->use_slots);
  CHECK(config->document.find_path("own.x") != nullptr);
}

TEST_CASE(
    "dynamic configuration: an invalid value gives its default, an invalid time gives no "
    "configuration") {
  CHECK(parse_dynamic_config(parsed(R"({"maximum_lag_on_failover":"10MB"})"))
            ->maximum_lag_on_failover == 1048576);
  CHECK(parse_dynamic_config(parsed(R"({"primary_start_timeout":-1})"))->primary_start_timeout ==
        300s);
  CHECK(parse_dynamic_config(parsed(R"({"pause":"maybe"})"))->pause == false);
  for (const char* text : {"null",
                           "[]",
                           "1",
                           R"({"ttl":"soon"})",
                           R"({"loop_wait":[]})",
                           R"({"retry_timeout":true})",
                           R"({"ttl":99999999999999})"})
    CHECK_FALSE_MESSAGE(parse_dynamic_config(parsed(text)).has_value(), text);
}

TEST_CASE("dynamic configuration: failsafe mode is off where Patroni's nodes read it as off") {
  CHECK(parse_dynamic_config(parsed("{}"))->failsafe_mode);  // the leader writes it into the store
  for (const char* off : {"null", "\"\"", "\"maybe\"", "\"off\"", "[]"})
    CHECK_FALSE_MESSAGE(
        parse_dynamic_config(parsed(std::string("{\"failsafe_mode\":") + off + "}"))->failsafe_mode,
        off);
}

TEST_CASE("dynamic configuration: missing times are chosen to fit the given ones") {
  const auto timing = [](const char* text) { return parse_dynamic_config(parsed(text))->timing; };
  CHECK(timing("{}") == Timing{10s, 2s, 4s});
  CHECK(timing(R"({"ttl":30})") == Timing{30s, 2s, 4s});
  CHECK(timing(R"({"loop_wait":10})") == Timing{30s, 10s, 10s});
  CHECK(timing(R"({"retry_timeout":5})") == Timing{30s, 10s, 5s});
  // Configured times are kept if loop_wait + 2 * retry_timeout is not more than the ttl. The
  // default of a time that is not configured is lowered if necessary.
  CHECK(timing(R"({"ttl":5})") == Timing{5s, 1s, 2s});
  CHECK(timing(R"({"ttl":15,"loop_wait":10})") == Timing{15s, 10s, 2s});
  CHECK(timing(R"({"ttl":9,"retry_timeout":4})") == Timing{9s, 1s, 4s});
  CHECK(timing(R"({"loop_wait":20,"retry_timeout":20})") == Timing{30s, 1s, 14s});
  CHECK(timing(R"({"ttl":"30s","loop_wait":"1.5"})") == Timing{30s, 2s, 4s});
}

TEST_CASE("dynamic configuration: permanent slots, and slots to ignore") {
  const auto config = parse_dynamic_config(parsed(
      R"({"slots":{"a":null,"b":{"type":"physical"},"c":{"type":"logical"},"No":{},
          "d":{"database":"x","plugin":"y"}},
          "ignore_slots":[{"name":"e"},{"name":"f","type":"logical"},{"database":"x"}]})"));
  CHECK(config->permanent_slots == std::vector<std::string>{"a", "b"});
  CHECK(config->logical_slots ==
        std::vector<LogicalSlot>{{.name = "d", .database = "x", .plugin = "y"}});
  CHECK(config->ignored_logical_slots ==
        std::vector<LogicalSlot>{{.name = "e"}, {.name = "f"}, {.database = "x"}});
  CHECK(config->ignored_slots == std::vector<std::string>{"e"});
  CHECK_FALSE(config->ignore_all_slots);
  CHECK(
      parse_dynamic_config(parsed(R"({"ignore_slots":[{"type":"physical"}]})"))->ignore_all_slots);
}

TEST_CASE("what counts otherwise than it is written is accepted and told") {
  struct Row {
    const char* text;
    const char* path;
    const char* message;
  };
  const Row rows[] = {
      {R"({"ttl":20,"loop_wait":10,"retry_timeout":10})",
       "ttl",
       "ttl 20, loop_wait 1 and retry_timeout 9 are used: ttl must be at least 3 seconds and "
       "loop_wait + 2*retry_timeout no more than ttl, or a slow store would cost the primary its "
       "lock"},
      {R"({"ttl":2})",
       "ttl",
       "ttl 3, loop_wait 1 and retry_timeout 1 are used: ttl must be at least 3 seconds and "
       "loop_wait + 2*retry_timeout no more than ttl, or a slow store would cost the primary its "
       "lock"},
      {R"({"ttl":"20s"})",
       "ttl",
       "is the text \"20s\" and is read as 20 seconds; nodes of Patroni need a number without a "
       "unit"},
      {R"({"maximum_lag_on_failover":"10MB"})",
       "maximum_lag_on_failover",
       "must be a whole number of bytes without a unit, but is the text \"10MB\"; 1048576 is used"},
      {R"({"synchronous_node_count":0})",
       "synchronous_node_count",
       "must be at least 1 nodes, but is 0; 1 is used"},
      {R"({"synchronous_mode":true,"synchronous_node_count":2,"postgresql":{"use_slots":false}})",
       "synchronous_node_count",
       "is not reliable with use_slots: false, because PostgreSQL can count two connections of one "
       "standby as two standbys"},
      {R"({"primary_start_timeout":-1})",
       "primary_start_timeout",
       "must be at least 0 seconds, but is -1; 300 is used"},
      {R"({"primary_start_timeout":7,"primary_response_timeout":-1})",
       "primary_response_timeout",
       "must be at least 0 seconds, but is -1; 7 is used"},
      {R"({"primary_race_backoff":"5"})",
       "primary_race_backoff",
       "is not needed and has no effect: a replica is not promoted while the last primary still "
       "accepts writes"},
      {R"({"postgresql":{"parameters":{"max_connections":5}}})",
       "postgresql.parameters.max_connections",
       "must be a whole number, at least 25, but is 5; 100 is used"},
      {R"({"postgresql":{"parameters":{"MAX_CONNECTIONS":5}}})",
       "postgresql.parameters.MAX_CONNECTIONS",
       "must be a whole number, at least 25, but is 5; 100 is used"},
      {R"({"postgresql":{"parameters":{"wal_level":"minimal"}}})",
       "postgresql.parameters.wal_level",
       "is the text \"minimal\"; replica is used"},
      {R"({"postgresql":{"parameters":{"app.settings.secret":"x","app.secret":"x"}}})",
       "postgresql.parameters.app.settings.secret",
       "is not used: postgresql.conf accepts only names such as work_mem or "
       "auto_explain.log_analyze. Set other names with ALTER DATABASE or ALTER ROLE"},
      {R"({"postgresql":{"parameters_primary":{"port":5433}}})",
       "postgresql.parameters_primary.port",
       "is not used: postgresql.listen of each node decides it"},
      {R"({"synchronous_mode":true,"postgresql":{"parameters":{"synchronous_commit":"Local"},)"
       R"("parameters_replica":{"synchronous_commit":false}}})",
       "synchronous_mode",
       "does not protect commits while synchronous_commit is local. Set it to on or remote_apply"},
      {R"({"synchronous_mode":true,"postgresql":{"parameters":{"synchronous_commit":"off"},)"
       R"("parameters_primary":{"synchronous_commit":"on","port":1}}})",
       "postgresql.parameters_primary.port",
       "is not used: postgresql.listen of each node decides it"},
      {R"({"colour":"blue","x-note":1,"removed":null})", "colour", "unknown key, it has no effect"},
      {R"({"postgresql":{"colour":"blue","wal_g":{"command":"fetch"}}})",
       "postgresql.colour",
       "unknown key, it has no effect"},
      {R"({"slots":{"barman":{"type":"physical","owner":"dba"}}})",
       "slots.barman.owner",
       "unknown key, it has no effect"},
      {R"({"postgresql":{"parameters":{"port":5433,"synchronous_commit":false}}})",
       "postgresql.parameters.port",
       "is not used: postgresql.listen of each node decides it"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.text);
    CHECK(validate_dynamic_config(parsed(row.text)).empty());
    const auto told = adjusted_settings(parsed(row.text));
    REQUIRE(told.size() == 1);
    CHECK(told[0].path == row.path);
    CHECK(told[0].message == row.message);
    CHECK(adjustments_of_change(json::Value::object(), parsed(row.text)) == told);
    CHECK(adjustments_of_change(parsed(row.text), parsed(row.text)).empty());
  }
  CHECK(adjusted_settings(parsed(R"({"primary_race_backoff":0,"ttl":30,"loop_wait":10})")).empty());
  const auto tags = adjusted_settings(parsed(R"({"tags":{"note":"x","nofailover":true}})"));
  REQUIRE(tags.size() == 1);
  CHECK(tags[0].path == "tags.nofailover");
  CHECK(tags[0].message ==
        "has no effect here; it belongs to the file of each node, as tags.nofailover");
}

TEST_CASE("dynamic configuration: preferred_sites and failback_after") {
  struct Row {
    std::string written;
    std::vector<std::string> zones;
    const char* problem = "";
  };
  const Row rows[] = {
      {R"(["b", "a"])", {"b", "a"}},
      {R"("b, a")", {"b", "a"}},
      {R"([1, "it's \"2\""])", {"1", "it's \"2\""}},
      {"1", {"1"}},
      {R"(["", "a"])", {"a"}},
      {R"("")", {}},
      {"[]", {}},
      {"null", {}},
      {"true", {}, "must be a list of zones such as"},
      {R"({"a": 1})", {}, "must be a list of zones such as"},
      {R"(["a", false])", {"a"}, "put it in quotes"},
      {R"(["a,b"])", {"a,b"}, "must not contain a comma"},
      {R"(["a\n"])", {"a\n"}, R"(the zone "a\n" must not contain a control character)"},
      {R"(["a "])", {"a "}, "remove the space"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.written);
    const auto document = parsed(R"({"preferred_sites":)" + row.written + "}");
    CHECK(parse_dynamic_config(document)->preferred_sites == row.zones);
    const auto problems = validate_dynamic_config(document);
    REQUIRE(problems.size() == (*row.problem == '\0' ? 0 : 1));
    for (const auto& one : problems) CHECK(one.message.find(row.problem) != std::string::npos);
  }

  CHECK(parse_dynamic_config(parsed(R"({"failback_after":300})"))->failback_after == 5min);
  CHECK(parse_dynamic_config(parsed(R"({"failback_after":"1h"})"))->failback_after == 1h);
  CHECK(parse_dynamic_config(parsed(R"({"failback_after":-1})"))->failback_after == 0s);
  CHECK(validate_dynamic_config(parsed(R"({"failback_after":true})")).size() == 1);
  CHECK(adjusted_settings(parsed(R"({"failback_after":9})")).empty());
  CHECK(
      adjusted_settings(parsed(R"({"failback_after":9,"standby_cluster":{"host":"x"}})")).size() ==
      1);
}

TEST_CASE("dynamic configuration: silence_timeout") {
  const auto with = [](const std::string& value) {
    return parsed(R"({"synchronous_mode":"quorum","silence_timeout":)" + value + "}");
  };
  const auto milliseconds = [&](const std::string& value) {
    return parse_dynamic_config(with(value))->silence_timeout / std::chrono::milliseconds(1);
  };
  const auto advice = [](const json::Value& document) {
    std::string text;
    for (const auto& one : adjusted_settings(document)) text += one.message;
    return text;
  };

  for (const char* value : {R"("500ms")", "0.5", R"("0.5s")"}) {
    CHECK(milliseconds(value) == 500);
    CHECK(advice(with(value)).empty());
  }
  CHECK(milliseconds("0") == 0);
  CHECK(milliseconds("-1") == 0);
  CHECK(milliseconds(R"("5ms")") == 300);
  CHECK(advice(with(R"("5ms")")).ends_with("300ms is used"));
  CHECK(advice(with("500")).ends_with("Set it with a unit, such as 500ms"));
  CHECK(advice(parsed(R"({"silence_timeout":1,"synchronous_mode":false})"))
            .starts_with("has no effect"));
  CHECK(validate_dynamic_config(parsed(R"({"silence_timeout":1})")).empty());
  CHECK(validate_dynamic_config(with(R"("soon")")).size() == 1);
}

TEST_CASE(
    "dynamic configuration: stored times that do not fit together are adjusted, but the ttl "
    "stays") {
  struct Row {
    int ttl, loop_wait, retry_timeout;
    Timing adjusted;
  };
  const Row rows[] = {
      {30, 10, 10, {30s, 10s, 10s}},
      {20, 10, 10, {20s, 1s, 9s}},
      {25, 10, 10, {25s, 5s, 10s}},
      {20, 10, 3, {20s, 10s, 3s}},
      {1, 0, 0, {3s, 1s, 1s}},
      {3, 10, 10, {3s, 1s, 1s}},
      {4, 2, 2, {4s, 1s, 1s}},
  };
  for (const auto& row : rows) {
    CAPTURE(row.ttl);
    auto document = json::Value::object();
    document.set("ttl", row.ttl)
        .set("loop_wait", row.loop_wait)
        .set("retry_timeout", row.retry_timeout);
    const auto config = parse_dynamic_config(document);
    REQUIRE(config);
    CHECK(config->timing == row.adjusted);
    CHECK(config->document == document);
  }
}

TEST_CASE("a standby cluster needs a source of its data") {
  CHECK_FALSE(parse_dynamic_config(parsed(R"({"standby_cluster":{}})"))->standby_cluster);
  CHECK_FALSE(parse_dynamic_config(parsed(R"({"standby_cluster":{"host":""}})"))->standby_cluster);
  const auto config =
      parse_dynamic_config(parsed(R"({"standby_cluster":{"port":5432},"synchronous_mode":true})"));
  REQUIRE(config->standby_cluster);
  CHECK(config->synchronous_mode);  // still needed until the primary is demoted
  CHECK(config->standby_cluster->endpoint() == "localhost:5432");
  const auto many = parse_dynamic_config(parsed(
      R"({"standby_cluster":{"host":"a, b","port":"5432, 5433","primary_slot_name":"s","restore_command":"r"}})"));
  REQUIRE(many->standby_cluster);
  CHECK(many->standby_cluster->endpoint() == "a,b:5432,5433");
  CHECK(many->standby_cluster->conninfo() == "host='a,b' port='5432,5433'");
  const auto archive =
      parse_dynamic_config(parsed(R"({"standby_cluster":{"restore_command":"it's"}})"));
  REQUIRE(archive->standby_cluster);
  CHECK(archive->standby_cluster->endpoint().empty());
  CHECK(archive->standby_cluster->conninfo().empty());
}

TEST_CASE("a valid configuration has no violations") {
  for (
      const char* text :
      {"{}",
       R"({"ttl":30,"loop_wait":10,"retry_timeout":10})",
       R"({"ttl":3,"loop_wait":1,"retry_timeout":1})",
       R"({"ttl":null,"pause":null})",
       R"({"loop_wait":10})",
       R"({"loop_wait":10,"retry_timeout":10})",
       R"({"ttl":"30","synchronous_mode":"quorum","synchronous_node_count":1,"failsafe_mode":"on"})",
       R"({"slots":{"a_1":null,"b":{"type":"physical"}},"ignore_slots":[{"name":"x"}],"own_key":1})",
       R"({"slots":{"a":0,"b":"","c":false,"d":"physical","e":true,"f":[{"type":"physical"}]}})",
       R"({"primary_start_timeout":"5min","synchronous_mode":"ON","pause":"FALSE"})",
       R"({"slots":{"a":{"type":"logical","database":"d","plugin":"p"},"b":{},"c":{"type":null}}})",
       R"({"ignore_slots":[{"name":"x","type":"logical","database":"d","plugin":"p"},{"type":"physical"}]})",
       R"({"standby_cluster":{"host":"h","port":5432}})",
       R"({"slots":[],"ignore_slots":{},"standby_cluster":[],"postgresql":{"parameters":[]}})",
       R"({"standby_cluster":{"host":"","port":"","primary_slot_name":""}})",
       R"({"synchronous_mode":"","pause":"","maximum_lag_on_failover":""})",
       R"({"postgresql":{"pg_hba":["local all all trust",null,""],"pg_ident":""}})",
       R"({"maximum_lag_on_failover":"1e+06"})",
       R"({"member_slots_ttl":"30min","maximum_lag_on_syncnode":-1})",
       R"({"postgresql":{"use_pg_rewind":true,"parameters":{"max_connections":200,"wal_level":"logical"},"pg_hba":["local all all trust"]}})",
       R"({"postgresql":{"create_replica_methods":["base_backup"],"base_backup":{"command":"x"}}})"}) {
    const auto violations = validate_dynamic_config(parsed(text));
    CHECK_MESSAGE(violations.empty(), text, ": ", violations.empty() ? "" : violations[0].message);
  }
}

TEST_CASE("each violation names the value, the rule and the cure") {
  struct Row {
    const char* text;
    const char* path;
    const char* message;
  };
  const Row rows[] = {
      {R"({"ttl":true})", "ttl", "must be a whole number of seconds, but is true"},
      {R"({"ttl":31536001})", "ttl", "must be at most 31536000 seconds, but is 31536001"},
      {R"({"synchronous_mode":"maybe"})",
       "synchronous_mode",
       "must be on, off or quorum, but is the text \"maybe\""},
      {R"({"failsafe_mode":[]})", "failsafe_mode", "must be true or false, but is a list"},
      {R"({"failsafe_mode":""})", "failsafe_mode", "must be true or false, but is the text \"\""},
      {R"({"member_slots_ttl":"30 minutes"})",
       "member_slots_ttl",
       "must be a time such as 1800, 30min or 2h (units, in exactly this spelling: us ms s min h "
       "d), "
       "but is the text \"30 minutes\""},
      {R"({"loop_wiat":10})", "loop_wiat", "unknown key, did you mean loop_wait?"},
      {R"({"postgresql.parameters.work_mem":"64MB"})",
       "postgresql.parameters.work_mem",
       "a key with dots does not name a setting inside a section: write {\"postgresql\": {…}}, or "
       "use `spiloctl edit-config "
       "-s "
       "postgresql.parameters.work_mem=VALUE`"},
      {R"({"failsafe-mode":true})", "failsafe-mode", "unknown key, did you mean failsafe_mode?"},
      {R"({"postgresql":{"paramters":{}}})",
       "postgresql.paramters",
       "unknown key, did you mean postgresql.parameters?"},
      {R"({"postgresql":{"synchronous_mode":true}})",
       "postgresql.synchronous_mode",
       "has no effect here; it belongs to the top level of the cluster's configuration, as "
       "synchronous_mode"},
      {R"({"max_connections":200})",
       "max_connections",
       "has no effect here; it belongs to postgresql.parameters.max_connections"},
      {R"({"pg_hba":[]})", "pg_hba", "has no effect here; it belongs to postgresql.pg_hba"},
      {R"({"nofailover":true})",
       "nofailover",
       "has no effect here; it belongs to the file of each node, as tags.nofailover"},
      {R"({"postgresql":{"parameters":{"failsafe_mode":true}}})",
       "postgresql.parameters.failsafe_mode",
       "has no effect here; it belongs to the top level of the cluster's configuration, as "
       "failsafe_mode"},
      {R"({"postgresql":[]})", "postgresql", "must be an object, but is a list"},
      {R"({"postgresql":{"parameters":"x"}})",
       "postgresql.parameters",
       "must be an object such as {max_connections: 200}, but is the text \"x\""},
      {R"({"postgresql":{"pg_hba":"local"}})",
       "postgresql.pg_hba",
       "must be a list of lines, but is the text \"local\""},
      {R"({"slots":{"A":null}})",
       "slots.A",
       "is no slot name: only lower-case letters, digits and underscores, at most 63"},
      {R"({"slots":{"barman":{"type":"phisical"}}})",
       "slots.barman.type",
       "must be physical or logical, but is the text \"phisical\""},
      {R"({"slots":{"a":{}},"permanent_slots":{"b":{}}})",
       "slots",
       "has no effect beside permanent_slots, so its slots would be dropped: use only one of these "
       "sections"},
      {R"({"slots":{"cdc":{"database":"app"}}})",
       "slots.cdc.database",
       "has no effect: a logical slot needs both database and plugin"},
      {R"({"permanent_slots":{"barman":{"type":1}}})",
       "permanent_slots.barman.type",
       "must be physical or logical, but is 1"},
      {R"({"slots":{"cdc":{"tpye":"logical"}}})",
       "slots.cdc.tpye",
       "unknown key, did you mean slots.cdc.type?"},
      {R"({"slots":{"cdc":{"type":"logical","database":"app"}}})",
       "slots.cdc.plugin",
       "is not set, but a logical slot needs it"},
      {R"({"slots":{"cdc":"logical"}})",
       "slots.cdc",
       "must be an object such as {type: physical}, but is the text \"logical\""},
      {R"({"postgresql":{"pg_hba":["local all all trust",{"host all":"x"}]}})",
       "postgresql.pg_hba",
       "must be a list of lines, but one is an object; put it in quotes"},
      {R"({"postgresql":{"recovery_conf":[{"restore_command":"cp"}]}})",
       "postgresql.recovery_conf",
       "must be an object such as {restore_command: cp /archive/%f %p}, but is a list"},
      {R"({"postgresql":{"callbacks":{"on_rolechange":"x"}}})",
       "postgresql.callbacks.on_rolechange",
       "unknown key, did you mean postgresql.callbacks.on_role_change?"},
      {R"({"postgresql":{"remove_data_directory_on_rewind_failure":"maybe"}})",
       "postgresql.remove_data_directory_on_rewind_failure",
       "must be true or false, but is the text \"maybe\""},
      {R"({"postgresql":{"create_replica_methods":[{"wal_g":{}}]}})",
       "postgresql.create_replica_methods",
       "must be a list of names such as [wal_g, basebackup], but not all are names"},
      {R"({"maximum_lag_on_failover":"much"})",
       "maximum_lag_on_failover",
       "must be a whole number of bytes without a unit, but is the text \"much\""},
      {R"({"ignore_slots":"barman"})",
       "ignore_slots",
       "must be a list of matchers such as {name: x, type: logical}, but is the text \"barman\""},
      {R"({"ignore_slots":[{"name":"x"},"barman"]})",
       "ignore_slots[1]",
       "must be an object such as {name: x, type: physical}, but is the text \"barman\""},
      {R"({"ignore_slots":[{}]})",
       "ignore_slots[0]",
       "must be an object such as {name: x, type: physical}, but is empty"},
      {R"({"ignore_slots":[{"nmae":"x"}]})",
       "ignore_slots[0].nmae",
       "unknown key: a matcher has name, type, database or plugin"},
      {R"({"ignore_slots":[{"name":null}]})",
       "ignore_slots[0].name",
       "must be a name, but is empty"},
      {R"({"ignore_slots":[{"name":""}]})",
       "ignore_slots[0].name",
       "must be a name, but is the text \"\""},
      {R"({"ignore_slots":[{"name":"x","type":"phisical"}]})",
       "ignore_slots[0].type",
       "must be physical or logical, but is the text \"phisical\""},
      {R"({"standby_cluster":{"hots":"x"}})",
       "standby_cluster.hots",
       "unknown key, did you mean standby_cluster.host?"},
      {R"({"standby_cluster":{"primary_slot_name":"a"}})",
       "standby_cluster",
       "needs host, port or restore_command: without one of them it has no effect"},
      {R"({"standby_cluster":{"host":"h1,h2:5433"}})",
       "standby_cluster.host",
       "must be an address without a port, or several with commas, such as 10.0.0.1,10.0.0.2, but "
       "is the text \"h1,h2:5433\""},
      {R"({"standby_cluster":{"host":["h1","h2"],"port":5432}})",
       "standby_cluster.host",
       "must be an address without a port, or several with commas, such as 10.0.0.1,10.0.0.2, but "
       "is a list"},
      {R"({"standby_cluster":{"host":"h","port":"5432,x"}})",
       "standby_cluster.port",
       "must be a port such as 5432, but is \"5432,x\""},
      {R"({"standby_cluster":{"host":"h","primary_slot_name":"My-Slot"}})",
       "standby_cluster.primary_slot_name",
       "is no slot name: only lower-case letters, digits and underscores, at most 63"},
      {R"([])", "", "the configuration must be an object, but is a list"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.text);
    const auto violations = validate_dynamic_config(parsed(row.text));
    REQUIRE(violations.size() == 1);
    CHECK(violations[0].path == row.path);
    CHECK(violations[0].message == row.message);
  }
}

TEST_CASE("dynamic configuration: the newer name of a setting overrides the older one") {
  const auto timeout = [](const char* text) {
    return parse_dynamic_config(parsed(text))->primary_start_timeout;
  };
  CHECK(timeout(R"({"primary_start_timeout":7,"master_start_timeout":9})") == 7s);
  CHECK(timeout(R"({"primary_start_timeout":null,"master_start_timeout":9})") == 9s);
  CHECK(timeout(R"({"primary_start_timeout":"soon","master_start_timeout":9})") == 300s);
}

TEST_CASE("all violations are reported at once") {
  const auto violations = validate_dynamic_config(
      parsed(R"({"ttl":"x","loop_wait":[],"pasue":true,"postgresql":{"parameters":[1]}})"));
  std::vector<std::string> paths;
  for (const auto& one : violations) paths.push_back(one.path);
  CHECK(paths == std::vector<std::string>{"pasue", "ttl", "loop_wait", "postgresql.parameters"});
}

TEST_CASE("durations and sizes have exactly these units") {
  const std::pair<const char*, Duration> durations[] = {{"10", 10s},
                                                        {"\"10\"", 10s},
                                                        {"\"10us\"", 10us},
                                                        {"\"10ms\"", 10ms},
                                                        {"\"10 s\"", 10s},
                                                        {"\"10min\"", 10min},
                                                        {"\"2h\"", 2h},
                                                        {"\"1d\"", 24h},
                                                        {"\"-1\"", -1s},
                                                        {"2.0", 2s},
                                                        {"1.5", 1500ms},
                                                        {"\"1.5h\"", 90min},
                                                        {"\"0x10\"", 16s}};
  for (const auto& [text, value] : durations) CHECK(parse_duration(parsed(text)) == value);
  CHECK(parse_duration(json::Value(5), 1ms) == 5ms);
  for (const char* bad : {"\"\"",
                          "\"10S\"",
                          "\"10 minutes\"",
                          "\"s\"",
                          "true",
                          "null",
                          "\"99999999999d\"",
                          "\"1e3\""})
    CHECK_FALSE_MESSAGE(parse_duration(parsed(bad)).has_value(), bad);
  CHECK(parse_bytes(json::Value("16MB")) == 16 * 1024 * 1024);
  CHECK(parse_bytes(json::Value("1kB")) == 1024);
  CHECK(parse_bytes(json::Value("3 TB")) == 3LL << 40);
  CHECK(parse_bytes(json::Value("7B")) == 7);
  for (const char* bad : {"10mb", "10KB", "10M", "9999999999TB"})
    CHECK_FALSE_MESSAGE(parse_bytes(json::Value(bad)).has_value(), bad);
}

TEST_CASE("switches and numbers are read as people write them") {
  for (const char* on : {"true", "1", "\"1\"", "\"yes\"", "\"On\"", "\" TRUE \""})
    CHECK_MESSAGE(parse_switch(parsed(on)) == true, on);
  for (const char* off : {"false", "0", "\"0\"", "\"no\"", "\"OFF\""})
    CHECK_MESSAGE(parse_switch(parsed(off)) == false, off);
  for (const char* neither : {"null", "2", "\"\"", "\"maybe\"", "[]", "{}"})
    CHECK_FALSE_MESSAGE(parse_switch(parsed(neither)).has_value(), neither);
  const std::pair<const char*, std::int64_t> numbers[] = {{"7", 7},
                                                          {"\"7\"", 7},
                                                          {"\"-7 \"", -7},
                                                          {"\"0644\"", 420},
                                                          {"\"08\"", 8},
                                                          {"7.0", 7},
                                                          {"\"1e+06\"", 1'000'000}};
  for (const auto& [text, value] : numbers) CHECK(parse_integer(parsed(text)) == value);
  for (const char* none : {"\"7s\"", "true", "null", "\"\"", "\"-\"", "\"7e\"", "\"1e99\""})
    CHECK_FALSE_MESSAGE(parse_integer(parsed(none)).has_value(), none);
}

TEST_CASE("commands and sections are understood as lists, too") {
  const auto method = parse_directory_method(
      parsed(R"({"a":[{"command":["restore","--to","my dir"]},{"no_params":"yes"}],"b":"x -y"})"),
      "a");
  CHECK(method.command == "restore --to 'my dir'");
  CHECK(method.no_params);
  CHECK(parse_directory_method(parsed(R"({"b":"x -y"})"), "b").command == "x -y");
  const auto old = parse_directory_method(parsed(R"({"c":{"no_master":1}})"), "c");
  CHECK(old.no_leader);
  CHECK(old.arguments.empty());
  CHECK(parse_callbacks(parsed(R"([{"on_start":"a"},{"on_stop":["b","c"]}])")) ==
        std::map<std::string, std::string>{{"on_start", "a"}, {"on_stop", "b c"}});
}

TEST_CASE("closest_name finds slips, and leaves own names alone") {
  constexpr std::string_view known[] = {"parameters", "listen", "ttl", "pg_hba", "loop_wait"};
  CHECK(closest_name("paramters", known) == "parameters");
  CHECK(closest_name("lisetn", known) == "listen");
  CHECK(closest_name("tll", known) == "ttl");
  CHECK(closest_name("pg-hba", known) == "pg_hba");
  CHECK(closest_name("LOOP_WAIT", known) == "loop_wait");
  CHECK(closest_name("parameters", known).empty());
  CHECK(closest_name("wal_e", known).empty());
  CHECK(closest_name("", known).empty());
  CHECK(closest_name(std::string(500, 'x'), known).empty());
}
