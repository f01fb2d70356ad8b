#include "callback_pool.hpp"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <system_error>

#include "quiet_thread.hpp"

namespace spilo::front {

struct CallbackPool::State : std::enable_shared_from_this<State> {
  using Steady = std::chrono::steady_clock;
  using Lock = std::unique_lock<std::mutex>;

  // A further thread joins in when a job has waited for `patience`, at most once in each `step`.
  static constexpr auto patience = std::chrono::milliseconds(50);
  static constexpr auto step = std::chrono::milliseconds(10);
  static constexpr int idle_max = 2;

  void add_thread() {
    quiet_thread([self = shared_from_this()] { self->run(); }).detach();
    ++idle;
  }

  void run() {
    Lock lock(mutex);
    while (!closed && idle <= idle_max) {
      if (jobs.empty()) {
        changed.wait(lock);
        continue;
      }

      const auto due = std::max(jobs.front().first + patience, joined + step);
      if (busy > 0 && Steady::now() < due)
        changed.wait_until(lock, due);
      else
        work(lock);
    }
    --idle;
  }

  void work(Lock& lock) {
    ++busy;
    try {
      if (--idle == 0) add_thread();
    } catch (const std::system_error&) {
      // The present threads do the remaining jobs.
    }
    joined = Steady::now();

    while (!jobs.empty()) {
      auto job = std::move(jobs.front().second);
      jobs.pop_front();
      lock.unlock();
      std::exchange(job, nullptr)();
      lock.lock();
    }

    --busy;
    ++idle;
  }

  std::mutex mutex;  // protects all members
  std::condition_variable changed;
  std::deque<std::pair<Steady::time_point, std::function<void()>>> jobs;
  int idle = 0;
  int busy = 0;
  Steady::time_point joined;
  bool closed = false;
};

CallbackPool::CallbackPool() : state_(std::make_shared<State>()) {
  const std::lock_guard lock(state_->mutex);
  state_->add_thread();
}

CallbackPool::~CallbackPool() {
  const std::lock_guard lock(state_->mutex);
  state_->closed = true;
  state_->changed.notify_all();
}

void CallbackPool::submit(std::function<void()> job) {
  const std::lock_guard lock(state_->mutex);
  state_->jobs.emplace_back(State::Steady::now(), std::move(job));
  if (state_->jobs.size() == 1) state_->changed.notify_all();
}

}  // namespace spilo::front
