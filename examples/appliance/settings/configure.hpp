// Makes the configuration of a node from the environment variables of its container and from facts
// about the machine. This has no side effects, and the same input gives the same result. The only
// files that it reads are those from which the configuration takes its secrets and declarations.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "appliance/declarations/declarations.hpp"
#include "backup/engine/plan.hpp"
#include "common/postgres/tls.hpp"
#include "common/system/schedule.hpp"
#include "spilo/config/load.hpp"
#include "spilo/core/json.hpp"

namespace appliance {

struct Facts {
  std::string host_name;
  std::string address;          // the first address that other machines can reach; empty: none
  std::int64_t memory_mib = 0;  // memory limit of the container
  int processors = 1;           // processor limit of the container, rounded up
  std::int64_t shared_memory_mib = 0;    // size of /dev/shm; 0: not known
  std::map<int, std::string> engines;    // major version -> directory with PostgreSQL's programs
  int data_major = 0;                    // version of the data directory; 0: it is empty
  spilo::json::Value cluster_settings;   // as the agent has last saved them; null: not known
  spilo::Result<std::string> user_file;  // content of AGENT_CONFIGURATION_FILE
  bool strict = true;                    // a mistake in DECLARATIONS_FILE is an error
};

struct Configuration {
  spilo::json::Value document;                 // the agent's configuration, with secrets
  std::map<std::string, std::string> sources;  // key -> the variable or other source of its value
  std::string run_dir;                         // directory for the socket and the configuration
  std::string roles_sql;                       // runs once in a new cluster; empty: nothing to do
  backup::Backups backups;
  std::string clone_script;  // copies another cluster's data into a new one; empty: nothing to do
  std::vector<common::Job> jobs;  // run by process 1
  common::Tls tls;
  DeclarationSource declarations;
  std::string user_file;  // AGENT_CONFIGURATION_FILE; empty: none
  std::string wal_dir;    // empty: the WAL is in the data directory
  std::string helm_release;
  std::string wording;  // of messages about backups; see wording_for()
  // Each message begins with the name of the variable that caused it. If there are errors, the node
  // must not start.
  std::vector<std::string> errors;
  std::vector<std::string> warnings;
};

Configuration configure(const spilo::config::Environment& environment, const Facts& facts);

// Returns one line for each configured value, with the variable that has set it. Secrets are left
// out.
std::string shown(const Configuration& configuration);

std::string configuration_file(const std::string& run_dir);
std::string roles_file(const std::string& run_dir);
std::string clone_file(const std::string& run_dir);

}  // namespace appliance
