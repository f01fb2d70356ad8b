// Observes the server, and keeps what earlier observations have found. observe.cpp calls the steps.
#pragma once

#include <optional>
#include <string>

#include "archive/archive_health.hpp"
#include "model/node_view.hpp"
#include "observe/directory_observer.hpp"
#include "observe/replay_watch.hpp"
#include "pg/part.hpp"
#include "routers/router_access.hpp"
#include "server/blocked_replay.hpp"
#include "server/silent_readers.hpp"
#include "settings/configuration.hpp"
#include "settings/pending_restart.hpp"
#include "settings/sync_commits.hpp"
#include "slots/lost_slots.hpp"
#include "wal/own_log.hpp"
#include "wal/restore_calls.hpp"
#include "wal/timelines.hpp"

namespace spilo::pg {

class Observer : Part {
 public:
  // A postmaster that runs.
  struct Contact {
    PostmasterFile file;
    bool answered = false;
  };
  // Where a standby that accepts no connections has replayed all its WAL.
  struct ReplayEnd {
    TimelineId timeline{};  // zero: the server was not seen in this state since its start
    Lsn record_end{};       // the end of its last record
    Lsn log_end{};          // log_end() when the replay ended
  };

  Observer(const Context& context,
           const bool& task_running,
           DirectoryObserver& directory,
           Configuration& configuration,
           SyncCommits& sync_commits,
           Timelines& timelines,
           OwnLog& own_log,
           SilentReaders& silent_readers,
           BlockedReplay& blocked_replay,
           RouterAccess& router_access,
           ReplayWatch& replay,
           PendingRestart& pending)
      : Part(context),
        task_running_(task_running),
        directory_(directory),
        configuration_(configuration),
        sync_commits_(sync_commits),
        timelines_(timelines),
        own_log_(own_log),
        silent_readers_(silent_readers),
        blocked_replay_(blocked_replay),
        router_access_(router_access),
        replay_(replay),
        pending_(pending) {}

  // The steps of an observation. If the data can't be used, look_for_server() replaces the next two.
  void look_for_server(NodeView& view);
  // Returns nothing if no postmaster runs. `view` is then complete.
  boost::asio::awaitable<std::optional<Contact>> look_at_server(NodeView* view, TimePoint deadline);
  void complete(NodeView& view, const Contact& contact);
  // Adds what only the last observation knows to `view`, which then becomes last().
  void merge_with_last(NodeView& view);
  // Replaces all steps if the disk does not answer.
  Result<NodeView> without_disk(TimePoint began, const Error& error) const;

  // The last observation that was completed. The reference stays valid, and shows later ones, too.
  const std::optional<NodeView>& last() const noexcept { return last_; }
  // What the server has last reported as a standby.
  const std::string& conninfo() const noexcept { return conninfo_; }
  const std::string& slot() const noexcept { return slot_; }
  const SystemId& system_id() const noexcept { return system_id_; }
  // The configuration file of the server, if it is not the agent's.
  const std::string& other_file() const noexcept { return other_file_; }
  ArchiveHealth& archive_health() noexcept { return archive_health_; }
  const ReplayEnd& replay_end() const noexcept { return replay_end_; }
  // True if the upstream has sent WAL for some time.
  bool stream_accepted(const NodeView& view) const;
  // A standby pauses its replay if it was started with, for example, a lower max_connections than
  // its primary has (PostgreSQL 14 and later). Returns the SQL condition for this.
  Result<std::string> lacks_parameters() const;

  // What a task has found out or changed since the last observation.
  void note_view(const NodeView& view) { last_ = view; }
  void note_restore_command(const std::string& command) {
    if (last_) last_->restore_command = command;
  }
  void note_system_id(const SystemId& id) { system_id_ = id; }
  void note_external_end(Lsn end) noexcept { external_end_ = end; }
  void note_started_as_before(bool as_before) noexcept { started_as_before_ = as_before; }
  void forget_upstream() noexcept { conninfo_.clear(); }
  void forget_replay_end() noexcept { replay_end_.timeline = TimelineId{}; }

 private:
  // ---- observer.cpp ----
  void report_down(NodeView& view);
  void look_without_postmaster(NodeView& view);
  void without_answer(NodeView& view, const PostmasterFile& file, const Error& error);
  boost::asio::awaitable<void> look_at_silent_server(NodeView* view,
                                                     PostmasterFile file,
                                                     Error error,
                                                     TimePoint deadline);
  void look_at_answering_server(NodeView& view, const PostmasterFile& file);
  void look_at_wal_timeline(NodeView& view, pid_t server, bool answered);
  void look_at_address(NodeView& view, const PostmasterFile& file) const;

  // ---- waiting_standby.cpp ----
  Async<void> look_for_wait(NodeView* view, TimePoint deadline);
  Async<void> look_for_lock(NodeView* view, PostmasterFile file, TimePoint deadline);

  // ---- server_answer.cpp ----
  Async<void> ask_server(NodeView* view, const PostmasterFile& file, TimePoint deadline);
  Async<void> warm_up_session(PostmasterFile file);
  Async<Rows> query_state(Connection* connection, bool with_settings, TimePoint deadline);
  Async<void> ask_connection(Connection* connection, NodeView* view, TimePoint deadline);
  void look_after_paused_replay(const NodeView& view);
  Async<void> resume_replay();
  void take_answer(const Rows& rows, NodeView& view, bool with_settings);
  void take_sync_names(const Rows& rows, NodeView& view, bool with_settings);
  void take_slots(const Rows& rows, NodeView& view);
  void take_replay(const Rows& rows, NodeView& view);
  void take_stream(const Rows& rows, NodeView& view);
  void take_settings(const Rows& rows, NodeView& view, bool with_settings);
  void look_at_file(const std::string& file, NodeView& view);

  const bool& task_running_;
  DirectoryObserver& directory_;
  Configuration& configuration_;
  SyncCommits& sync_commits_;
  Timelines& timelines_;
  OwnLog& own_log_;
  SilentReaders& silent_readers_;
  BlockedReplay& blocked_replay_;
  RouterAccess& router_access_;
  ReplayWatch& replay_;
  PendingRestart& pending_;

  ArchiveHealth archive_health_{context_};
  LostSlots lost_slots_{log_};
  RepeatedCalls archive_calls_;  // of a standby that accepts no connections

  std::optional<NodeView> last_;
  std::string conninfo_;
  std::string slot_;
  SystemId system_id_;
  std::string other_file_;
  std::string synchronous_commit_;  // as PostgreSQL's configuration files set it; empty: default
  ReplayEnd replay_end_;
  Lsn end_when_silent_{};  // the end of the log of a standby that did not answer the last question
  Lsn external_end_{};     // the end of the external server's log when it was asked last
  TimePoint replay_looked_at_{};
  pid_t streaming_receiver_ = 0;  // the WAL receiver that has streamed since `streams_since_`
  TimePoint streams_since_{};
  pid_t connected_receiver_ = 0;  // the WAL receiver that was connected at the last observation
  // True if this standby has stopped its replay, because the primary has higher parameters. Only
  // noted while the cluster is paused: otherwise the server is restarted.
  bool replay_lacks_parameters_ = false;
  bool warms_up_ = false;           // warm_up_session() runs
  TimePoint answered_late_at_{};    // in that function
  pid_t settings_of_ = 0;           // the postmaster whose settings were read last
  bool has_module_ = false;         // of that postmaster
  bool started_as_before_ = false;  // see NodeView::started_as_before
};

}  // namespace spilo::pg
