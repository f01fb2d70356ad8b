// Parts of the `postgresql` section that both a node's file and the cluster's configuration may
// have. A value of the wrong type counts as absent.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "spilo/core/json.hpp"

namespace spilo {

// Command line options from YAML: {"checkpoint", ""} is --checkpoint, {"max-rate", "100M"} is
// --max-rate=100M.
using CommandOptions = std::vector<std::pair<std::string, std::string>>;

// Reads a list with items `name`, `{name: value}` or `name=value`, or one object. Leading dashes
// are removed.
CommandOptions parse_command_options(const json::Value& value);

// A user's program that creates a data directory in place of pg_basebackup or initdb.
struct DirectoryMethod {
  std::string name;
  std::string command;  // split into words as in a shell; empty: pg_basebackup or initdb
  // Keys in the method's section that libspilo does not know. They are passed to the command as
  // --name=value.
  CommandOptions arguments;
  bool no_params = false;  // the command gets no arguments, so it must know the data directory
  bool keep_data = false;  // the command works on the existing files
  bool no_leader = false;  // no running member is needed as the source
  // The next two fields only matter when a cluster is created.
  bool keep_existing_recovery_conf = false;
  json::Value recovery_conf;  // object or null; recovery_mistakes() reports any other value
  bool operator==(const DirectoryMethod&) const = default;
};

// Reads the method `name` from the object of that name in `section`.
DirectoryMethod parse_directory_method(const json::Value& section, const std::string& name);

// The methods that create_replica_methods (or create_replica_method) lists, in this order.
std::vector<DirectoryMethod> parse_replica_methods(const json::Value& section);

// Maps the name of each callback, such as on_start, to its command line.
std::map<std::string, std::string> parse_callbacks(const json::Value& value);

}  // namespace spilo
