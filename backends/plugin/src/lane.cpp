#include "lane.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <condition_variable>
#include <future>
#include <mutex>
#include <optional>
#include <system_error>
#include <utility>

#include "front/quiet_thread.hpp"

namespace spilo::plugin {
namespace {

constexpr std::size_t threads_max = 4;
constexpr std::chrono::milliseconds time_to_close{100};
// A call can begin just before its caller's deadline. A plug-in drops its connection at the time
// limit, and an overdue call costs a new one. Both would slow down a client that is late already.
constexpr std::chrono::milliseconds shortest_limit{2'000};
constexpr std::chrono::milliseconds shortest_patience{250};
constexpr std::chrono::milliseconds longest_limit{60'000};  // fits the argument of poll()

// Collects the results of one call. No exception may pass through the plug-in's C code.
struct Collector : spilo_store_call {
  explicit Collector(std::int64_t limit) : spilo_store_call{} {
    size = sizeof(spilo_store_call);
    limit_ms = limit;
    set_data = [](spilo_store_call* call, const void* data, std::size_t bytes) noexcept {
      of(call).data.assign(static_cast<const char*>(data), bytes);
    };
    set_version = [](spilo_store_call* call, const char* text) noexcept {
      if (text != nullptr) of(call).version = text;
    };
    add_name = [](spilo_store_call* call, const char* text) noexcept {
      if (text != nullptr) of(call).names.emplace_back(text);
    };
    set_error = [](spilo_store_call* call, const char* text) noexcept {
      if (text != nullptr) of(call).error = text;
    };
  }
  static Answer& of(spilo_store_call* call) { return static_cast<Collector*>(call)->answer; }

  Answer answer;
};

// The plug-in's handle. Only its thread uses it.
class Handle {
 public:
  explicit Handle(std::shared_ptr<const Driver> driver) : driver_(std::move(driver)) {}
  ~Handle() {
    if (handle_) driver_->functions.close(*handle_);
  }
  Handle(const Handle&) = delete;
  Handle& operator=(const Handle&) = delete;

  Answer run(const Call& call, std::int64_t limit_ms) {
    Collector collector(limit_ms);
    int result = handle_ ? SPILO_STORE_OK : open(collector);
    if (result == SPILO_STORE_OK) result = call(driver_->functions, &collector, *handle_);
    collector.answer.result = result;
    return std::move(collector.answer);
  }

 private:
  int open(Collector& collector) {
    std::vector<const char*> names;
    std::vector<const char*> values;
    for (const auto& [name, value] : driver_->settings) {
      names.push_back(name.c_str());
      values.push_back(value.c_str());
    }
    names.push_back(nullptr);
    values.push_back(nullptr);

    void* handle = nullptr;
    const int result = driver_->functions.open(&collector, names.data(), values.data(), &handle);
    if (result == SPILO_STORE_OK) handle_ = handle;
    const bool is_passed_on =
        result == SPILO_STORE_OK || result == SPILO_STORE_DENIED || result == SPILO_STORE_INVALID;
    return is_passed_on ? result : SPILO_STORE_UNAVAILABLE;
  }

  std::shared_ptr<const Driver> driver_;
  std::optional<void*> handle_;
};

}  // namespace

std::optional<Answer> try_open(std::shared_ptr<const Driver> driver, Duration limit) {
  std::packaged_task<Answer()> opening([driver = std::move(driver)] {
    const Call nothing = [](const auto&, auto*, void*) { return SPILO_STORE_OK; };
    return Handle(driver).run(nothing, shortest_limit.count());
  });
  auto answer = opening.get_future();
  front::quiet_thread(std::move(opening)).detach();
  if (answer.wait_for(limit) != std::future_status::ready) return {};
  return answer.get();
}

struct Lane::Job {
  Call call;
  std::int64_t limit_ms = 0;
  TimePoint overdue_at{};
  std::optional<Answer> answer;  // under Mailbox::mutex
};

// The members are used under Mailbox::mutex.
struct Lane::Thread {
  std::shared_ptr<Job> job;  // null: the thread is idle
  bool is_dismissed = false;
  bool has_closed = false;
};

// What a lane shares with its threads, which can outlive the lane and its executor. The mutex is
// never held during a call of the plug-in.
struct Lane::Mailbox {
  std::mutex mutex;
  std::condition_variable changed;
  std::function<void()> tell_lane;  // empty once the lane is gone
  Thread* idle = nullptr;           // takes the next call

  void serve(Thread& thread, Handle& handle) {
    std::unique_lock lock(mutex);
    for (;;) {
      changed.wait(lock, [&] { return thread.job || thread.is_dismissed; });
      if (thread.is_dismissed) return;
      const auto job = thread.job;
      lock.unlock();
      auto answer = handle.run(job->call, job->limit_ms);
      lock.lock();
      job->answer = std::move(answer);
      thread.job = nullptr;
      if (idle == nullptr)
        idle = &thread;
      else
        thread.is_dismissed = true;
      if (tell_lane) tell_lane();
    }
  }

  void run(Thread& thread, std::shared_ptr<const Driver> driver) {
    {
      Handle handle(std::move(driver));
      serve(thread, handle);
    }
    const std::lock_guard lock(mutex);
    thread.has_closed = true;
    if (tell_lane) tell_lane();  // a call may wait for room for a new thread
    changed.notify_all();
  }
};

Lane::Lane(boost::asio::any_io_executor executor,
           Clock& clock,
           std::shared_ptr<const Driver> driver,
           Duration patience)
    : clock_(clock),
      driver_(std::move(driver)),
      patience_(patience),
      answers_(std::make_shared<record::Turn>(executor, clock)),
      mailbox_(std::make_shared<Mailbox>()) {
  answers_->take(TimePoint::max());
  mailbox_->tell_lane = [executor, weak = std::weak_ptr(answers_)] {
    boost::asio::post(executor, [weak] {
      const auto answers = weak.lock();
      if (!answers) return;
      answers->end();
      answers->take(TimePoint::max());
    });
  };
}

// Idle threads get a moment to close their handles, so that they do not race with the program's exit.
Lane::~Lane() {
  std::unique_lock lock(mailbox_->mutex);
  mailbox_->tell_lane = nullptr;
  for (const auto& thread : threads_) thread->is_dismissed = true;
  std::erase_if(threads_, [](const auto& thread) { return thread->job != nullptr; });
  mailbox_->changed.notify_all();
  mailbox_->changed.wait_for(lock, time_to_close, [&] {
    return std::ranges::all_of(threads_, [](const auto& thread) { return thread->has_closed; });
  });
}

// Call it under the mutex.
Result<Lane::Thread*> Lane::free_thread(TimePoint& retry_at) {
  std::erase_if(threads_, [](const auto& thread) { return thread->has_closed; });
  Thread* const idle = std::exchange(mailbox_->idle, nullptr);
  if (idle != nullptr) return idle;

  auto overdue_at = TimePoint::min();
  for (const auto& thread : threads_)
    if (thread->job) overdue_at = std::max(overdue_at, thread->job->overdue_at);
  if (clock_.now() < overdue_at) retry_at = std::min(retry_at, overdue_at);
  if (clock_.now() < overdue_at || threads_.size() >= threads_max) return idle;

  auto thread = std::make_shared<Thread>();
  try {
    front::quiet_thread([mailbox = mailbox_, thread, driver = driver_] {
      mailbox->run(*thread, driver);
    }).detach();
  } catch (const std::system_error& error) {
    return Error(errc::unavailable,
                 fmt::format("{}: no thread for the plug-in: {}", driver_->name, error.what()));
  }
  threads_.push_back(thread);
  return thread.get();
}

Async<std::shared_ptr<Lane::Job>> Lane::start(Call call, TimePoint deadline, TimePoint limit) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const char* cause = "the time has run out; the store is slow, or other clients kept writing";
  for (auto now = clock_.now(); now < deadline; now = clock_.now()) {
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    if (state.cancelled() != boost::asio::cancellation_type::none)
      co_return Error(errc::cancelled, driver_->name + ": the call was not made");

    auto retry_at = deadline;
    std::unique_lock lock(mailbox_->mutex);
    const auto thread = free_thread(retry_at);
    if (!thread) co_return thread.error();
    if (*thread != nullptr) {
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(
          std::min<Duration>(limit - now, longest_limit));
      auto job = std::make_shared<Job>();
      job->call = std::move(call);
      job->limit_ms = std::max(left, shortest_limit).count();
      job->overdue_at = now + std::clamp<Duration>(left, shortest_patience, patience_);
      (*thread)->job = job;
      mailbox_->changed.notify_all();
      co_return job;
    }
    lock.unlock();
    cause = "earlier calls of the plug-in have not returned";
    co_await answers_->wait(retry_at);
  }
  co_return Error(errc::unavailable, fmt::format("{}: {}", driver_->name, cause));
}

Async<Answer> Lane::finish(std::shared_ptr<Job> job, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (;;) {
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    std::unique_lock lock(mailbox_->mutex);
    if (job->answer) co_return std::move(*job->answer);
    lock.unlock();

    if (state.cancelled() != boost::asio::cancellation_type::none)
      co_return Error(errc::cancelled, driver_->name + ": waiting for the plug-in");
    if (clock_.now() >= deadline)
      co_return Error(errc::timed_out, driver_->name + ": the plug-in has not answered in time");
    co_await answers_->wait(deadline);
  }
}

}  // namespace spilo::plugin
