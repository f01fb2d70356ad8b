// The input of each decision: what is known about the node and its cluster (Facts), and what
// earlier decisions have noted (Memory). Both are plain values without callbacks or a clock, so
// they can be copied, printed and compared.
//
// The fields are the private state of src/ha, where one folder writes each of them: see
// libspilo/README.md. Their names stay, but their meaning can change with each release. Programs
// should read a node's state from PublicStatus.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "ha/data/memory.hpp"
#include "ha/rules/memory.hpp"
#include "ha/task.hpp"
#include "ha/times.hpp"
#include "ha/writers/memory.hpp"
#include "model/cluster_view.hpp"
#include "model/node_view.hpp"
#include "model/peer_status.hpp"
#include "model/slot_plan.hpp"
#include "spilo/core/error.hpp"

namespace spilo::ha {

// The name of this node, and settings from its local configuration. They change when the local
// configuration is read again.
struct Identity {
  NodeName node;
  Scope scope;
  Tags tags;
  std::string conn_url;   // published in the member key
  std::string api_url;    // published in the member key
  std::string proxy_url;  // published in the member key; empty: none
  // A certificate of the REST interface has expired or expires soon. Empty: no.
  std::string certificate_problem;
  // The version of Patroni's protocol that this node supports, published in the member key. It
  // tells Patroni's nodes which features they can use with this node.
  std::string version = "4.1.4";
  bool can_bootstrap = true;      // the local file has a `bootstrap` section
  bool custom_bootstrap = false;  // a program of the user creates a new cluster
  // Whether the local configuration has a method that creates a replica without a running member,
  // such as a restore from a backup. No value: the local configuration has no methods for replicas
  // at all, so those in the cluster's configuration apply.
  std::optional<bool> copies_without_leader;
  // Value to write to the key `config` if the store has none. If this node has seen the cluster
  // before, this is the last configuration that it read.
  json::Value bootstrap_dcs;
  // The cluster's configuration as the last run of this agent has read it; null: there was none.
  json::Value last_config;
  bool use_pg_rewind = true;
  Timing timing;  // used until the store's configuration is known
  // The longest time that a hard stop takes (SIGKILL of all processes of the server). The guard's
  // deadline is the end of the lease minus three durations: this one, the possible difference
  // between the clocks, and the margin of a watchdog device.
  Duration hard_stop = times::hard_stop;
  // Bugs that tests switch on, to prove that the simulator finds them. No program sets them. Each
  // comment says what a node with this bug does.
  struct Plant {
    bool no_lease_margin = false;
    bool no_token_check = false;
    bool no_timeline_check = false;
    bool no_sync_check = false;
    bool no_expiry_wait = false;     // takes a lock that was deleted by hand before its lease ends
    bool no_primary_check = false;   // does not ask whether the last leader's server still runs
    bool no_refusal_check = false;   // takes a server that refuses to tell its role for a replica
    bool no_grant_check = false;     // takes every lock with this node's name for its own
    bool no_promise_check = false;   // breaks promises to a leader that cannot reach the store
    bool no_name_check = false;      // takes all keys with this node's name for its own
    bool no_age_check = false;       // does not notice that a former leader's data were replaced
    bool no_data_check = false;      // counts a standby by its name, not by its data
    bool no_stranger_check = false;  // does not notice external servers under members' names
    bool no_kept_copy = false;       // lets pg_rewind change the only copy of the data
    bool no_loss_check = false;      // takes the lock of an empty store without asking all members
    bool no_pause_wait = false;      // does not wait for a leader that was cut off during a pause
    bool no_read_check = false;      // renews a lock that it can't use, because its reads fail
    bool no_config_check = false;    // applies the old configuration of a restored store
    bool no_notes_check = false;  // does not compare the store with the notes in its data directory
    bool no_mount_check = false;  // ignores the saved configuration of data that appear late
    bool no_volume_check = false;  // reports a volume that is not mounted as an empty directory
    bool no_hand_check = false;    // takes the lock although a person has promoted another member
    bool no_lease_report = false;  // does not tell the other members of a renewal of its lease
    bool no_voter_positions = false;  // writes no positions into `sync`
    // The mistakes that tests/model plants in the fence. The simulated server makes the first two.
    bool vote_while_receiving = false;
    bool fence_not_durable = false;
    bool one_vote_too_few = false;
    bool follow_without_key = false;
    bool relax_before_write = false;
    bool vote_of_earlier_term = false;
    bool last_leader_no_voter = false;
    bool complete_too_early = false;
    // These mistakes let a replaced primary answer a read.
    bool no_answer_lease = false;    // takes the lock as soon as it has the votes
    bool open_before_write = false;  // opens the gate although `sync` still says `gated`
    // These mistakes lose no commit, but revoke the lock of a leader needlessly.
    bool no_agreement = false;      // revokes although no other member finds the leader silent
    bool no_second_answer = false;  // believes the first answer after a stall of the network
    bool no_arming = false;         // counts the silence of a leader that has not answered steadily
    bool keeps_local_voters = false;  // a new leader lets voters of its own zone confirm alone
    bool operator==(const Plant&) const = default;
  } plant;
  // True if no agent has managed this data directory before. Then no store has a record of the
  // cluster to which the data belong.
  bool new_to_stores = false;
  bool can_upgrade = false;     // as Member::can_upgrade
  bool logs_heartbeats = true;  // false: an idle node does not repeat its last line in the log
  std::string zone = {};        // the setting `site`; empty: none
  bool sets_defaults = false;   // as Member::sets_defaults
  int installed_version = 0;    // of the binaries, as NodeView::server_version; 0: unknown
  bool operator==(const Identity&) const = default;
};

// Kinds of effects that can still be running when the next decision is made. At most one effect of
// each kind runs at a time, and effects of different kinds do not delay each other.
enum class InFlight {
  read_cluster,
  observe,
  acquire,
  release,
  publish,
  status,
  config,
  history,
  initialize,
  failover,
  failsafe_key,
  sync,
  sync_names,
  slots,
  guard,
  ask_last_primary,
  ask_outside,
  revoke,
  gate,
};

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

// An operator's request to the REST interface of this node. Requests for a switchover are not among
// them, because they are stored in the key `failover`.
struct OperatorRequest {
  enum class Kind { restart, reinitialize, reload, cancel_restart, drop_slot };
  std::uint64_t id = 0;  // Reply{id, …} answers it exactly once
  Kind kind = Kind::reload;
  std::string role;                  // restart: only if the node has this role
  std::string postgres_version;      // restart: only if the server's version is older
  bool restart_pending = false;      // restart: only if a restart is pending
  bool force = false;                // reinitialize: also if a task runs
  bool from_leader = false;          // reinitialize: copy from the leader, with pg_basebackup
  std::optional<WallTime> schedule;  // restart: at this time
  Duration timeout{};
  std::string slot = {};            // drop_slot: that of an absent member
  HoldMode hold = HoldMode::usual;  // for restart
  bool operator==(const OperatorRequest&) const = default;
};

// Writes of one kind that the store has failed. Perhaps its database is full, or this node has lost
// its rights.
struct FailedWrites {
  int in_a_row = 0;
  TimePoint not_before{};  // the next attempt may not be sent earlier
  bool operator==(const FailedWrites&) const = default;
};

// Facts about the store and our lease.
struct StoreFacts {
  std::optional<ClusterView> cluster;  // the believed view: see src/ha/store/store.hpp
  bool config_damaged = false;         // the key `config` exists, but can't be understood
  bool cluster_stale = true;           // the store may have changed since that read
  bool store_answers = false;          // the last call got a definite answer
  TimePoint store_answered_at{};       // time of the last definite answer, also to a renewal
  std::string store_problem;           // why the store does not answer
  TimePoint read_failed_at{};          // the last failed read; zero after a successful one
  // When the leader key last changed, as far as we know. A read of the store that began earlier
  // might not show this change.
  TimePoint lock_changed_at{};
  // True if we tried to change the lock and do not know the result. The store has not answered, or
  // it refused for a reason that only a new read can show. Until that read, we count as not holding
  // the lock.
  bool lock_in_doubt = false;
  // End of the last write that was based on a read of the store, whether the write was successful
  // or not. The next such write needs a read that began later.
  TimePoint write_ended_at{};
  // The kinds of writes whose latest attempt has failed. A conflict with another node is no
  // failure.
  std::map<InFlight, FailedWrites> failed_writes;
  // Why the store has not granted the free lock, although we have asked for it. Empty: it has not
  // refused, or another node was granted the lock since.
  std::string lock_problem;
  SessionId session;  // our current session; empty: none
  TimePoint session_valid_until{};
  // End of our latest lease. It is kept if the store ends the session earlier.
  TimePoint lease_end{};
  // The length of the lease that the store grants at each renewal, minus the time until its answer
  // arrived. Zero: unknown. After a change of `ttl`, the old length stays here until the next
  // renewal. On etcd, Consul and ZooKeeper, that renewal opens a new session, because the ttl of a
  // session can't be changed.
  Duration session_granted{};
  // True if the cluster had a primary of its own when this agent last read the key `term`. It is
  // kept if the store then loses all its data, also for the next run of the agent.
  bool led_itself = false;
  // Number of the latest grant of the lock when this agent first read the store.
  std::uint64_t term_at_start = 0;
  // The members according to the last read of the store. While no node leads, members stay in this
  // list even if their keys have expired, because they can still take part in the election.
  std::map<NodeName, Member> known_members;

