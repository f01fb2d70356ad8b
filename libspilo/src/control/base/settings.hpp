// The settings with which a command reaches the store and the members. They come from a YAML file
// (of spiloctl, patronictl or a node), the environment and a URL.
#pragma once

#include <string>

#include "net/http.hpp"
#include "spilo/config/load.hpp"

namespace spilo::control {

struct Settings {
  std::string source;          // the file's name, for messages
  config::StoreOptions store;  // its scope may be empty; unused with --node
  std::string user;            // for requests that change something; empty: none
  std::string password;
  net::TlsOptions tls;
  std::string node_url;      // read the cluster through this node, not from the store; empty: none
  std::string own_node_url;  // the node that the file describes; empty: none
  std::string former_password = {};  // is tried after `password`; empty: none
};

struct Sources {
  std::string file;       // empty: none
  std::string store_url;  // replaces the file's store; empty: none
  std::string node_url;   // as Settings::node_url
  bool insecure = false;  // accept any certificate of a member
};

// Throws Stop if the configuration has errors. Its message lists all of them.
Settings read_settings(const Sources& sources, const config::Environment& variables);

}  // namespace spilo::control
