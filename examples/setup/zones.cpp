#include "setup/zones.hpp"

#include <algorithm>
#include <set>

#include "setup/app_router.hpp"
#include "setup/node_file.hpp"

namespace setup {
namespace {

// An empty `zone` selects the machines without a zone.
Words machines_in(const Cluster& cluster, bool Machine::* flag, const std::string& zone) {
  Words out;
  for (const auto& machine : cluster.machines)
    if (machine.*flag && machine.zone == zone) out.push_back(machine.name);
  return out;
}

void warn_of_databases(Words& out, const Cluster& cluster, const spilo::DynamicConfig& config) {
  const auto zones = zones_of(cluster);
  if (const auto names = machines_in(cluster, &Machine::postgres, ""); !names.empty())
    out.push_back(fmt::format(
        "these database machines have no zone: {}. While one of them leads, a commit can stay in "
        "one zone. Run `spilo-setup update DIRECTORY --zones {}=ZONE`",
        fmt::join(names, ", "),
        names.front()));
  if (zones.size() == 1)
    return out.push_back(
        fmt::format("only zone {} has database machines, so the cluster does not survive its loss. "
                    "Add machines in two further zones",
                    zones.front()));

  const auto mode = config.synchronous_cross_site;
  const bool exclusive = mode == spilo::CrossZone::remote_only;
  if (!config.synchronous_mode || (!exclusive && mode != spilo::CrossZone::prefer_remote))
    out.emplace_back(
        "your settings let a commit stay in one zone, so the loss of a zone can lose acknowledged "
        "commits. Remove synchronous_mode and synchronous_cross_site from settings.yml");
  else if (!exclusive || !config.synchronous_mode_strict)
    out.emplace_back(
        "commits stay in the leader's zone while no other zone streams, and the loss of the "
        "leader's zone then loses them. To rule this out, use three zones, remote_only and strict "
        "mode");

  if (!config.synchronous_mode || !config.synchronous_mode_strict) return;
  const auto all = cluster.addresses(&Machine::postgres).size();
  for (const auto& zone : zones) {
    const auto left = all - machines_in(cluster, &Machine::postgres, zone).size();
    if (left < 2 || (exclusive && zones.size() < 3))
      out.push_back(
          fmt::format("without zone {}, commits wait for a standby. Add a database machine in a "
                      "third zone",
                      zone));
  }
}

void warn_of_etcd(Words& out, const Cluster& cluster) {
  const auto all = cluster.addresses(&Machine::etcd).size();
  if (all == 0) return;

  const auto may_lose = (all - 1) / 2;
  std::size_t most = 0;
  for (const auto& zone : zones_of(cluster, &Machine::etcd)) {
    const auto count = machines_in(cluster, &Machine::etcd, zone).size();
    most = std::max(most, count);
    if (count > may_lose)
      out.push_back(
          fmt::format("zone {} has {} of etcd's {} members, so no machine can take over without "
                      "it. Spread etcd over three zones, such as with "
                      "`--etcd-only NAME=ADDRESS@ZONE`",
                      zone,
                      count,
                      all));
  }

  const auto unknown = machines_in(cluster, &Machine::etcd, "");
  if (most <= may_lose && most + unknown.size() > may_lose)
    out.push_back(fmt::format(
        "these members of etcd have no zone: {}. etcd may lose its majority with one zone. Run "
        "`spilo-setup update DIRECTORY --zones {}=ZONE`",
        fmt::join(unknown, ", "),
        unknown.front()));
}

}  // namespace

Words zones_of(const Cluster& cluster, bool Machine::* flag) {
  std::set<std::string> zones;
  for (const auto& machine : cluster.machines)
    if (machine.*flag && !machine.zone.empty()) zones.insert(machine.zone);
  return {zones.begin(), zones.end()};
}

std::string suitable_cross_site(const Cluster& cluster) {
  // With two zones, remote_only would stop all commits when one zone fails.
  const auto zones = zones_of(cluster).size();
  return zones > 2 ? "remote_only" : zones == 2 ? "prefer_remote" : "";
}

Words zone_warnings(const Cluster& cluster,
                    const Value& node,
                    const std::optional<std::string>& former) {
  Words out;
  // A running cluster does not read `bootstrap`.
  const auto mode = suitable_cross_site(cluster);
  if (former && former != mode && text_at(node, cross_site_key) == mode)
    out.push_back(
        fmt::format("these zones need another setting. Run `spiloctl edit-config -s "
                    "synchronous_cross_site={}{}` {}",
                    mode.empty() ? "any" : mode,
                    mode == "remote_only" ? " -s synchronous_mode_strict=true" : "",
                    former == "remote_only" ? "first, or commits can wait for a zone that is gone"
                                            : "when you have installed the bundles"));
  if (zones_of(cluster).empty()) return out;

  warn_of_databases(out, cluster, expected_configuration(cluster, node));
  warn_of_etcd(out, cluster);
  return out;
}

Machine app_router_in(const std::string& zone) {
  auto out = app_router;
  out.zone = zone;
  return out;
}

std::string bundle_name(const Machine& machine) {
  const bool of_zone = machine.is_application() && !machine.zone.empty();
  return of_zone ? machine.name + '@' + machine.zone : machine.name;
}

}  // namespace setup
