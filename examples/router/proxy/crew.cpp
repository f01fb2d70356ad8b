#include "proxy/crew.hpp"

#include <sys/eventfd.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/post.hpp>
#include <boost/asio/thread_pool.hpp>
#include <condition_variable>
#include <mutex>
#include <vector>

#include "system.hpp"

namespace router::proxy {
namespace {

// A helper that comes after the end of Crew::share() finds no number left, and never uses `work`.
struct Batch {
  void take_part() {
    std::size_t own = 0;
    for (auto number = next++; number < count; number = next++, ++own) work(number);
    const std::lock_guard lock(mutex);
    if ((done += own) == count) ended.notify_one();
  }

  const std::function<void(std::size_t)>& work;
  const std::size_t count;
  std::atomic<std::size_t> next = 0;
  std::mutex mutex;  // for `done`
  std::size_t done = 0;
  std::condition_variable ended;
};

}  // namespace

struct Crew::Parts {
  const std::size_t threads;
  const FileDescriptor bell{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  std::mutex mutex;  // for `returned`
  std::vector<std::weak_ptr<std::function<void()>>> returned;
  boost::asio::thread_pool pool{threads};  // comes last, because its threads use the others
};

Crew::Crew(std::size_t threads) : parts_(new Parts{threads}) {
  if (descriptor() < 0) fail("eventfd: {}", last_system_error());
}

Crew::~Crew() = default;

void Crew::share(std::size_t helpers,
                 std::size_t count,
                 const std::function<void(std::size_t)>& work) {
  if (helpers == 0 || count < 2) {
    for (std::size_t number = 0; number < count; ++number) work(number);
    return;
  }

  const std::shared_ptr<Batch> batch(new Batch{work, count});
  for (auto left = std::min({helpers, parts_->threads, count - 1}); left > 0; --left)
    boost::asio::post(parts_->pool, [batch] { batch->take_part(); });
  batch->take_part();
  std::unique_lock lock(batch->mutex);
  batch->ended.wait(lock, [&] { return batch->done == count; });
}

Crew::Errand Crew::send(std::function<void()> work, std::function<void()> done) {
  auto errand = std::make_shared<std::function<void()>>(std::move(done));
  boost::asio::post(parts_->pool,
                    [&parts = *parts_, job = std::move(work), wanted = std::weak_ptr(errand)] {
                      if (wanted.expired()) return;
                      job();
                      {
                        const std::lock_guard lock(parts.mutex);
                        parts.returned.push_back(wanted);
                      }
                      ::eventfd_write(parts.bell.get(), 1);
                    });
  return errand;
}

int Crew::descriptor() const {
  return parts_->bell.get();
}

void Crew::collect() {
  eventfd_t count = 0;
  ::eventfd_read(descriptor(), &count);
  std::unique_lock lock(parts_->mutex);
  const auto returned = std::exchange(parts_->returned, {});
  lock.unlock();
  for (const auto& errand : returned)
    if (const auto done = errand.lock()) (*done)();
}

}  // namespace router::proxy
