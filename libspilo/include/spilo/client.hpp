/// \file
/// Shows and operates a cluster, as `spiloctl` does. Link `spilo::client` and the store
/// that the cluster uses, for example `spilo::etcd`.
///
///     const auto client = spilo::Client::from_file("/etc/spilo/n1.yml");
///     if (!client) return fail(client.error().message);
///     const auto leader = client->switchover("n2");
///     if (!leader) return fail(leader.error().message);
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "spilo/expected.hpp"
#include "spilo/guard/place.hpp"
#include "spilo/plan.hpp"

namespace spilo {

/// How a Client proves its identity to one kind of server, and which servers it trusts. Leave empty
/// what is not needed. The files are in PEM format.
struct Access {
  std::string user = {};          ///< The name that belongs to `password`.
  std::string password = {};      ///< For Consul: the ACL token, without a user.
  std::string ca_file = {};       ///< The authorities to trust. Empty: those of the system.
  std::string cert_file = {};     ///< The client's certificate.
  std::string key_file = {};      ///< The key of that certificate.
  std::string key_password = {};  ///< The password of that key.
};

/// What Client::from_url() needs beyond the URL.
struct ClientOptions {
  /// For the REST interfaces of the members. Each member publishes whether it uses TLS.
  Access members = {};
  /// For etcd, Consul or ZooKeeper (scheme `digest`). The other stores refuse it.
  Access store = {};
  /// Connect to etcd or Consul with TLS. Each file in `store` implies this.
  bool store_tls = false;
};

/// A step of a long operation, such as a switchover, as a member has recorded it.
struct HandoverPhase {
  std::string member;    ///< The member that has made the step.
  std::string name;      ///< Such as "handing over". A later release can have other phases.
  std::string sentence;  ///< What the member does, and why.
  std::chrono::milliseconds after{};  ///< The time since the first phase, by the members' clocks.
};

/// What Client::wait() waits for. By default that is a healthy cluster: it has a leader and is not
/// paused, each replica streams and has caught up, and a synchronous mode has its standby. Set at
/// most one of `leader`, `member` and `members`.
struct WaitOptions {
  /// Wait only until a member runs as the leader.
  bool leader = false;
  /// Wait only until this member leads, or streams and has caught up.
  std::string member = {};
  /// Wait for this state of `member` instead, such as "running", "streaming" or "stopped".
  std::string state = {};
  /// The healthy cluster must have at least so many members. A new cluster does not know them all.
  int members = 0;
  /// After this time the call gives Code::timed_out.
  TimeLimit limit = std::chrono::minutes(5);
};

/// Options of Client::switchover() and Client::failover().
struct HandoverOptions {
  /// Do nothing unless this member leads. Set it if you repeat a call. Empty: any leader.
  std::string leader = {};
  /// Fail over although Client::risks() knows of commits that would be lost.
  bool accept_loss = false;
  /// Gets each phase, on the calling thread, before the call returns. Its time counts towards
  /// `limit`. An exception from it ends the call, but the cluster completes the handover.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// The call can take five seconds more, to find out what became of its request.
  TimeLimit limit = std::chrono::seconds(30);
  /// For a switchover: fail instead of terminating a long transaction. The leader then continues.
  bool no_terminate = false;
  /// For a switchover without a candidate: choose the best member of this zone. Empty: of any zone.
  std::string site = {};
  /// For a switchover: the routers do not run the terminated work again.
  bool terminate = false;
};

/// How a restart or an upgrade treats running work. By default it waits for DDL, and for the dumps
/// and writers that were long when the call began.
struct WorkOptions {
  /// Also wait for long transactions.
  bool no_terminate = false;
  /// Wait for nothing.
  bool terminate = false;
  /// After this time, or half of the call's limit, the call fails and names the work.
  std::chrono::seconds wait = std::chrono::minutes(10);
};

/// Options of Client::restart() and Client::schedule_restart(). The member tests the conditions when
/// the restart is due.
struct RestartOptions {
  /// Restart only if a changed parameter needs it.
  bool if_pending = false;
  /// Restart only if the running PostgreSQL is older than this version, such as "17.4".
  std::string if_older_than = {};
  /// A primary that needs longer to start is failed over. Zero: `primary_response_timeout`.
  std::chrono::seconds start_timeout = {};
  /// Gets each decision of the member, as in HandoverOptions.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time the call gives Code::ambiguous, and the restart goes on.
  TimeLimit limit = std::chrono::minutes(5);
  /// The work that the call waits for.
  WorkOptions work = {};
};

/// Options of Client::rolling_restart(). Pending restarts are always finished. To limit the other
/// restarts, set one of `if_pending`, `if_older_than` and `is_outdated`.
struct RollingRestartOptions {
  /// Only these members are restarted, and only they and the leader must be healthy. Empty: all.
  std::vector<std::string> members = {};
  /// Restart a member only if a changed parameter needs it.
  bool if_pending = false;
  /// Restart the servers that are older than this version, such as "17.4".
  std::string if_older_than = {};
  /// Tells whether a member needs `renew`. It is asked again and again, also about absent members.
  std::function<bool(const std::string& member)> is_outdated = {};
  /// Restarts an outdated member in your own way, for example by replacing its Pod. It may return as
  /// soon as the old server has stopped. An outdated replica that is down is renewed first.
  std::function<Expected<void>(const std::string& member)> renew = {};
  /// Gets the phases "restarting", "switching over" and "waiting", and the members' decisions. All
  /// callbacks run on the calling thread.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time no further step begins.
  TimeLimit limit = std::chrono::hours(1);
  /// The work that the call waits for.
  WorkOptions work = {};
};

/// A completed rolling restart.
struct RollingRestartResult {
  std::vector<std::string> restarted;  ///< The members, in the order of their first restart.
  std::string leader;                  ///< The member that leads now.
};

/// Options of Client::reinit().
struct ReinitOptions {
  /// Cancel a running task of the member, and delete even commits that the leader lacks.
  bool force = false;
  /// Take the base backup from the leader, whatever the tag `clonefrom` says.
  bool from_leader = false;
  /// Gets the phase "requested", and "copying" for each progress, as in HandoverOptions.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time the call gives Code::ambiguous, and the base backup goes on.
  TimeLimit limit = std::chrono::hours(24);
};

/// The source of a standby cluster's WAL. It needs `host`, `port` or `restore_command`.
struct StandbySource {
  std::string host = {};               ///< Of several, separated by commas, the primary is used.
  std::string port = {};               ///< One port, or one for each host. Empty: 5432.
  std::string restore_command = {};    ///< Gets WAL from an archive.
  std::string primary_slot_name = {};  ///< The replication slot on the external server.
  /// Lose the commits that only this cluster has after this position, such as "2@0/5000148". A
  /// refused demotion names the position.
  std::string discard = {};
};

/// Options of Client::promote_cluster() and Client::demote_cluster().
struct SiteOptions {
  /// Go on although commits of the other site, or logical slots of this site, may be lost.
  bool accept_loss = false;
  /// Gets each decision of the members, as in HandoverOptions.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time the call gives Code::ambiguous, and the cluster keeps the order.
  TimeLimit limit = std::chrono::minutes(2);
};

/// Options of Client::upgrade().
struct UpgradeOptions {
  /// Gets each phase as in HandoverOptions. The phase "waiting" says what an operator must do.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time the call gives Code::ambiguous, and the upgrade goes on.
  TimeLimit limit = std::chrono::hours(1);
  /// The work that the call waits for.
  WorkOptions work = {};
  /// This replica stays on the old version until finalize_upgrade() or rollback_upgrade().
  std::string keep = {};
};

/// Options of Client::rollback_upgrade().
struct RollbackOptions {
  /// Without it the call changes nothing. Its Code::conflict says which commits would be lost.
  bool accept_loss = false;
  /// Gets each phase as in UpgradeOptions.
  std::function<void(const HandoverPhase&)> on_phase = {};
  /// After this time the call gives Code::ambiguous, and the rollback goes on.
  TimeLimit limit = std::chrono::minutes(10);
};

/// A completed major upgrade.
struct UpgradeResult {
  std::vector<std::string> notes;      ///< What was lost, or must be done by hand.
  std::vector<std::string> linked;     ///< The replicas that have kept their tables.
  std::vector<std::string> copied;     ///< The replicas that get a full copy.
  std::chrono::milliseconds outage{};  ///< The time without a primary.
};

/// A client of one cluster.
///
/// **Threads.** Any number of threads can use a client at the same time, and so can its callbacks.
/// A call blocks only its own thread. It opens its own connections and closes them at its end, so
/// follow a cluster with watch() rather than with frequent calls.
///
/// **Lifetime.** A client holds only settings, and is cheap to copy. Calls that have begun, and
/// watches, go on after the client is destroyed.
///
/// **Failures.** After Code::ambiguous a change may have been made or may still be made, and after
/// Code::command_failed it has begun: read the state before you try again. After any other code
/// nothing was changed. Code::conflict means that the state of the cluster does not allow the call.
/// A store that is away gives Code::unavailable, and a store that knows no such cluster gives
/// Code::not_found. Failure::reason tells the cause.
class Client {
 public:
  /// A date and time, such as `std::chrono::system_clock::now() + 1h`.
  using Time = std::chrono::system_clock::time_point;

