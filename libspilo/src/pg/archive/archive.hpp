// The WAL archive as a standby sees it through restore_command. Asks the archive for files, and decides
// which of its timelines PostgreSQL may see. Another cluster may write to the same archive.
#pragma once

#include <chrono>
#include <istream>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "archive/unarchived_wal.hpp"
#include "base/disk_writer.hpp"
#include "base/files.hpp"
#include "ha/effect.hpp"
#include "model/cluster_view.hpp"
#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "server/checkpoints.hpp"
#include "settings/configuration.hpp"
#include "upstream/other_servers.hpp"
#include "wal/timeline_marks.hpp"

namespace spilo::pg {

class Archive : Part {
 public:
  static constexpr Duration question_limit = std::chrono::seconds(10);

  Archive(const Context& context,
          const Configuration& configuration,
          OtherServers& others,
          TimelineMarks& marks,
          UnarchivedWal& unarchived_wal,
          Checkpoints& checkpoints,
          DiskWriter& writer)
      : Part(context),
        configuration_(configuration),
        others_(others),
        marks_(marks),
        unarchived_wal_(unarchived_wal),
        checkpoints_(checkpoints),
        writer_(writer) {}

  // Questions to the archive. Each of them updates hangs().
  Async<std::unique_ptr<std::istream>> open(std::string file, Duration limit);
  Async<std::string> history_of(TimelineId timeline, Duration limit);
  Async<std::string> newest_history(TimelineId first);
  boost::asio::awaitable<bool> has_timeline(TimelineId timeline, Duration limit = question_limit);
  boost::asio::awaitable<bool> answers_for(TimelineId timeline);
  boost::asio::awaitable<std::optional<Lsn>> end_of(TimelineId own);
  boost::asio::awaitable<TimelineId> foreign_timeline(ha::Task task);
  // `last`: the last observation of this standby.
  boost::asio::awaitable<TimelineId> free_timeline(TimelineId first, std::optional<NodeView> last);

  // Which timelines of the archive PostgreSQL sees.
  boost::asio::awaitable<void> hide_new_timelines(ha::Task task);
  boost::asio::awaitable<bool> unhide_timelines(TimelineId hidden, TimelineId own);
  boost::asio::awaitable<void> keep_site_commits(ha::Task task, NodeView view);
  Result<void> put_own_wal_first(const ha::Task& task);
  bool puts_own_wal_first() const;
  void end_own_wal_first(const NodeView& view);
  void show_timelines();
  NewFile upstream_history_file(const std::vector<TimelineEnd>& history) const;

  // Marks a former primary's segments before `end` for the archive, if their status files are lost.
  boost::asio::awaitable<void> mark_segments(LogPosition end, std::uint64_t segment_size);
  bool end_slow_restore(pid_t startup, Duration limit);
  // Warns once of a restore_command that is not in the agent's configuration.
  void warn_of_unchecked_restore(const NodeView& view);

  // The archive did not answer the last question. Later steps then ask it less, or not at all.
  bool hangs() const noexcept { return hangs_; }
  void forget_hang() noexcept { hangs_ = false; }
  // At the last start of this standby, PostgreSQL refused to start with restore_command.
  bool refused() const noexcept { return refused_; }
  void note_refused(bool refused) noexcept { refused_ = refused; }

 private:
  std::string own_wal_first_path() const;

  const Configuration& configuration_;
  OtherServers& others_;
  TimelineMarks& marks_;
  UnarchivedWal& unarchived_wal_;
  Checkpoints& checkpoints_;
  DiskWriter& writer_;

  bool hangs_ = false;
  bool refused_ = false;
  bool told_unchecked_restore_ = false;
};

}  // namespace spilo::pg
