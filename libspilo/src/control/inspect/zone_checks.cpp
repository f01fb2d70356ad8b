#include "control/inspect/zone_checks.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/zones.hpp"

namespace spilo::control {
namespace {

bool can_confirm_for(const Member& leader, const Member& member, const DynamicConfig& config) {
  return member.name != leader.name && !member.tags.nosync && !member.tags.nostream &&
         ZoneRule(config, leader.zone).admits(member);
}

void check_zone_commits(doctor::Findings& out, const ClusterView& view, const Member& leader) {
  const auto& config = *view.config;
  const ZoneRule rule(config, leader.zone);
  if (leader.zone.empty() || rule.requires_second_zone()) return;

  const auto local = std::ranges::count_if(view.members, [&](const Member& member) {
    return rule.is_local(member) && can_confirm_for(leader, member, config);
  });
  constexpr const char* promise =
      "With members in three zones, run `spiloctl edit-config -s "
      "synchronous_cross_site=remote_only -s synchronous_mode_strict=true`.";
  const bool may_choose_local = !rule.wants_remote() && local >= config.synchronous_node_count;
  if (may_choose_local || leaders_zone_confirms_alone(view))
    out.add(doctor::check::zone_commits,
            fmt::format("Zone {} can confirm commits alone, so its loss can lose acknowledged "
                        "commits.",
                        leader.zone),
            rule.wants_remote() ? "Start a standby in another zone."
                                : std::string(promise) + " With two zones, use prefer_remote.");
  else if (local > 0 || !config.synchronous_mode_strict)
    out.add({doctor::check::zone_commits.code, doctor::Level::advice},
            fmt::format("Zone {} confirms commits alone while no standby in another zone streams.",
                        leader.zone),
            promise);
}

// The members that could lead by themselves after the loss of `zone`.
std::vector<const Member*> leaders_without(const ClusterView& view,
                                           const Member& leader,
                                           const std::string& zone) {
  if (leader.zone != zone) return {&leader};
  const bool counts_votes = view.config->synchronous_mode && !view.config->standby_cluster;
  const auto& sync = view.sync;
  const auto votes = std::ranges::count_if(view.members, [&](const Member& member) {
    return member.zone != zone && sync.names(member.name);
  });

  std::vector<const Member*> out;
  for (const auto& member : view.members) {
    const bool has_votes = votes > sync.quorum && (sync.quorum > 0 || sync.names(member.name));
    if (member.zone != zone && is_eligible(member) && (has_votes || !counts_votes))
      out.push_back(&member);
  }
  return out;
}

void check_zone_leader(doctor::Findings& out,
                       const ClusterView& view,
                       const Member& leader,
                       const std::string& zone) {
  const auto& config = *view.config;
  const auto leaders = leaders_without(view, leader, zone);
  if (leaders.empty())
    return out.add(
        doctor::check::zone_leader,
        fmt::format("After the loss of zone {}, no member could take over by itself.", zone),
        "Run a member without the tag nofailover in another zone. In a synchronous mode, set "
        "synchronous_cross_site to remote_only or prefer_remote.");

  if (!config.synchronous_mode || !config.synchronous_mode_strict || config.standby_cluster) return;
  const auto has_standby = [&](const Member* next) {
    return std::ranges::any_of(view.members, [&](const Member& member) {
      return member.zone != zone && can_confirm_for(*next, member, config);
    });
  };
  if (!std::ranges::all_of(leaders, has_standby))
    out.add(
        doctor::check::zone_leader,
        fmt::format("After the loss of zone {}, commits could wait for a standby until the zone "
                    "returns.",
                    zone),
        "Add a standby in a further zone, or choose a synchronous_cross_site that admits the "
        "remaining standbys.");
}

// The zone of the members on this host. Empty: there are none, or they name several zones.
std::string zone_of_host(const ClusterView& view, const std::string& host) {
  std::set<std::string> zones;
  for (const auto& member : view.members)
    if (const auto at = codec::parse_conn_url(member.conn_url); at && at->host == host)
      zones.insert(member.zone);
  return zones.size() == 1 ? *zones.begin() : std::string();
}

void check_zone_store(doctor::Findings& out, const ClusterView& view, const json::Array& hosts) {
  std::map<std::string, std::size_t> voters;  // by zone
  std::vector<std::string> unknown;
  for (const auto& host : hosts)
    if (const auto zone = zone_of_host(view, host.scalar_text()); zone.empty())
      unknown.push_back(host.scalar_text());
    else
      ++voters[zone];

  const auto may_lose = (hosts.size() - 1) / 2;
  std::size_t most = 0;
  for (const auto& [zone, count] : voters) {
    most = std::max(most, count);
    if (count > may_lose)
      out.add(doctor::check::zone_store,
              fmt::format("Zone {} has {} of the store's {} members, so the store stops without "
                          "it, and no member can take over.",
                          zone,
                          count,
                          hosts.size()),
              "Spread the store over three zones. The third one needs no database.");
  }
  if (most <= may_lose && most + unknown.size() > may_lose)
    out.skip(doctor::check::zone_store,
             fmt::format("The zone of the store's members on {} is not known.",
                         fmt::join(unknown, ", ")),
             "Check by hand that a majority of the store's members remains without any one zone.");
}

}  // namespace

std::vector<doctor::Finding> findings_of_zones(const ClusterView& view,
                                               const std::map<NodeName, json::Value>& answers) {
  std::set<std::string> zones;
  for (const auto& member : view.members)
    if (!member.zone.empty()) zones.insert(member.zone);
  if (!view.config) return {};

  doctor::Findings out;
  if (const auto vacant = vacant_zones(*view.config, view); !vacant.empty())
    out.add(doctor::check::zone_vacant,
            fmt::format("The setting {}.", vacant),
            "Correct preferred_sites, or `site` in the nodes' files. Upper and lower case differ.");
  if (zones.empty() && view.config->synchronous_cross_site == CrossZone::any)
    return std::move(out.all);

  for (const auto& member : view.members) {
    out.member = member.name.str();
    if (member.zone.empty())
      out.add(doctor::check::zone_missing,
              "The member has no zone. While it leads, synchronous_cross_site has no effect.",
              "Set `site` in the node's file, or update its agent.");
  }
  out.member.clear();

  if (const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr) {
    if (view.config->synchronous_mode && !view.config->standby_cluster)
      check_zone_commits(out, view, *leader);
    for (const auto& zone : zones) check_zone_leader(out, view, *leader, zone);
  }

  for (const auto& [name, answer] : answers) {
    const auto* listed = answer.find("store_voters");
    const auto* hosts = listed == nullptr ? nullptr : listed->as_array();
    if (zones.empty() || hosts == nullptr || hosts->empty()) continue;
    check_zone_store(out, view, *hosts);
    break;
  }
  return std::move(out.all);
}

}  // namespace spilo::control
