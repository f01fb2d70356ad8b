// When an agent starts, the store may already have keys with its name. Tests how the agent finds
// out whether they are its own, or belong to another server that uses the same name.
#include <doctest/doctest.h>

#include "healthy.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

constexpr const char* here = "data@boot";

struct Start {
  const char* sentence;
  std::function<void(Case&, Member&)> delta;
  std::string home;
  bool waits;
  bool asks = true;  // the starting agent asks the agent that wrote the keys
};

}  // namespace

TEST_CASE("an agent uses its name only if no key with this name can belong to another server") {
  const auto led = [](Case& c, Member&) { c.i_lead(); };
  const auto moved = [](Member& member) {
    member.conn_url = "postgres://10.0.0.1:5433/postgres";
    member.api_url = "http://10.0.0.1:8009/patroni";
  };
  const Start rows[] = {
      {"a restarted agent uses the keys of a leader with its data", led, here, false, false},
      {"a restarted agent uses the keys of an earlier version, which do not name the device",
       led,
       "data@boot-8.1",
       false,
       false},
      {"an agent on a snapshot of the leader's volume on the same machine asks at its address",
       [](Case& c, Member& member) {
         c.i_lead();
         member.home = "data@boot-8.1";
       },
       "data@boot-8.2",
       false},
      {"an agent that can't read the id of the boot asks at the leader's address",
       [](Case& c, Member& member) {
         c.i_lead();
         member.home = "data@-8.1";
       },
       "data@-8.1",
       false},
      {"after a reboot an agent asks at the leader's address because it may be on a clone",
       led,
       "data@later",
       false},
      {"after a reboot an agent asks at a replica's address because it may be on a clone",
       [](Case&, Member&) {},
       "data@later",
       false},
      {"an agent with other data than the leader of its name waits", led, "copy@boot", true},
      {"an agent with an empty directory waits if its name leads", led, "", true},
      {"an agent with an empty directory waits if its name was a primary without a lock",
       [](Case& c, Member& member) {
         c.nobody_leads();
         member.role = "primary";
       },
       "",
       true},
      {"an agent with an empty directory does not wait if its name was a replica",
       [](Case&, Member&) {},
       "",
       false},
      {"an agent whose address was changed uses the keys of a leader with its data",
       [&](Case& c, Member& member) {
         c.i_lead();
         moved(member);
       },
       here,
       false,
       false},
      {"an agent on another machine waits if its name leads",
       [&](Case& c, Member& member) {
         c.i_lead();
         moved(member);
       },
       "",
       true},
      {"an agent on a clone of a replica's disk waits",
       [&](Case&, Member& member) { moved(member); },
       "data@clone",
       true},
      {"an agent on another machine waits if its name is a replica",
       [&](Case&, Member& member) { moved(member); },
       "",
       true},
      {"an agent on another machine only asks if the member key was imported without a session",
       [&](Case&, Member& member) {
         moved(member);
         member.session = SessionId{};
       },
       "",
       false},
      {"an agent does not wait if the keys have its address but do not identify the data",
       [](Case& c, Member& member) {
         c.i_lead();
         member.home.clear();
       },
       here,
       false},
      {"an agent with an empty directory waits if the keys do not identify the data",
       [](Case& c, Member& member) {
         c.i_lead();
         member.home.clear();
       },
       "",
       true},
      {"an agent waits if only the lock has its name and the address is another one",
       [](Case& c, Member&) {
         c.i_lead();
         c.cluster().term.conn_url = "postgres://10.0.0.9:5432/postgres";
         c.cluster().members.erase(c.cluster().members.begin());
       },
       here,
       true,
       false},
      {"an agent asks at the address that failsafe has for its name",
       [](Case& c, Member&) { c.cluster().members.erase(c.cluster().members.begin()); },
       "",
       false},
      {"an agent uses a name that no key has",
       [](Case& c, Member&) {
         c.cluster().members.erase(c.cluster().members.begin());
         c.cluster().failsafe.reset();
       },
       "",
       false,
       false},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      auto c = healthy();
      auto& member = c.cluster().members.front();
      member.home = here;
      member.session = SessionId("s0");
      row.delta(c, member);
      const auto use = ha::name_in_use(c.id, c.cluster(), row.home);
      CAPTURE(use.why);
      CHECK(!use.why.empty() == row.waits);
      CHECK(!use.api_url.empty() == row.asks);
    }
  }
}

TEST_CASE("only an agent's own answer shows that it runs") {
  struct Answer {
    const char* sentence;
    const char* body;
    bool is_there;
  };
  const Answer rows[] = {
      {"an agent of that name", R"({"patroni": {"scope": "demo", "name": "n1"}})", true},
      {"the address belongs to another node", R"({"patroni": {"name": "n2"}})", false},
      {"Patroni before 3.1 has no name in it", R"({"patroni": {"scope": "demo"}})", true},
      {"a proxy that does not reach the agent", "<html>Bad Gateway</html>", false},
      {"one that says so in JSON", R"({"error": "no upstream"})", false},
      {"one that says nothing", "", false},
      {"one that answers with a list", "[]", false},
  };
  for (const auto& row : rows) {
    CAPTURE(std::string(row.sentence));
    CHECK(ha::is_agent_named(NodeName("n1"), row.body) == row.is_there);
  }
  CHECK(ha::is_agent_named(NodeName("n1"), rows[0].body, Scope("demo")));
  CHECK_FALSE(ha::is_agent_named(NodeName("n1"), rows[0].body, Scope("other")));
}

TEST_CASE("a server belongs to no earlier agent if the machine has booted since") {
  CHECK(is_other_boot("a-b@1f-2-8.1", "a-b@3e-2-8.1"));
  CHECK_FALSE(is_other_boot("a-b@1f-2-8.1", "c-d@1f-2-8.2"));
  CHECK_FALSE(is_other_boot("a-b@-8.1", "a-b@1f-2-8.1"));
  CHECK_FALSE(is_other_boot("", "a-b@1f-2-8.1"));
}
