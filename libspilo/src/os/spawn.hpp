// Starts another program in a known state, whatever the state of this process is.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <string>
#include <vector>

namespace spilo {

struct Spawn {
  std::vector<std::string> argv;         // the first word is looked up in PATH
  std::vector<std::string> environment;  // all variables, as "NAME=value"
  // The descriptors that become the program's 1, 2, 3 and so on. It inherits no others, and its
  // standard input is /dev/null. -1 stands for /dev/null, too.
  std::vector<int> descriptors;
  std::string working_directory;  // empty: that of this process
  bool own_session = false;
  std::string program = {};  // the file to run, if the first word is only the name of the process
};

struct Spawned {
  pid_t pid = 0;
  int failure = 0;  // a value of errno; 0: the program runs
};

// The program blocks and ignores no signal, although the threads of the front door block all.
Spawned spawn(Spawn order);

// True if other code of this process may reap any child, as the first process of a container must.
// waitpid() then does not reliably return the status of a program. It is never set back.
std::atomic<bool>& host_may_reap() noexcept;

// The form in which exec() takes arguments and variables. It points into `texts`.
std::vector<char*> null_terminated(std::vector<std::string>& texts);

}  // namespace spilo
