// The result of one observation: what the local PostgreSQL answers, and what its data directory
// shows.
#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/slot_plan.hpp"
#include "model/sync_names.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

struct WalSender {  // one row of pg_stat_replication on a primary or cascading standby
  std::string application_name;
  std::string user;
  std::string client_addr;
  std::string state;       // "streaming", "catchup", …
  std::string sync_state;  // "async", "sync", "quorum", …
  int sync_priority = 0;
  Lsn write_lsn{};
  Lsn flush_lsn{};
  Lsn replay_lsn{};
  std::string slot;  // its replication slot; empty: none
  // The standby reports more WAL than this primary has written. So its WAL is of another history, and
  // PostgreSQL takes its position as a confirmation of commits that it lacks.
  bool ahead = false;
  bool operator==(const WalSender&) const = default;
};

struct NodeView {
  // unusable: this agent can't run a server with this directory. `problem` has the reason.
  enum class DataDir { empty, initialized, unusable };
  // stopped: no postmaster; the server was shut down, or never started. crashed: no postmaster; the
  // server was not shut down. Some of its processes may still wait for a disk that does not answer.
  // They were killed and run no more code, but no server can be started before they have ended.
  // starting: the postmaster does not accept connections yet. hung: the postmaster does not answer
  // at all, or can serve no new session.
  enum class Process { stopped, crashed, starting, running, stopping, hung };
  enum class Role { unknown, primary, replica };

