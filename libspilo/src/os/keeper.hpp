// Runs a command under a keeper: a separate process that kills the command and all its descendants
// at a deadline, also if this process is frozen or has been killed.
//
// The command has a session of its own, so it has no controlling terminal. It inherits the
// descriptors of this process that are not close-on-exec. When its first process has ended, its
// descendants get a second to end, and are then killed. The keeper ends after all of them.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <vector>

#include "spilo/core/error.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

struct KeeperPage;

class Keeper {
 public:
  struct Command {
    std::vector<std::string> words;      // the first word is looked up in PATH
    std::vector<std::string> variables;  // "NAME=value", in addition to those of this process
    // A file that the keeper locks with flock() before it starts the command. Negative: none.
    int lock = -1;
    // The name of a further variable. If it is not empty, start() only forks the processes, and the
    // command waits for release(). So these forks do not delay the command.
    std::string late_variable = {};
  };
  struct End {
    enum class Cause {
      own,          // the command has ended by itself, or by a signal of signal()
      deadline,     // the keeper has stopped the command, or has not started it
      not_started,  // `error` has the reason
      keeper_died,  // its session was killed, but the processes may not have ended yet
    };
    Cause cause = Cause::own;
    int status = 0;  // as waitpid() gives it
    int error = 0;   // a value of errno
  };

  // Throws std::system_error if there is no memory.
  Keeper();
  // A running keeper continues, as it does when this process is killed. A command that waits for
  // release() never runs.
  ~Keeper();
  Keeper(const Keeper&) = delete;
  Keeper& operator=(const Keeper&) = delete;

  // The processes get SIGKILL at `deadline`, a time of SystemClock, and SIGTERM `notice` before that.
  // After this SIGTERM, the deadline no longer moves to a later time.
  void hold_until(TimePoint deadline, Duration notice = {});
  // Without a deadline, the processes get SIGKILL when this process has ended.
  void stand_down();
  TimePoint deadline() const;  // zero: none

  // Starts the keeper, unless one runs. The caller owns the returned descriptor, which becomes
  // readable when the keeper has ended. The caller must then call finish().
  Result<int> start(Command command);
  // Lets a command with a late variable run, unless the time for the notice has come. False: its
  // processes were killed, or could not be forked.
  bool release(std::uint64_t value);
  End finish();
  bool runs() const { return keeper_ != 0; }  // from start() until finish()

  pid_t program() const;    // the command's first process; 0: it has not been started
  void signal(int number);  // sends the signal to all processes of the command

 private:
  void wake() const;

  KeeperPage* page_;
  pid_t keeper_ = 0;
  int gate_ = -1;  // the command waits until this end of a pipe is closed
};

}  // namespace spilo
