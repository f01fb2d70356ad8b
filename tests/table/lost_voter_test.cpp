// Table tests of a leader that loses its voters. `sync` must go on naming standbys that can take
// over, because the leader itself may be the node that is cut off.
#include <doctest/doctest.h>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: in strict mode a lost voter stays until its replacement is complete") {
  const auto loses_n2 = [](Case& c, const char* names, Duration since_set) {
    leads(c, "on", "2", 0, names);
    c.config().synchronous_mode_strict = true;
    c.memory.sync_asked_at = t0 - since_set;
  };
  const auto starts = [](Case& c) {
    streams(c, "n3");
    c.cluster().members[2].state = "starting";
    c.cluster().members[2].home = "3";
    c.cluster().members[2].xlog_location = Lsn{};
  };
  check({
      {"commits first wait for the lost voter and for its replacement",
       [&](Case& c) {
         loses_n2(c, "n2", 1min);
         streams(c, "n3");
       },
       "keep-lock",
       {"set-sync-names '2 (n2,n3)'"}},
      {"commits first wait for a silent voter and for its replacement",
       [&](Case& c) {
         loses_n2(c, "n2", 1min);
         streams(c, "n2", 950);
         c.memory.confirmations["n2"] = {.end = Lsn{950}, .since = t0 - 1min};
         streams(c, "n3", 950);
       },
       "keep-lock",
       {"set-sync-names '2 (n2,n3)'"}},
      {"a new leader replaces the lost voter at once",
       [&](Case& c) {
         loses_n2(c, "n2", 1min);
         c.node().just_opened = true;
         c.cluster().members[1].state = "stopped";
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"the lost voter stays as long as its replacement confirms nothing",
       [&](Case& c) {
         loses_n2(c, "2 (n2,n3)", 1min);
         streams(c, "n3", 950);
         c.cluster().members[2].home = "3";
         c.cluster().members[2].xlog_location = Lsn{800};
         c.memory.confirmations["n3"] = {.end = Lsn{950}, .since = t0 - 1s};
       },
       "keep-lock",
       {"probe n3"}},
      {"the lost voter stays as long as its replacement lacks commits",
       [&](Case& c) {
         loses_n2(c, "2 (n2,n3)", 1min);
         streams(c, "n3", 899);
       },
       "keep-lock",
       {}},
      {"a complete replacement takes the place of the lost voter",
       [&](Case& c) {
         loses_n2(c, "2 (n2,n3)", 10ms);
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n3"} fenced)"}},
      {"a replacement that has all WAL gets a second to show its data",
       [&](Case& c) {
         loses_n2(c, "2 (n2,n3)", 900ms);
         starts(c);
       },
       "keep-lock",
       {"probe n3"}},
      {"the lost voter leaves if its replacement can start only after a commit",
       [&](Case& c) {
         loses_n2(c, "2 (n2,n3)", 1s);
         starts(c);
       },
       "keep-lock",
       {"probe n3", R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
  });
}

TEST_CASE("decide: lost quorum voters stay while no other standby is complete") {
  check({
      {"with quorum commit all voters stay if the only one that still streams lacks commits",
       [](Case& c) {
         leads(c, "quorum", "234", 1, "ANY 2 (n2,n3,n4)");
         streams(c, "n3", 899);
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":2,"sync_standby":"n2,n3,n4"} fenced)"}},
      {"with quorum commit the lost voters stay beside a new standby that lacks commits",
       [](Case& c) {
         leads(c, "quorum", "24", 1, "ANY 1 (n2)");
         streams(c, "n3", 899);
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":2,"sync_standby":"n2,n3,n4"} fenced)"}},
  });
}
