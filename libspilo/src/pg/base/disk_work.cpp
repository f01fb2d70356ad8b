#include "base/disk_work.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <system_error>
#include <thread>
#include <utility>

namespace spilo::pg {
namespace asio = boost::asio;

DiskWork start_disk_work(const asio::any_io_executor& executor, std::function<void()> work) {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return nullptr;
  auto started = std::make_shared<asio::posix::stream_descriptor>(executor, ends[0]);
  try {
    std::thread([work = std::move(work), told = ends[1]] {
      work();
      ::shutdown(told, SHUT_RDWR);  // a forked child of the program may have a copy
      ::close(told);
    }).detach();
  } catch (const std::system_error&) {
    ::close(ends[1]);
    return nullptr;
  }
  return started;
}

Async<void> wait_for(DiskWork work) {
  // The executor can report a descriptor as ready although it is not, so ask the pipe itself.
  pollfd ended{work->native_handle(), POLLIN, 0};
  do {
    const auto waited = co_await work->async_wait(asio::posix::stream_descriptor::wait_read,
                                                  asio::as_tuple(asio::use_awaitable));
    if (std::get<0>(waited)) co_return Error(errc::cancelled, "wait for the disk");
  } while (::poll(&ended, 1, 0) <= 0);
  co_return Result<void>{};
}

}  // namespace spilo::pg
