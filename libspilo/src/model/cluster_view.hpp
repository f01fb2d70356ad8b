// Everything that a cluster keeps in its store, as values (libspilo/manual/reference/keys.md). A value that
// can't be parsed counts as absent. "libspilo only" marks keys and fields that Patroni does not
// have; its nodes ignore them.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "model/dynamic_config.hpp"
#include "model/protocol_level.hpp"
#include "model/tags.hpp"
#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"
#include "spilo/core/version.hpp"

namespace spilo {

// The leader key: which node holds the lock, and to which session the key is bound. version.era is
// different for each grant of the lock, so it can serve as a fencing token.
struct LeaderKey {
  NodeName holder;
  dcs::Version version;
  SessionId session;
  bool operator==(const LeaderKey&) const = default;
};

struct Member {
  NodeName name;
  std::string conn_url;   // postgres://host:port/database, no credentials
  std::string api_url;    // http[s]://host:port/patroni, the URL that other members GET
  std::string proxy_url;  // like conn_url, for a proxy in front of the server; empty: none
  std::string state;      // "running", "starting", "stopped", …
  std::string role;       // "primary", "replica", "standby_leader", "demoted", "uninitialized", …
  std::string version;    // version of Patroni's protocol, such as "4.1.4"
  std::string replication_state;  // "streaming", "in archive recovery" or empty
  Lsn xlog_location{};            // end of its WAL, see NodeView::last_lsn()
  Lsn receive_lsn{};
  Lsn replay_lsn{};
  TimelineId timeline{};
  // In a standby cluster: the position at which `timeline` began. 0: unknown. libspilo only.
  Lsn timeline_began{};
  // False for a new primary until its first checkpoint after the promotion is complete.
  bool checkpoint_after_promote = true;
  bool pending_restart = false;
  json::Value pending_restart_reason;  // {param: {old_value, new_value}} or null
  json::Value scheduled_restart;       // object or null
  bool pause = false;                  // this member knows that the cluster is paused
  Tags tags;
  SessionId session;  // the session that the member key is bound to
  // A key without a session was imported from a backup. It never expires, so it does not show that an agent runs.
  bool imported() const noexcept { return session.empty(); }

  // True if the agent was shut down in order. No agent answers for this member any more. Its key
  // stays until the session expires, so that users still see the member. libspilo only.
  bool left = false;
  std::string home;  // NodeView::home of its server; libspilo only
  // For the leader: how much of its lease was left when it wrote this key. libspilo only.
  Duration lease_left{};
  // For the leader: true if its last read of the store has failed. It may have missed a restore. libspilo only.
  bool read_failed = false;

  // The settings that this member's PostgreSQL refuses, and why. Also a certificate of the REST
  // interface that expires. libspilo only.
  std::string configuration_problem;
  // Describes commits of this member that the leader's history lacks. The member follows no leader
  // until an operator decides whether these commits may be lost. Empty: none. libspilo only.
  std::string own_history;
  // The value of own_history if a person has promoted the member's server.
  static constexpr std::string_view by_hand = "a person has promoted this server";
  // For the leader: the problem with its synchronous standbys. Empty: none. libspilo only.
  std::string sync_problem;
  std::string disk_problem;  // for the leader: how its disk keeps commits waiting; libspilo only
  // For the leader: true if no standby confirms its commits, perhaps because the network has
  // failed. The other members then publish in `reaches` which members they can reach. So the leader
  // can hand over to a standby that reaches the others. libspilo only.
  bool unconfirmed = false;
  // While the leader is `unconfirmed`: the other members that this member can reach. libspilo only.
  std::vector<NodeName> reaches;
  bool disk_low = false;  // as NodeView::disk_low; libspilo only
  // True if no guard can be started on this member, so it can't be elected. libspilo only.
  bool unguarded = false;
  // For the leader of a standby cluster: the end of the external server's log. libspilo only.
  Lsn outside_end{};
  json::Value backup;  // as NodeView::backup; libspilo only
  // True if its agent can't use the data directory, for example before its volume is mounted. The
  // member may still have data. libspilo only.
  bool data_unusable = false;
  dcs::Version key_version;  // tells two writes of the same value apart
  // True if the member of a standby cluster is on a newer timeline, but lacks much of the last leader's
  // WAL. Such a member does not take the lock. libspilo only.
  bool branched_early = false;
  bool can_fence = false;  // as NodeView::can_fence; libspilo only
  std::string zone = {};   // the field `site`; empty: none
  // What this replica lacks to do a primary's whole job, such as a library. libspilo only.
  std::vector<std::string> unfit = {};
  ProtocolLevel level = ProtocolLevel::none;  // of its agent; libspilo only
  bool knows(Feature feature) const noexcept { return level >= first_level_with(feature); }
  std::chrono::seconds replay_delay{};  // as NodeView::replay_delay; libspilo only
  // The minor version that a restart would start, such as "17.5". Empty: it runs. libspilo only.
  std::string pending_version = {};
  bool operator==(const Member&) const = default;
};

struct FailoverRequest {  // key `failover`; cleared by writing {}
  NodeName leader;        // if set, this is a switchover away from this leader
  NodeName candidate;
  std::optional<WallTime> scheduled_at;
  dcs::Version version;  // version of the key, even if its value is {}
  // For a failover: the leader when it was requested. Empty: no node led then, so the operator
  // accepts any loss of commits. libspilo only.
  NodeName led_by;
  // For a switchover: the leader gives up instead of terminating a long transaction. libspilo only.
  bool no_terminate = false;
  bool spare_ddl = false;  // the same, but only for DDL; libspilo only
  bool terminate = false;  // the routers must not run the terminated work again; libspilo only
  bool requested() const noexcept { return !leader.empty() || !candidate.empty(); }
  bool operator==(const FailoverRequest&) const = default;
};

struct SyncState {  // key `sync`
  // Whether `standby` is a synchronous standby of `leader`. The comparison ignores case.
  bool names(const NodeName& standby) const noexcept;
  // Whether `node` still has the data that `sync` names for it. If the data were replaced since
  // `sync` was written, they might lack commits. `home` is the present NodeView::home of the node.
  // If `home` is empty or `homes` lacks the node, the data can't be compared, and the result is
  // true.
  bool means(const NodeName& node, const std::string& home) const;

