// Waits until a given time, or until a Signal ends the wait earlier.
#pragma once

#include <boost/asio/awaitable.hpp>

#include "runtime/signal.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo {

// Waits until `wake` is notified, or until the time `at`. False if the wait was cancelled.
boost::asio::awaitable<bool> pause_until(Clock& clock, TimePoint at, Signal& wake);

}  // namespace spilo
