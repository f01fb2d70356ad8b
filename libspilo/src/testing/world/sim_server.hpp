// A simulated PostgreSQL server with its data directory; each host has one. It is a part of the
// environment: it keeps running while its agent is frozen, crashed or restarted. SimPostgres
// (sim_postgres.hpp) is the agent's port to it.
//
// These things are as in PostgreSQL: The write-ahead log is a list of records. A promotion begins a
// new timeline, whose number is one more than the highest that the directory has ever seen. A
// standby can follow only an upstream whose history contains the standby's position. pg_rewind goes
// back to the last common position. A fast stop waits for the standbys that stream. Like
// PostgreSQL, the server does not notice if two timelines with the same number differ. The checkers
// notice it, because every record and every promotion has a unique number.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ha/task.hpp"
#include "model/node_view.hpp"
#include "model/slot_plan.hpp"
#include "spilo/core/json.hpp"
#include "testing/world/sim_network.hpp"
#include "testing/world/sim_world.hpp"

namespace spilo::testing {

class SimServer;
class SimServers;

// Observes the simulated servers, for the checkers. These functions are called inside events of the
// SimWorld: they can record, compare and report, but must not change anything.
class ServerWatcher {
 public:
  virtual ~ServerWatcher() = default;
  // The server was told to become writable, by pg_promote() or by a start as a primary.
  virtual void promotion_began(SimServer&) {}
  virtual void became_writable(SimServer&) {}
  virtual void no_longer_writable(SimServer&) {}
  virtual void acknowledged(SimServer&, std::uint64_t /*row*/) {}
  // The agent or the guard kills the server.
  virtual void fenced(SimServer&) {}
  // The server's data directory was replaced by another one: see SimServer::replace_data().
  virtual void data_replaced(SimServer&) {}
  // A standby was about to apply WAL of an upstream whose earlier WAL differs from the standby's
  // own. The timeline numbers match, so PostgreSQL would not notice this.
  virtual void diverged_unnoticed(SimServer& /*standby*/, SimServer& /*upstream*/) {}
};

struct WalRecord {
  Lsn end{};
  std::uint64_t id = 0;   // unique in this world
  std::uint64_t row = 0;  // 0: no commit of a client
};
struct TimelineStart {
  TimelineId timeline{};
  Lsn begin{};
  bool operator==(const TimelineStart&) const = default;
};

// The part of a server that is on disk. It survives a crash.
struct SimDataDir {
  bool initialized = false;
  bool torn = false;           // by an interrupted pg_rewind: the server can't start
  bool being_created = false;  // by a bootstrap that has not ended yet
  bool standby = false;
  bool from_backup = false;  // it has recovery.signal, as some backup tools leave it
  std::uint64_t copy = 0;    // a number that distinguishes this directory from its copies
  SystemId system_id;
  std::vector<WalRecord> wal;
  std::vector<TimelineStart> history;
  TimelineId newest_seen{};  // highest timeline of its history files
  std::string control_state = "shut down";
  Lsn checkpoint{};
  Lsn checkpoint_end{};
  // The cluster's configuration that an agent has stored here for the next agent; null if there is
  // none.
  json::Value config;
  ClusterMemory memory;         // belongs to this directory only; a copy does not have it
  std::uint64_t fenced_in = 0;  // as NodeView::fenced_in