  // The version that the leader key got when the store granted the lock to this agent. Zero: this
  // agent has no grant, or its lease has expired since. If the key names this node but has another
  // version, an earlier run of the agent got that grant, or the store was restored from a backup.
  dcs::Version lock_granted;
  std::uint64_t lock_asked = 0;  // number of the requested lock grant; zero: no request is open

  bool operator==(const StoreFacts&) const = default;
};

// Facts about PostgreSQL on this node.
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

struct GuardFacts {
  bool guard_ready = false;  // a guard process watches, or the guard is switched off
  std::string guard_problem;
  // The deadline that an earlier run of this agent gave to the guard. It is valid until this run
  // sets a new one. Zero: none.
  TimePoint guard_deadline{};
  TimePoint guard_tried_at{};  // last attempt to start a guard; attempts are made at intervals
  // Time since which a required guard has been missing. Zero: no guard is missing.
  TimePoint guard_lost_at{};
  // How long before the end of the lease a watchdog device resets the machine. Zero: there is no
  // such device.
  Duration watchdog_margin{};

  bool operator==(const GuardFacts&) const = default;
};

// Facts about the server of the last leader.
struct LastPrimaryFacts {
  TimePoint last_primary_asked_at{};
  // The end of the last question that counts even if it was slow.
  TimePoint last_primary_answered_at{};
  // When we sent the last question, if its result was late. Zero: it came in time.
  TimePoint last_primary_late_at{};
  // When we sent the last question to which the server answered "I am a primary". Zero: since then
  // it has answered that it is no primary, or it no longer answers.
  // If the server seems frozen, this is the time when its silence began.
  TimePoint last_primary_led_at{};
  // The answer of the last leader's server if it was reached but did not tell its role. Empty:
  // there was no such answer.
  std::string last_primary_refusal;
  // When we sent the last question to which the last leader's server answered that it is not a
  // primary. A refused connection or the answer of another server is no such answer.
  TimePoint last_primary_denied_at{};
  // When we sent the last question that had any other result.
  TimePoint last_primary_undenied_at{};
  TimePoint last_primary_affirmed_at{};  // like last_primary_led_at, but kept when that server ends
  std::string last_primary_instead;      // see LastPrimaryAnswered::instead
  TimePoint wal_came_after{};   // our replica has received WAL by streaming after this time
  TimePoint wal_came_before{};  // our server has received no WAL since this time
  bool has_streamed = false;    // our replica was connected to an upstream, even if no WAL came

