// Moves and removes data directories. The current data directory is usually replaced as a whole. If
// it can't be renamed, its contents are exchanged instead.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/files.hpp"
#include "datadir/places.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// The kind of the directories that the agent removes once a new copy streams: see move_aside(). A
// person who saves a data directory may call it `D.old-SECONDS`, so the name must differ from that.
inline constexpr const char* replaced_kind = "old-spilo";

class DataDirectory {
 public:
  DataDirectory(const Places& places, Clock& clock, Logger log)
      : places_(places), clock_(clock), log_(std::move(log)) {}

  // ---- data_directory.cpp ----
  // Returns a name beside the data directory that is not in use.
  std::string free_name(const std::string& kind) const;
  // Moves `path` aside, and returns its new path. Empty: `path` does not exist.
  Result<std::string> move_aside(const std::string& path, const std::string& kind);
  Async<void> remove_tree(std::string path);
  // Removes directories of tablespaces and WAL. Keeps those that the agent has not created, and
  // those that the data directory uses.
  Async<void> remove_places(std::vector<std::string> places);
  // Removes a data directory that is no longer needed, and the directories outside of it that the
  // agent has made for its tablespaces and WAL.
  Async<void> remove(std::string path);
  // Removes the WAL and the tablespaces of a replaced data directory from the places that a person
  // has chosen. Keeps them if another data directory has a link to the same place.
  Async<void> remove_linked_files(std::string path);
  // Fails if a new directory can't take the place of the current data directory.
  Result<void> may_replace() const;
  // For a configured program that writes to the data directory itself. Fails if the old files can't
  // be moved away before that.
  Result<void> may_work_in_place(const std::string& method) const;
  // Call this when the files in the data directory were replaced by others.
  void note_new_files() noexcept { ++replaced_; }
  // A counter that changes with each call of note_new_files().
  std::uint64_t replaced() const noexcept { return replaced_; }

  // ---- in_place.cpp ----
  // Moves the contents of the data directory to `aside`. With `fill`, then moves the contents of
  // new_dir into the data directory.
  Result<void> exchange_contents(const std::string& aside, bool fill);
  bool exchanging() const;
  Result<void> finish_exchange();
  // True if pg_rewind or a configured program was interrupted while it wrote to the data directory.
  // In this case no server may be started there.
  bool mixed_files() const;
  Result<void> mark_rewinding(bool begins);
  Result<void> may_rewind() const;

 private:
  Result<void> may_exchange() const;
  Result<void> may_be_built() const;

  const Places& places_;
  Clock& clock_;
  Logger log_;
  std::uint64_t replaced_ = 0;
};

// Returns what makes the server in `directory` a standby or a primary at its next start.
std::vector<NewFile> standby_signal(const std::string& directory, bool standby);
// Creates or removes standby.signal in `directory`, which is the data directory, or a copy that
// will replace it. Waits for the disk.
Result<void> set_standby_signal(const std::string& directory, bool standby);

// Returns a mount point in /etc/fstab to which `path` belongs, and that is not mounted. Empty: none.
std::string missing_mount_of(const std::string& path);

}  // namespace spilo::pg
