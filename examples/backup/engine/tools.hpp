// Runs the backup tools: pgBackRest, psql, spiloctl, and wal-g for backups of the Spilo image.
#pragma once

#include <string>

#include "backup/engine/catalog.hpp"
#include "common/system/process.hpp"
#include "spilo/core/json.hpp"

namespace backup {

// Returns a pgBackRest command that prints only warnings and errors. With `progress` it also prints
// what it is doing. The command gets the variables in variables_file(config), if this file exists.
common::Words pgbackrest(const std::string& config,
                         const common::Words& more,
                         bool progress = false);

// Returns a wal-g command. `variables` is a file with shell commands that set its variables.
common::Words wal_g(const std::string& variables, const common::Words& more);

// Lists the backups in a repository. The detail of an error continues a sentence that begins with
// the repository. `passphrase` is the name of the setting that decrypts this repository.
spilo::Result<Catalog> read_catalog(const std::string& config,
                                    const std::string& passphrase,
                                    int repository = 1);
// The same for the first repository, but throws. `repository` names it in the message.
Catalog catalog_of(const std::string& config,
                   const std::string& repository,
                   const std::string& passphrase);

// True if pgBackRest has not begun, because another of its commands runs on this node.
bool is_locked(const common::Outcome& outcome);

// Returns the options for a backup into a further repository, whose old backups expire with it. They
// stay while the first repository's catalog shows that the data are damaged.
common::Words further_backup_options(int repository, const Catalog& first);

// Returns the command that removes old backups. Only the leader may run it.
common::Words expire_command(const Backups& plan, const Catalog& catalog);
std::string expiry_failure(const Backups& plan, const common::Outcome& outcome);

spilo::WallTime wall_now();

// Returns a spiloctl command whose output has no warnings.
common::Words spiloctl(const std::string& node_file, const common::Words& more);

// Returns the members as `spiloctl list` prints them, or null if they cannot be read.
spilo::json::Value members(const Server& server);
// Returns the leader's name, an empty text if no node leads, or nothing if the store does not answer.
// During an upgrade no node counts as the leader, because the cluster can still go back to its old
// data. The replicas have the state `upgrading` for so long.
std::optional<std::string> leader_of(const Server& server);
bool leads(const Server& server);

// Sets the variables of this process with which psql and pgBackRest log in as the superuser.
void set_login(const Server& server);
// Returns a psql command. `target` is a connection string, such as local_target().
common::Words psql(const Server& server, const std::string& target, const std::string& query);
std::string local_target(const Server& server);

inline constexpr const char* archiving_is_off =
    "no backup can be made, because archive_mode is still off; reload the agents, and run "
    "`spiloctl restart --pending`";

}  // namespace backup