  bool operator==(const LastPrimaryFacts&) const = default;
};

// The external server in the section `standby_cluster`.
struct OutsideFacts {
  TimePoint outside_asked_at{};  // when it was last asked whether it leads
  // True: the external server answered that it leads, or refused to tell. False: the server
  // answered that it does not lead, or did not answer.
  bool outside_leads = false;
  TimePoint outside_starts_since{};  // since when it answers that it is starting; zero: it does not
  // Since when it answers that it is a standby. Zero: its last answer was another one, or is
  // missing.
  TimePoint outside_stands_since{};
  bool operator==(const OutsideFacts&) const = default;
};

// The other members.
struct PeerFacts {
  std::map<NodeName, PeerStatus> peers;                 // their last answers
  std::map<NodeName, TimePoint> asked;                  // questions without an answer yet
  std::map<NodeName, FailsafeAnswer> failsafe_answers;  // to the latest question that was answered
  std::vector<FailsafeQuestion> failsafe_questions;     // from POST /failsafe, not answered yet

  bool operator==(const PeerFacts&) const = default;
};

struct Facts : StoreFacts, ServerFacts, GuardFacts, LastPrimaryFacts, OutsideFacts, PeerFacts {
  TimePoint now{};
  WallTime wall{};

  // Requests to the agent, and effects that have not ended.
  std::vector<OperatorRequest> requests;
  bool stop_requested = false;
  std::set<InFlight> in_flight;

