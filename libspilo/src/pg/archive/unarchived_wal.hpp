// Archives the WAL that a former primary had not archived yet.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "settings/configuration.hpp"

namespace spilo::pg {

// Returns the files in `directory`/pg_wal that wait for the archive, oldest first. `foreign`: see
// UnarchivedWal::archive().
std::vector<std::string> waiting_files(const std::string& directory, const std::string& foreign);

class UnarchivedWal : Part {
 public:
  UnarchivedWal(const Context& context, const Configuration& configuration)
      : Part(context), configuration_(configuration) {}

  // Runs archive_command for each of these files. The server must be down. `foreign`: the first
  // segment that differs from the cluster's WAL. Empty: there is none. If the archive does not take
  // all files, copies the rest to Places::unarchived_dir(), and returns an error that says so.
  Async<void> archive(TimePoint limit, std::string foreign = "");
  // For a crashed primary whose WAL has filled the disk, so that its recovery would fail. Archives the
  // segments before its last checkpoint and before `parted`, and removes those that the archive has.
  boost::asio::awaitable<void> make_room(std::optional<Lsn> parted);
  // For a former primary that is down. Marks its complete segments before `end` as waiting for the
  // archive, if they have no status file.
  Async<void> restore_status_files(LogPosition end, std::uint64_t segment_size);
  // Archives the copied files in the background. Call this again and again while a server runs.
  void go_on();
  // Whether the data directory has files that wait for the archive.
  bool has_waiting_files() const;
  // For a server that was a primary, was started as a standby before any node led, and has a new leader.
  // Copies its files that wait for the archive, before the server removes them. Call this after each
  // observation.
  void look_at_standby(const NodeView& view);

 private:
  Async<void> archive_from(std::string directory, std::vector<std::string> files, TimePoint limit);
  Async<void> keep(std::vector<std::string> files, TimePoint limit);
  Async<void> keep_of_standby(std::vector<std::string> files);
  Async<void> archive_kept();

  const Configuration& configuration_;
  TimePoint next_attempt_{};  // of archive_kept()
  bool keeps_ = false;        // keep_of_standby() runs
  int looked_at_ = 0;         // the postmaster whose files look_at_standby() has checked
};

}  // namespace spilo::pg
