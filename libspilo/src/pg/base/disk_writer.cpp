#include "base/disk_writer.hpp"

#include <future>
#include <memory>
#include <utility>

#include "runtime/with_deadline.hpp"

namespace spilo::pg {

Async<void> DiskWriter::run(std::function<Result<Work>()> choose, TimePoint deadline) {
  constexpr const char* late = "the disk has not written the agent's files yet";
  while (running_) {
    const auto earlier = running_;
    const auto ended = co_await with_deadline(clock_, deadline, wait_for(earlier), late);
    if (ended.has_error()) co_return ended;
    if (running_ == earlier) running_.reset();
  }
  const auto wanted = choose();
  if (wanted.has_error()) co_return wanted.error();
  if (!*wanted) co_return Result<void>{};
  const auto outcome = std::make_shared<std::promise<Result<void>>>();
  const auto work = [outcome, chosen = *wanted] { outcome->set_value(chosen()); };
  const auto started = start_disk_work(background_.executor(), work);
  if (!started) co_return (*wanted)();
  running_ = started;
  const auto ended = co_await with_deadline(clock_, deadline, wait_for(started), late);
  if (ended.has_error()) co_return ended;
  if (running_ == started) running_.reset();
  co_return outcome->get_future().get();
}

Async<void> DiskWriter::write(Files files, TimePoint deadline) {
  std::function<Result<Work>()> choose = [&files]() -> Result<Work> {
    auto wanted = files();
    if (wanted.has_error()) return wanted.error();
    if (wanted->empty()) return Work();
    return Work([all = std::move(*wanted)] { return write_files(all); });
  };
  co_return co_await run(std::move(choose), deadline);
}

Async<void> DiskWriter::write(std::vector<NewFile> files, TimePoint deadline) {
  Files all = [&files] { return files; };
  co_return co_await write(std::move(all), deadline);
}

}  // namespace spilo::pg