  bool operator==(const Facts&) const = default;
};

// A switchover or manual failover that this primary is carrying out.
struct Handover {
  NodeName candidate;  // empty: the best member
  TimePoint started{};
  // True if this primary hands over because no standby confirms its commits. Clients were never
  // told that these commits succeeded. So the candidate need not have the end of this primary's
  // WAL.
  bool unconfirmed = false;
  // The end of the candidate's log after this server has shut down, and when it last grew.
  Lsn received{};
  TimePoint received_at{};
  bool disk_full = false;  // this primary hands over because its disk is full
  bool operator==(const Handover&) const = default;
};

// How far a standby has confirmed the log of this primary.
struct Confirmation {
  Lsn end{};  // NodeView::confirmed_by()
  // Since when the standby has confirmed nothing more, although there was WAL to confirm.
  TimePoint since{};
  bool operator==(const Confirmation&) const = default;
};

// This node's promise to a leader that is alive but cannot reach the store. Until the promise ends,
// this node does not take the lock.
struct FailsafePromise {
  TimePoint given{};
  TimePoint until{};       // this node does not take the lock before this time
  std::uint64_t term = 0;  // the latest term that we or the leader had read then
  std::string conn_url;    // address of the leader's server; empty: not given
  bool operator==(const FailsafePromise&) const = default;
};

// Data on this server that the leader's history does not contain. They might be newer than the
// leader's data.
struct OwnHistory {
  std::string what;         // the data, as the comparison with the leader described them
  std::uint64_t term{};     // term of the leader that the data were compared with
  TimePoint compared_at{};  // zero: not yet, because a person has just promoted the server
  bool outside = false;     // it was compared with the external server of a standby cluster
  bool promoted_by_hand() const noexcept { return compared_at == TimePoint{}; }
  bool operator==(const OwnHistory&) const = default;
};

// The server of a member that this node has seen during a pause. A person may have promoted it.
struct ServerOfPause {
  std::string conn_url;
  TimePoint asked_at{};     // the start of a question for its role; zero: no question is open
  TimePoint answered_at{};  // the end of the last question; zero: none has ended since the pause
  TimePoint led_at{};  // when it last counted as a primary; zero: never, or it is a standby now
  std::string refusal = {};  // see LastPrimaryAnswered::refusal, from the last question
  bool leads() const noexcept { return led_at != TimePoint{} && led_at == answered_at; }
  bool operator==(const ServerOfPause&) const = default;
};

struct LockMemory {
  TimePoint unlocked_since{};  // since when no node holds the lock; zero: a node holds it
  // If an operator has named this node as the candidate: since when it could have taken the free
  // lock. If it still does not hold the lock 2 s later, it deletes the operator's request, so that
  // other nodes can take the lock.
  TimePoint could_race_since{};
  // Since when this replica could take the free lock if no other member had more data. In a pause,
  // the lock can be free for much longer.
  TimePoint compared_since{};
  // WAL positions from before this time do not count in an election, because the last leader could
  // still acknowledge commits. TimePoint::max(): that leader may still do so.
  TimePoint positions_count_from{};
  // When this primary last found the paused leader's server running beside it without the lock.
  TimePoint led_beside_at{};
  std::map<NodeName, ServerOfPause> servers_of_pause;  // kept until a node leads after the pause
  // When a member last reported a failsafe promise.
  TimePoint promise_reported_at{};
  // The highest position in the last leader's requests for a failsafe promise, or in a key `status`
  // that the store has lost since. Zero: `status` is newer.
  Lsn optime_heard{};
  std::uint64_t optime_heard_in = 0;  // the grant under which the leader sent that position
  // The address in the leader's last request for a promise, and the version of `term` then.
  // This node saves both only while it does not stream.
  std::string address_heard;
  dcs::Version address_heard_in;
  // The version of `term` when this leader last sent another address than the one in `term`.
  std::optional<dcs::Version> address_told_in;
  // When this standby leader, which is to be promoted, first gave the lock away because a member
  // has much more WAL. TimePoint::max(): it still holds the lock.
  TimePoint behind_member_since{};
  NodeName last_leader;  // the last other holder of the lock; empty: this node has held it since
  // True if our server was writable while we held the lock or the promises of all members. It
  // becomes false when the server is seen down or running as a replica. But a primary that crashes
  // or restarts keeps it for as long as it keeps the promises.
  bool was_primary = false;
  Term last_term;  // the value of `term` that our last grant wrote
  // If the leader key of a running primary has vanished from the store: until when this primary may
  // take the lock again. The guard ends the server earlier, as before the end of a lease.
  TimePoint reclaim_until{};
  TimePoint released_at{};  // when we gave the lock away; we do not race for a while after it
  // The version that the leader key had when we tried to release the lock and got no answer. The
  // store might still carry out this release. To prevent that, this node writes the leader key
  // again, which changes the version. Only then does it rely on the lock again.
  dcs::Version release_unanswered;
  TimePoint promote_failed_at{};
  std::optional<Handover> handover;
  bool pause_told = false;  // `status` has named this node as a paused primary in the present pause
  // This node may have begun to remove its name from `status.paused`. That write can reach the
  // store late, so a read that still shows the name proves nothing.
  bool pause_withdrawn = false;

