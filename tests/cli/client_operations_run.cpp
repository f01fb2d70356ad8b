// Tests the orders of spilo::Client, and its cancellation, on REST interfaces whose answers the test defines.
#include <csignal>

#include "client_world.hpp"
#include "played_agents.hpp"
#include "support/host_names.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("a client shows tags, schedules, the history and silent members") {
  CliWorld world;
  world.put_cluster();
  world.put_member("n3",
                   "http://127.0.0.1:1",
                   R"(,"tags":{"nofailover":true,"rack":"b 7"},)"
                   R"("scheduled_restart":{"schedule":"9999-01-01T00:00:00+00:00"})");
  const auto client = client_of(world);
  const auto n3 = value(client.members()).at(2);
  CHECK(n3.tags == decltype(n3.tags){{"nofailover", "true"}, {"rack", "b 7"}});
  CHECK(n3.scheduled_restart.value() > Client::Time::max() - 1s);

  const auto past = value(client.history()).at(0);
  CHECK(past.lsn == 25623960);
  CHECK(past.new_leader == "n1");
  CHECK(past.time.value() == Client::Time(1767323045678ms));
  CHECK(fails(client.why(), Code::unavailable, "No answer from n3"));
  CHECK(fails(client.for_cluster("dome").why(), Code::not_found));
  CHECK_FALSE(value(client.versions()).at(0).problem.empty());
}

TEST_CASE("a client records its changes with their reason, and no read") {
  CliWorld world;
  world.put_cluster();
  const auto client = client_of(world).with_reason("ticket 7");
  value(client.config());
  CHECK_FALSE(world.get("events").has_value());

  value(client.replace_config(R"({"ttl":11,"loop_wait":2,"retry_timeout":4})"));
  const auto events = value(client.events());
  REQUIRE(events.size() == 2);
  CHECK(events[0].what == "Client::replace_config");
  CHECK(events[0].outcome == "done");
  CHECK(events[1].old_value + " " + events[1].new_value == "10 11");
  CHECK(events[1].reason == "ticket 7");
}

TEST_CASE("a client sends the options of an order, and reports its refusal") {
  CliWorld world;
  StubApi api(answers(403, "Access is denied"));
  world.put_cluster(api.url(), api.url());
  const auto client = client_of(world);
  const auto sends = [&](const Expected<void>& result, const std::string& body) {
    return fails(result, Code::denied) && std::ranges::any_of(api.requests(), [&](const auto& one) {
             return has(one.path + one.body, body);
           });
  };

  CHECK(fails(client.demote_cluster({}), Code::invalid_argument, "restore_command"));
  CHECK(fails(client.promote_cluster(), Code::conflict, "already"));
  CHECK(fails(client.schedule_switchover({}), Code::conflict, "in the past"));
  CHECK(fails(client.replace_config(R"({"ttl":"soon"})"), Code::invalid_argument, "ttl"));
  CHECK(fails(client.reinit("n9"), Code::not_found));
  CHECK(changes_at(api) == 0);

  CHECK(sends(
      client.restart("n2", {.if_pending = true, .if_older_than = "17.4", .start_timeout = 9s}),
      R"({"restart_pending": true, "postgres_version": "17.4", "timeout": 9})"));
  CHECK(
      sends(client.reinit("n2", {.from_leader = true}), R"("force": false, "from_leader": true)"));
  CHECK(sends(client.reload("n2"), "/reload"));
  CHECK(
      sends(client.demote_cluster({.host = "b", .port = "5433"}), R"("host": "b", "port": 5433)"));
}

