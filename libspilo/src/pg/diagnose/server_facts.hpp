// What `spiloctl doctor` needs to know about the local server.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "model/slot_plan.hpp"
#include "pg/base/connection.hpp"
#include "pg/base/options.hpp"

namespace spilo::pg {

struct ServerFacts {
  // Roles and databases are quoted for SQL.
  struct CommitSetting {
    std::string value;
    std::string role;      // empty: all roles
    std::string database;  // empty: all databases
  };
  struct HbaRule {
    std::string line;
    std::string type;
    std::string address;
    std::string netmask;
    std::string method;
    bool names_superuser = false;  // or all roles
    std::string clientcert = {};   // the value of this option: verify-ca, verify-full or empty
  };
  using Slot = LogicalSlot;  // a physical slot has no plugin
  // A parameter that both the agent and postgresql.auto.conf set, with different values.
  struct Conflict {
    std::string name;
    bool agent_wins = false;  // its value is on the server's command line
  };

  bool ssl = false;
  bool archives = false;
  bool has_restore_command = false;
  std::string synchronous_commit = "on";
  std::vector<CommitSetting> commit_settings;  // by ALTER ROLE and ALTER DATABASE
  std::vector<HbaRule> hba;
  std::vector<Slot> slots;  // without temporary ones
  std::size_t max_replication_slots = 10;
  bool fsync = true;
  bool full_page_writes = true;
  bool late_for_reads = false;  // as the routers have found in the last minute
  std::vector<Conflict> conflicts;
  std::int64_t connections = 0;       // of clients
  std::int64_t connection_limit = 0;  // without the reserved ones
  // output_plugin_libraries. No value: this version admits every plugin.
  std::optional<std::vector<std::string>> admitted_plugins;
  std::vector<std::string> altered = {};  // the parameters that ALTER SYSTEM has set
  // The server admits the routers' clients although pg_hba.conf refuses them.
  bool only_logs_clients = false;
  // The latest of these clients, and the number of the others. No value: the server has no module
  // that matches pg_hba.conf for them.
  std::optional<std::string> logged_clients = {};
};

// Reads the data directory, so it may wait for the disk. Empty: no server runs.
std::optional<ConnectParams> survey_login(const PgOptions& options);

// Uses a session of its own, so that it never delays an observation.
Async<ServerFacts> survey_server(Clock& clock, ConnectParams login, TimePoint deadline);

}  // namespace spilo::pg
