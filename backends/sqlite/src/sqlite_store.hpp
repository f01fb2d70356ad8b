// dcs::Store in one SQLite file: an embedded store for clusters whose nodes all run on one machine.
// Several processes share the file. Their sessions expire as in any other store, and the processes
// wake one another through the kernel, without polling.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <memory>
#include <set>
#include <string>

#include "spilo/core/ids.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::sqlite {

class Options {
 public:
  // The database file. It is created if it is missing. Its directory must exist, be writable and
  // lie on a local file system. SQLite creates FILE-wal and FILE-shm beside it, and this store
  // creates FILE-wake, which only signals that something has changed. All these files belong
  // together: don't delete or replace them while a node runs.
  std::string file;
  Scope scope;  // clusters with different scopes may share a file
  Logger log;
  // Identifies the current boot of the machine. The clock starts again with each boot, so the times
  // that an earlier boot has stored mean nothing now. Empty: the kernel's boot id. Containers on
  // one machine may have different boot ids, which does no harm. A simulation in virtual time needs
  // a new text for each run, because its clock starts again with each run.
  std::string boot_id;
  // If false, commit() does not wait for the disk, and the store needs no second thread. This is
  // for tests and simulations whose executors don't accept work from another thread.
  bool survive_power_failure = true;
};

// Thread-safety: use one instance on the thread that runs its executor. Operations may overlap. Any
// number of instances, in any number of processes of the machine, may share the file. All of them
// must use the same clock, and this clock must go on while the machine is suspended. So use
// SystemClock (CLOCK_BOOTTIME). The executor, the clock and the store must outlive the operations.
//
// Sessions: a session is a row with the time at which it expires. After that time the next write of
// any process deletes the session with all keys bound to it, and readers no longer see these keys.
// Callers that wait in changed_since() set a timer for this time. The holder counts its lease from
// a slightly earlier moment, so the lease has ended when the session expires for other clients.
// Destroying the store does not end its session.
//
// Durability: commit() returns when the change is on disk. Otherwise a power failure could reset
// the counter behind dcs::Version. The counter would then give a number twice, and an old fencing
// token would be valid again. Other clients may see the change a moment before it is on disk.
// renew() and end_session() do not wait for the disk, because no session outlives the boot in which
// it was opened. The store has a thread that waits for the disk: it only calls fdatasync() and
// makes checkpoints. So a slow disk delays commits, but neither the event loop nor the renewals of
// any process. Exception: the first write after a checkpoint waits for the disk once, because SQLite
// begins its log again. A checkpoint follows each 4 MB of log.
//
// Errors besides those of dcs::Store:
//   unavailable       another process kept the file locked until the deadline (if that process is
//                     frozen, the store can't work until it is thawed or killed), the directory is
//                     missing, the disk is full, or the disk failed before COMMIT
//   ambiguous         the disk failed in COMMIT, or did not confirm it before the deadline
//   denied            the directory or the file may not be written
//   invalid_argument  the file is no database or belongs to another program, or a ttl or a value
//                     is beyond limits()
//   unsupported       the file was written by a newer version, or its file system can't do shared
//                     memory
//   protocol          the database is damaged
//
// The store never blocks the event loop to wait for the lock of the file. If another process has
// the lock, the attempt fails immediately and is repeated after a few milliseconds.
class SqliteStore final : public dcs::Store {
 public:
  // Does not touch the file: the first operation opens it. If that fails, the next operation tries
  // again.
  SqliteStore(boost::asio::any_io_executor executor, Clock& clock, Options options);
  ~SqliteStore() override;
  SqliteStore(const SqliteStore&) = delete;
  SqliteStore& operator=(const SqliteStore&) = delete;

  dcs::Limits limits() const noexcept override;  // ttl 1 s to 24 h, values up to 1 MiB
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;

  // The names of the clusters in the same name space.
  Async<std::set<std::string>> clusters(TimePoint deadline);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace spilo::sqlite
