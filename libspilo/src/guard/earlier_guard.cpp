#include "guard/earlier_guard.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <utility>

#include "link.hpp"
#include "os/pidfd.hpp"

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
      link = std::move(found);
      return link.on_end(death, then_check());
    }
  }

  GuardDuty duty() const noexcept {
    if (link.page == nullptr) return {};
    // A guard stores deadline_passed before it ends the server, and owner_leaving after that.
    const bool interrupted = has_ended(link.process.get()) &&
                             link.page->deadline_ns.load() == guard::deadline_passed &&
                             link.page->owner.load() != guard::owner_leaving;
    const auto deadline =
        interrupted ? TimePoint(Duration(guard::deadline_at_once)) : link.deadline();
    return deadline == TimePoint{} ? GuardDuty{} : GuardDuty{deadline, link.directory()};
  }

  void check() {
    const auto deadline = duty().deadline;
    if (deadline == TimePoint{}) return;
    // A working guard acts first.
    const Duration left = deadline.time_since_epoch() + 100ms - Duration(guard::boot_ns());
    if (left <= Duration{}) return end_server();
    timer.expires_after(std::min<Duration>(left, 1s));  // to repeat a failed start of a guard
    timer.async_wait(then_check());
    if (has_ended(link.process.get())) replace();
  }

  // The new guard has no owner, so it exits once it has ended the server.
  void replace() {
    logger.error("guard of {}: process {} has died, starting another guard with its deadline",
                 options.data_dir,
                 link.pid);
    ProcessGuard next(death.get_executor(), options, logger);
    next.inherit(duty());
    const auto held = next.ensure();
    if (held) return watch();
    logger.error("guard: {}", held.error().text());
  }

  void end_server() {
    const auto known = link.directory();
    const bool known_ended = known.inode == 0 || guard::end_server(known).complete();
    const auto at_path = guard::end_server(options.data_dir.c_str());
    if (!std::exchange(told, true))
      logger.error("ending PostgreSQL: its lease has expired, and its guard has not ended it");
    if (known_ended && at_path.complete()) {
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
  bool told = false;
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

GuardDuty EarlierGuard::duty() const noexcept {
  return impl_->duty();
}

}  // namespace spilo
