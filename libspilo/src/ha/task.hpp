// Long work on PostgreSQL. At most one task runs at a time. The lease is renewed meanwhile.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/sync_names.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"

namespace spilo::ha {

enum class TaskId : std::uint64_t {};

enum class TaskKind {
  // Creates a new cluster in the empty data directory, starts it as a primary and creates the
  // accounts in `postgresql.authentication`.
  bootstrap,
  // Copies all data of `upstream` into a directory beside the data directory. The complete copy
  // replaces the data directory by a rename. Then the server starts as a replica of `upstream`.
  clone,
  // Starts the server on the existing data. With `as_primary` it starts as a primary, for which
  // this node must hold the lock. Otherwise it starts as a replica of `upstream`, or as a replica
  // that follows no server if `upstream` is empty.
  start,
  // Stops the server as `mode` says, and ends when no process of the server is left. With
  // `checkpoint_first`, a CHECKPOINT runs before the stop, while clients can still work. This makes
  // the stop itself short. If `upstream` is an external server, the stop begins only after that
  // server has answered and our server is able to follow it.
  stop,
  // Stops the server in mode `fast` and starts it in the same role.
  restart,
  // Calls pg_promote(), and ends when the server accepts writes. If `upstream` is an external
  // server that answers, our server first gets the WAL that it lacks from there.
  promote,
  // Makes a running replica follow `upstream`, by a reload without a restart.
  follow,
  // Makes a replica of `upstream` out of a server that is down or whose history has diverged. It
  // tries three ways in this order: start the server as it is, pg_rewind, a full copy.
  rejoin,
  // Applies this node's configuration and the cluster's configuration, and reloads PostgreSQL.
  reload,
};
std::string_view to_text(TaskKind kind) noexcept;

enum class StopMode {
  fast,       // disconnect the clients, write a shutdown checkpoint, send all WAL to the replicas
  immediate,  // SIGQUIT, then SIGKILL to every process; the next start needs crash recovery
};

// How a stop treats the clients of the server.
enum class HoldMode {
  usual,         // routers hold new transactions, and the stop terminates long ones
  terminate,     // the same, and the routers do not run the terminated work again
  upgrade,       // the same, for the longer outage of a major upgrade
  no_terminate,  // a long transaction ends the task with `cancelled`, and the server keeps running
  spare_ddl,     // the same, but only for a schema change or an index build
  none,          // the stop is not planned, and must not wait
};

constexpr HoldMode hold_mode(bool no_terminate, bool spare_ddl, bool terminate) noexcept {
  if (no_terminate) return HoldMode::no_terminate;
  return spare_ddl ? HoldMode::spare_ddl : terminate ? HoldMode::terminate : HoldMode::usual;
}

// The server that a replica gets its WAL from.
struct Upstream {
  NodeName name;
  std::string conn_url;  // empty: no server, so recovery runs without a WAL receiver
  std::string api_url;
  TimelineId timeline{};  // as that server publishes it; 0: unknown
  // An external server, which only the leader of a standby cluster follows.
  bool remote = false;
  std::string slot;  // our slot on an external server; empty: none
  // Only for an external server: copies of StandbyCluster::discard and Term::own_history.
  std::string discard;
  bool own_history = false;
  // Only for the task `stop` with an external server, which our server will follow. True: the
  // external server may still be a standby of this cluster, because it is promoted after our stop.
  // False: it must already be a primary, or the stop is refused.
  bool may_take_over = false;
  bool operator==(const Upstream&) const = default;
};

struct Task {
  TaskKind kind = TaskKind::reload;
  Upstream upstream;
  StopMode mode = StopMode::fast;
  bool as_primary = false;        // for start
  bool checkpoint_first = false;  // for stop
  // For reload: run the `on_reload` callback even if no setting has changed.
  // For rejoin: an operator has requested `reinitialize`. Make a full copy at once, and keep the
  // old data directory until the server streams with the new one.
  bool force = false;
  // For a `reinit` without `--force`: the task fails if the external server lacks WAL of this
  // server.
  bool keeps_wal = false;
  // For clone and rejoin: stream from `upstream` afterwards. For start: false if the server never
  // streams, and gets all its WAL from the archive.
  bool follow = true;
  // For rejoin: start the replica, or let it follow, only if its log is the beginning of the
  // upstream's log, and both servers are on the same timeline. Otherwise the task fails and changes
  // nothing.
  // For follow: the server already streams from `upstream`, so only `synchronous` has an effect.
  bool unchanged = false;
  // For rejoin: commits may wait for this standby. So no query may keep it from streaming. If the
  // server is down, it does not connect to an upstream whose promotion is not complete.
  // For follow: first end the queries that hold up the replay.
  bool synchronous = false;
  // For start: if the data directory has recovery.signal, first run that recovery to its end. It
  // begins a new timeline. Otherwise these data become a replica. A start as a primary always runs
  // this recovery.
  bool recovers_backup = false;
  // For clone and rejoin: use pg_basebackup, even if other methods are configured.
  bool from_leader = false;
  // For promote: the lowest number that the new timeline may get. Lower numbers might belong to
  // promotions that no other node saw. 0: PostgreSQL chooses the number.
  TimelineId timeline_min{};
  // For promote, and for start or restart of a primary: the synchronous standbys. Even the first
  // commit of the new primary waits for them.
  SyncNames sync_names;
  Duration timeout{};  // for stop, start and restart; 0: the adapter's default
  // For reload and restart of a replica: logical slots to copy from `upstream`, the primary. A
  // reload fails with `unsupported` if the copies need a restart.
  std::vector<std::string> copy_slots;
  std::string reason;               // shown in logs and status
  std::vector<LogPosition> losses;  // for rejoin: see ClusterView::losses
  // For rejoin: true if no member other than this node and `upstream` has a streaming copy of the
  // data. Then this node's old data must stay usable until its new copy is complete.
  bool only_copy = false;
  // For tasks that start a replica: the newest timeline of the cluster according to the store.
  // Zero: unknown.
  TimelineId newest_timeline{};
  // For promote: a synchronous standby or a logical reader may have more WAL than this server.
  bool others_may_be_ahead = false;
  // For rejoin: these data have not kept up with a leader since the store has last lost everything.
  bool from_before_loss = false;
  // For start: archive the shutdown checkpoint first. The store has recorded the demotion, so this
  // server never continues its timeline as a primary.
  bool hands_over_by_archive = false;
  // For start: write no WAL, because the data may be older than those of other members. A longer
  // log would hide this.
  bool keeps_log_end = false;
  // For rejoin: the newest timeline that the store allows for the present leader. Zero: unknown.
  TimelineId granted_timeline{};
  // For tasks that start or configure a replica: hide the archive's newer timelines, because the
  // other site may lack the last commits of this site.
  bool own_wal_first = false;
  // For promote: remove a recovery target first, because this server was elected for all its WAL.
  bool removes_target = false;
  // For rejoin in a standby cluster: a replica is not rewound to an older timeline of its upstream.
  bool keeps_newer_timeline = false;
  // For clone: the data directory was empty at the decision. The task fails if data have come
  // since.
  bool expects_empty = false;
  // For follow without an upstream, and only if NodeView::can_fence is set: the number of the grant
  // against which this standby fences itself. After a success, NodeView::fenced_in has this number
  // durably, the server has no WAL receiver, and it starts none before a task names an upstream.
  // Zero: no fence.
  std::uint64_t fences = 0;
  HoldMode hold = HoldMode::none;  // for stop and restart
  // For the stop of a handover: the conn_url of each member that may lead next.
  std::vector<std::string> candidates;
  // For follow with `fences`: first stream from `upstream`, a standby, up to this position. Zero:
  // no WAL is fetched.
  Lsn fetches_until{};
  bool operator==(const Task&) const = default;
};

}  // namespace spilo::ha