  NodeName leader;  // empty: the other fields do not count
  std::vector<NodeName> voters;
  int quorum = 0;
  dcs::Version version;
  // NodeView::home of the leader and the voters; libspilo only.
  std::map<NodeName, std::string> homes;
  // True if a member has found that the store was restored from a backup, and no node was granted the
  // lock since. Then `voters` is empty: those in the backup may lack later commits. libspilo only.
  bool restored = false;
  // Positions that the logs of the voters and the leader must reach in an election.
  // ClusterStatus::replayed gets a new voter only at the next heartbeat. libspilo only.
  std::map<NodeName, Lsn> replayed;
  // The leader's server answers only while the voters confirm its WAL, so they may replace it before
  // its lease ends. libspilo only.
  bool gated = false;
  bool operator==(const SyncState&) const = default;
};

struct HistoryLine {  // key `history`: [timeline, lsn, reason, timestamp?, new_leader?]
  TimelineId timeline{};
  Lsn switch_lsn{};
  std::string reason;
  std::string timestamp;  // ISO 8601 or empty
  std::string new_leader;
  bool operator==(const HistoryLine&) const = default;
};

struct ClusterStatus {  // key `status`
  Lsn optime{};
  std::map<std::string, Lsn> slots;
  std::vector<std::string> retain_slots;
  // For the leader and each synchronous standby: the position up to which it had complete records
  // when the leader wrote this key. If a member's log now ends before this position, the member's
  // data were replaced by older ones. libspilo only.
  std::map<NodeName, Lsn> replayed;
  // The leader, if the cluster was paused and its server was a primary when it wrote this key.
  // libspilo only.
  NodeName paused;
  // The configured logical slots that PostgreSQL has invalidated, or whose plugin or database is not
  // the configured one, each with the timeline of the last primary that had the slot. libspilo only.
  std::map<std::string, TimelineId> lost_slots;
  // The timeline of `optime` and `slots`, in a standby cluster or with logical slots. Otherwise 0. libspilo only.
  TimelineId timeline{};
  // The leader's logical slots that have `two_phase`. A subscription sets this option at its start. libspilo only.
  std::vector<std::string> two_phase_slots;
  std::map<Lsn, Lsn> padding{};  // the leader's NodeView::padding. libspilo only.
  std::string zone = {};         // the field `current_site`: the leader's zone; empty: none
  // The leader's logical slots that have the flag `failover`. libspilo only.
  std::vector<std::string> failover_slots = {};
  // LogicalSlot::restart of the leader's logical slots. libspilo only.
  std::map<std::string, Lsn> slot_restarts = {};
  // Name, database and plugin of each logical slot that the replicas copy although the
  // configuration does not list it. Sorted by name. libspilo only.
  std::vector<LogicalSlot> unlisted_slots = {};
  bool operator==(const ClusterStatus&) const = default;
};

// Key `term`, libspilo only: counts the grants of the lock. It is written in the transaction that
// takes the lock. If the leader key of a running primary vanishes, the primary may take the lock
// again only if `term` is unchanged, which proves that no other node has led in between.
struct Term {
  std::uint64_t number = 0;
  NodeName holder;
  std::string conn_url;  // of the holder's server; still known after its member key has expired
  // System identifier of the holder's data. It is repeated here because the holder may be lost
  // before it has written the key `initialize`.
  SystemId system_id;
  TimelineId timeline{};  // the holder's timeline when it took the lock
  // The end of the holder's log when it took the lock, if it was a replica. The holder has the
  // whole log of `timeline` up to this position. 0: unknown.
  Lsn lsn{};
  // True if the cluster followed an external server when the holder took the lock. Then an election
  // ignores the cluster's own earlier timelines.
  bool follows_outside = false;
  // The number that the holder's new timeline gets if the holder is promoted. Each number is given
  // only once, even if no other node saw the promotion: two histories with the same number can't be
  // told apart.
  TimelineId reserved{};
  // True if the holder has released the lock while its server was not writable. The old leader then
  // no longer needs the failsafe promises of the other members, so they do not delay the next
  // leader.
  bool released = false;
  dcs::Version version;  // zero when the key is absent
  // True if this cluster had a primary of its own before it began to follow the external server,
  // and no member has streamed from that server yet. Then the last commits of the old primary might
  // exist only in this cluster. Can be true only if `follows_outside` is true.
  bool own_history = false;
  // The newest timeline that the leader got from the external server or its archive, once `own_history`
  // has ended.
  // The cluster has given up its own timelines with higher numbers. 0: none.
  TimelineId followed{};
  // The position at which the timeline `followed` began. 0: unknown, or timeline 1.
  Lsn followed_began{};
  // The external server in `standby_cluster`, if it leads and this cluster keeps a primary of its
  // own nevertheless, for example because the external server lacks commits. Empty: there is no such
  // server.
  std::string beside;
  // The end of the holder's log, if the holder released the lock after an orderly stop. This is the
  // end of the shutdown checkpoint record. A server whose log ends earlier lacks commits. 0:
  // unknown.
  Lsn end{};
  TimelineId end_timeline{};  // timeline of the log that ends at `end`; 0: unknown
  // The longest ttl that the holder's lease or the promises to the holder can have. This is longer
  // than the configured `ttl` if an operator has lowered `ttl` and the holder does not use the new
  // value yet. 0: unknown.
  Duration ttl{};
  // The session of the first grant after the store was created or had lost all keys. Positions can't
  // identify a loss: two restores of one backup begin the same timeline at the same position.
  // A primary that leads throughout such a loss keeps the old value.
  std::string origin;
  // The grant with which the holder of the lock began to lead. A leader also gets later grants, for example
  // to record its timeline. They leave these values as they are.
  struct Election {
    std::uint64_t number = 0;  // Term::number of that grant
    // The session that got that grant. A restored store can give the same number a second time.
    std::string session;
    // The versions of `sync` and `status` that the last leader had left. Zero: unknown.
    dcs::Version sync;
    dcs::Version status;
    bool operator==(const Election&) const = default;
  };
  Election election;
  // The holder's own timeline at `lsn`, if that is older than `timeline`. Otherwise 0.
  TimelineId lsn_timeline{};
  // True if the holder continues as a primary on `timeline`, although `reserved` is higher. This
  // happens if an earlier grant has reserved a number, and its promotion has failed.
  bool keeps_timeline = false;
  // For this long after this value was written, a leader whose lock was revoked may still rely on
  // its lease.
  std::chrono::milliseconds overlap{};