TEST_CASE("a client promotes a cluster with a known loss only on request, and keeps its limit") {
  CliWorld world;
  StubApi api(answers(200, "{}"));
  world.put_cluster(api.url());
  world.put("config", R"({"standby_cluster":{"host":"b"}})");
  world.put("term", R"({"number":1,"holder":"n1","follows_outside":true,"own_history":true})");
  const auto client = client_of(world);
  CHECK(fails(client.demote_cluster({.host = "c"}, {.limit = 3s}), Code::ambiguous, "not demoted"));
  CHECK(fails(client.promote_cluster(), Code::conflict, "accept_loss"));
  CHECK(changes_at(api) == 1);
  value(client.promote_cluster({.accept_loss = true}));
}

TEST_CASE("a restart waits for a member that changes its role, unless it restarts or leads") {
  CliWorld world;
  std::atomic<int> looks = 0;
  std::atomic<const char*> state = "stopped";
  std::atomic<const char*> role = "replica";
  StubApi api([&](const StubApi::Request& request) -> std::pair<int, std::string> {
    if (request.path == "/restart") return {looks < 4 ? 503 : 200, "PostgreSQL is not running"};
    if (request.path != "/patroni") return {404, ""};
    return {200,
            fmt::format(R"({{"state":"{}","role":"{}","spilo":{{}}}})",
                        ++looks < 4 ? state.load() : "running",
                        role.load())};
  });
  world.put_cluster(api.url(), api.url());
  value(client_of(world).restart("n2"));
  CHECK(changes_at(api) == 2);

  looks = 0;
  state = "restarting";
  CHECK(fails(client_of(world).restart("n2"), Code::conflict));

  looks = 0;
  state = "starting";
  role = "primary";
  CHECK(fails(client_of(world).restart("n2"), Code::conflict));
}

TEST_CASE("a cancelled call tells whether it has sent a change, and sends none afterwards") {
  for (const std::string hangs_at : {"/patroni", "/reinitialize"}) {
    CliWorld world;
    const auto client = client_of(world);
    const auto clone = client.clone();
    std::promise<void> returned;
    int requests = 0;
    StubApi api([&](const StubApi::Request& request) {
      // The second request for the status is the check of the name, just before the order.
      if (++requests > 1 && request.path == hangs_at) {
        clone.cancel();
        returned.get_future().wait();
      }
      return std::pair(404, std::string());
    });
    world.put_cluster(api.url(), api.url());

    const bool sent = hangs_at == "/reinitialize";
    CHECK(fails(clone.reinit("n2"), sent ? Code::ambiguous : Code::cancelled, "cancelled"));
    returned.set_value();
    CHECK(fails(clone.pause(), Code::cancelled));
    CHECK(fails(clone.for_cluster("other").clusters(), Code::cancelled));
    CHECK(bool(client.state()));
    CHECK(bool(clone.clone().state()));
    CHECK(changes_at(api) == (sent ? 1 : 0));
  }
}

TEST_CASE_FIXTURE(PlayedAgents, "a signal handler ends all calls that follow an upgrade") {
  const auto client = client_of(*this);
  auto starts = std::async(std::launch::async, [&] { return client.upgrade(18); });
  await_run(false);
  std::promise<void> following;
  const UpgradeOptions options{[&](const HandoverPhase&) { following.set_value(); }};
  auto follows = std::async(std::launch::async, [&] { return client.upgrade(18, options); });
  awaited(following);

  static std::atomic<const Client*> interrupted;
  interrupted = &client;
  const auto before = std::signal(SIGUSR1, [](int) { interrupted.load()->cancel(); });
  std::raise(SIGUSR1);
  std::signal(SIGUSR1, before);
  CHECK(fails(starts.get(), Code::ambiguous, "cancelled"));
  CHECK(fails(follows.get(), Code::cancelled));
}

TEST_CASE("a cancelled call does not wait for a silent name service") {
  const SilentNames silent;
  CliWorld world;
  const auto client = client_of(world);
  StubApi api([&](const StubApi::Request&) {
    client.cancel();
    return std::pair(404, std::string());
  });
  world.put_cluster("http://n1.example:1", api.url());
  CHECK(fails(client.versions(1h), Code::cancelled));
}