  bool operator==(const LockMemory&) const = default;
};

// Promises that members give to a leader during an outage of the store. Until a promise ends, the
// member does not take the lock.
struct FailsafeMemory {
  TimePoint failsafe_asked_at{};  // when the members were asked last; zero: no answer is awaited
  TimePoint failsafe_since{};     // when they were asked first, since all of them had promised
  Duration failsafe_asked_ttl{};  // the ttl in these questions
  TimePoint failsafe_until{};  // until then all listed members have promised not to take the lock
  // True if this leader has ended its server without the store, so that another member can lead.
  // The leader then lets the promises expire, because it can't release the lock.
  bool promises_given_up = false;
  // Until then a Patroni node that got our last question does not take the lock, even if we have
  // released it. libspilo's nodes take a lock that was released.
  TimePoint patroni_bound_until{};
  // Lists of members that we have tried to write to the key `failsafe` since we last read it. The
  // key had the version failsafe_offered_at then, and can now contain any of these lists.
  std::vector<std::map<NodeName, std::string>> failsafe_offered;
  dcs::Version failsafe_offered_at;
  // The promises that this node has given, each under the name of the leader that asked for it.
  // There can be several promises, because the question of an earlier leader can arrive late. This
  // node then can't know which leader is the present one, so it keeps all promises.
  std::map<NodeName, FailsafePromise> promises;

  bool operator==(const FailsafeMemory&) const = default;
};

// Crashes and other problems of this node's server, and failed attempts to start it.
struct ServerMemory {
  TimePoint killed_at{};   // when we last killed the server
  TimePoint crashed_at{};  // when the server was first seen down after it ran; zero: never
  int crash_count = 0;     // number of crashes within ten minutes
  TimePoint crash_window{};
  TimePoint hung_since{};
  TimePoint shut_down_at{};         // since when NodeView::has_shut_down() is true
  bool killed_to_restart = false;   // the last kill only ended a stop that did not end by itself
  TimePoint stopping_since{};       // since when the server is stopping without a task of ours
  TimePoint not_streaming_since{};  // since when a running replica has no stream
  bool ahead_of_primary = false;    // the replica has more WAL than its primary has sent
  TimePoint attempt_not_before{};   // no start, clone or rejoin before this time
  int attempt_failures = 0;
  bool circle_told = false;  // we have warned that members follow each other in a circle
  // Since when this replica follows the leader only because the member in its tag replicatefrom has
  // yet to catch up.
  TimePoint source_lags_since{};

