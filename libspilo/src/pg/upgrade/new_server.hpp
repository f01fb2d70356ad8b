// The new version's cluster in the workspace, and its server. The server has the node's real
// parameters, but only the agent can reach it, and it starts no work of its own.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "pg/base/command.hpp"
#include "upgrade/sessions.hpp"
#include "upgrade/work.hpp"

namespace spilo::pg {

// Settings with which a server changes no table by itself, and no commit waits.
const std::vector<std::pair<std::string, std::string>>& quiet_settings();

// The directories with the programs of both versions. Empty: they are in PATH.
struct BothVersions {
  std::string old_programs;
  std::string new_programs;
  int new_version = 0;  // as NodeView::server_version
};
Async<BothVersions> find_both_versions(const UpgradeWork& work);

class NewServer {
 public:
  enum class Access {
    real_rules,  // the real pg_hba.conf, only to see whether the server accepts it
    agent,
    upgrade,  // like `agent`, in PostgreSQL's mode for binary upgrades
  };
  static constexpr int port = 50432;  // only a part of the socket's name

  NewServer(const UpgradeWork& work, const BothVersions& versions);
  ~NewServer();  // kills the server
  NewServer(const NewServer&) = delete;
  NewServer& operator=(const NewServer&) = delete;

  // A program of the new version. Workspace::recover() can end it.
  Command program(const std::string& name) const;
  Command old_postgres() const;
  // pg_upgrade from the data directory to this cluster. Call configure() before it runs.
  Command pg_upgrade() const;
  // Runs a program to its end. If it fails, the error has its last words.
  Async<ProgramEnd> run(Command command) const;
  // Like run(), but the error has the findings that pg_upgrade has written to files.
  Async<ProgramEnd> run_pg_upgrade(Command command);
  // The warnings of the last pg_upgrade, whether it has failed or not.
  const std::vector<std::string>& warnings() const noexcept { return warnings_; }

  // Creates an empty cluster with the superuser, encoding, locale and checksums of `old`.
  Async<void> create(Sessions old);
  Result<void> configure(Access access);
  // Leaves the node's parameters out from now on, for checks after the server has refused them.
  void use_defaults() noexcept { uses_defaults_ = true; }
  Async<void> start(Access access);
  Async<void> stop();
  Sessions sessions() const;
  std::string hba_file() const { return work_.space.path("pg_hba.conf"); }

 private:
  std::string superuser() const;

  const UpgradeWork& work_;
  PgOptions options_;  // with the new programs
  int version_;
  std::string old_programs_;
  std::string sockets_;
  std::vector<std::string> warnings_;
  bool uses_defaults_ = false;
  pid_t pid_ = 0;
};

}  // namespace spilo::pg
