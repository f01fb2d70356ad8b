// Table tests of synchronous_cross_site, and of the other decisions that depend on zones.
#include <doctest/doctest.h>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// `zones` has a letter for each of n1, n2 and n3. A space: no zone.
void give_zones(Case& c, std::string_view zones, CrossZone mode = CrossZone::any) {
  for (std::size_t i = 0; i < zones.size(); ++i)
    if (zones[i] != ' ') c.cluster().members[i].zone = zones.substr(i, 1);
  c.id.zone = c.cluster().members[0].zone;
  c.cluster().status.zone = c.memory.status_written.zone = c.id.zone;
  c.config().synchronous_cross_site = mode;
}

// The standby n2 has more WAL than n3. Commits wait for no standby yet.
auto in_zones(const char* sync, std::string_view zones, CrossZone mode) {
  return [=](Case& c) {
    leads(c, sync, "", 0, "");
    give_zones(c, zones, mode);
    streams(c, "n2");
    streams(c, "n3", 950);
  };
}

}  // namespace

TEST_CASE("decide: the zones of the synchronous standbys") {
  using enum CrossZone;
  check({
      {"any ignores zones", in_zones("on", "aab", any), "keep-lock", {"set-sync-names 'n2'"}},
      {"remote_only chooses another zone",
       in_zones("on", "aab", remote_only),
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"prefer_remote chooses another zone",
       in_zones("on", "aab", prefer_remote),
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a quorum of prefer_remote has no local standby without a shortage",
       in_zones("quorum", "aab", prefer_remote),
       "keep-lock",
       {"set-sync-names 'ANY 1 (n3)'"}},
      {"a quorum of remote_only has all other zones",
       in_zones("quorum", "abc", remote_only),
       "keep-lock",
       {"set-sync-names 'ANY 1 (n2,n3)'"}},
      {"prefer_remote falls back to a local standby",
       in_zones("on", "aaa", prefer_remote),
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"remote_only without strict mode commits alone",
       in_zones("on", "aaa", remote_only),
       "keep-lock",
       {}},
      {"local_only chooses the own zone",
       in_zones("quorum", "aba", local_only),
       "keep-lock",
       {"set-sync-names 'ANY 1 (n3)'"}},
      {"prefer_local chooses the own zone",
       in_zones("on", "aba", prefer_local),
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a standby without a zone is not remote",
       in_zones("on", "a b", remote_only),
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a standby without a zone is not local",
       in_zones("on", "a a", local_only),
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a leader without a zone uses any",
       in_zones("on", "  b", remote_only),
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"strict remote_only does not keep a local voter",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         give_zones(c, "aab", remote_only);
         c.config().synchronous_mode_strict = true;
         c.memory.sync_alone = true;
         streams(c, "n2");
       },
       "keep-lock",
       {"set-sync-names '__patroni_strict_sync_replica_placeholder__'"}},
  });
}

TEST_CASE("decide: a member that should lead becomes a voter") {
  const auto prefers_n3 = [](Case& c) {
    in_zones("on", "aab", CrossZone::any)(c);
    c.cluster().members[2].tags.failover_priority = 2;
  };
  check({
      {"failover_priority alone does not choose the voter",
       prefers_n3,
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"with failback_after failover_priority chooses the voter",
       [&](Case& c) {
         prefers_n3(c);
         c.config().failback_after = 300s;
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a member of a preferred zone joins a voter that it will replace",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         give_zones(c, "aab");
         c.config().preferred_sites = {"b"};
         streams(c, "n2");
         streams(c, "n3", 850);
       },
       "keep-lock",
       {"set-sync-names '2 (n2,n3)'"}},
      {"sync_priority comes before a preferred zone",
       [&](Case& c) {
         prefers_n3(c);
         c.config().preferred_sites = {"b"};
         c.cluster().members[1].tags.sync_priority = 2;
       },
       "keep-lock",
       {"set-sync-names 'n2'"}},
  });
}
