#include "spilo/guard/earlier_guard.hpp"

#include <fcntl.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cerrno>

#include "link.hpp"

namespace spilo {

using namespace std::chrono_literals;

struct EarlierGuard::Impl : std::enable_shared_from_this<EarlierGuard::Impl> {
  Impl(const boost::asio::any_io_executor& executor, GuardOptions opts, Logger log)
      : options(std::move(opts)), logger(std::move(log)), death(executor), timer(executor) {}

  auto then_check() {
    return [self = weak_from_this()](boost::system::error_code failed) {
      if (const auto impl = self.lock(); impl && !failed) impl->check();
    };
  }

  // Finds the guard, and waits for its end.
  void watch() {
    for (auto& found : guard::find_guards(options.data_dir)) {
      if (found.deadline() == TimePoint{}) continue;
      // The directory may have been moved, so a new guard can't find it by its path.
      if (link.page != nullptr) found.set_directory(link.directory());
      link = std::move(found);
      boost::system::error_code ignored;
      death.close(ignored);
      death.assign(::fcntl(link.process.get(), F_DUPFD_CLOEXEC, 0), ignored);
      death.async_wait(boost::asio::posix::stream_descriptor::wait_read, then_check());
      return;
    }
  }

  void check() {
    const auto deadline = link.deadline();
    if (deadline == TimePoint{}) return;
    // A working guard acts first.
    const Duration left = deadline.time_since_epoch() + 100ms - Duration(guard::boot_ns());
    if (left <= Duration{}) return end_server();
    timer.expires_after(std::min<Duration>(left, 1s));  // to repeat a failed start of a guard
    timer.async_wait(then_check());
    if (guard::has_ended(link.process)) replace(deadline);
  }

  // The new guard has no owner, so it exits once it has ended the server.
  void replace(TimePoint deadline) {
    logger.error("guard of {}: process {} has died, starting another guard with its deadline",
                 options.data_dir,
                 link.pid);
    ProcessGuard next(death.get_executor(), options, logger);
    auto held = next.ensure();
    if (held) held = next.hold_no_longer_than(deadline);
    if (held) return watch();
    logger.error("guard: {}", held.error().text());
  }

  void end_server() {
    const auto known = link.directory();
    const bool known_ended = known.inode == 0 || guard::end_server(known).complete();
    const auto at_path = guard::end_server(options.data_dir.c_str());
    logger.error("ending PostgreSQL: its lease has expired, and its guard has not ended it");
    if (known_ended && (at_path.complete() || at_path.error == ENOENT)) {
      link = {};
      return;
    }
    // A process of the server may be left, so keep the deadline and try again.
    timer.expires_after(1s);
    timer.async_wait(then_check());
  }

  GuardOptions options;
  Logger logger;
  boost::asio::posix::stream_descriptor death;
  boost::asio::steady_timer timer;
  guard::Link link;
};

EarlierGuard::EarlierGuard(boost::asio::any_io_executor executor,
                           GuardOptions options,
                           Logger logger)
    : impl_(std::make_shared<Impl>(std::move(executor), std::move(options), std::move(logger))) {
  impl_->watch();
  impl_->check();
}

EarlierGuard::~EarlierGuard() {
  impl_->check();  // the executor may not have reported the guard's death yet
}

TimePoint EarlierGuard::deadline() const noexcept {
  return impl_->link.deadline();
}

}  // namespace spilo