  // Since when this primary has waited for the same write of WAL to its disk, and the end of its
  // flushed WAL meanwhile. Zero: it waits for none.
  TimePoint disk_waits_since{};
  Lsn disk_waits_at{};
  TimePoint disk_full_since{};    // since when this primary's disk is full; zero: it is not
  TimePoint disk_full_left_at{};  // when this node last tried to hand over because of the full disk
  TimePoint on_timeline_since{};  // when the server was first seen on its present timeline
  TimePoint
      replay_stands_since{};  // since when a replica has WAL to replay, and replays none of it

  bool operator==(const ServerMemory&) const = default;
};

// The creation of a new cluster.
struct CreationMemory {
  // True if this node has claimed the key `initialize`, and is still creating the cluster.
  bool bootstrapped_here = false;
  SessionId claim_session;  // the session that the claim is bound to
  // When we last wrote the key `initialize`. A read of the store that began earlier might not show
  // this write.
  TimePoint claim_written_at{};
  TimePoint claim_failed_at{};

  bool operator==(const CreationMemory&) const = default;
};

// Whether the server already uses the latest configuration of the cluster.
struct ConfigMemory {
  dcs::Version config_applied;  // version of `config` that was last passed to the Postgres port
  bool sync_assumed = false;    // the port was given synchronous mode without a configuration
  // True if PostgreSQL must reload its configuration, because the configuration has changed or an
  // operator has requested it. The reload begins when the server is running and no other task runs.
  bool reload_due = false;
  bool reload_asked = false;  // an operator requested the reload
  dcs::Version damage_told;   // the damaged version of `config` that we have warned of

  bool operator==(const ConfigMemory&) const = default;
};

// Synchronous replication: the standbys for which commits wait (src/ha/sync).
struct SyncMemory {
  std::optional<SyncState> sync_before;  // the value of `sync` that our last grant replaced
  // Version of the key `sync` after our last write. Earlier writes that got no answer can't take
  // effect any more, because they required an older version.
  dcs::Version sync_written;
  // The voters in this version of `sync` may lack commits, and must be removed.
  dcs::Version sync_outdated;
  // Commits before this position might not have waited for the current synchronous standbys. So a
  // standby counts as complete only if it has the WAL up to this position.
  Lsn sync_floor{};
  bool sync_floor_due = true;    // the next observation sets sync_floor
  TimePoint sync_floor_after{};  // the observation that sets sync_floor must begin after this time
  // The highest position that a synchronous standby has confirmed before this server had written
  // it. PostgreSQL keeps this position until its restart. No commit before it waits for any
  // standby.
  Lsn confirmed_ahead{};
  // For each member, the copy of the data (Member::home) that is known to have reached sync_floor.
  // The name of the member is not enough: its data might have been replaced, while a WAL sender for
  // the old data still exists.
  std::map<NodeName, std::string> sync_homes;
  // True until this agent has successfully set synchronous_standby_names. Before that, some commits
  // might not have waited for the standbys that the parameter names.
  bool sync_names_unsure = true;
  // The standbys for which commits on this primary wait, as last observed or set. The value is kept
  // after the server has gone down.
  SyncNames sync_in_force;
  bool sync_alone = false;      // commits wait, but there is no synchronous standby
  bool sync_unsettled = false;  // synchronous standbys have yet to connect or to catch up
  // The latest request to change synchronous_standby_names. It is repeated only after a while.
  SyncNames sync_asked;
  TimePoint sync_asked_at{};
  // This agent has closed the gate, and has not asked to open it since. A server starts with a
  // closed gate, so this stays true through a restart.
  bool gate_closed = false;
  TimePoint gate_set_at{};         // when the last request about the gate has ended
  bool sync_names_failed = false;  // the last request that has ended was not successful
  // If this node is a synchronous standby and is about to stop: since when it has been asking the
  // leader to remove it from the synchronous standbys. Otherwise commits would wait for it.
  TimePoint leaving_sync_since{};
  // True if this node had the last leader's whole log when it last requested the free lock.
  bool had_whole_log = false;

