// The settings of the PostgreSQL controller: Patroni's sections `postgresql` and `bootstrap` as
// typed values. The code in config/ fills them in; nothing here reads files or the environment.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "model/postgresql_section.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo::pg {

// One account in `postgresql.authentication`. An empty string means that the setting is absent.
struct Credentials {
  std::string username;
  std::string password;
  std::string sslmode;
  std::string sslcert;
  std::string sslkey;
  std::string sslpassword;
  std::string sslrootcert;
  std::string sslcrl;
  std::string sslcrldir;
  std::string gssencmode;
  std::string channel_binding;
  std::string sslnegotiation;
  // The role may still have this password instead: see node/member_logins.cpp.
  std::string former_password = {};
  bool operator==(const Credentials&) const = default;
};

struct PgOptions {
  NodeName name;
  Scope scope;

  // Paths. A relative path was resolved against the directory in which the agent was started.
  std::string data_dir;
  std::string config_dir;                       // empty: data_dir
  std::string config_base_name = "postgresql";  // <config_dir>/<base>.conf and <base>.base.conf
  std::string custom_conf;                      // included instead of <base>.base.conf
  std::string bin_dir;                          // empty: the programs are in PATH
  std::map<std::string, std::string> bin_name;  // "postgres" -> another program name
  std::string pgpass;    // file for passwords, mode 0600; empty: <data_dir>.pgpass
  std::string log_file;  // stdout and stderr of the server; empty: <data_dir>.log

  // Addresses and accounts. `listen` is "host[,host]", as in listen_addresses.
  std::string listen = "localhost";
  int port = 5432;
  std::string connect_address;  // host:port, published to the other nodes
  std::string database = "postgres";
  bool use_unix_socket = false;       // for our own superuser connections
  bool use_unix_socket_repl = false;  // for our own replication connections
  Credentials superuser;
  Credentials replication;
  Credentials rewind;  // empty username: the superuser is used
  std::string krbsrvname;

  // The `postgresql` section of this node's file. It takes precedence over the `postgresql` section
  // of the cluster's configuration, key by key. Exceptions are the parameters that must be equal on
  // all nodes (model/shared_parameters.hpp). The controller merges the two sections.
  json::Value parameters;     // object or null; scalars as in the YAML file
  json::Value recovery_conf;  // object or null
  std::vector<std::string> pg_hba;
  std::vector<std::string> pg_ident;
  std::map<std::string, std::string> callbacks;  // on_start, … -> command line
  std::string pre_promote;  // a command; if it fails, this node is not promoted
  std::string before_stop;  // a command that runs before an orderly stop
  // The `postgresql` section of this node's file as it was written, an object or null. It shows
  // whether the file sets a key or the key has its default. Only a key that the file sets takes
  // precedence over the cluster's configuration.
  json::Value local_document;

  // The tag `nosync` or `nostream`: commits never wait for this server.
  bool nosync = false;
  // The tag `nostream`: this server gets all its WAL from the archive.
  bool nostream = false;

  // Settings of the tasks `rejoin` and `clone`.
  bool use_pg_rewind = true;
  CommandOptions rewind_options;
  bool remove_data_directory_on_rewind_failure = true;
  bool remove_data_directory_on_diverged_timelines = true;
  CommandOptions basebackup;
  std::vector<DirectoryMethod> replica_methods;  // tried in this order; empty: pg_basebackup

  // Settings of the task `bootstrap`.
  CommandOptions initdb;
  DirectoryMethod bootstrap_method;  // used instead of initdb if it has a command
  std::vector<std::string> bootstrap_pg_hba;
  std::string post_bootstrap;  // a command; it gets a connection string as its last argument

  Duration pg_ctl_timeout = std::chrono::seconds(60);
  // The time limit for a simple question to the server. A busy machine might need a higher value.
  // Questions that normally take longer have a higher limit, which is never less than this value.
  Duration answer_limit = std::chrono::seconds(2);

  // The file in which a backup program reports its work, as a JSON object. Empty: none.
  std::string backup_status;

  Credentials router;  // empty username: the agent creates nothing for routers

  // The tag `nofailover`: this server is never promoted.
  bool nofailover = false;

  Credentials proxy;  // as `router`, for routers that get no password hashes

  bool operator==(const PgOptions&) const = default;
};

// What the local server knows about the roles in `postgresql.authentication`.
struct OwnRoles {
  std::string state;  // changes with a role's password or rights, and with each reload; secret
  std::int64_t routers = 0;    // that are connected
  std::string other_password;  // a router's role whose password is not that of this node's file
};

}  // namespace spilo::pg
