// Tests which writes of member keys a node takes from the watch, and for which it reads the store.
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("machine: only a replica's new position needs no read") {
  auto c = healthy();
  c.cluster().index = {100};
  ha::StoreChanged event{{c.cluster().members[2]}, {101}};
  auto& written = event.members.front();
  written.xlog_location = Lsn{2000};
  ++written.key_version.count;

  bool needs_read = true;
  bool is_reading = false;
  SUBCASE("a position") {
    needs_read = false;
  }
  SUBCASE("another state") {
    written.state = "stopped";
  }
  SUBCASE("another session") {
    written.session = SessionId("other");
  }
  SUBCASE("a recreated key") {
    ++written.key_version.era;
  }
  SUBCASE("a new member") {
    written.name = NodeName("n4");
  }
  SUBCASE("the leader's key") {
    c.lead("n3", "m3");
  }
  SUBCASE("a free lock") {
    c.cluster().leader.reset();
  }
  SUBCASE("a report that is older than the last read") {
    event.index = {99};
  }
  SUBCASE("a report during a read") {
    is_reading = true;
  }
  SUBCASE("a report without values") {
    event.members.clear();
  }

  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::Woke{});
  machine.step(t0, {}, ha::ClusterRead{c.cluster()});
  if (is_reading) machine.step(t0, {}, ha::StoreChanged{});
  const auto decision = machine.step(t0, {}, event);
  const auto& facts = machine.facts();
  CHECK((effect_of<ha::ReadCluster>(decision) != nullptr || facts.cluster_stale) == needs_read);
  const NodeName replica("n3");
  CHECK(facts.cluster->member(replica)->xlog_location == Lsn{needs_read ? 0U : 2000U});
  CHECK(facts.known_members.at(replica) == *facts.cluster->member(replica));
}
