#include "callbacks.hpp"

#include <condition_variable>
#include <deque>
#include <mutex>
#include <utility>

#include "process_local.hpp"
#include "quiet_thread.hpp"

namespace spilo::front {

struct Callbacks::State {
  // A thread of the pool does not stay when the queue is empty.
  void run(bool stay) {
    of_this_caller = this;
    while (const auto callback = next(stay)) {
      const SignalMask usual(signal_mask);
      callback();
    }
    of_this_caller = nullptr;
  }

  std::function<void()> next(bool stay) {
    std::unique_lock lock(mutex);
    busy = false;
    changed.notify_all();
    if (stay) changed.wait(lock, [this] { return closed || !queue.empty(); });
    submitted = !queue.empty();
    if (queue.empty()) return {};

    busy = true;
    auto out = std::move(queue.front());
    queue.pop_front();
    return out;
  }

  // Notes that the caller waits for this thread. False if that would be a deadlock.
  bool begin_wait() {
    const std::lock_guard lock(process_local<Waits>());
    for (const auto* one = this; one != nullptr; one = one->waits_for)
      if (one == of_this_caller) return false;
    if (of_this_caller != nullptr) of_this_caller->waits_for = this;
    return true;
  }

  static void end_wait() {
    const std::lock_guard lock(process_local<Waits>());
    if (of_this_caller != nullptr) of_this_caller->waits_for = nullptr;
  }

  std::mutex mutex;
  std::condition_variable changed;
  std::deque<std::function<void()>> queue;
  bool busy = false;
  bool closed = false;
  bool submitted = false;  // the pool has a job for this queue
  sigset_t signal_mask{};  // constant from the first post() on

  static inline thread_local State* of_this_caller = nullptr;  // null outside of callbacks
  struct Waits : std::mutex {};                                // protects each `waits_for`
  const State* waits_for = nullptr;
};

Callbacks::Callbacks()
    : state_(std::make_shared<State>()),
      thread_(quiet_thread([state = state_] { state->run(true); })) {}

Callbacks::Callbacks(std::shared_ptr<CallbackPool> pool)
    : state_(std::make_shared<State>()), pool_(std::move(pool)) {}

void Callbacks::adopt_signal_mask() {
  ::pthread_sigmask(SIG_BLOCK, nullptr, &state_->signal_mask);
}

void Callbacks::block_signals() {
  state_->signal_mask = quiet_mask();
}

void Callbacks::post(std::function<void()> callback) {
  const std::lock_guard lock(state_->mutex);
  if (state_->closed || !callback) return;
  state_->queue.push_back(std::move(callback));
  state_->changed.notify_all();
  if (pool_ && !std::exchange(state_->submitted, true))
    pool_->submit([state = state_] { state->run(false); });
}

bool Callbacks::flush(Duration limit) {
  if (State::of_this_caller != nullptr) return true;
  std::unique_lock lock(state_->mutex);
  return state_->changed.wait_for(
      lock, limit, [this] { return state_->queue.empty() && !state_->busy; });
}

void Callbacks::mute() {
  std::deque<std::function<void()>> dropped;  // their destructors must run without the mutex
  const std::lock_guard lock(state_->mutex);
  state_->closed = true;
  dropped.swap(state_->queue);
  state_->changed.notify_all();
}

void Callbacks::close() {
  if (!pool_ && !thread_.joinable()) return;
  mute();
  if (!state_->begin_wait()) return pool_ ? void() : thread_.detach();

  if (pool_) {
    std::unique_lock lock(state_->mutex);
    state_->changed.wait(lock, [this] { return !state_->busy; });
  } else {
    thread_.join();
  }
  State::end_wait();
}

}  // namespace spilo::front
