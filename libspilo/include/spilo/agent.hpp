/// \file
/// A member of a cluster inside your program. Link `spilo::agent`, and the store that
/// the node's file names, such as `spilo::etcd`.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "spilo/expected.hpp"
#include "spilo/guard/place.hpp"

namespace spilo {

/// Does what `spilod` does, on a thread of its own: it runs one PostgreSQL server, its guard and
/// the REST interface.
///
/// **Threads.** Any thread can call any function at any time, also the callback. Only a move or
/// the destruction must not overlap with the begin of a call on another thread of yours. After a
/// move, the old object answers with Code::cancelled, Role::none, false and 0.
///
/// **Your process.** The agent sets no signal handler, its threads receive none of your signals,
/// and it waits only for its own children. You may reap all children, or ignore SIGCHLD: the agent
/// runs programs under `/bin/sh`, which reports their status. Do not change the environment while
/// an agent runs. start() refuses to run as root without a User, or with `PGSERVICE`, `PGHOSTADDR`,
/// `PGTARGETSESSIONATTRS` or `PGOPTIONS` set.
///
/// Only the callback runs with your signal mask: that of the thread that has called start(). A
/// process that the callback starts inherits it. If you use `sigwait()`, block the signals first.
///
/// A child of `fork()` keeps no port, lock or connection of the agent, and must not use or destroy it.
class Agent {
 public:
  /// The place of this node in its cluster. A restart of PostgreSQL does not change it.
  enum class Role {
    none,            ///< The server has not run yet, or the agent is ending or has ended.
    replica,         ///< The node does not lead. Its server follows the leader, or is about to.
    standby_leader,  ///< The node leads a standby cluster, which takes no writes.
    primary,         ///< The node leads, and its server was promoted.
  };

  /// What PostgreSQL does. The numbers do not change.
  enum class ServerState {
    unknown,   ///< The agent has not observed the server yet, has ended, or hangs.
    stopped,   ///< The server was shut down, or has never run.
    crashed,   ///< The server has ended without a shutdown.
    starting,  ///< The server does not accept connections yet.
    running,   ///< The server accepts connections.
    stopping,  ///< The server shuts down.
    hung,      ///< The server does not answer, or can serve no new session.
  };

  /// What the node has last observed and decided. See status().
  struct Status {
    Role role = Role::none;                     ///< As role().
    ServerState server = ServerState::unknown;  ///< The state of PostgreSQL.
    bool streaming = false;                     ///< The server is a replica, and receives WAL.
    std::int64_t lag =
        -1;  ///< The bytes of WAL that it has not replayed. -1: unknown, or the primary.
    bool store_answers = false;   ///< The store has answered the last request.
    std::string store_problem;    ///< Why the store does not answer. Empty: it does, or unknown.
    std::string leader;           ///< The member with the lock. Empty: none, or unknown.
    std::string rule;             ///< The rule of the current decision. Empty: there is none.
    std::string sentence;         ///< What the node does, and why, as a text for people.
    bool needs_operator = false;  ///< Only an operator can solve the problem in `sentence`.
  };

  /// The user that runs PostgreSQL, for a process of root. The agent's own threads take this user's
  /// IDs and groups, so the agent reads its configuration, makes its files and runs all programs as
  /// this user. Your threads and your callbacks stay root. Do not call `setuid()`, `setgroups()` or
  /// their relatives while such an agent exists: the C library would end the process.
  struct User {
    std::string name;  ///< Such as "postgres". Empty, or the user of this process: nothing changes.
    /// Programs get the user's `HOME`, `USER`, `LOGNAME` and `SHELL`. Of your variables they get
    /// `PATH`, `LD_LIBRARY_PATH`, `TZ`, `LANG`, `LANGUAGE`, `LC_*`, `PG*`, and those in this list.
    /// A name that ends with `*` is a prefix.
    std::vector<std::string> keep = {};
  };

  /// Is called once for each change of the role, in order, on a thread that does nothing else. A
  /// slow callback delays only later callbacks, so the role can have changed again: ask may_write()
  /// before a write. The callback can destroy the agent. An exception from it ends the process.
  using OnRole = std::function<void(Role from, Role to)>;

  /// The level of a log message. The numbers do not change.
  enum class Severity {
    debug,     ///< Only with `log.level: DEBUG`.
    info,      ///< What the node does.
    warning,   ///< A problem with which the node goes on.
    error,     ///< A step has failed, or the node needs an operator.
    critical,  ///< The reason why the node ends.
  };

  /// Gets a log message: one line, without a time and a line break. See on_log().
  using OnLog = std::function<void(Severity severity, const std::string& message)>;

  /// Gets the reason for a planned demotion, as a text for people. See before_demotion().
  using OnDemotion = std::function<void(const std::string& reason)>;

  /// Reads a node's file or directory, and the variables `PATRONI_*` and `SPILO_*`, as `spilod`
  /// does. It starts nothing yet. Code::invalid_argument: the message has a line for each mistake.
  /// Code::not_found: the file does not exist.
  static Expected<Agent> open(const std::string& file);
  /// As open(), for this user. Code::denied: this process can't act as the user.
  static Expected<Agent> open(const std::string& file, const User& user);

  /// As open(), with the content of a node's file as YAML or JSON. It ignores the variables
  /// `PATRONI_*` and `SPILO_*`, so that the agents of one process do not share settings.
  static Expected<Agent> from_text(const std::string& configuration);
  /// As from_text(), for this user.
  static Expected<Agent> from_text(const std::string& configuration, const User& user);

  /// @{
  /// Moves the agent, which keeps running. The assignment first destroys the agent that it replaces.
  Agent(Agent&& other) noexcept;
  Agent& operator=(Agent&& other) noexcept;
  /// @}

