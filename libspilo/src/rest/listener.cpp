#include <fmt/format.h>
#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/this_coro.hpp>
#include <list>
#include <tuple>
#include <utility>
#include <vector>

#include "net/certificate.hpp"
#include "os/file_descriptor.hpp"
#include "os/forks.hpp"
#include "session.hpp"
#include "tls_context.hpp"

namespace spilo::rest {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;
using tcp = boost::asio::ip::tcp;

// Times for a server that is full. A client has `client_turn` for its next step, such as sending its
// request, before its connection must make room. If a new client has waited for `newcomer_patience`,
// the oldest connection makes room in any case: health checks often have a timeout of a second.
constexpr auto client_turn = std::chrono::milliseconds(250);
constexpr auto newcomer_patience = std::chrono::milliseconds(500);
constexpr auto look_for_room = std::chrono::milliseconds(5);

// How many connections the limit of open files allows. The other descriptors are for the store,
// PostgreSQL and the guard: an agent that can't open them loses its lock.
std::size_t connections_by_file_limit() noexcept {
  constexpr rlim_t reserved = 64;
  constexpr rlim_t least = 4;
  rlimit files{RLIM_INFINITY, RLIM_INFINITY};
  ::getrlimit(RLIMIT_NOFILE, &files);
  return std::max(least, (files.rlim_cur - std::min(files.rlim_cur, reserved)) / 2);
}

// The time since this side last sent data, or else since the client connected. It includes the time
// in the kernel's queue, so connections that have waited there can make room at once.
Duration unanswered_for(tcp::socket& socket) noexcept {
  tcp_info info{};
  socklen_t size = sizeof info;
  if (::getsockopt(socket.native_handle(), IPPROTO_TCP, TCP_INFO, &info, &size) != 0)
    return Duration::max();
  return std::chrono::milliseconds(info.tcpi_last_data_sent);
}

void tune(tcp::socket& socket) noexcept {
  withhold(socket.native_handle());
  error_code ignored;
  socket.set_option(tcp::no_delay(true), ignored);
  socket.set_option(asio::socket_base::keep_alive(true), ignored);
  const int idle_s = 10;
  const int interval_s = 3;
  ::setsockopt(socket.native_handle(), IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
  ::setsockopt(socket.native_handle(), IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof interval_s);
}

// Returns the client's address. For an IPv4 client it has the form "10.0.0.3", even if the socket
// serves both IPv4 and IPv6.
std::string address_text(const tcp::socket& socket) {
  error_code ec;
  const auto peer = socket.remote_endpoint(ec);
  if (ec) return {};
  const auto address = peer.address();
  if (address.is_v6() && address.to_v6().is_v4_mapped())
    return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6()).to_string();
  return address.to_string();
}

Error listen_problem(const std::string& where, const error_code& ec) {
  if (ec == asio::error::address_in_use)
    return Error(errc::unavailable,
                 fmt::format("restapi: {} is taken by another process; stop that one (`ss -ltnp` "
                             "names it) or change restapi.listen",
                             where));
  if (ec == asio::error::access_denied)
    return Error(errc::denied,
                 fmt::format("restapi: no permission to listen on {}; ports below 1024 need "
                             "CAP_NET_BIND_SERVICE",
                             where));
  if (ec.value() == EADDRNOTAVAIL)
    return Error(
        errc::unavailable,
        fmt::format("restapi: {} is no address of this machine; check restapi.listen", where));
  return Error(errc::unavailable,
               fmt::format("restapi: can't listen on {}: {}", where, ec.message()));
}

bool any_address(const std::string& text) {
  return text.empty() || text == "*";
}

Result<std::vector<asio::ip::address>> addresses_of(const asio::any_io_executor& executor,
                                                    const std::string& text) {
  std::vector<asio::ip::address> out;
  if (any_address(text)) {
    out.emplace_back(asio::ip::address_v6::any());
    return out;
  }
  error_code ec;
  const auto literal = asio::ip::make_address(text, ec);
  if (!ec) {
    out.push_back(literal);
    return out;
  }
  tcp::resolver resolver(executor);
  const auto found = resolver.resolve(text, "", tcp::resolver::passive, ec);
  if (ec)
    return Error(
        errc::invalid_argument,
        fmt::format("restapi: '{}' in restapi.listen has no address: {}", text, ec.message()));
  for (const auto& entry : found) {
    const auto address = entry.endpoint().address();
    if (!std::ranges::contains(out, address)) out.push_back(address);
  }
  return out;
}

error_code open_one(tcp::acceptor& acceptor, const tcp::endpoint& at, bool both_families) {
  FileDescriptor socket(open_withheld(
      [&] { return ::socket(at.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0); }));
  if (!socket) return {errno, boost::system::system_category()};

  error_code ec;
  acceptor.assign(at.protocol(), socket.get(), ec);
  if (ec) return ec;
  socket.release();

  acceptor.set_option(asio::socket_base::reuse_address(true), ec);
  if (at.address().is_v6()) acceptor.set_option(asio::ip::v6_only(!both_families), ec);
  acceptor.bind(at, ec);
  if (!ec) acceptor.listen(asio::socket_base::max_listen_connections, ec);
  return ec;
}

}  // namespace