  Lsn end() const noexcept { return wal.empty() ? Lsn{0x1000000} : wal.back().end; }
  TimelineId timeline() const noexcept {
    return history.empty() ? TimelineId{} : history.back().timeline;
  }
  bool has_row(std::uint64_t row) const noexcept;
  bool shut_down() const noexcept { return control_state.starts_with("shut"); }
};

// How often operations of a server fail, and how long they take. Tests can change these values at
// any time.
struct ServerFaults {
  unsigned start_fails_permille = 0;
  unsigned promote_fails_permille = 0;
  unsigned rewind_fails_permille = 0;
  unsigned copy_fails_permille = 0;
  unsigned slow_stop_permille = 0;
  unsigned slow_archiver_permille = 0;  // delays the end of a server that has shut down
  Duration recovery_max = std::chrono::seconds(1);
  Duration copy_max = std::chrono::seconds(3);
  Duration promote_max = std::chrono::milliseconds(500);
  Duration slow_stop_max = std::chrono::seconds(60);
  Duration replication_lag{};  // delay of everything that comes from the upstream
  // How long a standby can take to replay WAL: what it has on disk when it starts, and what it
  // receives later. Zero: it replays all WAL at once.
  Duration replay_max{};
  // How often a standby that starts accepts no connections before a primary has sent it WAL. A real
  // one does this if a transaction with many subtransactions was open at the primary.
  unsigned needs_primary_permille = 0;
  Duration answer_delay{};  // delay of each answer to its agent, as on a busy machine
  // The server refuses each new replication connection, for example because no walsender is free or
  // the password has changed. This affects standbys, base backups, and nodes that ask whether the
  // server is a primary.
  bool refuses_replication = false;
  // The disk finishes no write, and reports no error. Killed processes of the server do not end.
  // Cleared by SimServer::disk_works().
  bool disk_hangs = false;
  bool disk_full = false;  // no commit succeeds, no WAL is received, and no copy has room
  // If the host name of this server now leads to another server: the name of that other server.
  // Only nodes that ask whether this server is a primary notice it. Empty: the host name is
  // correct.
  std::string address_of;
  // The volume of the data directory is listed in /etc/fstab, but not mounted. The agent finds an
  // empty directory, and creates no files there. Set this only while the server is down.
  bool volume_missing = false;
  // The standby receives at most this many records in each `replication_lag`. Zero: no limit.
  std::size_t records_at_once = 0;
  Duration confirmation_delay{};  // from a standby's confirmation until the client gets its answer
  Lsn replay_paused_at{};         // a restart or a promotion ends the pause; zero: there is none
  Duration fence_max = std::chrono::milliseconds(20);  // until the signal to the WAL receiver
  // Planted mistakes: the fence is reported as complete while the WAL receiver still runs, and a
  // start of the server brings back the upstream from before the fence.
  bool fence_ends_early = false;
  bool forgets_fence = false;
  Duration listen_delay{};     // a start takes this much longer before the server opens its port
  bool disk_low = false;       // the server works, but reports that its disk is almost full
  bool lacks_library = false;  // the server works, but reports that a library is missing
};

class SimServer {
 public:
  using Done = std::shared_ptr<SimAnswer<Result<void>>>;
  // Receives the result of a step that runs in a child program of the agent, such as pg_basebackup.
  // The pointer is weak because the program ends early if its agent no longer waits for the result.
  using Child = std::weak_ptr<SimAnswer<Result<void>>>;

  // Called by SimServers::add().
  SimServer(SimServers& group, std::size_t host, std::string name);
  SimServer(const SimServer&) = delete;
  SimServer& operator=(const SimServer&) = delete;

  // ---- state ----
  const std::string& name() const noexcept { return name_; }
  // The member that this server belongs to. Two machines can have the same member name.
  const std::string& member() const noexcept { return slot_owner_.empty() ? name_ : slot_owner_; }
  std::size_t host() const noexcept { return host_; }
  const SimDataDir& data() const noexcept { return data_; }
  const json::Value& kept_config() const noexcept { return directory().config; }
  void keep_config(json::Value document) { place().config = std::move(document); }
  void remember(ClusterMemory memory) { place().memory = std::move(memory); }
  NodeView::Process process() const noexcept { return hung_ ? NodeView::Process::hung : process_; }
  bool down() const noexcept {
    return process_ == NodeView::Process::stopped || process_ == NodeView::Process::crashed;
  }
  bool running() const noexcept { return process_ == NodeView::Process::running; }
  bool listens() const noexcept;  // false: its port refuses connections
  int pid() const noexcept { return static_cast<int>(pid_); }
  bool streaming() const noexcept { return streaming_; }
  const SimServer* upstream() const noexcept { return upstream_; }
  bool in_recovery() const noexcept { return in_recovery_; }
  // Whether the server would acknowledge a commit now.
  bool writable() const noexcept { return running() && !in_recovery_ && !hung_ && !suspended_; }
  // The number of the period in which this server is writable; 0 while it is not. The numbers are
  // unique in a world, and a later period has a higher one.
  std::uint64_t period() const noexcept { return writable_announced_ ? period_ : 0; }
  NodeView view() const;

  // ---- what a person has set up before the first start of an agent ----
  void install(SystemId system_id);  // a new database that is shut down
  void install_copy_of(const SimServer& primary);

  // ---- clients ----
  // Commits a row if the server is writable. If the commit is acknowledged, the ServerWatcher is
  // told.
  void commit(std::uint64_t row);
  // From now on a commit is acknowledged only when this many standbys have flushed it.
  void require_standbys(std::size_t count) noexcept { standbys_required_ = count; }
  // From now on commits wait for the standbys in `names`, as with synchronous_standby_names.
  void set_sync_names(SyncNames names);
  void set_gate(bool open) noexcept { gate_open_ = open; }
  bool is_gated() const noexcept { return !gate_open_ && sync_names_.count > 0; }
  // Whether the server would answer a read now. Its commits stand for the module's probes.
  bool answers() const noexcept;