  /// Does what stop() does, without a time limit, but begins no callback except for the log. It
  /// waits for a callback that runs on another thread, so hold no mutex that a callback needs.
  /// After detach() it leaves PostgreSQL alone.
  ~Agent();

  /// Sends the messages from `log.level` on to the callback, instead of standard error. A file in
  /// `log.dir` is still written. The callback has a thread of its own, with the caller's signal
  /// mask, and delays nothing. If it lags by 4,096 messages, further ones are dropped and counted.
  /// Call it before start(), else Code::conflict.
  Expected<void> on_log(OnLog callback);

  /// Calls back before this leader stops its server on purpose: for a handover, for the demotion
  /// of the cluster, for a major upgrade, or in stop(). The server still serves clients, so the
  /// callback can end its jobs. It runs in order with OnRole, on the same thread.
  ///
  /// The agent goes on when the callback returns, and at the latest after `patience` (at most one
  /// minute). The callback never delays fencing: the wait ends when the lock is lost or the lease is
  /// about to expire. A failure or a restart has no such event. If the handover fails, the node
  /// leads again. Call it before start(), else Code::conflict.
  Expected<void> before_demotion(OnDemotion callback, TimeLimit patience = std::chrono::seconds(5));

  /// Starts the node, and waits until the store has answered and the REST interface is bound.
  /// Code::timed_out: the node keeps waiting for its store, and goes on when the store answers.
  /// Code::conflict: the agent was started before. After any other failure the agent has ended.
  Expected<void> start(TimeLimit limit, OnRole on_role = {});

  /// The latest role. It does not wait.
  Role role() const;

  /// The latest status, for a readiness probe or a dashboard. It does not wait, and sends no request.
  /// The agent observes its server after each change, and at least once in each `loop_wait`.
  Status status() const;

  /// True if the server is a running primary, and may_write() is false on all other members. It
  /// does not wait, and reads the clock: so it becomes false at the end of the lease even if the
  /// agent's thread hangs, or if the cluster is paused.
  ///
  /// In a synchronous mode, a standby can revoke the lock of a leader that seems gone. The new
  /// primary then has its role at once, but may_write() is false for one more `ttl`, until the old
  /// lease has certainly ended. No callback marks that moment, so ask again.
  bool may_write() const;

  /// The fencing token while the server is a running primary within its lease, else 0. Each new
  /// leader has a higher token, and has it at once, also after a revocation. So two members can have
  /// a token: send it to the service that you change, and let that service refuse an older one.
  std::uint64_t token() const;

  /// Waits until the node has this role. If the agent ends first, the result is the reason for its
  /// end, or Code::cancelled.
  Expected<void> wait_for(Role role, TimeLimit limit) const;

  /// Waits until the agent has ended. Successful if stop() or detach() has ended it. Otherwise the
  /// failure is Code::timed_out, or the reason why the node could not go on.
  Expected<void> wait(TimeLimit limit) const;

  /// Reads the node's file again and applies it, as `spilod` does at SIGHUP. A file with a mistake
  /// changes nothing. An agent with a text applies that text again, with the files that it names.
  Expected<void> reload(TimeLimit limit);

  /// Applies a text as for from_text(), which later reloads use, too. A mistake changes nothing.
  Expected<void> reload_text(const std::string& configuration, TimeLimit limit);

  /// Overrides tags of the configuration, and waits until the store has them. `tags` is a JSON
  /// object such as `{"nofailover": true}`, in which null removes a tag. It replaces the object of
  /// the last call, so `{}` restores the configured tags. It survives a reload, but is not stored:
  /// to start with it, call this before start(), which then does not wait.
  /// Code::timed_out: the tags apply on this node, and the other members get them later.
  Expected<void> set_tags(const std::string& tags, TimeLimit limit);

  /// Hands the lock over, stops PostgreSQL unless the cluster is paused, and ends the agent. Outside
  /// of callbacks it also waits for the last callback. After Code::timed_out the stop goes on.
  /// Code::conflict: the agent was detached, so PostgreSQL runs on.
  Expected<void> stop(TimeLimit limit);

  /// Ends the agent, and leaves PostgreSQL, its guard and the lock to the next agent. Your program
  /// can then call `exec()`, or exit and start again. It waits for a moment without a task or a
  /// switchover, and renews the lease. If no agent takes a primary over before that lease ends, the
  /// guard kills the primary, and another member leads.
  ///
  /// OnRole is not called, because the server keeps its role. But role() is Role::none, and
  /// may_write() is false. Code::timed_out: no such moment has come, and the agent runs on.
  /// Code::conflict: the agent does not run, has `guard: off`, or has a scheduled restart.
  /// Code::ambiguous: the agent may be detaching; wait() tells.
  Expected<void> detach(TimeLimit limit);

  /// Ends the running and all later calls of this object that have a time limit. Such a call gives
  /// Code::cancelled if it has changed nothing, and Code::ambiguous if its change goes on. The agent
  /// keeps running: stop it through a clone, or destroy it. This function does not wait, and is safe
  /// in any thread and in a signal handler.
  void cancel() const noexcept;

  /// A further handle of the same agent, which is not cancelled and has its own cancel(). Make a
  /// call on a clone to cancel that call alone. Only the destruction of the original ends the
  /// agent; a clone can outlive it.
  [[nodiscard]] Agent clone() const;

 private:
  struct Impl;
  struct Handle;
  explicit Agent(std::shared_ptr<Impl> impl);
  std::shared_ptr<Impl> impl_;
  std::shared_ptr<Handle> handle_;
};

/// The role's name as it is written above, such as "standby_leader". The text is never freed.
const char* to_text(Agent::Role role) noexcept;
/// The same for the state of the server, such as "running".
const char* to_text(Agent::ServerState state) noexcept;

}  // namespace spilo
