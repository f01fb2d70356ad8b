// The guard as a separate process. It needs no special device.
//
// A small program, spilo-guard, runs beside each data directory and has one deadline on the
// boot-time clock. Each time the agent has renewed its lease, it moves the deadline by a write to
// shared memory, without a system call. If the deadline passes, because the agent was killed,
// frozen or swapped out, the guard ends all processes of this PostgreSQL server. An agent that
// restarts in time takes over the guard and its deadline.
//
// The agent finds an existing guard among the processes of its own user, so there is no file that
// could become outdated. Linux 5.9 or newer is needed. If the systemd unit has `KillMode=process`,
// PostgreSQL and its guard survive a crash of the agent. With any other mode, both end with the
// agent, which is safe, too.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <string>

#include "guard/end_server.hpp"
#include "ports/guard.hpp"
#include "spilo/core/log.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

struct GuardOptions {
  // Absolute path of the data directory. The directory need not exist yet: the guard accesses it
  // only when it must end a server.
  std::string data_dir;
  // Path of spilo-guard. Empty: the result of find_guard_program().
  std::string program;
  // The guard appends a line to this file when it has ended a server, and also writes it to the
  // system's log. Empty: <data_dir>.guard.log.
  std::string log_file;
  // How long ensure() waits until a new guard is ready.
  Duration ready_limit = std::chrono::seconds(2);
};

// Which server a guard must end, and when.
struct GuardDuty {
  TimePoint deadline{};            // zero: there is nothing to end
  guard::DirectoryId directory{};  // inode 0: only the path of the data directory is known
};

// Looks for spilo-guard in these places, in this order:
//   $SPILO_GUARD_PATH
//   spilo/ beside this library, if it is a shared library
//   the directory of the running program, and ../libexec/spilo/ from there
//   libexec/spilo/ in the prefix of this library, if it is a shared library
//   the prefix of the headers that the program was compiled with; the headers need not exist
//   the place where the build was configured to install spilo-guard, and that of the packages
// If it is in none of them, the error errc::not_found lists all places.
Result<std::string> find_guard_program();

// Call these functions from one strand only, on the executor that was given to the constructor.
// Destroy the object before that executor's context.
//
// The guard process outlives this object. If it has a deadline, it stays until it has ended the
// server, or until another agent takes it over. Without a deadline, it exits.
class ProcessGuard final : public Guard {
 public:
  ProcessGuard(boost::asio::any_io_executor executor, GuardOptions options, Logger logger = {});
  ~ProcessGuard() override;
  ProcessGuard(const ProcessGuard&) = delete;
  ProcessGuard& operator=(const ProcessGuard&) = delete;

  // Passes the duty of an earlier guard to ensure(), which may no longer find that guard. Call this
  // function before the first ensure().
  void inherit(GuardDuty duty) noexcept;
  // Makes sure that a guard process runs. If the previous guard has died, the new one gets its
  // deadline. Errors:
  //   not_found       there is no guard program
  //   conflict        the guard belongs to another running agent: two agents use one data directory
  //   command_failed  the program did not start
  Result<void> ensure() override;
  // Fails with errc::unavailable if no guard process is alive. PostgreSQL is then unguarded, so
  // call ensure().
  Result<void> hold_until(TimePoint deadline) override;
  Result<void> hold_no_longer_than(TimePoint limit) override;  // fails likewise
  // Also succeeds if there is no guard process.
  Result<void> stand_down() override;
  void watch_server(int postmaster_pid) override;
  void note_listener(int postmaster_pid) override;
  bool alive() const noexcept;
  // Sets the function that is called once for each guard process that has died. It replaces the
  // function that was set before.
  void on_death(std::function<void()> wake) override;

  // The process id of the guard, for display and tests. 0: there is no guard process.
  int pid() const noexcept;
  // How many times this guard has ended a server.
  unsigned fired() const noexcept;
  TimePoint deadline() const noexcept override;

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo
