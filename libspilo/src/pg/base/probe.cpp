#include "base/probe.hpp"

#include <sys/socket.h>
#include <sys/un.h>

#include <algorithm>
#include <array>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/buffer.hpp>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <memory>

#include "os/forks.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
namespace asio = boost::asio;
namespace {

constexpr auto as_tuple = asio::as_tuple(asio::use_awaitable);
using Endpoint = asio::generic::stream_protocol::endpoint;

// If the socket can't be opened, async_connect() tries again, and reports the error.
auto probe_socket(const asio::any_io_executor& executor, const Endpoint& endpoint) {
  asio::generic::stream_protocol::socket socket(executor);
  boost::system::error_code ignored;
  socket.open(endpoint.protocol(), ignored);
  withhold(socket.native_handle());
  return socket;
}

// False: the queue of a Unix socket is full. Linux does not let such a connection wait, as it does with
// TCP. Depending on its version, Asio reports an error, or a success with a socket that is not connected.
Async<bool> ask(Endpoint endpoint) {
  auto executor = co_await asio::this_coro::executor;
  auto socket = probe_socket(executor, endpoint);
  const auto connected = co_await socket.async_connect(endpoint, as_tuple);
  const bool local = endpoint.protocol().family() == AF_UNIX;
  if (local && std::get<0>(connected) == asio::error::no_buffer_space) co_return false;
  if (std::get<0>(connected))
    co_return Error(errc::unavailable, "connect: " + std::get<0>(connected).message());
  // An SSLRequest: length 8, code 80877103. The postmaster forks a backend, which answers with one
  // byte.
  static constexpr std::array<unsigned char, 8> request = {0, 0, 0, 8, 4, 210, 22, 47};
  const auto out = asio::buffer(request);
  const auto sent = co_await asio::async_write(socket, out, as_tuple);
  if (local && std::get<0>(sent) == asio::error::not_connected) co_return false;
  if (std::get<0>(sent)) co_return Error(errc::unavailable, std::get<0>(sent).message());
  char answer = 0;
  const auto in = asio::buffer(&answer, 1);
  const auto got = co_await asio::async_read(socket, in, as_tuple);
  if (std::get<0>(got)) co_return Error(errc::unavailable, std::get<0>(got).message());
  co_return true;
}

Async<bool> connect(Endpoint endpoint) {
  auto executor = co_await asio::this_coro::executor;
  auto socket = probe_socket(executor, endpoint);
  const auto connected = co_await socket.async_connect(endpoint, as_tuple);
  const auto& ec = std::get<0>(connected);
  if (!ec) co_return true;
  if (ec == asio::error::connection_refused) co_return false;
  co_return Error(errc::unavailable, "connect: " + ec.message());
}

Async<bool> connect_to_any(Clock& clock, Addresses addresses, TimePoint deadline) {
  Error silent;
  auto left = static_cast<int>(addresses.size());
  for (const auto& address : addresses) {
    // Divide the time among the addresses. So if one does not answer, there is time left for the
    // next.
    const auto until = clock.now() + (deadline - clock.now()) / left--;
    const Endpoint endpoint(address);
    auto taken = co_await with_deadline(clock, until, connect(endpoint));
    if (taken.has_error())
      silent = taken.error();
    else if (*taken)
      co_return true;
  }
  if (silent.code()) co_return silent;
  co_return false;
}

}  // namespace

