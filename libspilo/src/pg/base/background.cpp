#include "base/background.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/co_spawn.hpp>

namespace spilo::pg {
namespace asio = boost::asio;

namespace {

// Does the work, and keeps the owner alive until the work has ended. co_spawn starts the work
// later, and the controller might otherwise be destroyed by then.
Async<void> holding(std::shared_ptr<void>, Async<void> work) {
  co_return co_await std::move(work);
}

}  // namespace

void Background::changed() {
  if (wake_ && !closed_) wake_();
}

void Background::spawn(Async<void> work, std::string what) {
  auto cancellation = std::make_shared<Cancellation>(executor_);
  running_.push_back(cancellation);
  asio::co_spawn(executor_,
                 cancellation->watch(holding(owner_.lock(), std::move(work))),
                 asio::bind_cancellation_slot(
                     cancellation->slot(),
                     [this, owner = owner_, cancellation, what = std::move(what)](
                         const std::exception_ptr& failure, const Result<void>& result) {
                       const auto held = owner.lock();
                       if (held) running_.remove(cancellation);
                       if (failure) {
                         // After close(), the exception of a cancelled coroutine is expected. Any
                         // other exception is a bug.
                         if (!held || closed_) return;
                         std::rethrow_exception(failure);
                       }
                       if (held && !closed_ && result.has_error())
                         log_.debug("{}: {}", what, result.error().text());
                     }));
}

void Background::close() {
  closed_ = true;
  wake_ = nullptr;
}

void Background::cancel() {
  const auto running = running_;  // work that ends during emit() leaves the list
  for (const auto& cancellation : running) cancellation->emit();
}

}  // namespace spilo::pg
