#include "base/file_watch.hpp"

#include <sys/inotify.h>
#include <unistd.h>

#include <array>
#include <cstring>

namespace spilo::pg {
namespace asio = boost::asio;

namespace {

// Reads all events. Returns true if one of them reports a write. The others report that a watched
// file was deleted.
bool read_events(int descriptor) {
  bool written = false;
  std::array<char, 4096> buffer{};
  for (;;) {
    const auto length = ::read(descriptor, buffer.data(), buffer.size());
    if (length <= 0) return written;
    for (std::size_t at = 0; at < static_cast<std::size_t>(length);) {
      inotify_event event{};
      std::memcpy(&event, buffer.data() + at, sizeof event);
      written = written || (event.mask & (IN_MODIFY | IN_Q_OVERFLOW)) != 0;
      at += sizeof event + event.len;
    }
  }
}

}  // namespace

void FileWatch::watch(const asio::any_io_executor& executor,
                      const std::string& path,
                      std::function<void()> written) {
  if (!descriptor_) {
    const int fd = ::inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    if (fd < 0) return;
    descriptor_ = std::make_shared<asio::posix::stream_descriptor>(executor, fd);
    arm(descriptor_, std::move(written));
  }
  const int next = ::inotify_add_watch(descriptor_->native_handle(), path.c_str(), IN_MODIFY);
  if (next < 0 || next == watch_) return;
  forget();
  watch_ = next;
}

void FileWatch::forget() {
  if (watch_ >= 0) ::inotify_rm_watch(descriptor_->native_handle(), watch_);
  watch_ = -1;
}

void FileWatch::arm(const std::shared_ptr<asio::posix::stream_descriptor>& descriptor,
                    std::function<void()> written) {
  descriptor->async_wait(
      asio::posix::stream_descriptor::wait_read,
      [descriptor, written = std::move(written)](const boost::system::error_code& ec) mutable {
        if (ec || !descriptor->is_open()) return;
        const bool changed = read_events(descriptor->native_handle());
        const auto report = written;
        arm(descriptor, std::move(written));
        if (changed) report();
      });
}

void FileWatch::stop() {
  if (!descriptor_) return;
  boost::system::error_code ignored;
  descriptor_->close(ignored);
  descriptor_.reset();
  watch_ = -1;
}

}  // namespace spilo::pg
