// The state of a PgController, and all functions that work on it. Their code is in several files:
// each group of declarations below names its file.
#pragma once

#include <sys/types.h>

#include <functional>
#include <istream>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "archive/archive.hpp"
#include "archive/unarchived_wal.hpp"
#include "archive/unneeded_wal.hpp"
#include "base/answer_due.hpp"
#include "base/background.hpp"
#include "base/callbacks.hpp"
#include "base/conninfo.hpp"
#include "base/disk_writer.hpp"
#include "base/files.hpp"
#include "base/probe.hpp"
#include "base/programs.hpp"
#include "copy/copier.hpp"
#include "copy/new_copy.hpp"
#include "copy/tls_files.hpp"
#include "create/new_cluster.hpp"
#include "datadir/data_directory.hpp"
#include "datadir/disk_check.hpp"
#include "datadir/places.hpp"
#include "datadir/saved_pause.hpp"
#include "datadir/tablespaces.hpp"
#include "datadir/writers.hpp"
#include "diagnose/fitness.hpp"
#include "diagnose/library_check.hpp"
#include "observe/directory_observer.hpp"
#include "observe/observer.hpp"
#include "observe/replay_watch.hpp"
#include "pg/base/command.hpp"
#include "pg/base/connection.hpp"
#include "pg/controller.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/rejoin/rejoin.hpp"
#include "pg/site/give_way.hpp"
#include "rejoin/rejoin_task.hpp"
#include "rejoin/rewind_undo.hpp"
#include "routers/hold.hpp"
#include "routers/router_access.hpp"
#include "routers/running_work.hpp"
#include "server/blocked_replay.hpp"
#include "server/checkpoints.hpp"
#include "server/local_session.hpp"
#include "server/login_check.hpp"
#include "server/postmaster.hpp"
#include "server/server_log.hpp"
#include "server/server_module.hpp"
#include "server/silent_readers.hpp"
#include "settings/configuration.hpp"
#include "settings/pending_restart.hpp"
#include "settings/settings.hpp"
#include "settings/sync_commits.hpp"
#include "site/external_check.hpp"
#include "slots/new_slots.hpp"
#include "slots/slot_files.hpp"
#include "slots/slot_loader.hpp"
#include "slots/slots.hpp"
#include "upstream/leader_session.hpp"
#include "upstream/other_servers.hpp"
#include "upstream/upstream_log.hpp"
#include "wal/archive_misses.hpp"
#include "wal/own_log.hpp"
#include "wal/recent_padding.hpp"
#include "wal/restore_calls.hpp"
#include "wal/timeline_marks.hpp"
#include "wal/timelines.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {

// How the postmaster is started.
struct Launch {
  bool as_primary = false;
  std::optional<Following> following;
  std::vector<std::string> more;  // arguments for this start alone
  TimePoint deadline{};
};

struct PgController::Impl final : Rejoin::Tasks {
  Impl(boost::asio::any_io_executor ex, Clock& c, PgOptions o, Logger l);

  // ---- controller.cpp ----
  PgOptions merged_options() const;
  void use_options();
  void apply_settings();
  void apply_settings(std::string_view role);
  // The role, as in the names of settings such as `parameters_primary` that apply only in one role.
  // A node that follows the external server has the role standby_leader.
  std::string_view role_of(bool as_primary, const std::optional<Following>& following) const;
  Async<void> perform(ha::Task task);
  Async<void> dispatch(ha::Task task);
  Async<void> reload(bool asked);
  // Writes the last value that PgController::remember() got, unless this was done already.
  Async<void> write_memory(TimePoint deadline);
  void close();
  // Finds out the version of PostgreSQL's programs, unless it is known already.
  Async<void> ensure_programs();
  Async<void> use_programs_of(int major);
  void say(std::string text) { progress = std::move(text); }
  TimePoint answer_due(Duration least = {}) const { return pg::answer_due(clock, options, least); }

  // ---- tasks/observe.cpp ----
  Async<NodeView> observe(TimePoint deadline);
  Async<NodeView> observe_now(TimePoint deadline) override;
  bool look_at_data(NodeView& view, const Result<void>& ready);

