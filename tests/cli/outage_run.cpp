// Tests `list` and `why` of the real spiloctl while the store is away, or has no cluster yet.
#include "cli_world.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// A cluster of one node, whose file names an etcd that does not run.
struct Outage {
  Outage() : api([this](const StubApi::Request& request) { return answer(request.path); }) {
    std::ofstream(world.config()) << "scope: demo\netcd3: {host: '127.0.0.1:" << free_port()
                                  << "'}\nrestapi: {listen: '" << api.url().substr(7) << "'}\n";
  }
  std::pair<int, std::string> answer(const std::string& path) const {
    if (path == "/cluster" && knows_cluster)
      return {200,
              R"({"scope":"demo","store_problem":"etcd is silent","members":[{"name":"n1",)"
              R"("role":"leader","state":"running","api_url":")" +
                  api.url() + "\"}" + other_member + "]}"};
    if (path == "/config") return {200, config};
    if (path.starts_with("/why"))
      return {200,
              R"({"records":[{"sequence":1,"time":"2026-01-02T03:04:05+00:00","node":"n1",)"
              R"("rule":"failsafe","sentence":"going on"}]})"};
    if (path != "/leader" && path != "/patroni") return {503, ""};
    return {leads ? 200 : 503,
            R"({"patroni":{"name":"n1","scope":"demo"},"state":"running","role":")" +
                std::string(leads ? "primary" : "replica") + R"(","spilo":{)" + own + "}}"};
  }

  bool knows_cluster = true;
  bool leads = true;
  std::string config = R"({"failsafe_mode":true})";
  std::string own = R"("lease_ms":4200)";
  std::string other_member;
  CliWorld world;
  StubApi api;
};

}  // namespace

TEST_CASE("without the store, list and why ask the node of the file, and say that writes go on") {
  Outage outage;
  const auto list = outage.world.ctl({"list"});
  CHECK(list.code == 0);
  CHECK(has(list.out, "| Leader | running |"));
  CHECK(has(list.out, "does not reach the store: etcd is silent"));
  CHECK(has(list.out, "Writes go on: n1 is the primary."));
  const auto why = outage.world.ctl({"why"});
  CHECK(why.code == 0);
  CHECK(has(why.out, "Now: n1: going on"));
  CHECK(has(why.out, "Writes go on"));
  const auto json = outage.world.ctl({"list", "-f", "json"});
  CHECK(json.out.ends_with("}]\n"));
  CHECK(has(json.err, "Writes go on"));
  // The node does not answer for another store.
  const auto other = "sqlite://" + (outage.world.directory / "missing.db");
  const auto elsewhere = outage.world.ctl({"-d", other, "list"});
  CHECK(elsewhere.code == 1);
  CHECK(has(elsewhere.err, "missing.db"));
}

TEST_CASE("without the store, list does not promise writes that it has not seen") {
  Outage outage;
  std::string expected;
  SUBCASE("the lease ends") {
    outage.config = R"({"failsafe_mode":false})";
    expected = "writes stop within 5 s";
  }
  SUBCASE("commits wait") {
    outage.own = R"("sync_problem":"n2 confirms nothing")";
    expected = "its commits may wait: n2 confirms nothing";
  }
  SUBCASE("the last leader was demoted") {
    outage.leads = false;
    expected = "Writes have stopped";
  }
  SUBCASE("a member is silent") {
    outage.leads = false;
    outage.other_member = R"(,{"name":"n2","role":"replica","api_url":"http://127.0.0.1:1"})";
    expected = "It is unknown whether writes go on: n2 does not answer.";
  }
  SUBCASE("the agent has never read the store") {
    outage.leads = outage.knows_cluster = false;
    expected = "the node does not know the other members";
  }
  const auto ran = outage.world.ctl({"list"});
  CHECK(ran.code == 0);
  CHECK_MESSAGE(has(ran.out, expected), ran.out);
  CHECK(has(ran.out, "| Leader ") == outage.leads);
}

TEST_CASE("list says that a new cluster is being created") {
  CliWorld world;
  world.put("members/n1", R"({"state":"stopped","role":"uninitialized"})");
  CHECK(has(world.ctl({"list"}).out, " The cluster has not been created yet.\n"));
  world.put("initialize", "");
  const auto ran = world.ctl({"list"});
  CHECK(has(ran.out, " The cluster is being created."));
  CHECK_FALSE(has(ran.out, "No member leads"));
  // An emptied store is no new cluster.
  world.erase("initialize");
  world.put_member("n2", "http://127.0.0.1:1");
  CHECK(has(world.ctl({"list"}).out, "No member leads"));
}