Async<bool> probe_new_connection(Clock& clock, std::string host, int port, TimePoint deadline) {
  std::vector<Endpoint> endpoints;
  if (host.starts_with('/')) {
    const auto path = host + "/.s.PGSQL." + std::to_string(port);
    if (path.size() < sizeof(sockaddr_un::sun_path))
      endpoints.emplace_back(asio::local::stream_protocol::endpoint(path));
  } else {
    const auto add = [&](const std::string& text) {
      boost::system::error_code ec;
      const auto address = asio::ip::make_address(text, ec);
      if (!ec)
        endpoints.emplace_back(asio::ip::tcp::endpoint(address, static_cast<std::uint16_t>(port)));
    };
    if (host == "localhost") {
      add("127.0.0.1");
      add("::1");
    } else {
      add(host);
    }
  }
  Error last(errc::unsupported, "no address to ask");
  for (const auto& endpoint : endpoints) {
    auto answer = co_await with_deadline(clock, deadline, ask(endpoint));
    // The queue of a busy server can be full for a moment, so try again until the deadline.
    while (answer.has_value() && !*answer) {
      if (clock.now() >= deadline) co_return false;
      const bool slept = co_await sleep_until(clock, clock.now() + std::chrono::milliseconds(10));
      if (!slept) co_return Error(errc::cancelled, "ask for a new connection");
      answer = co_await with_deadline(clock, deadline, ask(endpoint));
    }
    if (answer.has_value()) co_return true;
    if (answer.error().is(errc::timed_out)) co_return false;
    last = answer.error();
  }
  co_return last;
}

namespace {

// One query to the name service. It runs in a thread of the resolver, which waits for an answer for
// up to half a minute. Asio can't interrupt this wait, so the caller waits for `answered` instead.
struct NameQuery {
  explicit NameQuery(const asio::any_io_executor& executor)
      : resolver(executor), answered(executor, asio::steady_timer::time_point::max()) {}
  asio::ip::tcp::resolver resolver;
  asio::steady_timer answered;
  bool done = false;
  boost::system::error_code ec;
  Addresses addresses;
};

}  // namespace

Async<Addresses> find_addresses(std::string host, std::string port) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto executor = co_await asio::this_coro::executor;
  const auto query = std::make_shared<NameQuery>(executor);
  query->resolver.async_resolve(
      host, port, [query](boost::system::error_code ec, const auto& results) {
        query->done = true;
        query->ec = ec;
        for (const auto& result : results) query->addresses.push_back(result.endpoint());
        query->answered.cancel();
      });
  while (!query->done) {
    co_await query->answered.async_wait(as_tuple);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() == asio::cancellation_type::none) continue;
    query->resolver.cancel();  // if the query still waits for the thread, it is not sent
    co_return Error(errc::cancelled, "resolve " + host);
  }
  if (query->ec) co_return Error(errc::unavailable, "resolve " + host + ": " + query->ec.message());
  co_return query->addresses;
}

// If the last leader's machine is gone, its host name might not be resolved any more. An election
// waits for this result, so the name service gets only 1 s, or until the deadline if that is later.
constexpr Duration longest_lookup = std::chrono::seconds(1);
constexpr Duration shortest_attempt = std::chrono::milliseconds(200);
constexpr Duration late_timeout = std::chrono::milliseconds(50);

Async<bool> accepts_connections(Clock& clock,
                                ConnectParams where,
                                TimePoint deadline,
                                Async<Addresses> (*find)(std::string host, std::string port)) {
  const auto* host = where.find("host");
  const auto* port = where.find("port");
  if (host == nullptr || host->empty() || host->find_first_of("/,") != std::string::npos)
    co_return Error(errc::unsupported, "no single address");
  const std::string service = port != nullptr ? *port : "5432";
  // A freeze of this process may have used up the time already.
  const Duration patience = std::max<Duration>(deadline - clock.now(), shortest_attempt);
  for (bool first = true;; first = false) {
    TimePoint limit = clock.now() + std::max(patience, longest_lookup);
    auto finding = find(*host, service);
    auto addresses = co_await with_deadline(clock, limit, std::move(finding));
    Error problem = addresses.has_error() ? addresses.error() : Error();
    if (addresses.has_value()) {
      limit = clock.now() + patience;
      auto trying = connect_to_any(clock, std::move(*addresses), limit);
      auto there = co_await with_deadline(clock, limit, std::move(trying));
      if (there.has_value()) co_return *there;
      problem = there.error();
    }
    // A timeout that is noticed late shows that this process was frozen, not that the server is silent. Try again, but only once:
    // an overloaded machine must still be able to fail over.
    const bool frozen = problem.is(errc::timed_out) && clock.now() > limit + late_timeout;
    if (!first || !frozen) co_return problem;
  }
}

}  // namespace spilo::pg
