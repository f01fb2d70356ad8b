/// \file
/// Front door: a member of a cluster inside your program. Link `spilo::agent`, and the store that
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
/// and it waits only for its own children. Do the same: do not call `wait()` or `waitpid(-1, …)`,
/// and do not change the environment while an agent runs. start() refuses to run as root, with
/// SIGCHLD ignored, or with `PGSERVICE`, `PGHOSTADDR`, `PGTARGETSESSIONATTRS` or `PGOPTIONS` set.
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

  /// Reads a node's file or directory, and the variables `PATRONI_*` and `SPILO_*`, as `spilod`
  /// does. It starts nothing yet. Code::invalid_argument: the message has a line for each mistake.
  static Expected<Agent> open(const std::string& file);

  /// @{
  /// Moves the agent, which keeps running. The assignment first destroys the agent that it replaces.
  Agent(Agent&& other) noexcept;
  Agent& operator=(Agent&& other) noexcept;
  /// @}

  /// Does what stop() does, without a time limit, but begins no further callback. It waits for a
  /// callback that runs on another thread, so do not hold a mutex that the callback needs.
  ~Agent();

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
  /// changes nothing.
  Expected<void> reload(TimeLimit limit);

  /// Hands the lock over, stops PostgreSQL unless the cluster is paused, and ends the agent. Outside
  /// of callbacks it also waits for the last callback. After Code::timed_out the stop goes on.
  Expected<void> stop(TimeLimit limit);

 private:
  struct Impl;
  explicit Agent(std::shared_ptr<Impl> impl) noexcept;
  std::shared_ptr<Impl> impl_;
};

/// The role's name as it is written above, such as "standby_leader". The text is never freed.
const char* to_text(Agent::Role role) noexcept;

}  // namespace spilo
