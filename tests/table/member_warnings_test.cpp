// Tests the warnings in a node's member key.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

bool warns_of(const Case& c, const char* words) {
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* key = effect_of<ha::PublishMember>(decision);
  REQUIRE(key != nullptr);
  return key->value.find(words) != std::string::npos;
}

}  // namespace

TEST_CASE("warnings: a replica that can't copy a logical slot") {
  auto c = healthy();
  c.config().logical_slots = {{.name = "feed", .database = "app", .plugin = "pgoutput"}};
  c.cluster().status.slots["feed"] = Lsn{900};
  c.node().streaming = false;  // so no attempt begins
  CHECK_FALSE(warns_of(c, "logical slots [feed]"));
  SUBCASE("the cluster is paused") {
    c.config().pause = true;
  }
  SUBCASE("the last attempt has failed or its copy was dropped") {
    c.memory.slots_tried = {"feed"};
  }
  CHECK(warns_of(c, "logical slots [feed]"));
  c.node().logical_slots = c.config().logical_slots;
  CHECK_FALSE(warns_of(c, "logical slots [feed]"));
}

TEST_CASE("warnings: a server whose commits would wait for no standby") {
  auto c = healthy();
  c.node().synchronous_commit = "local";
  CHECK_FALSE(warns_of(c, "synchronous_commit"));
  c.config().synchronous_mode = true;
  CHECK(warns_of(c, "synchronous_commit is local"));
  c.node().synchronous_commit = "on";
  CHECK_FALSE(warns_of(c, "synchronous_commit"));
}

TEST_CASE("warnings: a server that can't archive its WAL") {
  auto c = healthy();
  c.node().archive_problem = "WAL archiving fails";
  CHECK(warns_of(c, "WAL archiving fails"));
}
