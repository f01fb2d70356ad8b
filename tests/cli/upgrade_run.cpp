// Tests `spiloctl upgrade`, and what other commands say during an upgrade. The test plays the agents.
#include "core/base64.hpp"
#include "played_agents.hpp"

namespace spilo::test {
namespace {

using upgrade::Phase;

std::size_t occurrences(const std::string& text, const std::string& part) {
  std::size_t count = 0;
  for (auto at = text.find(part); at != text.npos; at = text.find(part, at + 1)) ++count;
  return count;
}

void await_output(const Running& running, const std::string& part) {
  REQUIRE_MESSAGE(
      wait_until([&] { return has(running.output(), part); }, std::chrono::seconds(120)),
      running.output());
}

TEST_CASE_FIXTURE(PlayedAgents, "upgrade checks, asks, and prints each phase and each note once") {
  auto running = start({"upgrade", "--to", "18"}, "y\n");
  await_run(true);
  note("a slot is lost");
  pass_checks();
  await_run(false);
  note("a slot is lost");
  reach(Phase::stop);
  await_output(running, "stopping the primary");
  change([](upgrade::Record& record) {
    record.members[NodeName("n2")].data = upgrade::Report::Data::linked;
    record.members[NodeName("n1")].notes.emplace_back("run this:\nREINDEX");
  });
  reach(Phase::done);
  const auto ran = running.wait();
  INFO(ran.out, ran.err);
  CHECK(ran.code == 0);
  CHECK(occurrences(ran.out, "a slot is lost") == 1);
  CHECK(ran.out.find("Note for n1, n2, n3: a slot is lost\n") < ran.out.find("Are you sure"));
  CHECK(has(ran.out, "Note for n1: run this:\n    REINDEX\n"));
  for (auto phase = Phase::stop; phase <= Phase::done; phase = phase_after(phase))
    CHECK(occurrences(ran.out, std::string(meaning_of(phase))) == 1);
  CHECK(has(ran.out, "    2.000 s  n1           convert "));
  CHECK(ran.out.ends_with(
      "Successfully upgraded from PostgreSQL 15 to 18\nReplicas that have linked their data: n2\n"
      "Replicas that get a full copy: n3\nThe new primary was open 4.000 s after the phase `stop` "
      "began.\n"));
  const auto again = ctl({"upgrade", "--to", "18", "--force"});
  CHECK(again.code == 0);
  CHECK(has(again.out, "runs PostgreSQL 18 already"));
}

TEST_CASE_FIXTURE(PlayedAgents, "upgrade starts no real run without consent or after a problem") {
  const auto checked = [&](const std::vector<std::string>& arguments, const char* input) {
    auto running = start(arguments, input);
    await_run(true);
    pass_checks();
    return running.wait().code;
  };
  CHECK(checked({"upgrade", "--to", "18", "--check", "--force"}, "") == 0);
  CHECK(checked({"upgrade", "--to", "18"}, "n\n") == 1);
  auto running = start({"upgrade", "demo", "--to", "18"}, "y\n");
  await_run(true);
  refuse("PostGIS is missing");
  const auto ran = running.wait();
  CHECK(ran.code == 3);
  CHECK(has(ran.out, "Problem on n2: PostGIS is missing\n"));
  CHECK(has(ran.out, "nothing was changed: a member has a problem"));
  CHECK(record().only_check);
}

TEST_CASE_FIXTURE(PlayedAgents, "upgrade explains wrong arguments and obstacles") {
  const auto fails = [&](std::vector<std::string> arguments, int code, const char* text) {
    arguments.insert(arguments.begin(), "upgrade");
    const auto ran = ctl(arguments);
    CHECK(ran.code == code);
    CHECK_MESSAGE(has(ran.out + ran.err, text), ran.out, ran.err);
    CHECK_FALSE(has(ran.err, "bin_dir"));
  };
  fails({}, 2, "--to VERSION or --abort");
  fails({"--to", "18.1"}, 2, "a major version");
  fails({"--to", "9"}, 2, "PostgreSQL 9 is too old");
  fails({"--to", "99"}, 2, "PostgreSQL 99 is too new");
  fails({"--abort", "--check"}, 2, "excludes");
  fails({"--abort"}, 1, "No upgrade runs");
  put("config", R"({"pause":true})");
  fails({"--to", "18"}, 3, "spiloctl resume");
  CHECK_FALSE(get("upgrade").has_value());
}

TEST_CASE_FIXTURE(PlayedAgents, "an interrupted upgrade goes on, and can be followed and aborted") {
  auto first = start({"upgrade", "--to", "18", "--force"});
  await_run(false);
  reach(Phase::start);
  await_output(first, "starting the new primary");
  first.signal(SIGINT);
  const auto interrupted = first.wait();
  CHECK(interrupted.code == 5);
  CHECK(has(interrupted.err, "goes on"));
  CHECK(ctl({"upgrade", "--to", "18", "--timeout", "0.2"}).code == 5);
  CHECK(ctl({"upgrade", "--to", "17", "--force"}).code == 3);
  CHECK(ctl({"upgrade", "--abort", "--force"}).code == 3);

  auto second = start({"upgrade", "--to", "18"});
  await_output(second, "starting the new primary");
  put("term", R"({"number":5,"holder":"n1"})");
  erase("leader");
  await_output(second, "`spiloctl upgrade --abort`");
  erase("members/n1");
  for (const char* verb : {"list", "why"}) CHECK(has(ctl({verb}).out, "upgrade --abort"));
  const auto declined = ctl({"upgrade", "--abort"}, "n\n");
  CHECK(has(declined.err, "will be lost"));
  CHECK(record().phase() == Phase::start);
  CHECK(ctl({"upgrade", "--abort"}, "y\n").code == 0);
  const auto followed = second.wait();
  CHECK(followed.code == 4);
  CHECK(occurrences(followed.out, "--abort") == 1);
  CHECK(has(followed.out, "goes back to PostgreSQL 15: an operator has aborted it"));
}

TEST_CASE_FIXTURE(PlayedAgents, "a forced upgrade waits for a running check, and then begins") {
  REQUIRE(ctl({"upgrade", "--to", "18", "--check", "--timeout", "0.2"}).code == 5);
  auto running = start({"upgrade", "--to", "18", "--force"});
  await_output(running, "Following the check");
  pass_checks();
  await_run(false);
  reach(Phase::done);
  CHECK(running.wait().code == 0);
}

TEST_CASE_FIXTURE(PlayedAgents, "list and why show an upgrade, which prevents a change of leader") {
  REQUIRE(ctl({"upgrade", "--to", "18", "--force", "--timeout", "0.2"}).code == 5);
  reach(Phase::convert);
  for (const bool leads : {true, false}) {
    if (!leads) erase("leader");
    for (const char* verb : {"list", "why"}) {
      const auto ran = ctl({verb});
      CHECK(has(ran.out, "Now: upgrading to PostgreSQL 18: converting the leader's data\n"));
      CHECK_FALSE(has(ran.out, "--abort"));
    }
    for (const char* verb : {"switchover", "failover"})
      CHECK(has(ctl({verb, "--candidate", "n2", "--force"}).err, "during a major upgrade"));
  }
  CHECK(json::parse(ctl({"why", "-f", "json"}).out).has_value());
  CHECK_FALSE(get("failover").has_value());
  CHECK(ctl({"upgrade", "--abort", "--force"}).code == 0);
  CHECK_FALSE(has(ctl({"list"}).out, "upgrad"));
}

TEST_CASE_FIXTURE(PlayedAgents, "upgrade --keep refuses a member that is no safe way back") {
  const auto refuses = [&](const char* member, const char* cause) {
    const auto ran = ctl({"upgrade", "--to", "18", "--keep", member, "--force"});
    CHECK(ran.code == 3);
    CHECK_MESSAGE(has(ran.out + ran.err, cause), ran.out, ran.err);
  };
  const auto tagged = [](const std::string& tag) {
    return R"({"tags":{")" + tag + R"(":true},)" + upgradable_member(false).substr(1);
  };
  refuses("n1", "it is the leader");
  refuses("n9", "no running member has this name");
  put("config",
      R"({"synchronous_mode":"quorum","synchronous_mode_strict":true,)"
      R"("synchronous_node_count":2})");
  refuses("n3", "strict synchronous mode needs 2");
  put("config", R"({"synchronous_mode":"quorum","synchronous_mode_strict":true})");
  put("members/n2", tagged("nosync"));
  refuses("n3", "strict synchronous mode needs 1");
  put("members/n2", tagged("nofailover"));
  refuses("n2", "forbid it to lead");
  put("members/n2", R"({"state":"running","replication_state":"streaming"})");
  refuses("n3", "n2 runs Patroni");
  CHECK(ctl({"upgrade", "--to", "18", "--keep", ""}).code == 2);
  CHECK(has(ctl({"upgrade", "--rollback"}).err, "only a backup leads back"));
  CHECK(ctl({"upgrade", "--finalize"}).code == 3);
  CHECK_FALSE(get("upgrade").has_value());
}

struct KeptMember : PlayedAgents {
  KeptMember() {
    REQUIRE(ctl({"upgrade", "--to", "18", "--keep", "n3", "--force", "--timeout", "0.2"}).code ==
            5);
    reach(Phase::done);
    put("members/n3", kept_member_key);
  }
  void await_rollback() {
    REQUIRE(wait_until([&] { return record().rolls_back(); }, std::chrono::seconds(120)));
  }
};

TEST_CASE_FIXTURE(KeptMember, "a rollback names its loss first, and can be aborted and followed") {
  CHECK(has(ctl({"list"}).out, "n3 is kept on version 15"));
  const auto declined = ctl({"upgrade", "--rollback"}, "n\n");
  CHECK(has(declined.err, "gives up every commit of PostgreSQL 18"));
  CHECK(record().phase() == Phase::done);

  auto aborted = start({"upgrade", "--rollback"}, "y\n");
  await_rollback();
  CHECK(ctl({"upgrade", "--finalize", "--force"}).code == 3);
  CHECK(ctl({"upgrade", "--abort", "--force"}).code == 0);
  CHECK(aborted.wait().code == 4);
  CHECK(record().has_way_back());

  CHECK(ctl({"upgrade", "--rollback", "--force", "--timeout", "0.2"}).code == 5);
  auto again = start({"upgrade", "--rollback"});
  amend(entering(Phase::rollback_stop));
  amend(entering(Phase::rolled_back));
  CHECK(get("initialize") == "555");
  put("members/n3", upgradable_member(true));
  put("leader", "n3");
  const auto ran = again.wait();
  CHECK(ran.code == 0);
  CHECK(has(ran.out, "rolled back to PostgreSQL 15, and n3 leads"));
}

TEST_CASE_FIXTURE(KeptMember, "only a finalized upgrade lets the next one begin") {
  CHECK(ctl({"upgrade", "--to", "19", "--force"}).code == 3);
  erase("members/n3");
  CHECK(has(ctl({"upgrade", "--rollback", "--force"}).err, "start its agent"));
  CHECK(ctl({"upgrade", "--finalize"}, "n\n").code == 1);
  CHECK(ctl({"upgrade", "--finalize"}, "y\n").code == 0);
  CHECK(ctl({"upgrade", "--finalize"}).code == 0);
  CHECK_FALSE(has(ctl({"list"}).out, "kept"));
  CHECK(ctl({"upgrade", "--to", "18", "--keep", "n2", "--force"}).code == 3);
  CHECK(ctl({"upgrade", "--to", "19", "--force", "--timeout", "0.2"}).code == 5);
}

TEST_CASE("upgrade survives a lost answer to its write, and an outage of the store") {
  std::map<std::string, std::string> keys = {
      {"initialize", "555"}, {"leader", "n1"}, {"members/n1", upgradable_member(true)}};
  std::atomic<int> writes = 0;
  std::atomic<bool> away = false;
  // This fake Consul closes the connection of a write. The check is over when it answers again.
  StubApi consul(
      [&](const StubApi::Request& request) -> std::pair<int, std::string> {
        if (request.method != "GET") {
          upgrade::Record record{.id = "new", .to = 18, .from = 15, .only_check = true};
          record.steps = {{Phase::check}, {Phase::checked}};
          keys["upgrade"] = dump_record(record);
          ++writes;
          away = true;
          return {0, ""};
        }
        if (away) return {200, "a proxy's page"};  // the client would retry a closed connection
        auto rows = json::Value::array();
        for (const auto& [key, value] : keys)
          rows.push(json::Value::object()
                        .set("Key", "service/demo/" + key)
                        .set("Value", base64(value))
                        .set("CreateIndex", 5)
                        .set("ModifyIndex", 5));
        return {200, json::dump(rows)};
      },
      "X-Consul-Index: 5");
  CliWorld world;
  auto running =
      world.start({"-d", "consul://" + consul.url().substr(7), "upgrade", "--to", "18", "--check"});
  CHECK(
      wait_until([&] { return has(running.errors(), "Waiting for "); }, std::chrono::seconds(120)));
  away = false;
  const auto ran = running.wait();
  CHECK_MESSAGE(ran.code == 0, ran.out, ran.err);
  CHECK(writes == 1);
}

}  // namespace
}  // namespace spilo::test