  // ---- tasks/upkeep.cpp ----
  Async<void> finish_interrupted_work(TimePoint deadline);
  void repeat_end_of_pause();
  void remove_replaced_data(const NodeView& view, bool stream_accepted);
  void look_after_answering_server(const NodeView& view, pid_t server);
  void look_after_running_server(const NodeView& view, pid_t server);
  boost::asio::awaitable<void> look_after_standby_without_stream(TimePoint deadline);

  // ---- tasks/instance.cpp ----
  // `more`: additional arguments for this start only.
  // `only_replay`: the start is also complete if the standby has replayed its WAL and waits for a primary.
  Async<void> start_server(bool as_primary,
                           std::optional<Following> following,
                           Duration timeout,
                           std::vector<std::string> more = {},
                           bool only_replay = false);
  Async<void> wait_for_old_server(TimePoint deadline);
  Async<void> prepare_start(bool as_primary, std::optional<Following> wanted, TimePoint deadline);
  // Starts the server with the configuration of its last start, because it has refused the current
  // one.
  Async<void> start_as_before(Launch launch, Error refusal);
  // Fails if the lease has expired, because the server must not accept writes then.
  Result<void> may_write(std::string_view what) const;
  Result<pid_t> spawn_postmaster(bool as_primary, std::vector<std::string> more = {});
  // Like wait_until_ready(), but starts the server again if it can't load the server module.
  // `instead`: the settings of this start, if they are not the present ones.
  Async<void> finish_start(Launch launch, bool only_replay, Settings* instead = nullptr);
  Async<void> wait_until_ready(TimePoint deadline, bool only_replay = false) override;
  Async<void> stop_server(ha::StopMode mode,
                          bool checkpoint_first,
                          Duration timeout,
                          bool starts_again = false,
                          ha::HoldMode hold_mode = ha::HoldMode::none) override;
  boost::asio::awaitable<void> checkpoint_before_stop(bool writes);
  // Call this before a stop. It ends the connections of replicas, and of other readers of the WAL,
  // that no longer respond, because the shutdown would wait for them. `writes`: the server is a
  // primary.
  boost::asio::awaitable<void> leave_silent_readers(bool writes, bool starts_again);
  bool only_read_from();
  Async<bool> has_received(Lsn position, TimePoint deadline);
  Async<void> reach_readers(std::vector<SlotCopy> copies);
  Async<void> load_slots(ha::Task task);
  Async<void> stop_in_order(ha::Task task);
  Async<void> restart(ha::Task task) override;

  // ---- tasks/demotion.cpp ----
  Async<void> stop(ha::Task task);
  Async<void> archive_shutdown_checkpoint();

  // ---- tasks/rest_of_site.cpp ----
  Async<bool> receive_rest(ha::Task task);
  Async<void> restore_rest();
  boost::asio::awaitable<bool> archive_may_have_more();
  boost::asio::awaitable<bool> has_replayed_timeline();
  boost::asio::awaitable<bool> has_reached_present(TimelineId own, WallTime began);
  boost::asio::awaitable<bool> is_archived_after_all(TimelineId timeline, TimePoint asked_at);
  Async<bool> continue_replay(const NodeView* view);

  // ---- tasks/promote.cpp ----
  Async<void> promote(ha::Task task);
  Async<void> fetch_last_wal(ha::Task task);
  Async<void> restart_before_promotion(ha::Task* task, TimePoint deadline);
  Async<void> set_first_sync_names(SyncNames names, TimePoint deadline);
  boost::asio::awaitable<void> end_failed_promotion(Error failure);
  boost::asio::awaitable<void> finish_promotion(bool others_may_be_ahead);
  Async<void> check_unreplayed_wal(TimePoint deadline);
  Async<void> correct_parameters(bool removes_target, TimePoint deadline);
  Async<void> reload_libraries(Duration timeout);
  Async<void> restart_to_promote(std::string reason, TimePoint deadline);
  Async<void> forget_unreached(TimelineId first_free, TimePoint deadline);
  Async<void> restart_standby(std::optional<Following> wanted,
                              TimePoint deadline,
                              std::vector<std::string> more);
  Async<void> checkpoint_after_standbys();
  Async<pid_t> request_promotion(Connection* connection, TimePoint deadline);
  Async<void> ask_for_promotion(PostmasterFile file,
                                Result<std::unique_ptr<Connection>> taken,
                                TimePoint deadline);
  Async<void> wait_promoted(std::unique_ptr<Connection> connection,
                            pid_t startup,
                            TimePoint deadline);

