#include "runtime/call_set.hpp"

namespace spilo {

CallSet::Id CallSet::start(boost::asio::awaitable<void> call) {
  auto entry = std::make_shared<Entry>();
  entry->id = ++last_id_;
  entry->cancellation = std::make_shared<Cancellation>(executor_);
  entries_.push_back(entry);
  auto done = [self = shared_from_this(), entry](std::exception_ptr failure) {
    self->entries_.remove(entry);
    if (failure && self->failed_) self->failed_(failure);
    if (self->ended_) self->ended_();
  };
  boost::asio::co_spawn(
      executor_,
      entry->cancellation->watch(std::move(call)),
      boost::asio::bind_cancellation_slot(entry->cancellation->slot(), std::move(done)));
  return entry->id;
}

}  // namespace spilo
