// Generates the file that a node's agent, router and backup service read.
#pragma once

#include "model/dynamic_config.hpp"
#include "setup/cluster.hpp"
#include "setup/secrets.hpp"

namespace setup {

constexpr const char* node_directory = "/etc/spilo";
constexpr const char* node_ca = "/etc/spilo/ca.crt";
// Certificate and key are one file, so that a renewal replaces both in one step.
constexpr const char* node_certificate = "/etc/spilo/node.pem";
constexpr const char* application_script = "/etc/spilo/application.sql";

// Only a node's file with Cluster::user_rules_first has this rule.
constexpr const char* local_replication_rule = "local all,replication replicator scram-sha-256";

std::string node_path(const std::string& machine);
std::string node_text(const Value& document);

// Returns the name of the store's section in the user's settings, or an empty text.
std::string store_in(const Value& settings);

constexpr const char* silence_timeout_key = "bootstrap.dcs.silence_timeout";
constexpr const char* usual_silence_timeout = "500ms";
// Whether silence_timeout would work in a new cluster, and the user's settings do not choose a value.
bool suits_silence_timeout(const Cluster& cluster, const Value& settings);
// The configuration that a new cluster with this node's document has when all its machines run.
spilo::DynamicConfig expected_configuration(const Cluster& cluster, const Value& node);

Value node_document(const Cluster& cluster, const Machine& machine, const Passwords& passwords);
// Merges the user's settings from the file `path` into a node's document.
void apply_settings(const Cluster& cluster,
                    Value& document,
                    const Value& settings,
                    const std::string& path);
// Fails if spilod would refuse the document on any machine. Returns the warnings.
Words check_node_document(const Value& document);
// Adds the settings that depend on this machine, unless the document has them.
Value fit_to_machine(const Value& document, const std::string& root);

// The CA's certificate gives the password's salt, which PostgreSQL tells to each client.
std::string application_sql(const Cluster& cluster,
                            const Passwords& passwords,
                            const std::string& ca);
struct Application {
  std::string role;
  std::string database;
  std::string secret;  // empty: the password is not known
};
// Reads what application_sql() has written.
Application application_in(const std::string& sql);

struct RouterPorts {  // 0: the port is off
  int session;
  int write;
  int read;
  int session_read;
};
// `node` is a node's document, or the user's settings for it.
RouterPorts router_ports(const Value& node);
// Whether the router of the node with this document accepts clients at `address`.
bool router_listens(const std::string& address, const Value& node);
// The string for libpq, without the paths of the client's files. `session_ports` has the port of
// each database machine.
std::string connection_string(const Cluster& cluster, std::vector<int> session_ports);

}  // namespace setup
