/// \file
/// A member of a cluster inside your program. Link `spilo::agent`, and the store that
/// the node's file names, such as `spilo::etcd`.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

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
/// an agent runs. start() refuses to run as root, or with `PGSERVICE`, `PGHOSTADDR`,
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

  /// As open(), with the content of a node's file as YAML or JSON. It ignores the variables
  /// `PATRONI_*` and `SPILO_*`, so that the agents of one process do not share settings.
  static Expected<Agent> from_text(const std::string& configuration);

  /// @{
  /// Moves the agent, which keeps running. The assignment first destroys the agent that it replaces.
  Agent(Agent&& other) noexcept;
  Agent& operator=(Agent&& other) noexcept;
  /// @}

  /// Does what stop() does, without a time limit, but begins no callback except for the log. It
  /// waits for a callback that runs on another thread, so hold no mutex that a callback needs.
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

  /// Waits until the agent has ended. Successful if stop() has ended it. Otherwise the failure is
  /// Code::timed_out, or the reason why the node could not go on.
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
  Expected<void> stop(TimeLimit limit);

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

}  // namespace spilo