  bool operator==(const SyncMemory&) const = default;
};

// What we last wrote to our member key and to the key `status`.
struct PublishedMemory {
  Member published;  // the last value that was sent
  SessionId published_session;
  SessionId publish_failed_session;  // our member key could not be bound to this session
  TimePoint published_at{};
  ClusterStatus status_written;
  dcs::Version status_version;  // of the key `status` after that write; zero: a later one failed
  TimePoint status_at{};
  TimePoint published_changed_at{};  // when `published` last changed
  TimePoint published_lease{};       // the end of our lease when we last sent the member key

  bool operator==(const PublishedMemory&) const = default;
};

// Replication slots.
struct SlotMemory {
  SlotPlan slots_planned;  // the last plan that was sent to the server
  TimePoint slots_at{};
  std::vector<LogicalSlot> unlisted_applied;  // the unlisted slots in the last Configure
  std::vector<std::string> slots_withheld;    // invalidated slots of which the agent has warned
  std::vector<std::string> slots_crowding;    // the agent has warned that these can fill the disk
  // Only for a leader: when it last saw the member to which each slot belongs. The slot is kept for
  // some time after the member has disappeared.
  std::map<std::string, TimePoint> slots_seen;

  TimePoint copies_missing_since{};      // since when a replica lacks logical slots; zero: none
  TimePoint copied_slots_at{};           // last attempt to copy logical slots
  std::vector<std::string> slots_tried;  // the logical slots in the last attempt to copy
  std::optional<Error> slots_failure;    // why that attempt failed; none: it succeeded

  bool operator==(const SlotMemory&) const = default;
};

// Requests of operators that this node is carrying out or has noted.
struct RequestMemory {
  std::optional<OperatorRequest> serving;  // the request whose task runs
  std::optional<OperatorRequest> scheduled_restart;
  std::string restart_planned_for;  // start time of the server for which the restart was scheduled
  TaskId last_copy{};               // task of the last reinitialize that has ended
  std::string last_copy_problem;    // why that reinitialize failed; empty: it succeeded
  TimePoint request_seen_at{};      // when the current value of `failover` was first seen
  TimePoint named_since{};  // like request_seen_at, but kept if the same request is written again
  dcs::Version request_version;
  // Version of the operator's request that was stored when we tried to take the lock. If we get the
  // lock, the request is settled.
  dcs::Version served_request;

  bool operator==(const RequestMemory&) const = default;
};

// The latest call of the operator's callback script.
struct CallbackMemory {
  std::string last_callback_role;  // role in the last callback; empty: there was none
  TaskId last_callback_task{};

  bool operator==(const CallbackMemory&) const = default;
};

// The external server that a standby cluster follows.
struct OutsideMemory {
  // The external server that this cluster followed last. That server might be a primary although it
  // does not hold the lock of this cluster.
  StandbyCluster outside;
  // Until this time, a demotion may hand over to an external server that is still a standby. It is
  // set when `standby_cluster` changes while this node leads, and ends one minute after the first
  // attempt. Zero: this primary stops only if the external server already leads.
  TimePoint hand_over_outside_until{};
  // Why this primary has refused to follow the external server. It does not try again until
  // standby_cluster changes.
  std::string demotion_refused;
  // Since when this server follows a list of hosts of which none accepted writes. Zero: this
  // server follows a primary.
  TimePoint follows_standby_since{};

  bool operator==(const OutsideMemory&) const = default;
};

// Signs that the leader key in the store might not name the node that really leads.
struct LockDoubtMemory {
  // The next fields are for a store that was restored from a backup. Such a store contains older
  // data than we have read from it before.
  std::uint64_t newest_grant = 0;  // highest number of a grant that this agent has read
  // When this agent noticed that the store was restored. Zero: the store was not restored, or a
  // node was granted the lock since.
  TimePoint restored_at{};
  dcs::Version restored_leader;  // the leader key in the restored data; zero: none
  dcs::Version restored_config;  // a restored `config` that this node refuses; zero: none
  // The keys `term` and `status` at the last read before the store was empty.
  Term term_before_loss;
  ClusterStatus status_before_loss;
  SessionId creator_session;  // holds the claim on `initialize` in a store without a grant
  // The longest ttl that this node has read before the restore. A leader that the store has
  // forgotten may have a lease of this length.
  Duration ttl_before_restore{};

