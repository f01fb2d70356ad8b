#include "runtime/call_set.hpp"

namespace spilo {

CallSet::Id CallSet::start(boost::asio::awaitable<void> call) {
  const auto id = ++last_id_;
  const auto cancellation = std::make_shared<Cancellation>(executor_);
  calls_.emplace(id, cancellation);
  // The handler keeps `cancellation` alive, because its slot is bound to that object.
  auto done = [self = shared_from_this(), id, keep = cancellation](std::exception_ptr failure) {
    self->calls_.erase(id);
    if (failure && self->failed_) self->failed_(failure);
    if (self->ended_) self->ended_();
  };
  boost::asio::co_spawn(executor_,
                        cancellation->watch(std::move(call)),
                        boost::asio::bind_cancellation_slot(cancellation->slot(), std::move(done)));
  return id;
}

}  // namespace spilo
