// Lets any thread, or a signal handler, end the calls of a client.
#pragma once

#include <atomic>
#include <boost/asio/io_context.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <memory>
#include <mutex>

namespace spilo::front {

// It has a descriptor only while calls run, so that a thousand idle clients need none.
class CancelSwitch {
 public:
  ~CancelSwitch();

  // Safe in a signal handler.
  void cancel() noexcept;
  const std::atomic<bool>& cancelled() const noexcept { return cancelled_; }

  // While this object lives, cancel() wakes the event loop. Read cancelled() before each wait.
  class Listener {
   public:
    // Throws a std::runtime_error if the process can have no further descriptor.
    Listener(std::shared_ptr<CancelSwitch> owner, boost::asio::io_context& io);
    ~Listener();

   private:
    std::shared_ptr<CancelSwitch> owner_;
    boost::asio::posix::stream_descriptor event_;
  };

 private:
  std::atomic<bool> cancelled_ = false;
  std::atomic<int> event_ = -1;
  std::mutex mutex_;  // among the listeners
  int listeners_ = 0;
  int owned_event_ = -1;  // outlasts `event_` if cancel() may be about to write to it
};

}  // namespace spilo::front
