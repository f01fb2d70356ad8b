// Starts a thread that receives none of the program's signals.
#pragma once

#include <csignal>
#include <thread>
#include <utility>

namespace spilo::front {

// A blocked SIGPIPE also makes a write to a closed socket or pipe a plain error. The signals of a
// crash stay unblocked, so that the program's handlers for them run.
template <class Function>
std::thread quiet_thread(Function function) {
  struct Blocked {
    Blocked() {
      sigset_t all;
      ::sigfillset(&all);
      for (const int crash : {SIGSEGV, SIGBUS, SIGFPE, SIGILL}) ::sigdelset(&all, crash);
      ::pthread_sigmask(SIG_SETMASK, &all, &before);
    }
    ~Blocked() { ::pthread_sigmask(SIG_SETMASK, &before, nullptr); }
    sigset_t before;
  } blocked;
  return std::thread(std::move(function));
}

}  // namespace spilo::front
