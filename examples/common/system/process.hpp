// Starts other programs and waits until they end, with a time limit.
#pragma once

#include <sys/types.h>
#include <unistd.h>

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace common {

using Words = std::vector<std::string>;

struct Launch {
  std::map<std::string, std::string> environment;  // in addition to that of this process
  int input = STDIN_FILENO;
  int output = STDOUT_FILENO;  // gets standard output and standard error
  bool own_session = false;    // a signal to the process group reaches the program's children, too
  bool ends_with_parent = false;
  std::function<void()> prepare = nullptr;  // runs in the new process, before the program
};

// Starts a program and returns its process id, or -1 if no process could be created.
pid_t start_process(const Words& command, const Launch& how = {});

// Replaces this process with another program. If that fails, prints the reason and exits with
// status 127.
[[noreturn]] void become(const Words& command);

// Returns the wait status of the child, or nothing if the child still runs after `longest`.
std::optional<int> wait_for(pid_t child, std::chrono::milliseconds longest);

struct Outcome {
  int status = -1;     // exit status; -1: it could not run, or was ended
  std::string output;  // standard output and standard error
  bool ok() const noexcept { return status == 0; }
  // Returns a text for messages: the output in one line, or the exit status if there is no output.
  std::string words() const;
  // Returns the answer of a program that can print warnings first.
  std::string last_line() const;
};

// Runs a program until it ends, or kills it after `limit`.
Outcome run(const Words& command, std::chrono::milliseconds limit, std::string_view input = {});

// Returns the text in one line, without control characters. Only the end of a long text is
// returned.
std::string one_line(std::string_view text);

std::map<std::string, std::string> read_environment();

}  // namespace common
