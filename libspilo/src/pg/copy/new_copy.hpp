// A new copy of the data, from its first file until it has replaced the old data directory. It is
// made beside the data directory.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/background.hpp"
#include "datadir/data_directory.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

// The upper half of a system identifier is the second in which initdb ran.
bool initdb_ran_before(const SystemId& cluster, WallTime time);

// Returns an unused name for a tablespace or pg_wal beside or below `path`, on the same volume.
std::string unused_place(const Places& places, const std::string& path, WallTime now);

class NewCopy {
 public:
  NewCopy(
      const Places& places, DataDirectory& data, Clock& clock, Background& background, Logger log)
      : places_(places),
        data_(data),
        clock_(clock),
        background_(background),
        log_(std::move(log)) {}

  // Removes the files that an interrupted copy or creation has left.
  Async<void> clean_leftovers();
  // Returns `path`, a place for a tablespace or pg_wal outside of the data directory, if it is
  // free. Otherwise returns a new place beside it or below it.
  std::string free_place(const std::string& path) const;
  std::string new_place(const std::string& path) const {
    return unused_place(places_, path, clock_.wall_now());
  }
  // Returns a free place on the volume to which the old data's pg_wal leads. Empty: there is none.
  std::string place_for_wal() const;
  // Marks new_dir as an incomplete copy that this agent makes. `made_for_it`: directories outside
  // of new_dir that are created for the copy.
  Result<void> mark_building(const std::vector<std::string>& made_for_it = {});
  Result<void> mark_complete();
  // Puts the complete copy in place of the data directory, and keeps the old directory under
  // another name.
  Result<void> swap_in();
  // Completes a swap_in() that was interrupted.
  void finish_swap();

  // Call this before a configured program writes to the data directory itself. The marker file says
  // that the files there are incomplete, until the program has succeeded.
  Result<void> mark_writing(const std::string& program);
  // Call this after a configured program has left no complete copy in the data directory. Moves the
  // program's files there away, to be removed, and moves the old files from `before` back.
  // `mark`: what the marker said about the old files; empty if they were complete.
  void put_back(const std::string& before, const std::string& mark);
  // True if the data directory has a cluster that may have existed before `began`. Then a volume was
  // mounted, or a person has moved the data there, while a program ran.
  bool has_older_cluster(WallTime began) const;
  // True if a directory directly below the data directory has such a cluster, or any cluster that is
  // no backup. `mv` puts data there if the data directory exists.
  bool has_cluster_below(WallTime began) const;
  // Call this after a program has failed. True if a person may have moved data into the data directory
  // since `began`. `mv` puts them below it if it exists. With `only_below`, the cluster in the data
  // directory itself is known to be the program's. After `true` the caller must keep the directory.
  bool finds_cluster_to_keep(WallTime began, bool only_below);
  // True if a configured program has begun to write into the data directory, and has not succeeded.
  bool program_unfinished() const;
  // Returns the name of that program. Empty: there is none.
  std::string last_writer() const;
  // True if a configured program has written only a part of the data directory. The directory can
  // then be replaced. This is never true for files that pg_rewind has left.
  bool half_written() const;

  // Call this after the old files were set aside, so that remove_replaced() looks for them.
  void note_replaced() noexcept {
    has_replaced_ = true;
    streamed_to_.reset();
  }
  void note_stream(Lsn position) noexcept { streamed_to_ = position; }
  // True if this agent has seen the server stream since the data were last replaced.
  bool has_streamed() const noexcept { return streamed_to_.has_value(); }
  // Removes old data directories that a new copy has replaced, and a copy that was interrupted. Call
  // this when replication works with the new copy, and no task runs. Until a replica has received
  // the WAL up to `upstream_end`, it keeps directories with more WAL than its own.
  // `upstream_end` is 0 until the upstream has sent its first message.
  void remove_replaced(const SystemId& cluster, bool promoted, Lsn upstream_end);
  // Call this if clean_leftovers() has failed or was cancelled.
  void postpone_removal() noexcept { removal_postponed_ = true; }
  // Completes a postponed removal in the background. Call this when the server runs, and no task does.
  void finish_removal();

 private:
  std::string give_up_interrupted();
  Async<void> remove_one_replaced(std::string path);

  const Places& places_;
  DataDirectory& data_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  std::optional<Lsn> streamed_to_;
  bool has_replaced_ = true;  // an earlier agent may have replaced some
  bool removing_ = false;
  bool removal_postponed_ = false;
  std::set<std::string> kept_;  // see finds_cluster_to_keep()
};

}  // namespace spilo::pg
