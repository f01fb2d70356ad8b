// Tests --format json, `wait` and the dry runs, on members whose answers the test defines.
#include "client_world.hpp"
#include "model/json_parts.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// Checks the keys that each result has, and returns "code reason".
std::string verdict_in(const std::string& output) {
  const auto result = json::parse_or_null(output);
  CAPTURE(output);
  for (const char* key : {"ok", "changed"})
    REQUIRE((result.find(key) && result.find(key)->is_bool()));
  for (const char* key : {"code", "reason", "message"})
    REQUIRE((result.find(key) && result.find(key)->is_string()));
  REQUIRE((result.find("notes") && result.find("notes")->is_array()));
  return result.get_bool("ok") ? "ok"
                               : result.get_string("code") + " " + result.get_string("reason");
}

StubApi::Handler tells_status(std::string status) {
  return [status = std::move(status)](const StubApi::Request& request) {
    return request.path == "/patroni" ? std::pair(200, status) : std::pair(404, std::string("{}"));
  };
}

constexpr const char* running_primary =
    R"({"state":"running","role":"primary","xlog":{"location":100}})";
constexpr const char* streaming_replica =
    R"({"state":"running","role":"replica","replication_state":"streaming",)"
    R"("xlog":{"received_location":100}})";

}  // namespace

TEST_CASE("json: each command prints its failure as one object") {
  CliWorld world;
  const auto help = world.bare({"--help"}).out;
  std::istringstream lines(help.substr(help.find("Subcommands:\n") + 13));
  int commands = 0;
  for (std::string line; std::getline(lines, line) && !line.empty(); ++commands) {
    std::string command;
    std::istringstream(line) >> command;
    CAPTURE(command);
    const auto ran = world.bare({"-c", "/nowhere/x.yml", command, "--format", "json"});
    if (command == "rules") continue;  // it can't fail
    const auto last_line = ran.err.substr(ran.err.rfind('\n', ran.err.size() - 2) + 1);
    CHECK((verdict_in(command == "lock" ? last_line : ran.out) == "ok") == (ran.code == 0));
    CHECK((ran.code == 0) == (command == "version"));
  }
  CHECK(commands > 30);
}

TEST_CASE("json: a failure has the code and the reason of Client") {
  CliWorld world;
  world.put_cluster();
  const auto verdict = [&](std::vector<std::string> words) {
    words.insert(words.end(), {"--format", "json"});
    return verdict_in(world.ctl(words).out);
  };
  CHECK(verdict({"list", "dome"}) == "not_found no_cluster");
  CHECK(verdict({"switchover", "--candidate", "n1", "--force"}) == "conflict already_leader");
  CHECK(verdict({"restart", "demo", "n2", "--force"}) == "unavailable member_unavailable");
  CHECK(verdict({"why"}) == "unavailable member_unavailable");
  CHECK(verdict({"resume"}) == "conflict already_done");
  CHECK(verdict({"edit-config", "-s", "ttl=x", "--force"}) == "invalid_argument invalid_config");
  CHECK(verdict({"reload"}) == "cancelled cancelled");  // its question has no answer
  CHECK(verdict({"pause", "--colour"}) == "invalid_argument invalid_argument");
  CHECK(verdict({"dsn"}) == "ok");
  CHECK(world.ctl({"pause", "-f", "tsv"}).code == 2);
  CHECK(world.ctl({"--compat", "pause", "-f", "json"}).code == 2);
  CHECK(world.ctl({"--compat", "show-config", "dome", "-f", "json"}).out.empty());

  const auto locked = world.ctl({"lock", "job", "-f", "json", "--", "sh", "-c", "echo a; exit 7"});
  CHECK(locked.code == 7);
  CHECK(locked.out == "a\n");
  CHECK(verdict_in(locked.err) == "command_failed command_failed");
}

