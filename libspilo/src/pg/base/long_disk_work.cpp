#include "base/long_disk_work.hpp"

#include <poll.h>

#include <future>
#include <memory>

#include "base/disk_work.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {

Async<void> run_disk_work(Clock& clock, LongDiskWork work, TimePoint deadline) {
  struct Shared {
    std::atomic<bool> called_off = false;
    std::promise<Result<void>> outcome;
  };
  // Also ends the work if this coroutine is destroyed.
  struct CallOff {
    ~CallOff() {
      shared->called_off = true;
      pollfd end{started ? started->native_handle() : -1, POLLIN, 0};
      if (started) ::poll(&end, 1, 200);  // as long as reap_killed() waits
    }
    std::shared_ptr<Shared> shared = std::make_shared<Shared>();
    DiskWork started;
  };
  const auto executor = co_await boost::asio::this_coro::executor;
  CallOff running;
  running.started = start_disk_work(executor, [shared = running.shared, work = std::move(work)] {
    shared->outcome.set_value(work(shared->called_off));
  });
  if (!running.started) co_return Error(errc::unavailable, "no thread or descriptor is left");
  const auto ended =
      co_await with_deadline(clock, deadline, wait_for(running.started), "wait for the disk");
  if (ended.has_error()) co_return ended;
  co_return running.shared->outcome.get_future().get();
}

}  // namespace spilo::pg
