// The PostgreSQL port: the one server on this node.
#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "ha/task.hpp"
#include "model/dynamic_config.hpp"
#include "model/node_view.hpp"
#include "model/slot_plan.hpp"
#include "spilo/core/json.hpp"
#include "spilo/ports/async.hpp"

namespace spilo {

// Use it from one strand only. observe() can run while perform() runs. No function blocks the event
// loop.
class Postgres {
 public:
  virtual ~Postgres() = default;

  // Reads the control file, looks at the postmaster and sends one SQL query. If the server does not
  // answer by the deadline, the result says "hung" or "starting" and has only the facts from the
  // data directory. Only a broken adapter returns an error. Never takes longer than the deadline.
  virtual Async<NodeView> observe(TimePoint deadline) = 0;

  // Runs one task to its end. A cancellation ends child programs (pg_basebackup, pg_rewind, initdb)
  // and leaves a state from which the same task can be started again. A task that completes before
  // the cancellation takes effect returns success. Never called while another task runs.
  //   command_failed   a step failed; the text has the step, the last output of its program, and
  //                    what was kept
  //   timed_out        a step reached its deadline
  //   conflict         rejoin: this server has data that the upstream's history lacks, and they may
  //                    be the newer ones (Task::losses). The data are kept, and the server runs as
  //                    a replica that follows no server
  virtual Async<void> perform(ha::Task task) = 0;

  // Creates, moves and drops replication slots until the server has the slots of `plan`. Active
  // slots are not changed. What fails is left for the next call. Moving logical slots can take
  // long, so it may continue after the call has returned.
  virtual Async<void> sync_slots(SlotPlan plan, TimePoint deadline) = 0;

  // Makes commits wait for `names`. After a success this applies to every commit that begins later.
  // After an error, some commits might still wait for the old names. The names apply until the next
  // call, or until the start of a task that has its own (Task::sync_names). On a replica they have
  // no effect.
  virtual Async<void> set_sync_names(SyncNames names, TimePoint deadline) = 0;

  // Tells the server module whether answers need a confirmation of the standbys. After a success no
  // earlier call can open the gate any more. It is called only if NodeView::has_module is set.
  virtual Async<void> set_gate(bool /*open*/, TimePoint /*deadline*/) {
    co_return Error(errc::unavailable, "the server has no module");
  }

  // Sets the cluster's configuration. It is written to PostgreSQL's files at the next start or at
  // the next task `reload`. Its `logical_slots` include the unlisted slots that replicas copy.
  virtual void configure(const DynamicConfig& config) = 0;

  // Sets the time (on the boot-time clock) after which no task may make the server writable. After
  // this time, a task does not start the server as a primary or call pg_promote(), but fails with
  // errc::session_lost. The adapter must check the time directly before such a step, because the
  // agent might freeze between two steps. This function is called before each task and after each
  // renewal of the lease. There is no limit before the first call, nor after a call with
  // TimePoint::max(), which is used during a pause. Never blocks.
  virtual void may_write_until(TimePoint until) = 0;

  // Whether a server accepts connections at `conn_url`. If `conn_url` is empty, this asks the
  // server that ours follows.
  //   false            the connection was refused, so no server listens there
  //   unsupported      this adapter can't check that; call leads() instead
  //   other errors     there was no answer
  // Without this function, the replicas do not wait for a server whose promotion may have begun.
  virtual Async<bool> listens(std::string /*conn_url*/, TimePoint /*deadline*/) {
    co_return Error(errc::unsupported);
  }
  // Whether the server at `conn_url` runs as a primary of our cluster. If `conn_url` is empty, this
  // asks the server that ours follows. Called on replicas, because a primary whose agent has died
  // still accepts writes. Can run at the same time as any other call.
  //   false            a server is there, and it is no primary
  //   command_failed   a server is there, but gives no information, because it is starting or
  //                    refuses the login
  //   other errors     there was no answer
  virtual Async<bool> leads(std::string conn_url, TimePoint deadline) = 0;
  // As leads(), for the server of one member. Its address might lead to another server by now. If
  // `member` is empty, any server counts. An adapter that can't tell servers apart leaves this
  // function as it is.
  //   conflict         the server that answers belongs to another member or cluster
  //   unsupported      a standby answers, but does not say to which member it belongs
  virtual Async<bool> member_leads(NodeName /*member*/, std::string conn_url, TimePoint deadline) {
    return leads(std::move(conn_url), deadline);
  }

  // Asks the leader's server at `conn_url` for how long a write of its WAL has made no progress. The
  // adapter keeps a session with that server until leave_leader().
  //   timed_out        neither that session nor the postmaster answers
  //   unavailable      the server has closed or refused the connection
  //   unsupported      this node has no session with that server yet, or can get none
  virtual Async<Duration> ask_leader(std::string /*conn_url*/, TimePoint /*deadline*/) {
    co_return Error(errc::unsupported);
  }
  virtual void leave_leader() {}
  // Succeeds if the disk of this node's WAL flushes a small write by the deadline.
  virtual Async<void> test_disk(TimePoint /*deadline*/) { co_return Error(errc::unsupported); }

  // Kills all processes of the server with SIGKILL, so that it accepts no more writes (fencing).
  // Synchronous; takes milliseconds.
  virtual Result<void> kill_now() = 0;

  // Registers the function to call when the postmaster or the WAL receiver has ended, so that the
  // server is observed again. The function is called on the executor.
  virtual void on_change(std::function<void()> wake) = 0;

  // What the running task does, for display: "copying 1.2 of 3.4 GB". Empty if no task runs.
  virtual std::string progress() const = 0;

  // Stores what this node knows about the cluster in a small file in the data directory. observe()
  // returns it as NodeView::remembered.
  virtual void remember(const ClusterMemory&) {}

  // Starts the program that is configured for `action` under `callbacks`, and does not wait for it.
  // `action`: on_start, on_stop, on_restart, on_reload, on_role_change.
  virtual void run_callback(std::string action, std::string role) = 0;
};

}  // namespace spilo
