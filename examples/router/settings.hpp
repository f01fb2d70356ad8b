// The router's settings: the section `router` of a YAML file, and the variables SPILO_ROUTER_*.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "access.hpp"
#include "routing.hpp"

namespace router {

using Values = std::map<std::string, std::string>;

// One port for clients. Each pooled port has a PgBouncer of its own, so that each can pause by itself.
// The proxy serves the other two.
enum class Service { write, read, session, session_read };
inline constexpr std::array services = {
    Service::write, Service::read, Service::session, Service::session_read};
inline bool is_pooled(Service service) {
  return service == Service::write || service == Service::read;
}
inline bool reads(Service service) {
  return service == Service::read || service == Service::session_read;
}
const char* name_of(Service service);

// How the router logs in to PostgreSQL. PgBouncer uses the same TLS settings.
struct Account {
  std::string username, password, sslmode, sslrootcert, sslcert, sslkey;
  // false: the nodes list the members, and the role may read no password hashes
  bool has_store = true;
  std::string former_password = {};  // the role may still have it; empty: none
  bool operator==(const Account&) const = default;
};

// The settings that a reload cannot change.
struct Place {
  std::vector<std::string> listen;
  std::map<Service, int> ports;  // only those that are switched on
  int optional_port = 0;         // is not configured, so another service may have it
  Endpoint status;
  std::string run_dir, socket_dir;
  bool operator==(const Place&) const = default;
};

struct Settings {
  Place place;
  Account account;
  Policy policy;
  std::vector<std::string> nodes;  // the origins of the agents' URLs
  std::string nodes_cafile, scope;
  std::string access;                        // the text of PgBouncer's file, with pooling
  std::shared_ptr<const AccessRules> rules;  // the same for the proxy
  std::string certfile, keyfile, cafile;
  std::vector<std::string> load_balancers;  // for Peer::is_in()
  bool log_logins = false;
  int pool_size = 0, session_pool_size = 0, max_clients = 0;
  Duration shutdown_timeout{};
  std::string binary;
  Values pgbouncer;
  std::string warning;  // empty: none
};

// Later documents override earlier ones, and variables override all documents.
Settings parse_settings(const std::vector<std::string>& documents, const Values& variables);
// Reads a file, a directory of files or nothing, and the variables of this process. Checks that
// PgBouncer and the certificates are there.
Settings load_settings(const std::string& path);
// The list of settings for --help.
std::string describe_settings();

}  // namespace router
