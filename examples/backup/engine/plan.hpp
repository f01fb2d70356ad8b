// Describes the backups of one node: its server, the repository and the schedules.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/engine/options.hpp"
#include "common/system/schedule.hpp"

namespace backup {

// Name of the pgBackRest stanza. Each cluster has its own path in the repository, so all clusters
// can use the same name. Commands can then be copied from the manual without changes.
inline constexpr const char* stanza = "main";

inline constexpr const char* nightly_schedule = "0 1 * * *";

struct Server {  // the PostgreSQL of this node
  std::string scope;
  std::string name;  // of this node
  std::string run_dir;
  std::string data_dir;
  std::string bin_dir;
  std::string port;
  std::string socket_dir;  // empty: `login` names the host
  std::string address;     // host under which the other nodes reach it
  // Where pgBackRest's server listens, for backups from a replica.
  std::string backup_host = "*";
  int backup_port = 8432;
  std::string user;
  std::string password;
  int major = 0;            // of PostgreSQL, when the container starts
  std::vector<int> majors;  // all that the agent can run; empty: not known
  int processors = 1;
  std::string node_file;  // the agent's configuration, for spiloctl
  // If set, returns further variables of libpq. They can change with each start of the server.
  std::function<std::map<std::string, std::string>()> login;
};

struct Repository {
  // For messages, such as /backups/demo or s3://bucket/demo/pgbackrest. Empty: no repository.
  std::string address;
  std::string conf;  // the configuration file for pgBackRest
  bool operator==(const Repository&) const = default;
};

struct Retention {
  bool in_days = false;  // otherwise a number of full backups
  std::int64_t amount = 0;
};

struct Backups {
  Server server;
  BackupOptions options;  // from which the plan was made
  Repository own;
  std::optional<common::Schedule> full, differential, incremental, verify;
  Retention retention;
  std::set<int> further_repositories;  // the numbers that options.tool_options use
  FieldNames names;                    // for messages

  Repository source;             // of a clone
  std::string source_variables;  // shell commands that set the variables of the tools that read it
};

// These functions return paths of files in `run_dir`.
std::string own_conf(const std::string& run_dir);
std::string source_conf(const std::string& run_dir);
std::string status_file(const std::string& run_dir);
// Returns the file beside pgBackRest's configuration that holds `source_variables`.
std::string variables_file(const std::string& config);

}  // namespace backup
