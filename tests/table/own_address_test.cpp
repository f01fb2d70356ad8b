// Tests which address a node publishes for its server.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using namespace std::chrono_literals;

namespace {

constexpr const char* next_url = "postgres://10.0.0.7:5433/postgres";
constexpr const char* listening_url = "postgres://172.16.0.1:5432/postgres";  // behind NAT

std::string url_of(const ha::Machine& machine) {
  return ha::conn_url(machine.identity(), machine.facts());
}

}  // namespace

TEST_CASE("address: a new machine with the last leader's name does not publish its address") {
  auto c = healthy();
  c.cluster().members.clear();
  c.facts.lock_granted = dcs::Version{};
  c.cluster().term.holder = c.id.node;
  c.cluster().term.conn_url = "postgres://10.0.0.9:5432/postgres";
  c.node().former_url = listening_url;
  CHECK(ha::conn_url(c.id, c.facts) == listening_url);
}

TEST_CASE("address: a node publishes a new address only once its server listens there") {
  auto c = healthy();
  const std::string before = c.id.conn_url;
  auto moved = c.id;
  moved.conn_url = next_url;
  bool restarted = false;
  SUBCASE("the agent reloads its configuration") {}
  SUBCASE("the agent restarts") {
    restarted = true;
  }
  ha::Machine machine(restarted ? moved : c.id);
  if (!restarted) {
    look(machine, c, t0);
    machine.step(t0 + 1s, WallTime{}, ha::IdentityChanged{moved});
    CHECK(url_of(machine) == before);
  }
  c.node().former_url = listening_url;
  look(machine, c, t0 + 2s);
  CHECK(url_of(machine) == before);
  // The member key expires, and pg_ctl restarts the server with its old options.
  c.cluster().members.clear();
  auto down = c;
  down.stopped();
  look(machine, down, t0 + 3s);
  CHECK(url_of(machine) == next_url);
  look(machine, c, t0 + 4s);
  CHECK(url_of(machine) == before);
  c.node().former_url.clear();
  look(machine, c, t0 + 5s);
  CHECK(url_of(machine) == next_url);
}

TEST_CASE("address: a restarted leader uses the address in `term` only for an unmoved server") {
  auto c = healthy();
  c.i_lead();
  const std::string before = c.id.conn_url;
  c.cluster().term.conn_url = before;
  c.id.conn_url = c.cluster().members[0].conn_url = next_url;
  c.node().problem = "the server refuses the login";
  CHECK(ha::conn_url(c.id, c.facts) == next_url);
  c.node().former_url = listening_url;
  CHECK(ha::conn_url(c.id, c.facts) == before);
}

TEST_CASE("address: a node publishes the observed address if the store has no former one") {
  auto c = healthy();
  c.node().former_url = listening_url;
  CHECK(ha::conn_url(c.id, c.facts) == listening_url);
}