  // ---- tasks/upstream.cpp ----
  Async<Following> following(ha::Upstream upstream, bool answers = true) override;
  boost::asio::awaitable<void> ensure_slot(ha::Upstream upstream, std::string slot);
  Async<void> follow(ha::Task task) override;
  Async<void> load_upstream(ha::Task task, pid_t server);
  Async<void> exclude_left_segments(ha::Upstream upstream);
  std::optional<Following> followed_now() const override;  // also for a server that was adopted
  std::optional<Following> followed_with_present_account() const;
  bool follows(
      const ha::Upstream& upstream) const override;  // by the last answer of a running standby

  // ---- tasks/fence.cpp ----
  Async<void> fence(ha::Task task);
  Async<void> end_receiver(pid_t server, Following marked, std::uint64_t grant);
  Async<void> announce_files(pid_t server);
  boost::asio::awaitable<void> interrupt_replay_wait(pid_t server, TimePoint deadline);
  Async<void> restart_without_upstream(ha::Task task, Following alone);
  void lift_fence();
  // This postmaster was fenced or was started without an upstream, and has got none since.
  pid_t fenced_server = 0;

  // ---- tasks/start_task.cpp ----
  Async<void> start(ha::Task task) override;
  Async<void> recover_for_standby();
  Async<void> start_standby(ha::Task task,
                            std::optional<Following> wanted,
                            bool only_replay = false) override;
  // Starts the server on its present data, as a replica that follows no other server.
  Async<void> start_alone(ha::Task task) override;
  // The same, and returns the reason as an error.
  Async<void> start_with_own_history(ha::Task task, RejoinDecision decision) override;

  // ---- tasks/crash_recovery.cpp ----
  Async<void> recover_single_user(bool archive_mode = true) override;
  Command single_user_server(bool archive_mode);
  Async<void> run_recovery(Command server);
  Async<void> recover_standby() override;

  // ---- tasks/clone.cpp ----
  Async<void> clone(ha::Task task) override;
  Async<std::vector<DirectoryMethod>> choose_copy_methods(ha::Task task);
  Async<void> install_copy();
  Async<void> release_shared_memory();
  Async<void> has_room_for_copy(ha::Upstream upstream);
  NodeView before_copy;           // describes the old data while Copier keeps them aside
  bool copy_filled_disk = false;  // the last copy has failed because the disk was full

  // ---- tasks/bootstrap.cpp ----
  Async<void> bootstrap(ha::Task task);
  Async<void> bootstrap_steps(ha::Task task, DirectoryMethod method);
  Async<void> prepare_after_initdb(Duration timeout);
  Async<void> open_new_cluster(SyncNames names, Duration timeout);
  void recover_interrupted_bootstrap();
  Result<void> check_port();

  // ---- tasks/restored_cluster.cpp ----
  Async<void> make_restored(DirectoryMethod method);
  WallTime restore_began{};  // of the last call of make_restored()
  void set_aside_unfinished();
  Async<void> recover_restored(DirectoryMethod method, bool is_new);
  Result<std::string> prepare_recovery(const DirectoryMethod& method, bool is_new);
  Async<void> request_new_timeline(DirectoryMethod method);
  Async<void> hold_back_archiving(std::vector<std::string>* more);
  void end_abandoned_recovery();
  Async<void> finish_restore(ha::Task task);
  Async<void> wait_until_recovered();

  // ---- tasks/scripts.cpp ----
  // Runs a configured script, and waits at most `limit` for its end. `within_lease`: the script
  // must end early enough that the server can still be stopped before the lease expires. If there
  // is too little time for that, the script is not started.
  Async<void> run_script(std::string name,
                         std::string command_line,
                         Duration limit,
                         bool within_lease);
  void run_callback(const std::string& action, const std::string& role);

  Clock& clock;
  PgOptions local;  // of this node
  DynamicConfig dynamic;
  PgOptions options;  // `local` with what `dynamic` adds
  Logger log;
  // The directory of the programs that fit the data, and the value of bin_dir that it replaces.
  struct FittingPrograms {
    std::string instead_of;
    std::string place;
  };
  std::optional<FittingPrograms> fitting_programs;

  bool task_running = false;
  std::string progress;
  std::function<void(std::string)> tell = [this](std::string text) { say(std::move(text)); };

