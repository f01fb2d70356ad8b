#include "base/process_watch.hpp"

#include <boost/asio/post.hpp>
#include <cerrno>

#include "os/pidfd.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {
namespace asio = boost::asio;

void ProcessWatch::watch(const asio::any_io_executor& executor,
                         pid_t pid,
                         std::function<void(pid_t)> ended) {
  if (pid == pid_ && descriptor_) return;
  stop();
  const int fd = open_pidfd(pid);
  if (fd < 0 && errno != ESRCH) return;  // no descriptor is left: the next observation tries again
  pid_ = pid;
  if (fd < 0) {
    // The process has already ended. Call `ended` as usual, but later, not from inside this
    // function.
    asio::post(executor, [pid, ended = std::move(ended)] { ended(pid); });
    return;
  }
  descriptor_ = std::make_shared<asio::posix::stream_descriptor>(executor, fd);
  arm(descriptor_, pid, std::move(ended));
}

void ProcessWatch::arm(const std::shared_ptr<asio::posix::stream_descriptor>& descriptor,
                       pid_t pid,
                       std::function<void(pid_t)> ended) {
  descriptor->async_wait(
      asio::posix::stream_descriptor::wait_read,
      [pid, descriptor, ended = std::move(ended)](const boost::system::error_code& ec) mutable {
        if (ec || !descriptor->is_open()) return;
        if (!has_ended(descriptor->native_handle())) {
          arm(descriptor, pid, std::move(ended));  // a spurious wake-up
        } else {
          ended(pid);
        }
      });
}

bool ProcessWatch::alive() const noexcept {
  return descriptor_ && !has_ended(descriptor_->native_handle());
}

void ProcessWatch::stop() {
  if (descriptor_) {
    boost::system::error_code ignored;
    descriptor_->close(ignored);
    descriptor_.reset();
  }
  pid_ = 0;
}

}  // namespace spilo::pg
