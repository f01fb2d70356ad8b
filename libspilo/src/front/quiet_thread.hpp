// Starts a thread that receives none of the program's signals.
#pragma once

#include <csignal>
#include <thread>
#include <utility>

namespace spilo::front {

// Gives the calling thread another signal mask while this object lives.
class SignalMask {
 public:
  explicit SignalMask(const sigset_t& mask) noexcept {
    ::pthread_sigmask(SIG_SETMASK, &mask, &before_);
  }
  ~SignalMask() { ::pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  SignalMask(const SignalMask&) = delete;
  SignalMask& operator=(const SignalMask&) = delete;

 private:
  sigset_t before_{};
};

// A blocked SIGPIPE also makes a write to a closed socket or pipe a plain error. The signals of a
// crash stay unblocked, so that the program's handlers for them run.
inline sigset_t quiet_mask() noexcept {
  sigset_t all;
  ::sigfillset(&all);
  for (const int crash : {SIGSEGV, SIGBUS, SIGFPE, SIGILL}) ::sigdelset(&all, crash);
  return all;
}

template <class Function>
std::thread quiet_thread(Function function) {
  const SignalMask blocked(quiet_mask());
  return std::thread(std::move(function));
}

}  // namespace spilo::front