  // Each part below has its own state, and does not know this struct.
  Background background;
  // Writes standby.signal, the marks of timelines, and what the agent remembers of the cluster. One
  // writer for all of them: a start of the server then waits for a late write of a cancelled
  // promotion.
  DiskWriter writer{clock, background};
  SavedPause saved_pause{writer, log};
  Places places;
  DiskCheck disk{places, clock, background};
  ServerLog server_log{places, clock, background, log};
  DataDirectory data{places, clock, log};
  Tablespaces tablespaces{places, clock, background};
  NewCopy copy{places, data, clock, background, log};
  Programs programs{options, clock};
  ServerModule server_module{places, programs, clock, background, log};
  Postmaster postmaster{places, background, log, [this] { session.forget_server(); }};
  LocalSession session{options, postmaster, clock, background, log};
  Context context{options,
                  local,
                  dynamic,
                  places,
                  data,
                  programs,
                  postmaster,
                  session,
                  clock,
                  background,
                  log,
                  tell};
  LoginCheck logins{context, server_log};
  LibraryCheck libraries{context};
  Fitness fitness{context};
  Checkpoints checkpoints{context};
  SilentReaders silent_readers{context};
  Configuration configuration{context};
  SyncCommits sync_commits{context, checkpoints, configuration};
  Timelines timelines{context};
  TimelineMarks marks{context, timelines, writer};
  Slots slots{context};
  OtherServers others{context};
  LeaderSession leader_session{context, others};
  NewSlots new_slots{context, others};
  UpstreamLog upstream_log{context, others};
  RewindUndo rewind_undo{places, data, clock, log, tell};
  TlsFiles tls_files{context, configuration};
  Copier copier{context, copy, others, configuration};
  SlotFiles slot_files{context, configuration.settings(), others};
  SlotLoader slot_loader{context, slot_files};
  OwnLog own_log{context};
  ExternalCheck external_check{context, own_log, others, upstream_log};
  UnarchivedWal unarchived_wal{context, configuration};
  UnneededWal unneeded_wal{context};
  NewCluster new_cluster{context, copy};
  RecentPadding recent_padding{context};
  RouterAccess router_access{context};
  ReplayWatch replay;
  PendingRestart pending;
  BlockedReplay blocked_replay{context};
  Archive archive{context, configuration, others, marks, unarchived_wal, checkpoints, writer};
  DirectoryObserver directory_observer{context, copy, configuration, timelines};
  Observer observer{context,
                    task_running,
                    directory_observer,
                    configuration,
                    sync_commits,
                    timelines,
                    own_log,
                    silent_readers,
                    blocked_replay,
                    router_access,
                    replay,
                    pending};

  std::string created;  // identifies the files of the running creation, while it may discard them
  std::string kept_failure;  // the directory of the last creation that failed
  TimePoint may_write_until = TimePoint::max();
  std::function<Async<void>(std::string reason)> before_planned_stop;  // may be empty
  Hold::Server for_holds{context, may_write_until, {}};
  WorkCheck work_check{for_holds};

  std::string refused_logins;  // see PgController::note_refused_logins()
  TimePoint answered_at{};     // when the last observation with an answer of the server began
  bool refused_start = false;  // the last postmaster ended before it accepted its configuration

  // The slot on the external server can't be used now, because the previous leader might still read
  // from it.
  bool without_remote_slot = false;
  bool slot_was_missing = false;     // the last call of ensure_slot() had to create the slot
  bool reload_changed = true;        // the last reload changed files of the server
  bool demotion_called_off = false;  // the last task was a demotion that was called off
  bool bootstrapping = false;
  bool remembering = false;

  Rejoin rejoin{context,
                *this,
                {writer,
                 server_log,
                 configuration,
                 marks,
                 others,
                 upstream_log,
                 rewind_undo,
                 tls_files,
                 copier,
                 slot_files,
                 own_log,
                 external_check,
                 unarchived_wal,
                 replay,
                 blocked_replay,
                 archive,
                 observer,
                 without_remote_slot,
                 slot_was_missing}};

  Callbacks callbacks{background.executor(), log};
  std::optional<NewFile> memory_file;  // not written yet
  std::string memory_problem;          // why the last write of this file failed
};

}  // namespace spilo::pg
