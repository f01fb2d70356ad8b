#include <doctest/doctest.h>

#include "pg/settings/consumer_settings.hpp"

using namespace spilo;
using namespace spilo::pg;

namespace {

// A cluster with a logical slot, and with these further settings.
DynamicConfig with_logical_slot(const std::string& settings,
                                const std::string& plugin = "pgoutput") {
  auto document = *json::parse("{" + settings + "}");
  auto slot = json::Value::object().set("database", "app").set("plugin", plugin);
  auto slots = json::Value::object().set("feed", slot).set("site_b", json::Value::object());
  return *parse_dynamic_config(document.set("slots", slots));
}

std::string parameter_in(const Settings& settings, std::string_view name) {
  const auto* value = settings.parameter(name);
  return value != nullptr ? *value : "(none)";
}

}  // namespace

TEST_CASE("settings: consumers wait for the slots of all synchronous standbys") {
  const SyncNames two{.any = true, .count = 1, .names = {NodeName("Db-2"), NodeName("n3")}};
  CHECK(awaited_slots({}, two, 170010) == "db_2,n3");
  CHECK(awaited_slots({}, SyncNames{}, 170010) == "");
  const SyncNames nobody{.count = 1};
  CHECK(awaited_slots({}, nobody, 170007) == "__spilo_no_standby__");
  for (const int old : {170006, 180000}) CHECK(awaited_slots({}, nobody, old) == "");
}

TEST_CASE("settings: a configured synchronized_standby_slots") {
  PgOptions options;
  options.name = NodeName("n1");
  const std::string list =
      R"("postgresql": {"parameters": {"synchronized_standby_slots": "N1, n2, site_b"}})";
  const auto with = [&](const std::string& more) {
    return effective_settings(options, with_logical_slot(list + more), 17);
  };
  CHECK(parameter_in(with(""), awaited_parameter) == "n2,site_b");

  const auto managed = with(R"(, "synchronous_mode": true)");
  CHECK(awaited_slots(managed, {.count = 1, .names = {NodeName("n3")}}, 170010) == "n3,site_b");
  CHECK(managed.warnings.size() == 1);
  CHECK(with(R"(, "synchronous_mode": true, "manage_synchronized_standby_slots": "off")")
            .warnings.empty());
}

TEST_CASE("settings: only a node with copies of logical slots must send feedback") {
  PgOptions options;
  const auto feedback = [&] {
    return parameter_in(effective_settings(options, with_logical_slot(""), 15),
                        "hot_standby_feedback");
  };
  options.parameters = *json::parse(R"({"hot_standby_feedback": "off"})");
  CHECK(feedback() == "on");
  options.nofailover = true;
  CHECK(feedback() == "off");
  options.parameters = json::Value::object();
  CHECK(feedback() == "on");
  options.recovery_conf = *json::parse(R"({"recovery_min_apply_delay": "1h"})");
  CHECK(feedback() == "(none)");
}

TEST_CASE("settings: the plugins of listed slots are admitted where PostgreSQL asks for it") {
  const auto admitted = [](const std::string& plugin, int version, Settings settings = {}) {
    admit_plugins(settings, with_logical_slot("", plugin), version, "/dev/null");
    return parameter_in(settings, "output_plugin_libraries");
  };
  for (const int version : {140024, 150019, 160015, 170011, 180006, 190000})
    CHECK(admitted("wal2json", version) == R"(pgoutput, test_decoding, "wal2json")");
  for (const int version : {0, 130023, 140023, 150018, 160014, 170010, 180005})
    CHECK(admitted("wal2json", version) == "(none)");
  CHECK(admitted("pgoutput", 180006) == "(none)");
  CHECK(admitted(R"(a", "b)", 180006) == R"(pgoutput, test_decoding, "a"", ""b")");
  Settings own;
  DynamicConfig unlisted;
  unlisted.logical_slots = {{.name = "capture", .plugin = "wal2json", .unlisted = true}};
  CHECK(!has_further_plugins(unlisted));
  own.parameters = {{"output_plugin_libraries", "mine"}};
  CHECK(admitted("wal2json", 180006, own) == "mine");
}
