// Whether another machine uses this node's name. An agent that has just started finds this out from
// the keys with its name in the store.
#include "store/parts.hpp"

namespace spilo::ha {
namespace store {
namespace {

bool same_server(const std::string& one, const std::string& other) {
  const auto here = codec::parse_conn_url(one);
  const auto there = codec::parse_conn_url(other);
  return here && there && codec::to_text(*here) == codec::to_text(*there);
}

}  // namespace

}  // namespace store

NameInUse name_in_use(const Identity& identity,
                      const ClusterView& cluster,
                      const std::string& home) {
  const auto* before = cluster.member(identity.node);
  const bool leads = cluster.leader && cluster.leader->holder == identity.node;
  if (identity.plant.no_name_check) return {};
  if (before == nullptr && !leads) {
    // An agent that does not reach the store has no keys, but may lead or give promises.
    if (!cluster.failsafe || !cluster.failsafe->contains(identity.node)) return {};
    return {{}, cluster.failsafe->at(identity.node), true};
  }
  // An imported key never expires, so this agent can't wait for its end.
  if (!leads && before->imported()) return {{}, before->api_url, true};
  // The member key names the same data on the same device of this machine, which has not rebooted
  // since. So a previous run of this agent has written the key, even if the configuration file was
  // changed since. An earlier version of the agent did not write the device, which comes last.
  // In a systemd unit with ProcSubset=pid the agent can't read the id of the boot. Then the key can
  // also come from a machine of which this one is a clone.
  const bool boot_known = !home.contains("@-");
  const bool told = before != nullptr && !before->home.empty();
  if (told && boot_known && (home == before->home || home.starts_with(before->home + "-")))
    return {};

  const auto& term = cluster.term;
  const auto conn_url = before != nullptr              ? before->conn_url
                        : term.holder == identity.node ? term.conn_url
                                                       : std::string();
  const auto api_url = before != nullptr ? before->api_url : std::string();
  const bool other_api = !api_url.empty() && api_url != identity.api_url;
  if (other_api || (!conn_url.empty() && !store::same_server(conn_url, identity.conn_url)))
    return {fmt::format("a node named {} is registered at {}, and this one is at {}",
                        identity.node.str(),
                        other_api ? api_url : conn_url,
                        other_api ? identity.api_url : identity.conn_url),
            api_url};

  // A server with the role "demoted" might be a primary that is about to start again.
  const bool was_primary =
      before != nullptr &&
      (before->role == "primary" || before->role == "promoted" || before->role == "demoted");
  // These keys might come from this machine before its reboot, or from another machine of which
  // this one is a clone. To find out, the caller must ask for an agent at `api_url`.
  const NameInUse perhaps{{}, api_url};
  if (!leads && !was_primary) return perhaps;
  // Earlier versions of this agent, and Patroni, do not report which data they have. Then any data
  // in this directory might be those of the previous run.
  if (told ? same_data(before->home, home) : !home.empty()) return perhaps;
  return {fmt::format("a node named {} has led with other data than those in this data directory{}",
                      identity.node.str(),
                      home.empty() ? ", which has none" : ""),
          api_url};
}

bool is_agent_named(const NodeName& name, std::string_view body, const Scope& scope) {
  // A proxy that does not reach the agent answers by itself, without the key `patroni`. Such an
  // answer does not show that an agent runs.
  const auto document = json::parse(body);
  if (document.has_error() || document->find("patroni") == nullptr) return false;
  const auto* cluster = document->find_path("patroni.scope");
  if (!scope.empty() && (cluster == nullptr || cluster->scalar_text() != scope.str())) return false;
  // The address might belong to another node by now, so compare the names. Patroni before 3.1 does
  // not report its name.
  const auto* told = document->find_path("patroni.name");
  return told == nullptr || told->scalar_text() == name.str();
}

}  // namespace spilo::ha