  DataDir data_dir = DataDir::empty;
  std::string problem;  // why data_dir is unusable, or why the server did not answer
  Process process = Process::stopped;
  int postmaster_pid = 0;  // 0: none. Together with start_time it identifies one run of the server
  // The role of the running server. If it is down, the role that its data directory shows.
  Role role = Role::unknown;
  SystemId system_id;  // empty: unknown
  // Primary: the timeline of the current WAL file. Replica: the timeline of the received WAL or, if
  // none was received, of the WAL on disk.
  TimelineId timeline{};
  Lsn flushed{};   // primary: flush position
  Lsn received{};  // replica: end of the received WAL, even if it is not flushed yet
  Lsn replayed{};  // replica
  Lsn redo{};      // where a recovery would begin, from the control file
  // Replica with a WAL receiver: the end of the upstream's log in the latest message of the
  // upstream.
  Lsn upstream_end{};
  // Replica: true if it has not yet replayed all WAL that it had when it started. The end of its
  // log is then unknown: it lies after `received` and `replayed`.
  bool replays_own_log = false;
  // Replica: true if it has WAL that it has not replayed yet.
  bool replays = false;
  bool replay_paused = false;
  // Replica that accepts no connections yet: true if it sleeps until it gets more WAL. `received` is
  // then the end of its log, or zero if that is unknown or its data are not consistent. PostgreSQL
  // waits like this if a transaction with more than 64 subtransactions was open at the primary.
  bool waits_for_primary = false;
  std::string replayed_timestamp;
  bool streaming = false;  // replica: the WAL receiver is streaming
  // Replica: "host:port" of the server that it is configured to follow. Empty: none.
  std::string upstream;
  // Replica: several hosts are configured for the external server, and none of them accepted writes
  // when this server began to follow it.
  bool upstream_is_standby = false;
  // Replica: the application_name in its primary_conninfo. Empty: none, or unknown.
  std::string streams_as;
  // Replica: its settings have no application_name, or not this member's slot although `use_slots` is on.
  bool lacks_name_or_slot = false;
  bool names_no_slot = false;  // replica: its primary_slot_name is empty
  std::string restore_command;
  // Replica: a restore_command is configured, but the server was started without it, or without the
  // newer timelines in the archive. Only a restart changes this.
  bool lacks_archive = false;
  // Replica: it does not wait for more WAL, and its replay has moved within the last 30 s. Unlike
  // `replays`, this stays true during several slow calls of restore_command.
  bool makes_progress = false;
  int server_version = 0;  // as PostgreSQL numbers versions: 150004 is 15.4
  std::string start_time;  // when the postmaster started, in the form of GET /patroni
  bool pending_restart = false;
  json::Value pending_restart_reason;
  std::vector<WalSender> wal_senders;
  SyncNames sync_names;            // the standbys that commits wait for
  std::string synchronous_commit;  // the setting synchronous_commit; empty: PostgreSQL's default
  // Primary: synchronous_standby_names as PostgreSQL shows it. Without synchronous_mode, `sync_names`
  // omits a list with `*`.
  std::string sync_names_text;
  // True if synchronous_standby_names is empty on this replica, although the agent has set a value.
  bool sync_names_emptied = false;
  // The physical slots by name. The value is restart_lsn: the slot keeps all WAL from this position
  // on.
  std::map<std::string, Lsn> slots;
  std::vector<LogicalSlot> logical_slots;  // the logical slots that exist
  // The fields from here to control_timeline are from the control file. They are valid whenever the
  // data directory is initialised.
  std::string control_state;  // "in production", "shut down", "in archive recovery", …
  Lsn checkpoint_lsn{};       // start of the latest checkpoint record
  // After a shutdown: the end of the shutdown checkpoint record, else 0. A replica that has
  // received the log up to this position has every commit.
  Lsn checkpoint_end{};
  TimelineId control_timeline{};
  // While the server runs: the lines of the history file of its current timeline.
  std::vector<HistoryLine> history;
  bool can_rewind = false;  // the server has checksums or wal_log_hints, and pg_rewind exists
  TimePoint observed_at{};  // when the observation began
  // When a hung primary has last answered, although too late for an observation. Zero: never.
  TimePoint answered_late_at{};
  // Identifies this copy of the data, this boot of the machine and the device: see same_data().
  // Empty: there are no data.
  std::string home;
  // The part of the server's configuration that PostgreSQL refuses, and why.
  std::string configuration_problem;
  // PostgreSQL refused to start with its changed configuration, and runs with the previous one.
  bool started_as_before = false;
  ClusterMemory remembered;  // what the data directory stores about its cluster
  // The data directory has recovery.signal: its data were restored from a backup, and the recovery
  // that ends with a new timeline has not run yet.
  bool from_backup = false;
  // As from_backup, but without standby.signal. A running server ends this recovery by itself.
  bool recovers_backup = false;
  // True for a primary that no agent has led with since its start: a person or a service has started
  // or promoted it. So it has no lease, and another node may lead. False if this is not certain.
  bool never_led = false;
  // Primary: a process waits until the disk has written WAL. On a busy server this is normal. If
  // `flushed` does not grow meanwhile, the disk hangs.
  bool waits_for_disk = false;
  // Primary: it began to accept writes less than 3 s ago, by a start, a promotion or after the crash
  // of one of its processes. So its standbys may still have to connect again.
  bool just_opened = false;
  // The file system of the data directory has failed: it answers each access with an error.
  bool disk_failed = false;
  bool disk_full = false;  // the disk of the data or of the WAL is full: the next write may fail
  bool disk_low = false;   // too little free space to take over from a server whose disk is full
  // Free bytes on the disk of the WAL.
  std::uint64_t wal_room = std::numeric_limits<std::uint64_t>::max();
  json::Value backup;  // content of the file PgOptions::backup_status; object or null
  // While `replays_own_log` is true: the end of the log according to the WAL files. It can be inside an
  // incomplete record. Zero: unknown.
  Lsn own_log_end{};
  // The cluster's configuration as the data directory stores it, in JSON. Empty: it has none.
  std::string saved_config;
  // /etc/fstab has a file system for data_dir that is not mounted. That volume may have data.
  bool volume_missing = false;
  // Replica: its WAL may end with an incomplete record whose rest is in a later segment.
  bool may_have_split_record = false;
  // A configured program has not finished its copy into the data directory, and these data have never
  // been a member's.
  bool unfinished_first_copy = false;
  bool copy_hangs = false;  // a restore program makes no progress, and the old data are intact
  // Not empty if the server may need a restart to listen at its configured address. The value is the
  // configured URL with the server's present host and port, as far as other nodes can use them.
  std::string former_url;
  // Replica that does not answer, or replays without a stream: the newest timeline of its WAL files.
  // `timeline` can be older until the replay has reached these files. Zero: unknown.
  TimelineId wal_timeline{};
  bool can_fence = false;  // the adapter carries out Task::fences
  // Task::fences of the last fence that was begun. It outlasts a restart of the agent and a loss of
  // power. Zero: there was none, or a later task has named an upstream or promoted the server.
  std::uint64_t fenced_in = 0;
  // With the server module: answers need no confirmation of the standbys. See ha/sync/gate.cpp.
  bool gate_open = false;
  Duration gate_wait{};  // for how long the standbys have owed such a confirmation
  bool listens = false;  // the postmaster has opened its port, even if it still starts
  // The unused rest of each recent WAL segment that ends with a switch, as begin and end. Only for
  // a primary, and for the servers of a standby cluster.
  std::map<Lsn, Lsn> padding{};
  std::string archive_problem;  // why WAL does not reach the archive; empty: it does, or need not
  bool delays_replay = false;   // replica: recovery_min_apply_delay is set
  // The libraries and locales that the databases use, and that this machine lacks.
  std::vector<std::string> lacks = {};
  // The slots in synchronized_standby_slots, as PostgreSQL shows it.
  std::vector<std::string> awaited_slots = {};
  bool synchronizes_slots = false;  // sync_replication_slots is on
  // The running postmaster has reported the server module. This stays true while it does not answer.
  bool has_module = false;
  // Why a server that answers lacks the module. Empty: it has the module, or only needs a restart.
  std::string module_problem = {};
  // Replica: for how long it has had WAL that it has not replayed yet.
  std::chrono::seconds replay_delay{};

