// The checks of one node, as pure functions of the gathered facts. No finding contains a secret.
#pragma once

#include <string_view>

#include "machine_facts.hpp"
#include "model/doctor.hpp"
#include "pg/diagnose/server_facts.hpp"
#include "rest/access.hpp"
#include "runtime/status_board.hpp"
#include "store_facts.hpp"

namespace spilo::doctor {

inline bool is_local_host(std::string_view host) {
  return host == "localhost" || rest::is_loopback(host);
}

void check_file(Findings& out, const config::Config& file);
void check_machine(Findings& out, const config::Config& file, const MachineFacts& machine);
void check_store_servers(Findings& out, const std::vector<StoreServer>& servers);
void check_server(Findings& out,
                  const pg::PgOptions& options,
                  const PublicStatus& status,
                  const pg::ServerFacts& server);
// Only for the leader. `view` has a configuration.
void check_slots(Findings& out,
                 const ClusterView& view,
                 const NodeName& leader,
                 const pg::ServerFacts& server);
void check_consumers(Findings& out, const ClusterView& view, const NodeView& leader);
// For each member, because a replica shows the problem only after its promotion.
void check_plugins(Findings& out, const DynamicConfig& config, const pg::ServerFacts& server);

// No agent knows the slots of the others, so the client compares them: see findings_of_slots().
json::Value logical_slots_json(const pg::ServerFacts& server);

}  // namespace spilo::doctor