TEST_CASE("wait: the members' answers decide, and not their keys") {
  CliWorld world;
  StubApi primary(tells_status(running_primary));
  StubApi replica(tells_status(streaming_replica));
  const auto client = client_of(world);
  const auto times_out = [&](WaitOptions options, Reason reason) {
    options.limit = 500ms;
    return fails(client.wait(options), Code::timed_out, reason);
  };
  world.put_cluster();
  CHECK(times_out({.leader = true}, Reason::no_leader));
  CHECK(times_out({.member = "n2", .state = "running"}, Reason::member_unavailable));

  world.put_cluster(primary.url(), replica.url());
  CHECK(value(client.wait({.leader = true})).leader == "n1");
  CHECK(client.wait({.member = "n2"}));
  CHECK(client.wait({.member = "n2", .state = "running"}));
  CHECK(times_out({.member = "n9"}, Reason::no_member));
  CHECK(times_out({}, Reason::degraded));

  world.erase("members/n3");
  CHECK(client.wait());
  world.put("config", R"({"synchronous_mode":true})");
  CHECK(times_out({}, Reason::degraded));
  world.put("sync", R"({"leader":"n1","sync_standby":"n2"})");
  world.put("failover", R"({"leader":"n1","scheduled_at":"2099-05-06T07:08:09+00:00"})");
  CHECK(client.wait());

  for (const auto& wrong : {WaitOptions{.state = "running"},
                            {.member = "n2", .state = "runing"},
                            {.leader = true, .members = 2}})
    CHECK(fails(client.wait(wrong), Code::invalid_argument, Reason::invalid_argument));
}

TEST_CASE("dry runs: a plan names the loss, and sends no change") {
  CliWorld world;
  StubApi primary(tells_status(running_primary));
  StubApi replica(tells_status(streaming_replica));
  world.put_cluster(primary.url(), replica.url());
  world.put("config", R"({"synchronous_mode":true})");
  world.put("sync", R"({"leader":"n1","sync_standby":"n3"})");
  const auto client = client_of(world);

  const auto plan = value(client.plan_failover("n2"));
  REQUIRE(plan.steps.size() == 1);
  CHECK(plan.steps[0].action + " " + plan.steps[0].member == "failover n2");
  CHECK(std::ranges::contains(plan.risks, "commits", &Plan::Risk::kind));
  CHECK(fails(client.plan_switchover("n2"), Code::conflict, Reason::candidate_not_ready));
  CHECK(fails(client.plan_restart("n3"), Code::unavailable, Reason::member_unavailable));
  CHECK(fails(client.plan_rolling_restart(), Code::conflict, Reason::degraded));
  CHECK(value(client.plan_restart("n1")).risks.at(0).kind == "outage");
  CHECK(value(client.plan_restart("n2", {.if_pending = true})).steps.at(0).action == "skip");

  CHECK(changes_at(primary) + changes_at(replica) == 0);
  CHECK_FALSE(world.get("failover").has_value());
  CHECK_FALSE(world.get("events").has_value());
}

TEST_CASE("patch_config merges again after a conflict") {
  CliWorld world;
  SUBCASE("a member of an older release gives up") {
    std::atomic<int> patches = 0;
    StubApi older([&](const StubApi::Request& request) {
      return std::pair(request.method != "PATCH" ? 404 : ++patches < 3 ? 409 : 200, "{}");
    });
    world.put_cluster(older.url());
    CHECK(client_of(world).patch_config(R"({"ttl":20})"));
    CHECK(patches == 3);
  }
  SUBCASE("16 clients write to the store") {
    world.put_cluster();
    const auto client = client_of(world);
    std::vector<std::future<bool>> patches;
    for (int i = 0; i < 16; ++i)
      patches.push_back(std::async(std::launch::async, [&client, i] {
        return bool(client.patch_config(R"({"x-)" + std::to_string(i) + R"(":1})", 2min));
      }));
    for (auto& patch : patches) CHECK(patch.get());
    CHECK(json::parse_or_null(*world.get("config")).as_object()->size() == 3 + 16);
  }
}