struct HttpServer::Impl : std::enable_shared_from_this<HttpServer::Impl> {
  Impl(asio::any_io_executor ex, Clock& c, HttpServerOptions o, HttpHandler& h, Logger l)
      : executor(std::move(ex)),
        clock(c),
        options(std::move(o)),
        handler(h),
        logger(std::move(l)),
        changed(executor),
        room(executor),
        grace_timer(executor) {}

  // Opens the sockets for the address in `options`. All earlier sockets must be closed.
  Result<void> open() {
    const auto addresses = addresses_of(executor, options.address);
    if (!addresses) return addresses.error();
    std::list<tcp::acceptor> opened;
    for (auto address : *addresses) {
      tcp::acceptor acceptor(executor);
      const bool both = address == asio::ip::address(asio::ip::address_v6::any());
      tcp::endpoint at(address, options.port);
      error_code ec = open_one(acceptor, at, both);
      // If the machine has no IPv6, listen on IPv4 only.
      if (both &&
          (ec == asio::error::address_family_not_supported || ec.value() == EADDRNOTAVAIL)) {
        acceptor = tcp::acceptor(executor);
        at = tcp::endpoint(asio::ip::address_v4::any(), options.port);
        ec = open_one(acceptor, at, false);
      }
      if (ec) return listen_problem(fmt::format("{}:{}", options.address, options.port), ec);
      options.port = acceptor.local_endpoint(ec).port();  // all addresses share one port
      opened.push_back(std::move(acceptor));
    }
    while (!opened.empty()) {
      acceptors.splice(acceptors.end(), opened, opened.begin());
      if (serving) accept_from(acceptors.back());
    }
    return {};
  }

  void accept_from(tcp::acceptor& acceptor) {
    ++accepting;
    auto done = [self = shared_from_this()](std::exception_ptr failure) {
      --self->accepting;
      self->changed.cancel();
      if (failure != nullptr) std::rethrow_exception(failure);
    };
    asio::co_spawn(executor, accept_on(acceptor), std::move(done));
  }

  void close_acceptors() {
    error_code ignored;
    for (auto& acceptor : acceptors) acceptor.close(ignored);
  }

