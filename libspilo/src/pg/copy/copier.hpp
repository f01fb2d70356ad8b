// Makes a new data directory as a copy of another server, by pg_basebackup or a configured program.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "copy/new_copy.hpp"
#include "copy/old_data.hpp"
#include "copy/shelter.hpp"
#include "ha/task.hpp"
#include "pg/part.hpp"
#include "settings/configuration.hpp"
#include "upstream/other_servers.hpp"

namespace spilo::pg {

// A copy can take days. But if its program shows no sign of progress for this long, the program is
// ended.
constexpr Duration stall_limit = std::chrono::minutes(15);

// The time before a program restores again if its last backup was too old to follow the upstream.
constexpr auto restore_pause = std::chrono::minutes(10);

// Returns the methods that are configured for this copy. `local`: this node's own options, without
// the cluster's configuration.
std::vector<DirectoryMethod> copy_methods(const ha::Task& task,
                                          const PgOptions& local,
                                          const PgOptions& options,
                                          const DynamicConfig& dynamic);

// Returns advice if the `output` of pg_basebackup or pg_rewind shows that `source` can't read one of
// its own files. Otherwise the result is empty.
std::string unreadable_file_cure(std::string_view output, const ha::Upstream& source);

class Copier : Part {
 public:
  Copier(const Context& context,
         NewCopy& copy,
         const OtherServers& others,
         const Configuration& configuration)
      : Part(context), copy_(copy), others_(others), configuration_(configuration) {}

  // ---- copier.cpp ----
  // Tries the methods in their order until one succeeds. Returns true if that method has written
  // the copy directly to the data directory.
  Async<bool> copy(ha::Upstream upstream, std::vector<DirectoryMethod> methods);
  // True if `task` is no operator's, and would only run programs of which one has just made a copy.
  // That program would restore the same backup again.
  bool would_repeat(const ha::Task& task, const std::vector<DirectoryMethod>& methods) const;
  // Runs a configured program that creates a data directory. The program is ended if it shows no
  // sign of progress within the time `first`.
  Async<void> run(DirectoryMethod method,
                  CommandOptions arguments,
                  std::string directory,
                  Duration first);
  // Call this before a program creates a cluster in `directory`: see Shelter.
  Result<void> prepare_creation(const std::string& directory) {
    return shelter_.prepare(directory);
  }
  // Call this before the data directory is used: see OldData::check() and Shelter::settle().
  Async<void> check_old_data(TimePoint deadline);
  // See OldData::directory(). The result is also right after an agent was killed.
  std::string data_location() const { return old_data_.directory(); }
  // True while a program runs, and the node's complete data are not in the data directory.
  bool keeps_data_aside() const {
    return !usable_data_.empty() && usable_data_ != places_.data_dir();
  }
  // True while a program runs that will probably write over the tablespaces of the old data.
  bool risks_tablespaces() const {
    return old_data_.recorded() && old_data_.recorded()->has_tablespaces;
  }
  // True if the running program makes no progress, and the old data can be started after its end.
  bool hangs_beside_intact_data() const { return hangs_; }

 private:
  void forget_hang();
  bool look_for_hang(const boost::asio::any_io_executor& executor, const std::string& directory);
  Async<void> run_for_copy(DirectoryMethod method, ha::Upstream upstream, std::string directory);
  CommandOptions arguments(const DirectoryMethod& method,
                           const ha::Upstream& upstream,
                           const std::string& directory) const;
  Async<void> copy_beside(DirectoryMethod method, ha::Upstream upstream);
  Async<void> copy_with_data_aside(DirectoryMethod method, ha::Upstream upstream, bool in_place);
  Async<void> move_wal_to_volume(std::string directory);

  // ---- basebackup.cpp ----
  Async<void> basebackup(ha::Upstream upstream);
  Async<std::vector<Assignment>> tablespace_places(ha::Upstream upstream);
  // Also writes the marker file, which lists the directories that the copy will create for
  // tablespaces and WAL. `has_slot`: this member's slot keeps the WAL on the upstream.
  Result<Command> basebackup_command(const ha::Upstream& upstream,
                                     const std::vector<Assignment>& tablespaces,
                                     bool has_slot);

  NewCopy& copy_;
  const OtherServers& others_;
  const Configuration& configuration_;
  OldData old_data_{context_, copy_};
  Shelter shelter_{context_, copy_, configuration_};
  std::string usable_data_;  // where the old data are during a copy; empty if they can't be started
  std::shared_future<bool> hang_;  // the running examination of the files
  bool hangs_ = false;             // the result of the previous examination
  TimePoint examined_at_{};
  std::optional<TimePoint> restored_at_;  // the end of the last copy, if a program has made it
};

}  // namespace spilo::pg
