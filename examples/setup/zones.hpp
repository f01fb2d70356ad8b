// What follows from the zones of the machines: a setting, warnings and bundles. Pure functions.
#pragma once

#include "setup/cluster.hpp"

namespace setup {

constexpr const char* cross_site_key = "bootstrap.dcs.synchronous_cross_site";

// The zones of the database machines, sorted. With another flag, those of the machines that have it.
Words zones_of(const Cluster& cluster, bool Machine::* flag = &Machine::postgres);
// The value of synchronous_cross_site that suits the machines. Empty: the default.
std::string suitable_cross_site(const Cluster& cluster);
// Tells which zone's loss the cluster would not survive. `node` is the file of one of its nodes.
// `former` is the result of suitable_cross_site() before a change of the machines.
Words zone_warnings(const Cluster& cluster,
                    const Value& node,
                    const std::optional<std::string>& former);

// Each zone has a bundle for its applications' machines, whose router reads from that zone.
Machine app_router_in(const std::string& zone);
std::string bundle_name(const Machine& machine);

}  // namespace setup
