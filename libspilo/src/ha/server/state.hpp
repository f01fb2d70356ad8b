// The state that server/ writes: PostgreSQL on this node, its tasks and its problems.
#pragma once

#include <optional>
#include <string>

#include "ha/task.hpp"
#include "model/node_view.hpp"
#include "spilo/core/error.hpp"

namespace spilo::ha {

struct RunningTask {
  TaskId id{};
  Task task;
  TimePoint started{};
  NodeName leader;  // holder of the lock when the task began; empty: none
  bool operator==(const RunningTask&) const = default;
};

struct FinishedTask {
  TaskId id{};
  Task task;
  TimePoint started{};
  TimePoint finished{};
  std::optional<Error> failure;
  bool operator==(const FinishedTask&) const = default;
};

struct ServerFacts {
  std::optional<NodeView> node;  // the last observation
  // When the server last changed, as far as we know. An observation that began earlier might not
  // show this change.
  TimePoint node_changed_at{};
  // When a client of the REST interface last needed a new observation. This is no sign of a change:
  // a load balancer asks all the time, and a server that hangs is observed for seconds.
  TimePoint observation_asked_at{};
  std::optional<RunningTask> task;
  std::optional<FinishedTask> last_task;
  // The published address at which the server was last seen running. Empty: unknown.
  std::string server_url;

  bool node_current() const noexcept { return node && node->observed_at >= node_changed_at; }
  bool operator==(const ServerFacts&) const = default;
};

struct ServerMemory {
  // ---- crashes and hangs
  TimePoint killed_at{};   // when we last killed the server
  TimePoint crashed_at{};  // when the server was first seen down after it ran; zero: never
  int crash_count = 0;     // number of crashes within ten minutes
  TimePoint crash_window{};
  TimePoint hung_since{};
  TimePoint shut_down_at{};        // since when NodeView::has_shut_down() is true
  bool killed_to_restart = false;  // the last kill only ended a stop that did not end by itself
  TimePoint stopping_since{};      // since when the server is stopping without a task of ours

  // ---- failed attempts
  TimePoint attempt_not_before{};  // no start, clone or rejoin before this time
  int attempt_failures = 0;
  TimePoint promote_failed_at{};

  // ---- replication
  TimePoint not_streaming_since{};  // since when a running replica has no stream
  bool ahead_of_primary = false;    // the replica has more WAL than its primary has sent
  TimePoint on_timeline_since{};    // when the server was first seen on its present timeline
  // Since when a replica has WAL to replay, and replays none of it.
  TimePoint replay_stands_since{};

  // ---- the disk
  // Since when this primary has waited for the same write of WAL to its disk, and the end of its
  // flushed WAL meanwhile. Zero: it waits for none.
  TimePoint disk_waits_since{};
  Lsn disk_waits_at{};
  TimePoint disk_full_since{};  // since when this primary's disk is full; zero: it is not

  bool operator==(const ServerMemory&) const = default;
};

}  // namespace spilo::ha
