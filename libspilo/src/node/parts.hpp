// Derives the options of a node's parts from the configuration. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "guard/process_guard.hpp"
#include "net/http_peers.hpp"
#include "rest/access.hpp"
#include "rest/http_server.hpp"
#include "spilo/config/config.hpp"

namespace spilo::node {

rest::HttpServerOptions server_options(const config::RestOptions& rest);
rest::AccessOptions access_options(const config::RestOptions& rest);
std::optional<rest::TlsServerOptions> tls_options(const config::RestOptions& rest);
net::HttpPeersOptions peer_options(const config::Config& config);
GuardOptions guard_options(const config::Config& config);

// Returns the names of the settings that have changed, but take effect only when the agent is
// restarted.
std::vector<std::string> fixed_differences(const config::Config& now, const config::Config& next);

}  // namespace spilo::node
