// The settings with which spiloctl reaches the store and the members. They come from a YAML file
// (of spiloctl, patronictl or a node), the environment and the command line.
#pragma once

#include <string>

#include "cli/app.hpp"
#include "spilo/config/load.hpp"
#include "spilo/net/http.hpp"

namespace spilo::cli {

struct Settings {
  std::string source;          // the file's name, for messages
  config::StoreOptions store;  // its scope may be empty; unused with --node
  std::string user;            // for requests that change something; empty: none
  std::string password;
  net::TlsOptions tls;
  std::string node_url;      // read the cluster through this node, not from the store; empty: none
  std::string own_node_url;  // the node that the file describes; empty: none
};

// Throws Stop if the configuration has errors. Its message lists all of them.
Settings load_settings(const App& app);

}  // namespace spilo::cli