  /// The part that a member has in the cluster. The numbers do not change.
  enum class Role {
    replica,         ///< Commits do not wait for this member.
    leader,          ///< It holds the lock. It accepts writes once its promotion is complete.
    standby_leader,  ///< It holds the lock of a standby cluster, and accepts no writes.
    sync_standby,    ///< Commits wait for this member.
    quorum_standby,  ///< Commits wait for some of the members with this role.
  };

  /// A member, as it has last described itself in the store.
  struct Member {
    std::string name;              ///< Unique in the cluster.
    Role role = Role::replica;     ///< Its part in the cluster.
    std::string state;             ///< Of PostgreSQL: "running", "streaming", "stopped", …
    std::string host;              ///< The address of PostgreSQL. Empty: unknown.
    int port = 0;                  ///< The port of PostgreSQL. 0: unknown.
    std::string api_url;           ///< The address of its REST interface.
    std::int64_t timeline = 0;     ///< 0: unknown.
    std::int64_t lag = -1;         ///< The bytes of WAL that it lacks. -1: unknown, or the primary.
    bool pending_restart = false;  ///< A changed parameter takes effect only after restart().
    /// Its tags, such as {"nofailover", "true"}. A value that is not a string is written as JSON.
    std::map<std::string, std::string> tags = {};
    std::optional<Time> scheduled_restart = {};  ///< See schedule_restart().
    std::string site = {};                       ///< Its zone. Empty: none.
    /// What it lacks to do a primary's whole job: a logical slot, a library or a locale.
    std::vector<std::string> unfit = {};
    /// Compares all fields.
    bool operator==(const Member&) const = default;
  };

