// Runs child programs: initdb, pg_basebackup, pg_rewind, scripts of the user. Each program gets a
// session of its own, so that it can be killed together with its children. Its output is read up to
// a limit. No call blocks.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/log.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

class Command {
 public:
  Command() = default;
  explicit Command(std::string program) : argv{std::move(program)} {}
  Command& arg(std::string text) & {
    argv.push_back(std::move(text));
    return *this;
  }
  Command& env(std::string name, std::string value) & {
    environment[std::move(name)] = std::move(value);
    return *this;
  }
  std::vector<std::string> argv;                   // argv[0] without a slash is looked up in PATH
  std::map<std::string, std::string> environment;  // added to the cleaned environment
  std::string working_directory;
  // True if the program is the PostgreSQL server. The server gets no environment variables of
  // Kubernetes, because users with SQL access could read them.
  bool is_server = false;
  // True if the program connects to a server with the settings of the agent. Such a program, and the
  // server, get none of libpq's variables that would override these settings, such as PGSERVICE.
  bool logs_in = false;
  // True if the program finds its password in the agent's password file. It does not get PGPASSWORD,
  // which libpq would prefer to the file.
  bool has_password = false;
};

// Removes libpq's variables that would override the settings of the agent's own connections, such
// as PGSERVICE, from the environment of this process. Configured scripts still get them. Call this
// before the process starts a second thread.
void hide_libpq_variables();

// How a program ended.
class ProgramEnd {
 public:
  ProgramEnd() = default;
  ProgramEnd(int wait_status, std::string text) : status(wait_status), output(std::move(text)) {}
  int status = 0;      // in the form of waitpid()
  std::string output;  // stdout and stderr together: the first and last 32 KiB
  bool ok() const noexcept { return status == 0; }
  std::string how() const;         // "exit status 1", "signal 9"
  std::string last_words() const;  // the last non-empty lines of the output, at most 400 bytes
  Symptom symptom() const;         // that these lines report
};

// Starts a program in a session of its own. Its stdin is /dev/null, its signal dispositions and
// signal mask are the defaults, and it inherits none of our other descriptors. `output` becomes its
// stdout and stderr. The caller closes `output`. The program also inherits `lock`, unless that is -1.
//   command_failed   the program could not be started; the text has the reason
Result<pid_t> start_program(const Command& command, int output, int lock = -1);

// Shows whether a program from start_program() is still busy or hangs. The sums include all
// processes that the program has started, because it might only be a wrapper script.
struct Effort {
  std::uint64_t ticks = 0;      // used processor time, in hundredths of a second
  bool waits_for_disk = false;  // at least one process waits for a disk now
};
Effort effort_of(pid_t leader);

// Kills a program with all its children. This includes children that have opened a session of their
// own, as long as their parent still runs.
void kill_session(pid_t leader);

// Reaps a child after SIGKILL. Returns false if the child has not ended after 200 ms. It is then in
// an uninterruptible wait, which can last for ever, so do not wait for it any longer.
bool reap_killed(pid_t pid) noexcept;

// Returns true when the process has ended. Returns false if the deadline came first, or if the wait
// was cancelled.
boost::asio::awaitable<bool> wait_for_end(Clock& clock, pid_t pid, TimePoint deadline);

// Runs a program to its end. At the deadline, or when cancelled, it kills and reaps the program's
// whole session. `on_output` gets each piece of output as it comes. `more_time` is called at the
// deadline with the program's process id, and may return a later deadline.
//   command_failed   the program could not be started
//   timed_out        the deadline has passed; the text has the last output
//   cancelled        the caller was cancelled
// A program that ran and failed is not an Error: see ProgramEnd.
Async<ProgramEnd> run_program(Clock& clock,
                              Command command,
                              TimePoint deadline,
                              std::function<void(std::string_view)> on_output = {},
                              std::function<TimePoint(pid_t)> more_time = {});

// Logs why a configured command has failed, and returns an error without the command's words and
// output. Both can contain secrets, and each client of the REST interface sees the errors of tasks.
Error script_failure(const Logger& log, const std::string& name, const Result<ProgramEnd>& outcome);

// The time limit for a program that copies data from another server. The program may run as long as
// it makes progress. Signs of progress are new output, used processor time, or a wait for our disk.
// A wait for the disk counts because a program might write all its data to disk at the end: this
// takes long and gives no output.
class Patience {
 public:
  // The first sign of progress must come within `first`. After that, at most `next` may pass
  // between two signs. After `limit` the program must end even if it makes progress.
  Patience(Clock& clock, Duration first, Duration next, Duration limit);
  TimePoint deadline() const noexcept { return std::min(until_, limit_); }
  void heard(std::string_view output);
  // Counts as a sign of progress. Call this for progress that neither the output nor the processor
  // time shows.
  void progressed();
  TimePoint more_time(pid_t leader);

 private:
  Clock& clock_;
  Duration next_;
  TimePoint limit_;
  TimePoint until_;
  std::string last_;
  std::uint64_t ticks_ = 0;
};

}  // namespace spilo::pg
