// Tests the reasons of spilo::Client's failures, and their table in the manual.
#include <fstream>

#include "client_world.hpp"
#include "core/reason.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("reasons: the manual has each reason once, with its code") {
  std::map<std::string, std::string> listed;
  std::ifstream page(SPILO_ERRORS_PAGE);
  for (std::string line; std::getline(page, line);) {
    char name[40];
    char code[40];
    if (std::sscanf(line.c_str(), "| `%39[a-z_]` | `%39[a-z_]`", name, code) == 2)
      CHECK_MESSAGE(listed.emplace(name, code).second, line);
  }

  // No call gives these before it has begun, so code_of() does not know them.
  const std::map<Reason, Code> late = {{Reason::other_leader, Code::command_failed},
                                       {Reason::unconfirmed, Code::ambiguous},
                                       {Reason::lock_held, Code::timed_out}};
  std::map<std::string, std::string> wanted;
  for (int number = 1; *to_text(Reason{number}) != '\0'; ++number) {
    const Reason reason{number};
    const auto code = late.contains(reason) ? late.at(reason) : code_of(reason);
    wanted[to_text(reason)] = to_text(static_cast<Reason>(code));
  }
  CHECK(listed == wanted);
  CHECK(parse_reason("no_resources") == Reason::no_resources);  // the names have not slipped
}

TEST_CASE("reasons: the checks of a handover") {
  CliWorld world;
  world.put_cluster();
  world.put_member("n3", "http://127.0.0.1:1", R"(,"tags":{"nofailover":true})");
  const auto client = client_of(world);
  CHECK(fails(client.for_cluster("dome").state(), Code::not_found, Reason::no_cluster));
  CHECK(fails(client.switchover("n9"), Code::not_found, Reason::no_member));
  CHECK(fails(client.switchover("n1"), Code::conflict, Reason::already_leader));
  CHECK(fails(client.switchover("n3"), Code::conflict, Reason::no_candidate));
  CHECK(fails(client.switchover("n2", {.leader = "n3"}), Code::conflict, Reason::leader_mismatch));
  CHECK(fails(client.restart("n2"), Code::unavailable, Reason::member_unavailable));
  CHECK(fails(client.promote_cluster(), Code::conflict, Reason::already_done));
  CHECK(fails(client.remove(), Code::conflict, Reason::member_leads));
  CHECK(fails(client.abort_upgrade(), Code::not_found, Reason::no_upgrade));
  CHECK(fails(client.patch_config("[1]"), Code::invalid_argument, Reason::invalid_argument));
  CHECK(
      fails(client.patch_config(R"({"ttl":"x"})"), Code::invalid_argument, Reason::invalid_config));

  world.put("config", R"({"synchronous_mode":true,"pause":true})");
  world.put("sync", R"({"leader":"n1","sync_standby":"n3"})");
  CHECK(fails(client.switchover(), Code::conflict, Reason::paused));
  CHECK(fails(client.failover("n2"), Code::conflict, Reason::data_loss));

  world.erase("members/n2");
  CHECK(fails(client.switchover("n1"), Code::conflict, Reason::already_leader));
  world.erase("leader");
  CHECK(fails(client.switchover(), Code::conflict, Reason::no_leader));
  CHECK(fails(client.leader(), Code::not_found, Reason::no_leader));
}

TEST_CASE("reasons: a member's answer, with a header or in Patroni's words") {
  const std::tuple<int, const char*, const char*, Code, Reason> rows[] = {
      {401, "no auth header received", "", Code::denied, Reason::member_denied},
      {412, "leader name does not match", "", Code::conflict, Reason::leader_mismatch},
      {412, "?", "X-Spilo-Error: already_leader", Code::conflict, Reason::already_leader},
      {412, "?", "X-Spilo-Error: of_a_later_release", Code::conflict, Reason::conflict},
      {503, "?", "X-Spilo-Error: store_denied", Code::denied, Reason::store_denied},
      {503, "Switchover failed", "", Code::command_failed, Reason::command_failed},
      {503, "Switchover status unknown", "", Code::ambiguous, Reason::ambiguous}};
  for (const auto& [status, body, header, code, reason] : rows) {
    CliWorld world;
    StubApi api(answers(status, body), header);
    world.put_cluster(api.url());
    const bool as_wanted = fails(client_of(world).switchover("n2"), code, reason);
    CHECK(as_wanted);
  }
}