  /// See schedule_switchover().
  struct ScheduledSwitchover {
    Time at;                ///< When the switchover begins.
    std::string candidate;  ///< Empty: the best member.
    /// Compares all fields.
    bool operator==(const ScheduledSwitchover&) const = default;
  };

  /// The cluster at one moment.
  struct State {
    std::string leader;           ///< The name of the member that holds the lock. Empty: none.
    bool paused = false;          ///< See pause().
    std::vector<Member> members;  ///< In the order of their names.
    std::optional<ScheduledSwitchover> scheduled_switchover = {};  ///< At most one is pending.
    /// Compares all fields.
    bool operator==(const State&) const = default;
  };

  /// The end of a timeline. Each promotion ends one.
  struct TimelineSwitch {
    std::int64_t timeline = 0;  ///< The timeline that has ended.
    std::uint64_t lsn = 0;      ///< Its last WAL position, in bytes.
    std::string reason;         ///< From PostgreSQL's history file.
    std::optional<Time> time;   ///< Empty: unknown.
    std::string new_leader;     ///< The member that has begun the next timeline. Empty: unknown.
  };

  /// A decision of a member's agent.
  struct Decision {
    Time time;             ///< By the member's clock.
    std::string member;    ///< The member that has decided.
    std::string rule;      ///< One of the names that `spiloctl rules` lists.
    std::string sentence;  ///< What the member does, and why.
    std::string event;     ///< The event that has caused the decision.
    std::string inputs;    ///< The facts that the rule has seen, as JSON.
  };

