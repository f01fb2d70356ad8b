// Reads the section `backup` of a node's file. The functions of spilo-backup throw std::runtime_error with
// a message for the operator.
#pragma once

#include <string>

#include "backup/engine/plan.hpp"
#include "os/file_descriptor.hpp"
#include "spilo/config/load.hpp"

namespace backup {

struct NodeBackups {
  spilo::config::Config config;
  Backups plan;
  std::string program;  // has the command get-wal
};

NodeBackups read_node(const std::string& file, const spilo::config::Environment& environment);

// Returns the names that the node's file and the command line have for the fields.
FieldNames key_names();

// pgBackRest's configuration, for commands that need no service and write no file.
class ConfInMemory {
 public:
  explicit ConfInMemory(const Backups& plan);
  std::string path() const;

 private:
  spilo::FileDescriptor file_;
};

// Throws if pgBackRest is not installed, if it refuses the user's options, or if the repository is a directory that is missing.
void require_repository(const NodeBackups& node);

}  // namespace backup
