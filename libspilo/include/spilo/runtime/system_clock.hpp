// The real clock. It uses CLOCK_BOOTTIME, which continues while the machine is suspended, so that a
// lease also expires during that time.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <memory>

#include "spilo/ports/clock.hpp"

namespace spilo {

// One timerfd serves all waits. Use the clock on the executor that it was made with, and destroy it
// before the io_context of that executor.
class SystemClock final : public Clock {
 public:
  explicit SystemClock(boost::asio::any_io_executor executor);
  ~SystemClock() override;
  SystemClock(const SystemClock&) = delete;
  SystemClock& operator=(const SystemClock&) = delete;

  TimePoint now() const noexcept override;
  WallTime wall_now() const noexcept override;
  void async_wait(
      TimePoint at,
      boost::asio::any_completion_handler<void(boost::system::error_code)> done) override;

 private:
  struct State;
  std::shared_ptr<State> state_;
};

}  // namespace spilo
