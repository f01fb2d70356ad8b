// PostgreSQL's programs: where they are, and their version.
#pragma once

#include <sys/types.h>

#include <string>

#include "pg/base/options.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

class Programs {
 public:
  Programs(const PgOptions& options, Clock& clock) : options_(options), clock_(clock) {}

  std::string path(const std::string& name) const;
  // Like path(), but valid in any working directory, even if PATH has relative entries.
  std::string full_path(const std::string& name) const;
  // Identifies the installed `postgres` if the server runs another file. May wait for the disk.
  std::string other_binary(pid_t server) const;

  // Asks the program `postgres` for its major version, which may be an unsupported one.
  Async<int> ask_major() const;
  // Like ask_major(), but as PostgreSQL numbers versions: 150004 is 15.4.
  Async<int> ask_version() const;
  // Finds out the version of PostgreSQL, and whether pg_rewind is installed.
  Async<void> look();
  int major() const noexcept { return major_; }  // 0: not known yet
  bool has_pg_rewind() const noexcept { return has_pg_rewind_; }
  // `version`: the text of PG_VERSION in the data directory. True if the programs have this
  // version.
  bool fit(const std::string& version);

  // Call this when the options have changed the path or the name of a program.
  void note_move() noexcept { moved_ = true; }
  // After note_move(): forgets the version, so that look() checks the new programs. But while a
  // server runs, keeps a version that fits the data directory, because the server needs the new
  // programs only at its next start.
  void forget_moved(bool server_runs);
  // Counts how often the version was forgotten.
  int changes() const noexcept { return changes_; }

 private:
  const PgOptions& options_;
  Clock& clock_;
  int major_ = 0;
  bool has_pg_rewind_ = false;
  bool fit_ = false;
  bool moved_ = false;
  int changes_ = 0;
};

}  // namespace spilo::pg