  // ---- called by the agent, which can end before the answer comes ----
  void init(Child done, std::string system_id);
  // Call this when the bootstrap has ended. If it failed (`well` is false), the directory is moved
  // aside.
  void created(bool well);
  void copy_from(SimServer& source, Child done);
  // `keep`: if the rewind fails, the old data are restored.
  void rewind_from(SimServer& source, Child done, bool keep = false);
  void launch(bool as_primary, Done done);
  void stop(ha::StopMode mode, Done done);
  void promote(TimelineId timeline_min, Done done);
  void checkpoint(Done done);
  void follow(SimServer* upstream);
  bool follows(const SimServer& upstream) const noexcept {
    return upstream_ == &upstream && dropped_upstream_ == nullptr;
  }
  // The steps of a fence, as Task::fences describes it. The agent takes no further step once it no
  // longer waits for `done`.
  void fence_standby(std::uint64_t grant, Child done);
  // A fenced standby streams from `source` under a name that no commit waits for. `done` is set when
  // it has the WAL up to `end`. The stream lasts until the next fence or follow().
  void fetch_wal(SimServer& source, Lsn end, Child done);
  void set_slots(const SlotPlan& plan);
  // Kills all processes of the server.
  void kill(std::string_view why);
  void fence(std::string_view why);  // like kill(), for the agent or the guard; tells the watcher
  // Whether this server could follow `upstream` without a rewind: the history of `upstream` must
  // contain all WAL of this server.
  bool can_follow(const SimServer& upstream) const;
  // See spilo::may_be_newer().
  bool may_be_newer_than(const SimServer& other, const std::vector<LogPosition>& losses) const;

  // The server's answer if `asker` asks whether it is a primary. Empty if no answer arrives.
  std::optional<bool> tells_if_primary(const SimServer& asker) const noexcept;
  // Whether the server refuses to tell `asker` if it is a primary. The refusal shows only that a
  // server is running there.
  bool refuses_to_tell(const SimServer& asker) const noexcept;

  // Whether a firewall refuses the new connections of `asker`.
  bool is_walled_off(const SimServer& asker) const noexcept;

  // ---- faults ----
  ServerFaults faults;
  void reset_stream();           // the connection to the upstream breaks
  void hang(Duration how_long);  // the server runs, but answers nothing and commits nothing
  void hang_no_more();
  Duration flush_wait() const noexcept {
    return waits_for_disk_ ? world_.now() - waits_for_disk_since_ : Duration{};
  }
  void disk_works();  // ends ServerFaults::disk_hangs
  void lose_data();   // the disk is empty afterwards; the server is killed
  // Gives the server the name of `member`, although its machine has another name.
  void belong_to(std::string member) { application_name_ = slot_owner_ = std::move(member); }
  // Replaces the data by a copy of `member`'s data, and streams from `primary` under `member`'s
  // name. `with_slot`: the server also uses `member`'s replication slot, so only one of the two can
  // stream.
  void impersonate(const SimServer& member, SimServer& primary, bool with_slot);
  // Another directory takes the place of this one, which is moved aside. A running server keeps its
  // old directory and its port. An agent that starts afterwards finds only the new directory, and
  // no server.
  void replace_data(SimDataDir with);
  // Runs the recovery that recovery.signal asks for. It ends with a new timeline.
  void recover_backup();
  // The directory is set back to the older state `to`. The server must be down.
  void set_back(SimDataDir to);
  bool out_of_sight() const noexcept { return found_.has_value(); }
  // The directory that an agent finds if it starts now.
  const SimDataDir& directory() const noexcept { return found_ ? *found_ : data_; }
  bool seen_down() const noexcept { return down() || out_of_sight(); }
  // Between suspend() and wake_up() the server does nothing, and no host can reach it.
  void suspend() noexcept { suspended_ = true; }
  void wake_up();
  void on_change(std::function<void()> wake) { wake_ = std::move(wake); }
  Duration replay_left() const noexcept;  // until this standby has replayed the WAL that it has