  /// The answer of why().
  struct Explanation {
    std::vector<Decision> decisions;  ///< Of all members, the oldest first.
    std::vector<Decision> current;    ///< The decision in force on each member that has answered.
    std::vector<std::string> notes;   ///< For example, that a member or the store does not answer.
  };

  /// A command, or a change of the leader or of a setting. An empty text is unknown or absent.
  struct Event {
    Time time;              ///< By the clock of the machine that has recorded it.
    std::string kind;       ///< "command", "setting" or "leader". A later release can add kinds.
    std::string what;       ///< The command, or the name of the setting.
    std::string old_value;  ///< Of the setting, or the old leader. A secret is "<hidden>".
    std::string new_value;  ///< Of the setting, or the new leader.
    std::string outcome;    ///< "done", "refused", "failed" or "unknown". Empty: not reported yet.
    std::string user;       ///< As the client has named it.
    std::string login;      ///< The user of the REST interface, which a member has verified.
    std::string address;    ///< The client's address or host name.
    std::string node;       ///< The member that has taken the request.
    std::string reason;     ///< From the user, or the cause of a change of the leader.
  };

  /// A session of PostgreSQL. An empty text is unknown or absent.
  struct Session {
    std::string member;       ///< The member whose server has the session.
    int pid = 0;              ///< Its process on that server.
    std::string user;         ///< Its role.
    std::string database;     ///< Its database.
    std::string application;  ///< `application_name`, or the kind of a background process.
    std::string client;       ///< The real client's address, or "local" for a Unix socket.
    int port = 0;             ///< The client's port. 0: none.
    std::string router;       ///< The address of the router in between.
    std::string state;        ///< As in `pg_stat_activity`.
    std::string statement;    ///< The first word of its last statement.
    std::int64_t transaction_seconds = -1;  ///< The age of its transaction. -1: it has none.
    std::string waits_for;                  ///< Such as "Lock:relation".
    std::vector<int> blocked_by;  ///< Processes on the same server. 0: a prepared transaction.
  };

  /// The answer of sessions().
  struct Sessions {
    std::vector<Session> sessions;   ///< For each member, the oldest transaction first.
    std::vector<std::string> notes;  ///< Why the list is incomplete. Empty: it is complete.
  };

  /// The software that a member runs.
  struct MemberVersion {
    std::string member;    ///< The name of the member.
    std::string libspilo;  ///< Such as "0.3.0". Empty: the member runs Patroni.
    std::string patroni;   ///< The version of Patroni that the member runs, or is compatible with.
    int postgres = 0;      ///< As `server_version_num`, such as 170004. 0: unknown.
    std::string problem;   ///< Why the versions are unknown. Empty: the member has answered.
  };

  /// What the cluster is known to lose if a candidate becomes the leader.
  struct Risks {
    /// A sentence about the commits that a failover would lose. Empty: no loss is known. Without a
    /// synchronous mode this is no promise: a failed primary may have had later commits.
    std::string commits;
    /// A sentence for each logical slot that the candidate lacks. A switchover loses these, too.
    std::vector<std::string> slots;
  };

  /// Keeps watch() or watch_into() running. It can be moved, also to another thread.
  class Watch {
   public:
    /// Watches nothing. Assign this to end a watch early.
    Watch() noexcept;
    /// Takes over the other watch, which then watches nothing.
    Watch(Watch&& other) noexcept;
    /// Ends this watch as the destructor does, and takes over the other one.
    Watch& operator=(Watch&& other) noexcept;
    /// Ends the watch, and waits until a running callback has returned: hold no mutex that the
    /// callback needs. The callback itself may destroy its watch, and then runs to its end.
    ~Watch();

   private:
    friend class Client;
    struct Impl;
    std::unique_ptr<Impl> impl_;
  };

  /// What a watch of watch_into() has seen.
  struct Change {
    std::uint64_t tag;      ///< As given to watch_into().
    Expected<State> state;  ///< As for the callback of watch().
  };

  /// Brings the changes of any number of watches to an event loop, through one descriptor. It keeps
  /// only the latest change of each watch. Copies are the same queue, and any thread can use them.
  class Changes {
   public:
    /// Makes an empty queue. Code::unavailable: the process has no free descriptor.
    static Expected<Changes> open();
    /// @{
    /// A move copies, so a queue is always usable.
    Changes(const Changes&) = default;
    Changes& operator=(const Changes&) = default;
    /// @}

