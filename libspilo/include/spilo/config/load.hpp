// Reads configuration files and environment variables into a Config. Reports all problems at once,
// not only the first one.
//
//   auto loaded = config::load({"/etc/spilo/node.yml"}, environment);
//   for (const auto& problem : loaded.problems) fmt::print(stderr, "{}\n", to_text(problem));
//   if (!loaded.config) return 1;
//
// The functions have no state, and any thread can call them. load() only reads files. validate()
// also checks the configuration against this machine.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/config/config.hpp"
#include "spilo/core/error.hpp"

namespace spilo::config {

// The environment variables of the process, which main() reads once. Only PATRONI_* and SPILO_*
// variables and CREDENTIALS_DIRECTORY are used. SPILO_* takes precedence over PATRONI_*. An empty
// value means "not set".
using Environment = std::map<std::string, std::string>;

// One problem in the configuration. The message names the wrong value, the rule that it breaks, and
// the remedy.
struct Problem {
  enum class Severity { error, warning };
  Severity severity = Severity::error;
  // The key with the problem, such as "postgresql.parameters", or the name of an environment
  // variable. Empty: the problem concerns the whole file.
  std::string path;
  std::string message;  // never contains a secret
  std::string file;     // empty: not from a file
  int line = 0;         // 0: unknown
  bool operator==(const Problem&) const = default;
};
// Returns one line, such as "node.yml:12: error: postgresql.paramters: unknown key, did you mean
// postgresql.parameters?"
std::string to_text(const Problem& problem);

template <class T>
struct LoadedAs {
  std::optional<T> config;  // none if there is an error among the problems
  std::vector<Problem> problems;
};
using Loaded = LoadedAs<Config>;
using LoadedCtl = LoadedAs<CtlConfig>;

// Reads the configuration of one node. Each path is a file or a directory. In a directory, all
// *.yml and *.yaml files are read in the order of their names. Later files take precedence over
// earlier ones, and environment variables over all files. Nested objects are merged, and null
// removes a key.
//
// Without a path, the variable SPILO_CONFIGURATION or PATRONI_CONFIGURATION contains the whole
// configuration. If neither is set, the other variables are used.
//
// Relative paths in the configuration start at the current directory. Relative paths of files with
// secrets (`password_file: x`) start at CREDENTIALS_DIRECTORY if this variable is set.
Loaded load(const std::vector<std::string>& paths, const Environment& environment);
// Reads the configuration for a program that provides its own stores (Node::use_store).
// `own_stores` has the names of their sections. The content of these sections is not checked here,
// because each store reads its section itself.
Loaded load(const std::vector<std::string>& paths,
            const Environment& environment,
            const std::vector<std::string>& own_stores);

// Reads the configuration for spiloctl. Sections that spiloctl does not need are not checked. If
// `needs_store` is false, the section of the store is not checked either.
LoadedCtl load_ctl(const std::vector<std::string>& paths,
                   const Environment& environment,
                   bool needs_store = true);

// Settings from environment variables. They are for programs that make the rest of the
// configuration themselves.
struct FromVariables {
  json::Value document;  // an object; files with secrets are not read
  std::map<std::string, std::string>
      variable;  // "postgresql.listen" -> "PATRONI_POSTGRESQL_LISTEN"
  std::vector<Problem> problems;
};
FromVariables read_variables(const Environment& environment);

// Reads the URL of a store, in the format of `spiloctl --dcs-url`: "etcd3://host:2379/namespace" or
// "sqlite:///path/to/file". If the URL has no scheme, the port determines the kind of store.
Result<StoreOptions> parse_store_url(std::string_view url);

// Options of validate(), which checks the configuration against this machine and changes nothing.
// It checks that:
//   the data directory is absent, is empty, or has data of the right major version
//   the data directory is writable
//   the programs of PostgreSQL exist, and the certificates can be read
//   the addresses to listen on belong to this machine, and their ports are free or used by this
//   node's own running server
struct ValidateOptions {
  bool ignore_listen_ports = false;
  std::string search_path;  // the variable PATH, to find programs if bin_dir is not set
};
std::vector<Problem> validate(const Config& config, const ValidateOptions& options);

}  // namespace spilo::config