  // False if the key is absent or damaged.
  bool has_grant() const noexcept { return number != 0; }
  // True if `node` released the lock, and no node has got it since.
  bool released_by(const NodeName& node) const noexcept {
    return released && !node.empty() && holder == node;
  }
  bool operator==(const Term&) const = default;
};

struct LogPosition {
  TimelineId timeline{};
  Lsn lsn{};
  bool operator==(const LogPosition&) const = default;
};

// What a data directory stores about its cluster, in case the store loses all keys.
struct ClusterMemory {
  std::set<NodeName> members;       // the other members that had data when this node last saw them
  std::vector<LogPosition> losses;  // see ClusterView::losses
  std::uint64_t newest_grant = 0;   // Term::number, as this node has read it last
  dcs::Version sync;                // version of the key `sync`, as this node has read it last
  dcs::Version status;  // the same for `status`, which changes often: noted only from time to time
  dcs::Version config;  // the last version of the key `config` that this node has read
  bool led_itself = false;  // the cluster had a primary of its own, and followed no external server
  // NodeView::start_time of the last server of this node that had a lease. Empty: unknown.
  std::string led_server;
  std::map<NodeName, std::string> failsafe;  // see ClusterView::failsafe, as read last
  bool own_history = false;                  // Term::own_history, as read last
  std::string origin;                        // Term::origin when these data were last up to date
  std::string elected;                       // Term::Election::session under `newest_grant`
  TimelineId by_hand{};  // the timeline that a person has begun here, see Member::by_hand; 0: none
  bool from_outside = false;  // the last upstream of this node's server was an external server
  // The conn_url of each member during the last pause. Empty once a node leads after that pause.
  std::map<NodeName, std::string> servers_of_pause = {};
  NodeName promoted_in_pause = {};  // one of these members whose server has answered as a primary
  // The timeline on which this node has last followed another leader, and NodeView::home at that time.
  TimelineId followed{};
  std::string followed_home = {};
  TimelineId streamed{};  // in a standby cluster: the timeline of this server's last stream
  bool operator==(const ClusterMemory&) const = default;
};

struct ClusterView {
  // The system identifier of the cluster. Empty: a node is creating the cluster. Absent: there is
  // no cluster yet.
  std::optional<std::string> initialize;
  dcs::Version initialize_version;
  SessionId initialize_session;  // the session that `initialize` is bound to; empty: none
  std::optional<LeaderKey> leader;
  std::vector<Member> members;          // sorted by name
  std::vector<Member> left;             // members with Member::left, only for display
  std::optional<DynamicConfig> config;  // none: the key is absent or unusable
  json::Value unusable_config;  // the unusable document, so that it can be repaired; null: none
  dcs::Version config_version;  // zero: absent
  FailoverRequest failover;
  SyncState sync;
  std::optional<std::vector<HistoryLine>> history;
  ClusterStatus status;
  dcs::Version status_version;  // zero: absent
  // The api_url of each member by name. std::nullopt: the key is absent, or its value is no JSON
  // object.
  std::optional<std::map<NodeName, std::string>> failsafe;
  dcs::Version failsafe_version;  // zero: absent
  Term term;
  dcs::Index index;
  TimePoint read_started{};  // when the read began; later changes may be missing
  // Key `losses`, libspilo only. Each entry belongs to a leader that took the lock after the store
  // had lost all keys. The entry is the end of that leader's log at this moment, or the position where
  // the recovery of a backup began the leader's timeline. A server whose history branched off from the
  // cluster's before such a position might have the newer history. So the data of that server are
  // never replaced without an operator's consent.
  std::vector<LogPosition> losses;
  // Key `upgrade`, libspilo only: the running or the last major upgrade. Null: there was none.
  json::Value upgrade = {};
  dcs::Version upgrade_version = {};  // zero: absent

  const Member* member(const NodeName& name) const noexcept;
  // The cluster's current timeline according to the key `history`. The last line of `history` names
  // the previous timeline, so the result is one higher. 1 if `history` has no lines; 0 if the key
  // is absent.
  TimelineId timeline() const noexcept;
  // The highest timeline that a primary is known to have had. A node on a lower timeline must not
  // become the next primary. 0: no timeline is known, or the cluster follows an external server, so
  // that its own timelines do not count.
  TimelineId newest_timeline() const noexcept;
  // The nodes that have not yet recorded a pause, or its end if `paused` is false.
  std::vector<std::string> unaware_of(bool paused) const;
  bool operator==(const ClusterView&) const = default;
};

// Whether a server might have a newer history than the cluster. The server's history branched off
// from the cluster's at `parted`, and ends at `end`. `own_timeline` is true if the cluster's
// history does not contain the timeline of `end`. If `losses` is empty, the store never lost its
// keys. Then each promotion needed the lock, so the cluster's history is the newest, and the result
// is false.
bool may_be_newer(const std::vector<LogPosition>& losses,
                  const LogPosition& parted,
                  const LogPosition& end,
                  bool own_timeline) noexcept;

}  // namespace spilo
