// Turns a std::stop_token into descriptors that become readable when it is stopped.
#pragma once

#include <fcntl.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>

#include "spilo/expected.hpp"

namespace spilo::c {

// For a series of tokens, each of which is stopped before the next one is used. Any thread can use it.
class StopDescriptor {
 public:
  StopDescriptor() = default;
  StopDescriptor(const StopDescriptor&) = delete;
  StopDescriptor& operator=(const StopDescriptor&) = delete;
  ~StopDescriptor() { end(); }

  // The caller owns the result.
  Expected<int> open(const std::stop_token& token) {
    const std::lock_guard lock(mutex_);
    if (token.stop_requested()) return checked(::eventfd(always, flags));
    if (token != token_) {
      end();
      event_ = ::eventfd(0, flags);
      if (event_ < 0) return checked(event_);
      token_ = token;
      on_stop_.emplace(token, [event = event_] { ::eventfd_write(event, always); });
    }
    return checked(::fcntl(event_, F_DUPFD_CLOEXEC, 0));
  }

 private:
  // A read of a semaphore takes only 1, so all copies stay readable.
  static constexpr int flags = EFD_CLOEXEC | EFD_NONBLOCK | EFD_SEMAPHORE;
  static constexpr unsigned always = ~0U;

  static Expected<int> checked(int descriptor) {
    if (descriptor >= 0) return descriptor;
    return Failure{Code::unavailable,
                   std::string("the system has refused a descriptor: ") + std::strerror(errno),
                   Reason::no_resources};
  }

  void end() {
    on_stop_.reset();
    token_ = {};
    if (event_ < 0) return;
    ::eventfd_write(event_, always);
    ::close(event_);
    event_ = -1;
  }

  std::mutex mutex_;
  std::stop_token token_;
  int event_ = -1;
  std::optional<std::stop_callback<std::function<void()>>> on_stop_;
};

}  // namespace spilo::c
