// Shared by all parts of spilo-bench: waiting, errors, and the reaction to signals.
#pragma once

#include <libpq-fe.h>
#include <signal.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace bench {

// Set by SIGINT and SIGTERM. Every wait then throws Interrupted, and the destructors end all
// processes that were started.
extern volatile sig_atomic_t stop_asked;
struct Interrupted {};

// A measurement failed. The text contains the cause, and names the log with more details.
struct Failure : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// Sleeps, but throws Interrupted after a signal.
void rest(std::chrono::milliseconds time);

// Waits until the condition holds. Throws Failure with `what` if it does not within `limit`.
template <class Condition>
void await(const std::string& what, std::chrono::seconds limit, Condition condition) {
  const auto end = std::chrono::steady_clock::now() + limit;
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= end)
      throw Failure("waited " + std::to_string(limit.count()) + " s for this: " + what);
    rest(std::chrono::milliseconds(5));
  }
}

// The content of a file; empty if it cannot be read.
std::string slurp(const std::string& path);
// Runs a program to its end, with its output in `log_file`. Throws Failure if the program fails.
void run_program(std::vector<std::string> command, const std::string& log_file);

using Connection = std::unique_ptr<PGconn, void (*)(PGconn*)>;
Connection connect_to(const std::string& conninfo);
// Returns the first column of the first row; empty: there is none. Throws Failure after an error.
std::string ask(PGconn* connection, const std::string& statement);

// PostgreSQL's parameters by name. No value has a quote.
using Parameters = std::map<std::string, std::string>;

// Runs a statement on a new connection and returns the first column of the first row. Throws
// Failure if the connection or the statement fails.
std::string sql(const std::string& conninfo, const std::string& statement);

// All processes whose working directory is `directory`. If it is a data directory, these are the
// processes of its PostgreSQL server.
std::vector<pid_t> processes_in(const std::string& directory);
// Freezes the walsenders of a busy primary for a moment before its kill. It then needs pg_rewind.
void withhold_last_wal(const std::string& data_dir);
pid_t postmaster_of(const std::string& data_dir);  // 0: none

}  // namespace bench