 private:
  void enter(NodeView::Process process);
  void receive(const SimDataDir& source, std::uint64_t copy);
  // Registers an operation that waits for `done`. If the operation is not complete when the
  // server's process ends, it is completed then. `well`: report success, because the operation was
  // meant to end the process.
  void answer_at_end(const Done& done, bool well);
  void announce_writable();
  void announce_not_writable();
  void append(std::uint64_t row);
  void wake_downstreams();
  void schedule_pull(Duration delay);
  void pull();
  bool serves() const noexcept;
  void stop_streaming();
  void drop_upstream(Child done);
  void await_wal(Lsn end, Child done);
  void receive_wal(const SimDataDir& source);
  void settle_stop(TimePoint give_up, std::uint64_t epoch, Done done);
  void finish_promotion(TimelineId timeline_min, Done done);
  void stop_now(bool was_starting, Done done);
  struct Waiting;
  void acknowledge(const Waiting& commit, std::uint64_t epoch);
  void acknowledge_waiting();
  void greet(const SimServer& standby);
  bool slot_in_use(const SimServer& standby) const;
  // Ends the start of a standby: from now on it accepts connections.
  void open_standby();
  // The standby begins to replay its WAL from the position `from`.
  void begin_replay(Lsn from);
  bool replays() const noexcept;
  Lsn replayed() const;
  bool flushed_by_standbys(Lsn end) const;
  // Runs `work` after the delay, but not while the host is suspended.
  void on_host(Duration delay, std::function<void()> work);
  // Runs `continuation` after the delay, unless the server's process has ended or changed its state
  // by then.
  void later(Duration delay, std::function<void()> continuation);
  Error failed(std::string_view what) const;
  SimDataDir& place() noexcept { return found_ ? *found_ : data_; }

  SimServers& group_;
  SimWorld& world_;
  SimNetwork& network_;
  ServerWatcher& watcher_;
  std::size_t host_;
  std::string name_;
  std::string application_name_;  // the name under which it streams
  std::string slot_owner_;        // the member whose slot it uses; empty: it has none
  Rng rng_;
  SimDataDir data_;
  // The directory that has replaced data_ on disk; the server still uses data_.
  std::optional<SimDataDir> found_;
  NodeView::Process process_ = NodeView::Process::stopped;
  bool in_recovery_ = true;
  bool hung_ = false;
  bool waits_for_disk_ = false;  // a commit has begun since the disk hangs
  TimePoint waits_for_disk_since_{};
  std::uint64_t hang_round_ = 0;
  // A request to stop that the hanging server has not noticed yet.
  std::function<void()> heard_later_;
  bool suspended_ = false;
  std::vector<std::function<void()>> overslept_;
  std::vector<std::pair<Child, bool>> answered_at_end_;
  std::uint64_t epoch_ = 0;  // grows when the process changes; earlier operations are void then
  std::uint64_t pid_ = 0;
  bool writable_announced_ = false;
  TimePoint opened_at_{};  // when it last began to accept writes
  std::uint64_t period_ = 0;
  SimServer* upstream_ = nullptr;
  bool streaming_ = false;
  TimePoint last_contact_{};
  std::optional<SimWorld::WaitId> pull_;
  TimePoint pull_at_{};
  // The WAL that the standby replays at the moment, from `replay_from_` to the end of its log. The
  // speed is constant.
  Lsn replay_from_{};
  TimePoint replay_began_{};
  TimePoint replay_ends_{};
  bool replays_own_log_ = false;    // the WAL is from before its start, and it requests no more yet
  bool waits_for_primary_ = false;  // see ServerFaults::needs_primary_permille
  Done opened_;                     // the start that waits meanwhile
  std::size_t standbys_required_ = 0;
  SyncNames sync_names_;
  const SimServer* greeting_ = nullptr;  // a standby that is connecting at this moment
  Lsn confirmed_{};                      // commits up to here need no further confirmation
  std::map<std::string, Lsn> slots_;
  std::function<void()> wake_;
  struct Waiting {
    std::uint64_t row;
    Lsn end;
    TimePoint began;
  };
  std::vector<Waiting> unacknowledged_;
  bool gate_open_ = false;
  TimePoint answers_until_{};
  // The upstream that a fence has removed from the settings. A stream from it may still run.
  SimServer* dropped_upstream_ = nullptr;
  TimePoint listens_at_{};
};

// All servers of one SimWorld. They find each other here. This class also gives unique numbers to
// their WAL records, data directories and writable periods.
class SimServers {
 public:
  SimServers(SimWorld& world, SimNetwork& network, ServerWatcher& watcher)
      : world_(world), network_(network), watcher_(watcher) {}
  SimServer& add(std::string name);
  SimServer* find(std::string_view name) noexcept;
  const std::vector<SimServer*>& all() const noexcept { return list_; }

  bool shows_stalls = false;  // the agents can ask the leader's server: see Postgres::ask_leader()

 private:
  friend class SimServer;
  // Creates the next WAL record after the position `end`.
  WalRecord record_after(Lsn end, std::uint64_t row);

  SimWorld& world_;
  SimNetwork& network_;
  ServerWatcher& watcher_;
  std::vector<std::unique_ptr<SimServer>> owned_;
  std::vector<SimServer*> list_;
  std::uint64_t next_record_ = 1;
  std::uint64_t next_copy_ = 1;
  std::uint64_t next_period_ = 1;
};

}  // namespace spilo::testing