  Result<void> reload(HttpServerOptions next) {
    net::TlsContext context;
    if (next.tls) {
      auto made = make_tls_context(*next.tls);
      if (!made) return made.error();
      context = std::move(*made);
    }
    if (next.port == 0) next.port = options.port;
    const bool listens = std::ranges::any_of(acceptors, &tcp::acceptor::is_open);
    const bool moves = !listens || next.address != options.address || next.port != options.port;
    error_code no_literal;
    asio::ip::make_address(next.address, no_literal);
    if (moves && no_literal && !any_address(next.address) && next.address != "localhost")
      return Error(
          errc::unsupported,
          fmt::format(
              "restapi: while this agent runs, it can't look up the host name '{}', because a slow "
              "answer would block it: use an IP address, or restart the agent",
              next.address));
    auto before = std::exchange(options, std::move(next));
    if (moves) {
      // Close the old sockets first. The new address might include the old one, and could not be
      // opened beside it.
      close_acceptors();
      const auto opened = open();
      if (opened.has_error()) {
        options = std::move(before);
        const auto back = open();
        return back.has_error() ? back.error().in("nothing listens any more") : opened.error();
      }
    }
    tls = std::move(context);
    return {};
  }

  void start(tcp::socket socket) {
    auto peer = address_text(socket);
    auto session = std::make_shared<Session>(
        std::move(socket), tls, std::move(peer), options, handler, clock, logger);
    sessions.push_back(session);
    auto done = [self = shared_from_this(), session](std::exception_ptr failure) {
      self->ended(session, failure);
    };
    asio::co_spawn(executor,
                   session->run(),
                   asio::bind_cancellation_slot(session->cancellation().slot(), std::move(done)));
  }

  std::size_t capacity() const noexcept {
    return std::min(options.connections_max, connections_by_file_limit());
  }

  // The oldest connection whose client has had its turn, or the end of the list. The younger half is
  // spared, because the server may not have read from it yet.
  auto oldest_stalled() {
    constexpr std::size_t looks_max = 64;  // each one is a system call
    auto at = sessions.begin();
    for (auto looks = std::min(looks_max, (sessions.size() + 1) / 2); looks > 0; --looks, ++at)
      if (unanswered_for((*at)->socket()) >= client_turn) return at;
    return sessions.end();
  }

  // Tells an old connection to end, and waits a moment for the end of any connection.
  asio::awaitable<void> make_room(bool urgent) {
    auto leaving = oldest_stalled();
    if (leaving == sessions.end() && urgent) leaving = sessions.begin();
    if (leaving != sessions.end()) {
      (*leaving)->give_way();
      // A long request, such as a switchover, is still completed. So the next call takes another
      // connection.
      sessions.splice(sessions.end(), sessions, leaving);
    }
    // All accept loops share the timer, and a new expiry would wake the others.
    if (room.expiry() <= asio::steady_timer::clock_type::now()) room.expires_after(look_for_room);
    co_await room.async_wait(net::as_result);
  }

  // A full server makes the client wait, and never refuses it: a load balancer would take a refusal
  // for the answer to its health check.
  asio::awaitable<void> start_when_room(tcp::socket socket) {
    tune(socket);
    // Clients queue up. Long pipelines of requests would take the time that the queue needs.
    if (unanswered_for(socket) >= client_turn)
      for (const auto& session : sessions) session->end_keep_alive();
    while (!stopping && sessions.size() >= capacity()) {
      warn_of_overload(fmt::format(
          "all {} connections are in use, so the oldest ones are closed. To allow more, "
          "raise {}",
          capacity(),
          capacity() < options.connections_max ? "the limit of open files (ulimit -n)"
                                               : "restapi.limits.connections"));
      co_await make_room(unanswered_for(socket) >= newcomer_patience);
    }
    if (!stopping) start(std::move(socket));
  }

  void warn_of_overload(const std::string& text) {
    if (clock.now() < next_warning) return;
    next_warning = clock.now() + std::chrono::minutes(1);
    logger.warning("restapi: {}", text);
  }

  void ended(const std::shared_ptr<Session>& session, const std::exception_ptr& failure) {
    sessions.remove(session);
    room.cancel();
    changed.cancel();
    if (failure == nullptr) return;
    try {
      std::rethrow_exception(failure);
    } catch (const std::exception& e) {
      if (!stopping) logger.error("restapi: a connection failed: {}", e.what());
    }
  }

