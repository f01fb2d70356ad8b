// The task that brings a server back into its cluster: stops it if necessary, compares its history with
// the upstream's, and repairs its data. rejoin.hpp has the decision itself.
#pragma once

#include <optional>
#include <vector>

#include "archive/archive.hpp"
#include "copy/copier.hpp"
#include "copy/tls_files.hpp"
#include "observe/observer.hpp"
#include "pg/part.hpp"
#include "pg/rejoin/rejoin.hpp"
#include "rejoin/rewinder.hpp"
#include "rejoin/standby_report.hpp"
#include "server/server_log.hpp"
#include "site/external_check.hpp"
#include "slots/slot_files.hpp"

namespace spilo::pg {

class Rejoin : Part {
 public:
  // The other tasks of the controller that a rejoin runs. impl.hpp describes them.
  class Tasks {
   public:
    virtual Async<NodeView> observe_now(TimePoint deadline) = 0;
    virtual Async<void> start(ha::Task task) = 0;
    virtual Async<void> start_standby(ha::Task task,
                                      std::optional<Following> wanted,
                                      bool only_replay) = 0;
    virtual Async<void> start_alone(ha::Task task) = 0;
    virtual Async<void> start_with_own_history(ha::Task task, RejoinDecision decision) = 0;
    virtual Async<void> wait_until_ready(TimePoint deadline, bool only_replay) = 0;
    virtual Async<void> stop_server(ha::StopMode mode,
                                    bool checkpoint_first,
                                    Duration timeout,
                                    bool starts_again,
                                    ha::HoldMode hold_mode) = 0;
    virtual Async<void> restart(ha::Task task) = 0;
    virtual Async<void> recover_single_user(bool archive_mode) = 0;
    virtual Async<void> recover_standby() = 0;
    virtual Async<void> clone(ha::Task task) = 0;
    virtual Async<void> follow(ha::Task task) = 0;
    virtual Async<Following> following(ha::Upstream upstream, bool answers) = 0;
    virtual std::optional<Following> followed_now() const = 0;
    virtual bool follows(const ha::Upstream& upstream) const = 0;

   protected:
    ~Tasks() = default;
  };
  struct Parts {
    DiskWriter& writer;
    ServerLog& server_log;
    Configuration& configuration;
    TimelineMarks& marks;
    OtherServers& others;
    UpstreamLog& upstream_log;
    RewindUndo& rewind_undo;
    TlsFiles& tls_files;
    Copier& copier;
    SlotFiles& slot_files;
    OwnLog& own_log;
    ExternalCheck& external_check;
    UnarchivedWal& unarchived_wal;
    ReplayWatch& replay;
    BlockedReplay& blocked_replay;
    Archive& archive;
    Observer& observer;
    bool& without_remote_slot;
    const bool& slot_was_missing;
  };

  Rejoin(const Context& context, Tasks& tasks, const Parts& parts)
      : Part(context), tasks_(tasks), parts_(parts) {}

  Async<void> run(ha::Task task);
  // StreamProblem::wal_gone of the last run. A later task that makes a copy reads it, too.
  bool lacked_wal() const noexcept { return lacked_wal_; }

 private:
  // A running standby whose history was compared with the upstream's. Valid only during
  // rejoin_while_running().
  struct RunningStandby {
    const ha::Task& task;
    const NodeView* live;  // its last answer; null if it accepts no connections
    const RejoinFacts& facts;
    StreamProblem problem;
  };

  // ---- rejoin_task.cpp ----
  Async<void> rejoin_unchanged(ha::Task task);
  Async<void> stop_for_rejoin(Duration timeout);
  Async<void> rejoin_stopped(ha::Task task, const NodeView* live, StreamProblem problem);
  Async<void> prepare_wal(ha::Task task, const RejoinFacts* facts, RejoinDecision* decision);
  Async<void> repair(ha::Task task,
                     RejoinDecision decision,
                     StreamProblem problem,
                     bool upstream_answers = true);
  boost::asio::awaitable<std::vector<SlotCopy>> copy_logical_slots(ha::Upstream upstream);
  // Archives the WAL of a former primary before it is removed.
  Async<void> archive_rest(ha::Task task, RejoinDecision decision, StreamProblem problem);

  // ---- running_standby.cpp ----
  Async<StandbyReport> examine_standby(ha::Task* task);
  Async<void> fall_back_on_archive(ha::Task task, Error silence);
  boost::asio::awaitable<bool> needs_restart_for_archive(ha::Task task);
  // Rejoins without a stop if that is possible.
  Async<StandbyFate> rejoin_while_running(ha::Task task,
                                          const NodeView* live,
                                          StreamProblem problem);
  Async<StandbyFate> give_way_while_running(const RunningStandby& standby);
  Async<StandbyFate> prepare_repair(ha::Task task, const NodeView* live, RejoinDecision decision);
  bool claim_stop_to_compare(const RejoinFacts& facts);
  boost::asio::awaitable<bool> must_stop_for_missing_wal(const RunningStandby& standby);
  Async<StandbyFate> resume_stream(const RunningStandby& standby);
  // Lets the running standby follow another server.
  Async<StandbyFate> change_upstream(ha::Task task);
  boost::asio::awaitable<bool> prepare_connection(ha::Upstream upstream);
  Async<StandbyFate> repair_stream(const RunningStandby& standby);

  // ---- rejoin_facts.cpp ----
  // `live`: the last answer of the server. The server may have been stopped since.
  Async<RejoinFacts> rejoin_facts(ha::Task task, const NodeView* live, StreamProblem problem);
  void add_reported_position(RejoinFacts& facts, const NodeView& live);
  void add_allowed_repairs(RejoinFacts& facts, const ha::Task& task);
  void add_state_of_files(RejoinFacts& facts,
                          const ha::Task& task,
                          const ControlData& control,
                          bool answered);
  boost::asio::awaitable<void> add_end_after_crash(RejoinFacts* facts, ControlData control);
  Async<void> add_upstream_state(RejoinFacts* facts, ha::Task task, bool answered);
  boost::asio::awaitable<void> add_external_position(RejoinFacts* facts);
  Async<void> add_wal_comparison(RejoinFacts* facts,
                                 ha::Upstream upstream,
                                 ControlData control,
                                 bool answered);
  // Fails if a copy of the external server would lose data that the operator has not given up.
  Async<void> may_copy_outside(ha::Task task);
  boost::asio::awaitable<StreamProblem> find_stream_problem(ha::Upstream upstream,
                                                            const NodeView* live);
  boost::asio::awaitable<bool> lacks_wal_to_start(ha::Upstream upstream, Lsn end);

  Tasks& tasks_;
  const Parts parts_;
  Rewinder rewinder_{context_,
                     parts_.rewind_undo,
                     parts_.others,
                     parts_.own_log,
                     parts_.upstream_log,
                     parts_.configuration};
  bool lacked_wal_ = false;
  TimePoint next_blind_stop_{};  // the earliest time for claim_stop_to_compare()
  TimelineId restarted_for_{};   // the upstream's timeline at the last restart by resume_stream()
  pid_t restart_of_ = 0;         // the postmaster that was to end then
};

}  // namespace spilo::pg