    /// For `poll()` and the like: readable while a change waits. Do not read or close it.
    int descriptor() const noexcept;
    /// Takes the change that has waited longest, if there is one. It never blocks.
    std::optional<Change> next() const;

   private:
    friend class Client;
    struct Impl;
    explicit Changes(std::shared_ptr<Impl> impl) : impl_(std::move(impl)) {}
    std::shared_ptr<Impl> impl_;
  };

  /// The default limit of a call that only reads.
  static constexpr TimeLimit to_read = std::chrono::seconds(10);
  /// The default limit of a call that changes the configuration.
  static constexpr TimeLimit to_change = std::chrono::seconds(30);
  /// In place of a cluster's name: the client serves only for clusters() and for_cluster().
  static constexpr const char* any_cluster = "*";

  /// Reads the file of a node or of `spiloctl`, and the variables `SPILO_*` and `PATRONI_*`. They
  /// have the store, the passwords and the certificates. Does not connect yet.
  /// \param path The file, or a directory of files.
  /// \param cluster The name of the cluster. Empty: `scope` of the file.
  static Expected<Client> from_file(const std::string& path, const std::string& cluster = {});
  /// Makes a client without a file, and ignores those variables. Does not connect yet.
  /// \param url As for `spiloctl -d`: "etcd3://10.0.0.1:2379/namespace", "sqlite:///path/to/file".
  /// \param cluster The name of the cluster.
  /// \param options Passwords and certificates.
  static Expected<Client> from_url(const std::string& url,
                                   const std::string& cluster,
                                   const ClientOptions& options = {});

  /// @{
  /// A move copies, so a client is never empty.
  Client(const Client&) = default;
  Client& operator=(const Client&) = default;
  /// @}

  /// Ends the running and all later calls of this client, of its copies, and of the clients that
  /// for_cluster() makes from them. Such a call gives Code::cancelled if it has changed nothing, and
  /// Code::ambiguous if it has sent a change: the cluster may then complete the operation. Watches go
  /// on. This function does not wait, and is safe in any thread and in a signal handler.
  void cancel() const noexcept;
  /// A client with the same settings that is not cancelled, and that has its own cancel(). Make a
  /// call on a clone to cancel that call alone.
  [[nodiscard]] Client clone() const;

  /// The name of the cluster.
  std::string cluster() const;
  /// The names of the clusters in this client's store and namespace, in alphabetical order.
  Expected<std::vector<std::string>> clusters(TimeLimit limit = to_read) const;
  /// A client of another cluster, with the same store, passwords and certificates.
  [[nodiscard]] Client for_cluster(const std::string& name) const;
  /// A copy whose changes have this reason in events().
  [[nodiscard]] Client with_reason(const std::string& reason) const;

  /// Reads the cluster from the store.
  Expected<State> state(TimeLimit limit = to_read) const;
  /// Waits until the members confirm a condition, and returns the state at that moment. It also
  /// waits for the store, and for a new cluster. The reason of Code::timed_out tells what is missing.
  Expected<State> wait(const WaitOptions& options = {}) const;
  /// The members of state().
  Expected<std::vector<Member>> members(TimeLimit limit = to_read) const;
  /// The member that holds the lock, with its address. Code::not_found: no member leads.
  Expected<Member> leader(TimeLimit limit = to_read) const;
  /// The promotions of the past, the oldest first.
  Expected<std::vector<TimelineSwitch>> history(TimeLimit limit = to_read) const;
  /// Asks the members what they have decided, and why. A client from a node's file also gets this
  /// answer while the store is unavailable. Fails if no member tells its decisions.
  Expected<Explanation> why(TimeLimit limit = to_read) const;
  /// The latest commands and changes, the oldest first.
  Expected<std::vector<Event>> events(TimeLimit limit = to_read) const;
  /// Asks the members for their sessions, with the same credentials as for a change.
  Expected<Sessions> sessions(TimeLimit limit = to_change) const;
  /// Asks the members for their versions.
  Expected<std::vector<MemberVersion>> versions(TimeLimit limit = to_read) const;