  asio::awaitable<void> accept_on(tcp::acceptor& acceptor) {
    while (!stopping && acceptor.is_open()) {
      auto outcome = co_await acceptor.async_accept(net::as_result);
      const error_code ec = std::get<0>(outcome);
      if (stopping) break;
      if (!ec) {
        co_await start_when_room(std::move(std::get<1>(outcome)));
        continue;
      }
      if (ec == asio::error::operation_aborted || !acceptor.is_open()) break;
      if (ec == asio::error::connection_aborted) continue;
      // The process has no descriptors or no memory left. Only the end of a connection helps.
      warn_of_overload("can't accept a connection: " + ec.message());
      co_await make_room(false);
    }
  }

  void stop(Duration grace) {
    if (!stopping) {
      stopping = true;
      close_acceptors();
      for (const auto& session : std::vector(sessions.begin(), sessions.end()))
        session->finish_soon();
    }
    grace_timer.expires_after(grace);
    grace_timer.async_wait([weak = weak_from_this()](error_code ec) {
      if (const auto self = weak.lock(); self != nullptr && !ec) self->abort_all();
    });
    changed.cancel();
  }

  void abort_all() {
    for (const auto& session : std::vector(sessions.begin(), sessions.end())) {
      session->abort();
      session->cancellation().emit(asio::cancellation_type::terminal);
    }
  }

  asio::any_io_executor executor;
  Clock& clock;
  HttpServerOptions options;
  HttpHandler& handler;
  Logger logger;
  net::TlsContext tls;
  std::list<tcp::acceptor> acceptors;            // the sockets for earlier addresses are closed
  std::list<std::shared_ptr<Session>> sessions;  // the first ones are the next to make room
  std::size_t accepting = 0;                     // running accept loops
  bool serving = false;
  bool stopping = false;
  TimePoint next_warning{};
  asio::steady_timer changed;  // cancelled to wake up run()
  asio::steady_timer room;     // cancelled to wake up make_room()
  asio::steady_timer grace_timer;
};

Result<std::unique_ptr<HttpServer>> HttpServer::listen(asio::any_io_executor executor,
                                                       Clock& clock,
                                                       HttpServerOptions options,
                                                       HttpHandler& handler,
                                                       Logger logger) {
  auto impl = std::make_shared<Impl>(
      std::move(executor), clock, std::move(options), handler, std::move(logger));
  if (impl->options.tls) {
    auto context = make_tls_context(*impl->options.tls);
    if (!context) return context.error();
    impl->tls = std::move(*context);
  }
  const Result<void> opened = impl->open();
  if (!opened) return opened.error();
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

HttpServer::HttpServer(std::shared_ptr<Impl> impl) : impl_(std::move(impl)) {}
HttpServer::~HttpServer() {
  if (!impl_->stopping) impl_->stop(Duration::zero());
}

std::uint16_t HttpServer::port() const noexcept {
  return impl_->options.port;
}
std::size_t HttpServer::connections() const noexcept {
  return impl_->sessions.size();
}
void HttpServer::stop(Duration grace) {
  impl_->stop(grace);
}

Result<void> HttpServer::reload(HttpServerOptions options) {
  return impl_->reload(std::move(options));
}

std::string HttpServer::certificate_warning() const {
  if (impl_->tls == nullptr) return {};
  return net::expiry_warning(impl_->tls->native_handle(),
                             "the certificate of the REST interface",
                             impl_->clock.wall_now());
}

asio::awaitable<void> HttpServer::run() {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto impl = impl_;
  impl->serving = true;
  for (auto& acceptor : impl->acceptors) impl->accept_from(acceptor);
  while (!impl->stopping || impl->accepting + impl->sessions.size() > 0) {
    impl->changed.expires_at(asio::steady_timer::time_point::max());
    co_await impl->changed.async_wait(net::as_result);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) {
      // The caller has cancelled run(), so shut down the server. The loop must still wait for the
      // end of all connections, so reset the cancellation.
      impl->stop(Duration::zero());
      co_await asio::this_coro::reset_cancellation_state();
    }
  }
  impl->grace_timer.cancel();
}

}  // namespace spilo::rest