  bool accepts_writes() const noexcept { return running() && role == Role::primary; }
  bool running() const noexcept { return process == Process::running; }
  // True if the server has finished its start: it runs, or is a replica that can be promoted
  // although it accepts no connections. False if the server hangs or has ended since: the other
  // fields can then be from an earlier observation.
  bool has_started() const noexcept {
    return running() || (process == Process::starting && waits_for_primary && received != Lsn{});
  }
  bool down() const noexcept { return process == Process::stopped || process == Process::crashed; }
  // True for a primary that has written its shutdown checkpoint, the last record of its log. Such a
  // server only waits for its archiver, or for a replica that still receives WAL.
  bool has_shut_down() const noexcept {
    return process == Process::stopping && role == Role::primary && control_state == "shut down";
  }
  // Returns how far this standby has confirmed the log of a primary. Commits up to this position no
  // longer wait for the standby.
  Lsn confirmed_by(const WalSender& standby) const noexcept {
    return synchronous_commit == "remote_apply"   ? standby.replay_lsn
           : synchronous_commit == "remote_write" ? standby.write_lsn
                                                  : standby.flush_lsn;
  }
  // True if a postmaster process exists. Even a postmaster that does not answer can still complete
  // commits, and hold its port and its locks.
  bool alive() const noexcept { return !down(); }
  // The end of the WAL that this node has: the flushed position of a primary, max(received,
  // replayed) of a replica.
  Lsn last_lsn() const noexcept {
    if (role == Role::primary) return flushed;
    return received > replayed ? received : replayed;
  }
  // Like last_lsn(), but includes the WAL that a restarted replica has not replayed yet.
  Lsn end_of_wal_files() const noexcept {
    return own_log_end > last_lsn() ? own_log_end : last_lsn();
  }
  bool operator==(const NodeView&) const = default;
};

// Whether two values of NodeView::home, "DATA@BOOT", name the same copy of the data. Only the part
// DATA is compared. False if one of the values is empty.
bool same_data(std::string_view one, std::string_view other) noexcept;
// Whether the control file shows that the server has last run as a primary.
bool has_state_of_primary(const NodeView& node) noexcept;
// Whether this replica has run as a primary without a promotion, and so on its leader's timeline.
bool ran_without_standby_signal(const NodeView& node,
                                const NodeName& name,
                                const Term& term) noexcept;
// Whether two such values certainly come from different machines, or from different boots of one.
bool is_other_boot(std::string_view one, std::string_view other) noexcept;

}  // namespace spilo
