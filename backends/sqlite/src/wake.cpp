#include "wake.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>
#include <cstring>
#include <utility>
#include <vector>

namespace spilo::sqlite {
namespace asio = boost::asio;

namespace {

bool leads_to(const std::string& path, int descriptor) {
  struct stat named{};
  struct stat opened{};
  return ::stat(path.c_str(), &named) == 0 && ::fstat(descriptor, &opened) == 0 &&
         named.st_dev == opened.st_dev && named.st_ino == opened.st_ino;
}

}  // namespace

struct Wake::State : std::enable_shared_from_this<Wake::State> {
  explicit State(asio::any_io_executor ex) : executor(std::move(ex)), events(executor) {}

  void signal_all() {
    // If the channel is full, the waiter already has an unread signal.
    for (Signal* signal : waiters) signal->try_send(boost::system::error_code{});
  }

  // One wait for inotify serves all waiters. It is not started without waiters, because an idle
  // store must not keep its io_context busy.
  void arm() {
    if (armed || waiters.empty() || !events.is_open()) return;
    armed = true;
    events.async_wait(asio::posix::stream_descriptor::wait_read,
                      [self = weak_from_this()](boost::system::error_code ec) {
                        const auto state = self.lock();
                        if (!state) return;
                        state->armed = false;
                        if (!ec) {
                          state->drain();
                          state->signal_all();
                        }
                        state->arm();
                      });
  }

  // The content of the events does not matter, because the waiters read the database themselves.
  void drain() {
    alignas(inotify_event) char buffer[4096];
    while (::read(events.native_handle(), buffer, sizeof buffer) > 0) {
    }
  }

  void close() noexcept {
    boost::system::error_code ignored;
    events.close(ignored);
    if (file >= 0) ::close(std::exchange(file, -1));
  }

  asio::any_io_executor executor;
  asio::posix::stream_descriptor events;
  std::vector<Signal*> waiters;
  int file = -1;
  bool armed = false;
};

Wake::Wake(asio::any_io_executor executor) : state_(std::make_shared<State>(std::move(executor))) {}
Wake::~Wake() {
  state_->close();
}
bool Wake::is_listening() const noexcept {
  return state_->events.is_open();
}

Result<void> Wake::open(const std::string& file) {
  State& state = *state_;
  // If the path leads to another file now, other processes watch that file. Open it.
  if (state.file >= 0 && !leads_to(file, state.file)) state.close();
  if (state.file < 0) state.file = ::open(file.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
  if (state.file < 0) {
    const int failed = errno;
    return Error(
        failed == EACCES || failed == EPERM || failed == EROFS ? errc::denied : errc::unavailable,
        fmt::format("open {}: {}", file, std::strerror(failed)));
  }
  if (is_listening()) return {};
  // If a limit of inotify is reached, the next call of open() tries again.
  const int events = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
  if (events < 0) return {};
  if (::inotify_add_watch(events, file.c_str(), IN_MODIFY | IN_DELETE_SELF | IN_ATTRIB) < 0) {
    ::close(events);
    return {};
  }
  state.events.assign(events);
  state.arm();
  return {};
}

void Wake::announce() noexcept {
  // If the byte can't be written, the waiters of other processes see the change later, when
  // something else wakes them. The waiters of this process are always woken.
  if (state_->file >= 0) {
    const char byte = '.';
    [[maybe_unused]] const auto written = ::pwrite(state_->file, &byte, 1, 0);
  }
  state_->signal_all();
}

Wake::Waiter::Waiter(Wake& wake) : wake_(wake), signal_(wake.state_->executor, 1) {
  wake_.state_->waiters.push_back(&signal_);
  wake_.state_->arm();
}

Wake::Waiter::~Waiter() {
  State& state = *wake_.state_;
  std::erase(state.waiters, &signal_);
  boost::system::error_code ignored;
  if (state.waiters.empty() && state.armed) state.events.cancel(ignored);
}

}  // namespace spilo::sqlite
