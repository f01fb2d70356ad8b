// What `doctor`, `list` and `why` say about zones.
#include "control/inspect/zone_checks.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "model/cluster_document.hpp"

namespace spilo::control {
namespace {

// n1 leads. `zones` has a letter for each member, or a space. `voters` has their digits.
ClusterView zoned_cluster(std::string_view zones,
                          const char* cross_site,
                          std::string_view voters,
                          bool strict = true) {
  ClusterView view;
  view.config = parse_dynamic_config(json::Value::object()
                                         .set("synchronous_mode", "quorum")
                                         .set("synchronous_mode_strict", strict)
                                         .set("synchronous_cross_site", cross_site));
  for (const char zone : zones) {
    auto& member = view.members.emplace_back();
    member.name = NodeName(fmt::format("n{}", view.members.size()));
    member.conn_url = fmt::format("postgres://h{}:5432/postgres", view.members.size());
    if (zone != ' ') member.zone = zone;
  }
  view.leader.emplace().holder = view.sync.leader = NodeName("n1");
  for (const char digit : voters) view.sync.voters.emplace_back(fmt::format("n{}", digit));
  view.sync.quorum = std::max(0, static_cast<int>(voters.size()) - 1);
  return view;
}

// `store` has a digit for each host of the store.
std::string zone_codes(const ClusterView& view, std::string_view store = "") {
  auto hosts = json::Value::array();
  for (const char digit : store) hosts.push(json::Value(fmt::format("h{}", digit)));
  const auto answer = json::Value::object().set("store_voters", hosts);
  std::vector<std::string> out;
  for (const auto& one : findings_of_zones(view, {{NodeName("n1"), answer}}))
    out.push_back(fmt::format("{}:{}", one.code, doctor::name_of(one.level)));
  return fmt::format("{}", fmt::join(out, " "));
}

}  // namespace

TEST_CASE("doctor: the loss of each zone") {
  CHECK(zone_codes(zoned_cluster("   ", "any", "23"), "123") == "");
  CHECK(zone_codes(zoned_cluster("aabbc", "remote_only", "345"), "135") == "");
  CHECK(zone_codes(zoned_cluster("abc", "any", "23"), "123") == "");
  CHECK(zone_codes(zoned_cluster("abc ", "remote_only", "23")) == "zone-missing:problem");
  CHECK(zone_codes(zoned_cluster(" ", "remote_only", "")) == "zone-missing:problem");

  CHECK(zone_codes(zoned_cluster("aabbc", "any", "2345")) ==
        "zone-commits:problem zone-leader:problem");
  CHECK(zone_codes(zoned_cluster("aabb", "prefer_remote", "34")) == "zone-commits:advice");
  CHECK(zone_codes(zoned_cluster("abc", "remote_only", "23", false)) == "zone-commits:advice");
  CHECK(zone_codes(zoned_cluster("aa", "prefer_remote", "2")) ==
        "zone-commits:problem zone-leader:problem");

  CHECK(zone_codes(zoned_cluster("aabb", "remote_only", "34")) ==
        "zone-leader:problem zone-leader:problem");
  auto barred = zoned_cluster("abc", "remote_only", "23");
  barred.members[1].tags.nofailover = barred.members[2].tags.nofailover = true;
  CHECK(zone_codes(barred) == "zone-leader:problem");

  const auto five = zoned_cluster("aabbc", "remote_only", "345");
  CHECK(zone_codes(five, "123") == "zone-store:problem");
  CHECK(zone_codes(five, "139") == "zone-store:not_checked");
  CHECK(zone_codes(five, "789") == "zone-store:not_checked");
  CHECK(zone_codes(five, "12345") == "");
}

TEST_CASE("list: commits that stay in the leader's zone") {
  const auto said = [](const ClusterView& view) {
    return cluster_document(view, Scope("demo")).get_string("zone_problem");
  };
  CHECK(said(zoned_cluster("aab", "prefer_remote", "2")).starts_with("commits stay in zone a"));
  CHECK(said(zoned_cluster("aab", "remote_only", "", false)).starts_with("commits stay in zone a"));
  CHECK(said(zoned_cluster("aab", "prefer_remote", "3")) == "");
  CHECK(said(zoned_cluster("aab", "remote_only", "2")) == "");
  CHECK(said(zoned_cluster("aab", "any", "2")) == "");
}

TEST_CASE("synchronous_cross_site: its values") {
  const auto document = [](json::Value value) {
    return json::Value::object()
        .set("synchronous_mode", true)
        .set("synchronous_cross_site", std::move(value));
  };
  const auto mode = [&](const char* text) {
    return parse_dynamic_config(document(text))->synchronous_cross_site;
  };
  CHECK(mode("Remote_Only") == CrossZone::remote_only);
  CHECK(mode("balanced") == CrossZone::prefer_remote);
  CHECK(validate_dynamic_config(document("local_only")).empty());
  CHECK(validate_dynamic_config(document("remote-only")).size() == 1);
  CHECK(validate_dynamic_config(document(true)).size() == 1);
}

}  // namespace spilo::control
