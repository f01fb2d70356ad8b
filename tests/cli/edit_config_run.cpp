// Tests `edit-config` of the real spiloctl: on a store file, and through a REST interface whose
// answers the test defines.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE(
    "edit-config writes valid changes, shows the difference, and reports when nothing changes") {
  CliWorld world;
  world.put_cluster();
  const auto ran = world.ctl({"edit-config", "-s", "ttl=12", "-p", "work_mem=8MB", "--force"});
  CHECK(ran.code == 0);
  CHECK(ran.out.starts_with("---\n+++\n@@ "));
  CHECK(has(ran.out, "\n-ttl: 10\n+ttl: 12\n"));
  CHECK(has(ran.out, "Configuration changed\n"));
  CHECK(*world.get("config") == R"({"ttl":12,"loop_wait":2,"retry_timeout":4,)"
                                R"("postgresql":{"parameters":{"work_mem":"8MB"}}})");
  const auto again = world.ctl({"edit-config", "-s", "ttl=12", "--force"});
  CHECK(again.code == 0);
  CHECK(again.out == "Not changed\n");
}

TEST_CASE("edit-config reports all errors at once and writes nothing") {
  CliWorld world;
  world.put_cluster();
  const auto before = world.get("config");
  const auto ran = world.ctl(
      {"edit-config", "-s", "ttl=soon", "-s", "loop_wait=x", "-s", "pause=perhaps", "--force"});
  CHECK(ran.code == 1);
  for (const char* key : {"ttl", "loop_wait", "pause"}) CHECK(has(ran.err, key));
  CHECK(has(ran.err, "was not changed"));
  CHECK(world.get("config") == before);
}

TEST_CASE("edit-config works in spite of older errors in the configuration") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"ignore_slots":["barman"]})");
  CHECK(world.ctl({"edit-config", "-s", "ttl=12", "--force"}).code == 0);
  CHECK(has(*world.get("config"), R"("ttl":12)"));
  const auto worse = world.ctl({"edit-config", "-s", "ttl=soon", "--force"});
  CHECK(worse.code == 1);
  CHECK_FALSE(has(worse.err, "ignore_slots"));
  const auto whole =
      world.ctl({"edit-config", "--replace", "-", "--force"}, "ignore_slots: [barman]\n");
  CHECK(whole.code == 1);
  CHECK(has(whole.err, "ignore_slots[0]"));
}

TEST_CASE("edit-config takes what Patroni would adjust, and says what is used") {
  CliWorld world;
  world.put_cluster();
  const auto ran =
      world.ctl({"edit-config", "-s", "ttl=9", "-s", "primary_race_backoff=5", "--force"});
  CHECK(ran.code == 0);
  CHECK(has(ran.err, "Warning: ttl: ttl 9, loop_wait 1 and retry_timeout 4 are used"));
  CHECK(has(ran.err, "Warning: primary_race_backoff: is not needed"));
  CHECK(has(*world.get("config"), R"("ttl":9,"loop_wait":2)"));
}

TEST_CASE("edit-config takes patches from standard input, but only writes them with --force") {
  CliWorld world;
  world.put_cluster();
  const auto before = world.get("config");
  const auto careful = world.ctl({"edit-config", "--apply", "-"}, "ttl: 20\n");
  CHECK(careful.code == 0);
  CHECK(has(careful.out, "Use --force option to apply changes"));
  CHECK(world.get("config") == before);
  CHECK(world.ctl({"edit-config", "--apply", "-", "--force", "-q"}, "ttl: 20\n").out ==
        "Configuration changed\n");
  CHECK(has(*world.get("config"), R"("ttl":20)"));
  const auto twice = world.ctl({"edit-config", "--apply", "-", "--force"}, "ttl: 20\nttl: 30\n");
  CHECK(twice.code == 1);
  CHECK(has(twice.err, "given twice"));
  const auto editor = world.ctl({"edit-config"});
  CHECK(editor.code == 2);
  CHECK(has(editor.err, "no terminal to edit in"));
  // With an editor in the environment, edit-config needs no terminal.
  const auto named = world.ctl({"edit-config", "--force"}, "", {"EDITOR=sed -i s/20/21/"});
  CHECK(named.code == 0);
  CHECK(has(named.out, "+ttl: 21\n"));
}

TEST_CASE("edit-config asks for confirmation, and the answer \"no\" changes nothing") {
  CliWorld world;
  world.put_cluster();
  CHECK(has(world.ctl({"edit-config", "-s", "ttl=12"}, "n\n").out, "Not changed"));
  CHECK(has(*world.get("config"), R"("ttl":10)"));
  CHECK(world.ctl({"edit-config", "-s", "ttl=12"}, "y\n").code == 0);
  CHECK(has(*world.get("config"), R"("ttl":12)"));
  const auto silent = world.ctl({"edit-config", "-s", "ttl=13"});
  CHECK(silent.code == 1);
  CHECK(has(silent.err, "Aborted!"));
}

TEST_CASE("a configuration that no node can read can be shown and replaced") {
  CliWorld world;
  world.put_cluster();
  world.put("config", R"({"ttl":"soon","loop_wait":2})");
  CHECK(has(world.ctl({"show-config"}).out, "ttl: soon"));
  const auto other = world.ctl({"edit-config", "-s", "loop_wait=3", "--force"});
  CHECK(other.code == 1);
  CHECK(has(other.err, "ttl"));
  CHECK(world.ctl({"edit-config", "-s", "ttl=30", "--force"}).code == 0);
  CHECK(has(*world.get("config"), R"("ttl":30)"));
}

TEST_CASE("edit-config warns of a change that promotes a standby cluster") {
  CliWorld world;
  world.put_cluster();
  const auto warns = [&](const std::string& setting) {
    const auto ran = world.ctl({"edit-config", "--force", "-s", setting});
    REQUIRE_MESSAGE(ran.code == 0, ran.err);
    return has(ran.err, "promotes the standby cluster");
  };
  CHECK_FALSE(warns("standby_cluster.restore_command=cp /a/%f %p"));
  CHECK_FALSE(warns("standby_cluster.restore_command=cp /b/%f %p"));
  CHECK(warns("standby_cluster.restore_command=null"));
}

TEST_CASE("edit-config refuses a configuration that is too large or too deep, with the limit") {
  CliWorld world;
  world.put_cluster();
  const auto before = world.get("config");
  const auto refusal = [&](const std::string& value) {
    const auto ran = world.ctl({"edit-config", "--apply", "-", "--force"}, "mine: " + value);
    CHECK(ran.code == 1);
    return ran.err;
  };
  const auto nested = [](std::size_t levels) {
    return std::string(levels, '[') + std::string(levels, ']');
  };
  CHECK(has(refusal(std::string(1'100'000, 'x')), "the limit of this store is 1048576"));
  CHECK(has(refusal(nested(32)), "mine: is nested deeper than 32 levels"));
  std::string key;
  for (int i = 0; i < 50'000; ++i) key += "a.";
  CHECK(world.ctl({"edit-config", "-s", key + "a=1", "--force"}).code == 2);
  CHECK(world.get("config") == before);
  CHECK(world.ctl({"edit-config", "-s", "mine=" + nested(31), "--force"}).code == 0);
  CHECK(has(world.ctl({"show-config"}).out, "mine:"));
}
