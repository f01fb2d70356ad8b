// Names of the first release that no names.txt lists, because the second release lacked them.
#include <doctest/doctest.h>

#include "spilo/testing/checkers.hpp"

namespace spilo::testing {

static_assert(requires(SimServer & server) { server.rewind_from(server, {}); });

TEST_CASE("deprecated: the phone book takes the name of a member") {
  SimPhoneBook book;
  book.enter(NodeName("n1"), {.host = 7});
  REQUIRE(book.find("n1") != nullptr);
  CHECK(book.find(NodeName("n1"))->host == 7);
  book.remove(NodeName("n1"));
  CHECK(book.find("n1") == nullptr);
}

TEST_CASE("deprecated: the checkers take a named candidate, and a step without its node") {
  SimWorld world(1);
  SimDcs store(world);
  Truth truth{world, store, Scope("demo")};
  SyncCommitChecker(truth).named("n2");
  CHECK(truth.named.contains("n2"));

  ha::Machine machine(ha::Identity{.node = NodeName("n1")});
  ClusterView paused;
  paused.config.emplace().pause = true;
  const auto decision = machine.step(world.now(), WallTime{}, ha::ClusterRead{paused});
  PauseChecker(truth).after_step(machine, decision);
  CHECK(truth.unfenced.contains("n1"));
}

TEST_CASE("deprecated: write_refused_at has the time of a write that the store refused") {
  ha::Machine machine(ha::Identity{.node = NodeName("n1")});
  const auto now = TimePoint{} + std::chrono::seconds(5);
  machine.step(now, WallTime{}, ha::WriteFailed{ha::InFlight::sync, Error(errc::conflict, "")});
  CHECK(machine.facts().write_refused_at == TimePoint{});
  machine.step(now, WallTime{}, ha::WriteFailed{ha::InFlight::sync, Error(errc::denied, "")});
  CHECK(machine.facts().write_refused_at == now);
}

}  // namespace spilo::testing
