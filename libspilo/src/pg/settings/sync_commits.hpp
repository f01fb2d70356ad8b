// Sets the standbys that commits wait for in synchronous mode.
#pragma once

#include <optional>
#include <string>

#include "pg/part.hpp"
#include "server/checkpoints.hpp"
#include "settings/configuration.hpp"

namespace spilo::pg {

class SyncCommits : Part {
 public:
  SyncCommits(const Context& context, Checkpoints& checkpoints, Configuration& configuration)
      : Part(context), checkpoints_(checkpoints), configuration_(configuration) {}

  // Returns when all commits of the running server wait for the standbys in `names`. `following`:
  // the upstream of this server; empty on a primary.
  Async<void> set(SyncNames names, std::optional<Following> following, TimePoint deadline);
  // See Postgres::set_gate().
  Async<void> set_gate(bool open, TimePoint deadline);
  // How many times set() has changed the standbys that the commits of a primary wait for.
  int changes() const noexcept { return changes_; }
  // Call this while needs_look() is true. On a standby it finds out whether the server's processes
  // know that commits must wait. Otherwise a promotion would have to wait for a busy checkpointer. On
  // a primary it ends the waits of commits that should wait for no standby any more.
  Async<void> look(TimePoint deadline);
  bool needs_look(bool primary) const;
  // The value of synchronous_standby_names on a standby that may be promoted.
  SyncNames names_of_standby() const;
  // Call note_start() when the server was started, note_reload() when it reloads its configuration,
  // and note_drop() before synchronous mode is switched off.
  void note_start();
  void note_reload();
  void note_drop();
  // Call this if a standby runs with an empty synchronous_standby_names. Its checkpointer may have
  // told all processes that commits need not wait.
  void note_emptied() noexcept { commits_wait_ = false; }

 private:
  Async<bool> in_force(TimePoint deadline);
  Async<void> wait_until_they_count(std::string names, bool waited_already, TimePoint deadline);
  Async<void> write_some_wal(TimePoint deadline);

  Checkpoints& checkpoints_;
  Configuration& configuration_;
  bool standby_needs_names_ = false;  // a standby could not show that commits would wait
  bool commits_wait_ = false;         // all processes of the server know that commits must wait
  // Commits should wait for no standby any more, but perhaps the checkpointer does not know it yet.
  bool may_still_wait_ = false;
  bool looking_ = false;
  int changes_ = 0;
};

}  // namespace spilo::pg