  // The next fields are for a leader key that a person deleted before the lease expired, directly
  // or together with its session. The leader might not notice this, and rely on its lease until the
  // end.
  TimePoint lease_told{};      // the leader reported that its lease lasts at least until then
  TimePoint lease_may_last{};  // the last leader may still rely on its lease until then

  // The next fields are for a server whose data were replaced by older data.
  LogPosition led_until;   // end of this server's log when it was last seen to lead; zero: unknown
  std::string led_home;    // NodeView::home at that time
  std::string older_data;  // what shows that the present data are older; empty: nothing does

  // Version of the key `term` if this key does not describe the last leader. This happens if the
  // last leader runs Patroni, which does not write the key. Zero: the key is up to date.
  dcs::Version outdated_term;
  // The cluster's timeline when this node last saw the holder in `term` lead.
  TimelineId led_timeline{};

  bool operator==(const LockDoubtMemory&) const = default;
};

// What this node remembers about its cluster, in case the store loses all data.
struct StoreLossMemory {
  std::optional<OwnHistory> own_history;
  // True if this node had read newer data from the store than a restore has left there. A leader
  // that did not know this may lack commits of this server. So their histories are compared first.
  bool store_went_back = false;
  // True if this node has led, has streamed from the leader or was copied while a node led, since
  // its data directory was empty.
  bool shared_history = false;
  // True if this run of the agent has seen a primary's data here, even if they now run as a
  // replica.
  bool had_primary_data = false;
  ClusterMemory remembered;                    // what the data directory should store
  std::map<NodeName, TimePoint> members_seen;  // when each member in `remembered` was last seen

  bool just_copied =
      false;  // the data were copied from a member, and `remembered` does not know it yet

  bool operator==(const StoreLossMemory&) const = default;
};

// Signs that a synchronous standby can't be relied on.
struct StandbyTrustMemory {
  std::map<std::string, Confirmation> confirmations;  // by application_name, on a primary
  // Members whose names are also used by another server that streams from here. Such a member does
  // not count as a synchronous standby until the given time.
  std::map<NodeName, TimePoint> shared_names;
  // Members that had more WAL than this primary on the primary's timeline, with their `home`. These
  // data lack commits even after the primary's WAL has become longer.
  std::map<NodeName, std::string> other_wal;
  // True once a member has streamed from here through its slot, while `use_slots` is on.
  bool slots_used = false;
  // One ttl after `use_slots` was last off. Until then a member may stream without its slot.
  TimePoint slots_optional_until{};
  std::string sync_problem;      // as Member::sync_problem
  bool unconfirmed = false;      // as Member::unconfirmed
  TimePoint no_standby_since{};  // since when commits wait, and no synchronous standby is connected
  TimePoint too_few_standbys_since{};  // the same, but some standbys may be connected
  TimePoint unconfirmed_left_at{};     // our last release for `unconfirmed`, until we stream
  std::vector<NodeName> reaches;       // as Member::reaches

  bool operator==(const StandbyTrustMemory&) const = default;
};

struct Memory : LockMemory,
                LockDoubtMemory,
                FailsafeMemory,
                ServerMemory,
                CreationMemory,
                ConfigMemory,
                SyncMemory,
                StandbyTrustMemory,
                PublishedMemory,
                SlotMemory,
                RequestMemory,
                CallbackMemory,
                OutsideMemory,
                StoreLossMemory {
  // First step of this agent. If its lease has expired since, the time when the store granted the
  // next one.
  TimePoint started_at{};
  // True if started_at is the time of such a grant, and this agent has read no leader key since,
  // except its own old one.
  bool was_cut_off = false;
  TaskId last_task_id{};
  Suspicion suspicion{};
  Overlap overlap{};
  HeardPadding padding_heard{};
  HeadStart head_start{};
  ReleasedLog released_log{};
  Silence silence{};

  bool operator==(const Memory&) const = default;
};

}  // namespace spilo::ha