  /// Calls `on_change` with the present state, and then after each change. A change of only `lag`
  /// does not count, and a state that lasts only a moment can be left out. If the store can't be
  /// read, the callback gets one failure, and the state as soon as the store answers again. A store
  /// that falls silent is reported within 80 % of the cluster's `ttl`: by default within 8 s.
  ///
  /// The calls come one at a time on threads of the library, perhaps before watch() has returned. An
  /// exception from the callback ends the process. The callback runs with the caller's signal mask.
  ///
  /// The watches of a process share their threads. Those with the same store and credentials also
  /// share their connections.
  Expected<Watch> watch(std::function<void(const Expected<State>&)> on_change) const;
  /// Like watch(), but puts each change into `changes`, with a `tag` of your choice. The end of the
  /// watch removes its waiting change.
  Expected<Watch> watch_into(const Changes& changes, std::uint64_t tag = 0) const;

  /// Asks the members what would be lost if `candidate` became the leader now.
  Expected<Risks> risks(const std::string& candidate, TimeLimit limit = to_read) const;
  /// @{
  /// The dry run of the call without `plan_`. It changes nothing, and fails if it knows that this call
  /// would be refused. A loss of commits is a risk, also without HandoverOptions::accept_loss.
  Expected<Plan> plan_switchover(const std::string& candidate = {},
                                 const HandoverOptions& options = {}) const;
  Expected<Plan> plan_failover(const std::string& candidate,
                               const HandoverOptions& options = {}) const;
  Expected<Plan> plan_restart(const std::string& member, const RestartOptions& options = {}) const;
  Expected<Plan> plan_rolling_restart(const RollingRestartOptions& options = {}) const;
  /// @}
  /// Moves the lock from a healthy leader to `candidate`, or to the best member if `candidate` is
  /// empty. Returns the name of the new leader when it accepts writes.
  Expected<std::string> switchover(const std::string& candidate = {},
                                   const HandoverOptions& options = {}) const;
  /// Makes `candidate` the leader, even if the cluster has none. Returns its name when it accepts
  /// writes. Code::conflict if commits are at risk, unless HandoverOptions::accept_loss is set.
  Expected<std::string> failover(const std::string& candidate,
                                 const HandoverOptions& options = {}) const;
  /// Orders a switchover for the time `at`, and returns when the cluster has stored the order.
  Expected<void> schedule_switchover(Time at,
                                     const std::string& candidate = {},
                                     const HandoverOptions& options = {}) const;
  /// Withdraws the scheduled or pending change of the leader, if there is one.
  Expected<void> flush_switchover(TimeLimit limit = to_change) const;

  /// Restarts the PostgreSQL server of a member, and waits until it runs again. If the member is
  /// still changing its role, as after a switchover, the call waits for that first.
  Expected<void> restart(const std::string& member,
                         TimeLimit limit = std::chrono::minutes(5)) const;
  /// The same with options. Code::conflict: a condition does not hold.
  Expected<void> restart(const std::string& member, const RestartOptions& options) const;
  /// Orders a restart for the time `at`. Code::conflict: the member has such an order already.
  Expected<void> schedule_restart(Time at,
                                  const std::string& member,
                                  const RestartOptions& options = {}) const;
  /// Withdraws the scheduled restart of a member, if there is one.
  Expected<void> flush_restart(const std::string& member, TimeLimit limit = to_change) const;
  /// Makes a member read its configuration file again.
  Expected<void> reload(const std::string& member, TimeLimit limit = to_change) const;
  /// Replaces the data of a replica with a new base backup, and waits until it gets WAL again.
  Expected<void> reinit(const std::string& member, const ReinitOptions& options = {}) const;
  /// Forgets a member that is gone, and drops its slots. Returns warnings about what this means for
  /// commits. Code::conflict: it lives, or is still needed. Code::not_found: nothing of it is left.
  Expected<std::vector<std::string>> remove_member(const std::string& member,
                                                   TimeLimit limit = to_change) const;

  /// Turns automatic failover off, and waits until all members have confirmed this. The cluster may
  /// be paused already. Code::ambiguous names the members that have not confirmed in time.
  Expected<void> pause(TimeLimit limit = to_change) const;
  /// Ends the pause, and waits as pause() does.
  Expected<void> resume(TimeLimit limit = to_change) const;

