// Finds out whether a machine's kernel answers, without waking the program that listens there.
#include <fmt/format.h>
#include <netinet/tcp.h>

#include <algorithm>

#include "connection.hpp"
#include "os/forks.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::net {
namespace {

// Whether connect() has failed for a reason on this machine, such as a lack of ports or memory.
bool is_own_failure(boost::system::error_code ec) noexcept {
  const int code = ec.value();
  return code == EADDRNOTAVAIL || code == EADDRINUSE || code == EAGAIN || code == ENOBUFS ||
         code == ENOMEM;
}

Async<bool> answers_handshake(boost::asio::any_io_executor executor,
                              boost::asio::ip::tcp::endpoint address) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  boost::asio::ip::tcp::socket socket(executor);
  boost::system::error_code ec;
  if (socket.open(address.protocol(), ec))
    co_return Error(errc::unavailable, fmt::format("can't open a socket: {}", ec.message()));

  // With TCP_DEFER_ACCEPT, Linux holds back the last packet of the handshake for 200 ms, and without
  // a linger time close() sends a reset before it. So the listener never gets a connection to accept.
  const int fd = withhold(socket.native_handle());
  const int on = 1;
  const ::linger reset{.l_onoff = 1, .l_linger = 0};
  ::setsockopt(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &on, sizeof on);
  ::setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);

  const auto connected = co_await socket.async_connect(address, as_result);
  ec = std::get<0>(connected);
  if (ec == boost::asio::error::operation_aborted) co_return Error(errc::cancelled);
  if (is_own_failure(ec)) co_return Error(errc::unavailable, "connect: " + ec.message());
  const bool refused =
      ec == boost::asio::error::connection_refused || ec == boost::asio::error::connection_reset;
  co_return !ec || refused;
}

}  // namespace

Async<bool> Connector::handshake(std::string host, std::uint16_t port, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto self = shared_from_this();

  // Probes are frequent, so all ports of a host share one query to the name service each minute.
  const auto key = host + ":0";
  Result<Addresses> addresses = Addresses();
  if (known_.contains(key)) {
    keep_address(Url(host, 0, false));
    addresses = known_.at(key);
  } else {
    addresses = co_await resolve(host, 0, deadline);
  }
  if (addresses.has_error()) co_return addresses.error();

  // A name can have an address that never answers. Stay with the address that has answered last, and
  // without one, try the address after the last silent one.
  auto& choice = choices_[key];
  auto chosen = std::ranges::find(*addresses, choice.used);
  if (chosen == addresses->end()) {
    chosen = std::ranges::find(*addresses, choice.left);
    if (chosen == addresses->end() || ++chosen == addresses->end()) chosen = addresses->begin();
  }

  const boost::asio::ip::tcp::endpoint address(chosen->address(), port);
  const auto sent_at = clock_.now();
  auto answered = co_await with_deadline(clock_, deadline, answers_handshake(executor_, address));
  const bool answers = answered.has_value() && *answered;
  if (answers) {
    choice.used = *chosen;
    choice.answered_at = clock_.now();
  } else if (choice.answered_at < sent_at) {  // otherwise only this probe was lost
    choice.used = {};
    choice.left = *chosen;
  }

  if (answered.has_error() && !answered.error().is(errc::timed_out)) co_return answered.error();
  co_return answers;
}

}  // namespace spilo::net
