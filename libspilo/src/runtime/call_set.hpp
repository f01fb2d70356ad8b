// Starts coroutines without waiting for them, and keeps a list of those that still run, so that
// they can be cancelled. Such a coroutine is named a call.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/co_spawn.hpp>
#include <exception>
#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "runtime/cancellation.hpp"

namespace spilo {

// Use it from one strand only. Create it with std::make_shared: each running call has a reference
// to the set, so the set lives at least until the last call has ended.
class CallSet : public std::enable_shared_from_this<CallSet> {
 public:
  using Id = std::uint64_t;
  // `failed` is called when a call ends with an exception, which only a broken invariant causes.
  // `ended` is called after the end of each call.
  CallSet(boost::asio::any_io_executor executor,
          std::function<void(std::exception_ptr)> failed,
          std::function<void()> ended)
      : executor_(std::move(executor)), failed_(std::move(failed)), ended_(std::move(ended)) {}

  Id start(boost::asio::awaitable<void> call);

  // Cancels the call with cancellation_type::terminal. The call might still run when this returns;
  // `ended` is called at its end.
  void cancel(Id id) {
    if (const auto found = calls_.find(id); found != calls_.end()) {
      const auto keep = found->second;  // emit() may end the call and remove its entry
      keep->emit();
    }
  }
  void cancel_all() {
    const auto all = calls_;
    for (const auto& call : all) call.second->emit();
  }
  bool idle() const noexcept { return calls_.empty(); }
  // Removes the callbacks `failed` and `ended`. Call this if their owner is destroyed while calls
  // still run.
  void abandon() {
    failed_ = nullptr;
    ended_ = nullptr;
  }

 private:
  boost::asio::any_io_executor executor_;
  std::function<void(std::exception_ptr)> failed_;
  std::function<void()> ended_;
  std::map<Id, std::shared_ptr<Cancellation>> calls_;
  Id last_id_ = 0;
};

}  // namespace spilo
