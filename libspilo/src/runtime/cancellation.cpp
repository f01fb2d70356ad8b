#include "runtime/cancellation.hpp"

namespace spilo {

void Cancellation::emit() {
  // The coroutine can end before the signal is sent or during it, and drop its reference to this
  // object.
  auto send = [keep = shared_from_this()] {
    keep->signal_.emit(boost::asio::cancellation_type::terminal);
  };
  if (begun_)
    boost::asio::dispatch(executor_, std::move(send));
  else  // the coroutine's start is already in the executor's queue, so it comes first
    boost::asio::post(executor_, std::move(send));
}

}  // namespace spilo