  /// The configuration of the cluster as a JSON object.
  Expected<std::string> config(TimeLimit limit = to_read) const;
  /// Merges a JSON object into the configuration; `null` removes a key. Parallel patches do not
  /// disturb each other. Returns warnings, for example about a value that the nodes adjust or that
  /// PostgreSQL refuses. Code::invalid_argument names each wrong setting.
  Expected<std::vector<std::string>> patch_config(const std::string& patch,
                                                  TimeLimit limit = to_change) const;
  /// Replaces the whole configuration with a JSON object. Otherwise like patch_config().
  Expected<std::vector<std::string>> replace_config(const std::string& config,
                                                    TimeLimit limit = to_change) const;

  /// Makes the cluster a standby of an external server, and waits until its leader follows.
  /// Code::conflict names each logical slot that would be lost, unless SiteOptions::accept_loss is set.
  Expected<void> demote_cluster(const StandbySource& source, const SiteOptions& options = {}) const;
  /// Gives a standby cluster a primary, and waits until the primary runs. Demote or stop the other
  /// site first: two sites do not fence each other. Code::conflict names each known risk to commits,
  /// unless SiteOptions::accept_loss is set.
  Expected<void> promote_cluster(const SiteOptions& options = {}) const;
  /// Deletes all keys of the cluster from the store. The databases stay. Stop the nodes first:
  /// while a member leads, the call gives Code::conflict unless `leader` is that member.
  Expected<void> remove(const std::string& leader = {}, TimeLimit limit = to_change) const;

  /// Lets each member check whether it can move to the major version `to` of PostgreSQL, and changes
  /// nothing. Returns notes on what would be lost. Code::conflict names each problem. If an upgrade
  /// to that version runs, the call waits for its end instead.
  Expected<std::vector<std::string>> check_upgrade(
      int to, TimeLimit limit = std::chrono::minutes(10)) const;
  /// Checks as check_upgrade() does, upgrades the cluster, and waits until its replicas stream. A
  /// repeated call follows the same upgrade. Code::command_failed: the old version starts again.
  Expected<UpgradeResult> upgrade(int to, const UpgradeOptions& options = {}) const;
  /// Makes the running upgrade go back to the old version. If the leader was lost in the phase
  /// "start", the commits of its new primary are lost. Code::not_found: no upgrade runs.
  /// Code::conflict: it is too late.
  Expected<void> abort_upgrade(TimeLimit limit = to_change) const;
  /// Returns to the kept member, gives up all commits since the upgrade, and waits until that member
  /// leads. A repeated call follows the same rollback. Code::command_failed: the new version stays.
  Expected<void> rollback_upgrade(const RollbackOptions& options = {}) const;
  /// Gives up the way back. The kept member then gets a full copy of the new version.
  Expected<void> finalize_upgrade(TimeLimit limit = to_change) const;

  /// Restarts the replicas one by one, switches over, and waits until all members stream again. If
  /// the cluster is degraded, it gives Code::conflict before the first step, and Code::command_failed
  /// later. You can repeat the call after any failure.
  Expected<RollingRestartResult> rolling_restart(const RollingRestartOptions& options = {}) const;

  /// A result of doctor().
  struct Finding {
    /// How much a finding weighs. The numbers do not change.
    enum class Level {
      problem,      ///< A guarantee, the data or the cluster's security is at risk.
      advice,       ///< The risk depends on your network or on your priorities.
      not_checked,  ///< The check could not be made.
    };
    std::string code;              ///< Such as "store-open". A code never changes.
    Level level = Level::problem;  ///< Its weight.
    std::string member;            ///< Empty: the cluster as a whole.
    std::string problem;           ///< What is wrong, or why it was not checked.
    std::string fix;               ///< What an operator should do.
  };
  /// Checks on all members whether the cluster is fit for production, and changes nothing. Problems
  /// come first. The members require the same credentials as for a change.
  Expected<std::vector<Finding>> doctor(TimeLimit limit = to_change) const;

 private:
  struct Impl;
  explicit Client(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}
  std::shared_ptr<const Impl> impl_;
};

}  // namespace spilo
