#include "datadir/disk_check.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <atomic>
#include <boost/asio/dispatch.hpp>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "os/read_file.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
namespace asio = boost::asio;

Async<void> DiskCheck::answers(TimePoint deadline) {
  if (!looking_) {
    std::vector<std::string> paths;
    const auto& dir = places_.data_dir();
    for (const char* file :
         {"/PG_VERSION", "/postmaster.pid", "/global/pg_control", "/standby.signal"})
      paths.push_back(dir + file);
    for (const auto* marker :
         {&places_.copying_marker(), &places_.creating_marker(), &places_.rewinding_marker()})
      paths.push_back(*marker);
    // Ignores errors, because the agent will read the file itself and report them. This read only
    // shows whether the disk hangs.
    const auto touch_all = [paths = std::move(paths)] {
      for (const auto& path : paths) std::ignore = read_whole_file(path);
    };
    looking_ = start_disk_work(background_.executor(), touch_all);
    // Without a free file descriptor or thread, assume that the disk answers.
    if (!looking_) co_return Result<void>{};
  }
  const auto look = looking_;
  const auto came = co_await with_deadline(clock_, deadline, wait_for(look));
  if (came.has_value()) {
    if (looking_ == look) looking_.reset();
    co_return Result<void>{};
  }
  if (came.error().is(errc::cancelled)) co_return came.error();
  if (came.error().is(errc::timed_out) && !late_look_awaited_) {
    late_look_awaited_ = true;
    look->async_wait(
        asio::posix::stream_descriptor::wait_read,
        [this, look, owner = background_.owner()](const boost::system::error_code& ec) {
          const auto held = owner.lock();
          if (ec || !held || background_.closed()) return;
          late_look_awaited_ = false;
          if (looking_ == look) looking_.reset();
          background_.changed();
        });
  }
  co_return Error(
      came.error().code(),
      fmt::format("the file system of data_dir {} does not answer", places_.data_dir()));
}

Async<void> DiskCheck::flushes(TimePoint deadline) {
  if (!flushing_.expired()) co_return Error(errc::timed_out, "an earlier write still waits");
  auto flushed = std::make_shared<std::atomic<bool>>(false);
  flushing_ = flushed;
  // PostgreSQL removes a file with this prefix after a crash.
  const auto write = [flushed, path = places_.data_dir() + "/pg_wal/xlogtemp.spilo"] {
    const int file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_DSYNC | O_CLOEXEC, 0600);
    if (file < 0) return;
    ::unlink(path.c_str());
    *flushed = ::write(file, "", 1) == 1;
    ::close(file);
  };
  const auto work = start_disk_work(background_.executor(), write);
  if (!work) co_return Error(errc::unavailable, "no thread is left for a write");

  const auto ended = co_await with_deadline(clock_, deadline, wait_for(work));
  if (ended.has_error()) co_return ended.error();
  flushing_.reset();
  if (!*flushed) co_return Error(errc::unavailable, "the disk of the WAL refuses a write");
  co_return Result<void>{};
}

void DiskCheck::stop() {
  if (!looking_) return;
  asio::dispatch(background_.executor(), [look = std::exchange(looking_, nullptr)] {
    boost::system::error_code ignored;
    look->cancel(ignored);
  });
}

}  // namespace spilo::pg
