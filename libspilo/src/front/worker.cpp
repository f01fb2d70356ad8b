#include "worker.hpp"

#include <algorithm>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/system/system_error.hpp>
#include <mutex>

#include "bell.hpp"
#include "core/assert.hpp"
#include "os/forks.hpp"
#include "quiet_thread.hpp"
#include "runtime/call_set.hpp"
#include "spilo/runtime/system_clock.hpp"

namespace spilo::front {

struct Worker::State {
  struct Call {
    CallSet::Id id = 0;  // only the worker's thread uses it
    bool begun = false;
    bool done = false;
    bool given_up = false;
  };

  // `work` is a parameter, so that the captures of a lambda live as long as its coroutine.
  boost::asio::awaitable<void> perform(Work work, std::shared_ptr<Call> call) {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    try {
      co_await work();
    } catch (const boost::system::system_error& error) {
      if (error.code() != boost::asio::error::operation_aborted) throw;
      co_return;
    }
    const std::lock_guard lock(mutex);
    call->done = !closed;
    changed.notify_all();
  }

  void begin(Work work, const std::shared_ptr<Call>& call) {
    {
      // A call that has returned an error must not begin later.
      const std::lock_guard lock(mutex);
      if (call->given_up) return;
      call->begun = true;
    }
    call->id = calls->start(perform(std::move(work), call));
  }

  // A coroutine misses a cancellation that comes between two of its waits, so repeat it.
  void cancel_until_idle() {
    ending = true;
    calls->cancel_all();
    end_if_idle();
    clock.async_wait(clock.now() + std::chrono::milliseconds(100),
                     [this](boost::system::error_code) { cancel_until_idle(); });
  }

  void end_if_idle() {
    // A store can keep waiting for its server, so the context does not run out of work by itself.
    if (ending && calls->idle()) io.stop();
  }

  boost::asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  std::shared_ptr<CallSet> calls = std::make_shared<CallSet>(
      io.get_executor(),
      [](std::exception_ptr failure) { SPILO_ASSERT(!failure, describe_exception(failure)); },
      [this] { end_if_idle(); });
  bool ending = false;

  std::mutex mutex;  // protects `closed` and the flags of each Call
  Bell changed;
  bool closed = false;
  std::thread thread;
};

Worker::Worker() : state_(std::make_unique<State>()) {
  watch_forks();
  state_->thread = quiet_thread([&io = state_->io] {
    const auto busy = boost::asio::make_work_guard(io);
    io.run();
  });
}

Worker::~Worker() {
  close();
}

boost::asio::any_io_executor Worker::executor() const noexcept {
  return state_->io.get_executor();
}

Clock& Worker::clock() const noexcept {
  return state_->clock;
}

TimePoint Worker::deadline(TimeLimit limit) const noexcept {
  return clock().now() + span_of(limit);
}

void Worker::post(std::function<void()> function) {
  const std::lock_guard lock(state_->mutex);
  if (!state_->closed) boost::asio::post(state_->io, std::move(function));
}

void Worker::start(Work work) {
  post([this, work = std::move(work)] { state_->begin(work, std::make_shared<State::Call>()); });
}

void Worker::wake() noexcept {
  state_->changed.notify_all();
}

Expected<void> Worker::wait_for(TimePoint deadline, Work work, const std::atomic<bool>* cancelled) {
  const auto unwanted = [cancelled] { return cancelled != nullptr && *cancelled; };
  if (unwanted()) return cancelled_early();

  const auto call = std::make_shared<State::Call>();
  post([this, work = std::move(work), call] { state_->begin(work, call); });
  std::unique_lock lock(state_->mutex);
  state_->changed.wait_for(lock, deadline + std::chrono::seconds(1) - clock().now(), [&] {
    return call->done || state_->closed || unwanted();
  });
  if (call->done) return {};
  call->given_up = true;
  if (state_->closed) return closed();
  if (unwanted()) return call->begun ? cancelled_late() : cancelled_early();

  lock.unlock();
  post([this, call] { state_->calls->cancel(call->id); });
  return Failure{Code::timed_out,
                 "the time limit has passed; a request that was sent may still take effect"};
}

void Worker::close() {
  if (!state_->thread.joinable()) return;
  {
    const std::lock_guard lock(state_->mutex);
    state_->closed = true;
    state_->changed.notify_all();
  }
  boost::asio::post(state_->io, [&state = *state_] { state.cancel_until_idle(); });
  state_->thread.join();
}

}  // namespace spilo::front
