// Tells the cluster's repository from any other place, such as an empty mount point. The repository
// has a random identifier, and the cluster's configuration has the same identifier. The
// agent saves that configuration in the data directory. So the comparison needs no call to the
// store, and a cluster that is restored without its store still knows its repository.
#pragma once

#include <string>

#include "backup/engine/plan.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/json.hpp"

namespace backup {

// An empty identifier means that the repository has none, or that the cluster remembers none.
// `config` is pgBackRest's configuration file.
spilo::Result<std::string> read_repository_id(const std::string& config);
std::string repository_id_in(const spilo::json::Value& configuration);
std::string saved_repository_id(const std::string& data_dir);
spilo::Result<std::string> stored_repository_id(const Server& server);

// Gives the repository a new identifier, and returns it.
spilo::Result<std::string> create_repository_id(const Server& server);
spilo::Result<void> store_repository_id(const Server& server, const std::string& id);

// Returns the command after which the leader adopts the repository that it sees.
std::string forget_repository_command();

// Returns the message for a node whose repository has another identifier than the cluster's.
std::string foreign_repository_problem(const Backups& plan);

// Returns the reason why the server in `data_dir` must not archive its WAL, or an empty text.
std::string archiving_obstacle(const std::string& config, const std::string& data_dir);

}  // namespace backup
