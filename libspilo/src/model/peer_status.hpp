// What an election needs to know about another node, from that node's REST interface.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <string>

#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"
#include "spilo/core/version.hpp"

namespace spilo {

// What a standby tells the other members about a lost leader.
struct Ballot {
  // The number of the grant whose leader gets no confirmation from this standby any more. The WAL
  // position in the same answer was read after this fence. Zero: no fence.
  std::uint64_t fenced_in = 0;
  // False: the leader's server and agent both refuse this standby's connections. True: the standby
  // has just lost its stream, and has not found that yet. No value: it has not checked.
  std::optional<bool> reaches_leader = {};
  // The number of the grant whose leader's machine has been silent for silence_timeout. Zero: none.
  std::uint64_t silent_in = 0;
  bool operator==(const Ballot&) const = default;
};

struct PeerStatus {
  NodeName node;
  // True if the node's answer has a WAL position. The answer has none while the node's server is
  // down.
  bool reachable = false;
  // True if the agent answered that its server is no primary and is not becoming one. This includes
  // a server that is down. False for a node without data: a server may still run on its moved data.
  bool answered = false;
  bool named = false;  // the answer has the node's name; Patroni before 3.1 does not tell it
  // A leader that can't reach the store relies on this node's failsafe promise, or is this node.
  bool promised = false;
  bool in_recovery = true;
  bool nofailover = false;
  bool watchdog_failed = false;
  int failover_priority = 1;
  TimelineId timeline{};  // of its server; if that does not answer, of its data, or 0
  Lsn lsn{};              // max(received, replayed) in recovery, else 0
  Lsn replayed{};         // the end of the last record that it has replayed; 0: unknown
  bool has_more = false;  // it still replays its own log, so it has more WAL than `lsn` says
  // True if its agent answers, but its server has not told its position yet. The server is starting,
  // or will be started soon.
  bool starting = false;
  TimePoint asked_at{};  // when the question was sent; later changes may be missing
  std::string problem;   // why it is not reachable
  std::string home;      // NodeView::home; empty: the node does not report it
  // Its server is down because no node leads, and its data are from a backup. An operator can name
  // this node: it then recovers the backup and leads.
  bool from_backup = false;
  bool streaming = false;
  // True if its server answers, but a task is about to stop it, or has just started it.
  bool busy = false;
  // True if the server runs, but its agent had to answer before it knew the server's WAL position.
  bool late = false;
  bool read_failed = false;  // its agent has not read the store for a ttl, or since its start
  bool no_data = false;      // its agent has found an empty data directory, and misses no volume
  bool starts_if_named = false;  // its server is down until an operator names this member
  Lsn wal_end{};                 // with `has_more`: the end of its WAL files; zero: unknown
  TimelineId wal_timeline{};     // as NodeView::wal_timeline
  bool refused = false;          // its address has refused the connection
  Ballot ballot{};
  bool operator==(const PeerStatus&) const = default;
};

// The body of POST /failsafe. With this request, a leader that gets no answer from the store asks
// us to promise that we do not take the lock.
struct FailsafeQuestion {
  NodeName leader;
  Duration ttl{};                    // how long it relies on the promise; zero: not given
  std::uint64_t term = 0;            // the leader's term; zero: not given
  std::map<std::string, Lsn> slots;  // positions of the readers of its replication slots
  std::uint64_t request = 0;     // number of the request within this node; ha::Reply refers to it
  std::string conn_url;          // address of the leader's server; empty: not given
  Lsn optime{};                  // end of the leader's log; zero: not given
  std::map<Lsn, Lsn> padding{};  // the leader's NodeView::padding
  bool operator==(const FailsafeQuestion&) const = default;
};

struct FailsafeAnswer {
  NodeName node;
  bool accepted = false;
  Lsn lsn{};
  std::string problem;
  TimePoint asked_at{};  // when the leader sent its question; the leader's machine sets this
  bool operator==(const FailsafeAnswer&) const = default;
};

}  // namespace spilo
