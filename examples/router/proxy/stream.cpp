#include "proxy/stream.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>

#include "proxy/wire.hpp"
#include "sockets.hpp"

namespace router::proxy {
namespace {

constexpr std::uint32_t longest_silence_ms = 25'000;  // as with the keepalives

bool would_block() {
  return errno == EAGAIN || errno == EINTR;
}

void reset_at_close(int socket, bool resets) {
  const linger option{.l_onoff = resets ? 1 : 0, .l_linger = 0};
  ::setsockopt(socket, SOL_SOCKET, SO_LINGER, &option, sizeof option);
}

}  // namespace

Poller::Poller() : epoll_(::epoll_create1(EPOLL_CLOEXEC)) {
  if (epoll_.get() < 0) fail("epoll_create1: {}", last_system_error());
}

void Poller::watch(int descriptor, std::uint32_t events, Watcher& watcher) {
  const auto index = static_cast<std::size_t>(descriptor);
  if (index >= watchers_.size()) watchers_.resize(index + 1);
  epoll_event wanted{.events = events, .data = {.fd = descriptor}};
  const int verb = watchers_[index] == nullptr ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
  if (::epoll_ctl(epoll_.get(), verb, descriptor, &wanted) != 0)
    fail("epoll_ctl: {}", last_system_error());
  watchers_[index] = &watcher;
}

void Poller::forget(int descriptor) {
  const auto index = static_cast<std::size_t>(descriptor);
  if (index < watchers_.size() && std::exchange(watchers_[index], nullptr) != nullptr)
    ::epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, descriptor, nullptr);
}

void Poller::wait(Time until) {
  const auto limit = std::max(std::chrono::ceil<Duration>(until - clock_now()), Duration(0));
  epoll_event ready[256];
  const int count =
      ::epoll_wait(epoll_.get(), ready, std::size(ready), static_cast<int>(limit.count()));
  for (int at = 0; at < count; ++at)
    if (auto* watcher = watchers_[static_cast<std::size_t>(ready[at].data.fd)])
      watcher->on_ready(ready[at].events);
}

Stream::Stream(Poller& poller, FileDescriptor socket, Task& task)
    : owner(&task), poller_(poller), socket_(std::move(socket)) {}

Stream::~Stream() {
  if (tls_ && !ended && !in_handshake()) SSL_shutdown(tls_.get());
  ERR_clear_error();
  poller_.forget(socket());
  reset_at_close(socket(), false);
}

void Stream::reset_if_killed() {
  reset_at_close(socket(), true);
}

// TCP_USER_TIMEOUT would also end the connection of a living peer that only does not read. Such a peer
// answers each probe.
void Stream::end_if_peer_is_gone() {
  tcp_info state{};
  socklen_t size = sizeof state;
  if (ended || ::getsockopt(socket(), IPPROTO_TCP, TCP_INFO, &state, &size) != 0) return;
  const bool unanswered = state.tcpi_retransmits >= 3 || state.tcpi_probes >= 3;
  if (unanswered && state.tcpi_last_ack_recv >= longest_silence_ms) end("the peer does not answer");
}

bool Stream::awaits_acknowledgement() const {
  int count = 0;
  return ::ioctl(socket(), TIOCOUTQ, &count) == 0 && count > 0;
}

void Stream::start_tls(TlsConnection connection) {
  tls_ = std::move(connection);
  if (SSL_set_fd(tls_.get(), socket()) != 1) fail("OpenSSL can't use the socket");
  receive(false);
}

void Stream::on_ready(std::uint32_t events) {
  // After a hangup the rest is read at once. The kernel's buffer limits it.
  const bool hangup = (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
  if (hangup || (events & EPOLLIN) != 0 || tls_must_write_) receive(hangup);
  owner->advance();  // can destroy this stream
}

void Stream::receive(bool to_the_end) {
  // The poller does not know of bytes that OpenSSL has read ahead.
  while (!ended && read_once())
    if (peeks || !(to_the_end || (tls_ && SSL_has_pending(tls_.get()) != 0))) return;
}

bool Stream::read_once() {
  char bytes[buffer_size];
  long count = 0;
  if (tls_) {
    tls_must_write_ = false;
    // Reading ahead saves a system call, but a fast peer could keep receive() going for ever.
    SSL_set_read_ahead(tls_.get(), in.size() < buffer_size ? 1 : 0);
    count = SSL_read(tls_.get(), bytes, sizeof bytes);
    if (!tls_goes_on(static_cast<int>(count))) return false;
  } else {
    count = ::recv(socket(), bytes, peeks ? 1 : sizeof bytes, peeks ? MSG_PEEK : 0);
    if (count == 0) end("the connection was closed");
    if (count < 0 && !would_block()) end(last_system_error());
    if (count <= 0) return false;
  }
  in.append(bytes, static_cast<std::size_t>(count));
  return true;
}

bool Stream::write_once() {
  const auto size = std::min<std::size_t>(out.size(), 1 << 20);
  const long count = tls_ ? SSL_write(tls_.get(), out.data(), static_cast<int>(size))
                          : ::send(socket(), out.data(), size, MSG_NOSIGNAL);
  if (count > 0) {
    out.erase(0, static_cast<std::size_t>(count));
    return true;
  }
  if (tls_ ? SSL_get_error(tls_.get(), static_cast<int>(count)) == SSL_ERROR_WANT_WRITE
           : would_block())
    return false;

  // The peer's last message can tell why it has gone.
  auto cause = last_system_error();
  ERR_clear_error();
  receive(true);
  end(std::move(cause));
  return false;
}

bool Stream::tls_goes_on(int result) {
  if (result > 0) return true;
  const int error = SSL_get_error(tls_.get(), result);
  tls_must_write_ = error == SSL_ERROR_WANT_WRITE;
  if (error == SSL_ERROR_WANT_READ || tls_must_write_) return false;

  const char* cause = ERR_reason_error_string(ERR_peek_error());
  end(cause == nullptr ? "the connection was closed" : fmt::format("TLS: {}", cause));
  ERR_clear_error();
  return false;
}

void Stream::end(std::string cause) {
  ended = true;
  failure = std::move(cause);
  poller_.forget(socket());
}

void Stream::send() {
  while (!out.empty() && !ended && !in_handshake() && write_once()) continue;
  if (ended) out.clear();
}

void Stream::flush(bool reads) {
  send();
  await(reads);
}

void Stream::await(bool reads) {
  trim(in);
  trim(out);
  if (ended) return;

  const bool writes = tls_must_write_ || (!out.empty() && !in_handshake());
  const std::uint32_t wanted = EPOLLRDHUP | (reads ? EPOLLIN : 0U) | (writes ? EPOLLOUT : 0U);
  if (std::exchange(watched_, wanted) != wanted) poller_.watch(socket(), wanted, *this);
}

FileDescriptor connect_to(const Endpoint& address) {
  const auto target = SocketAddress::of(address);
  FileDescriptor socket(::socket(target.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (socket.get() < 0 ||
      (::connect(socket.get(), target.get(), target.size) != 0 && errno != EINPROGRESS))
    fail("{}", last_system_error());
  tune_connection(socket.get());
  return socket;
}

void tune_connection(int socket) {
  const int options[][3] = {{IPPROTO_TCP, TCP_NODELAY, 1},
                            {SOL_SOCKET, SO_KEEPALIVE, 1},
                            {IPPROTO_TCP, TCP_KEEPIDLE, 10},
                            {IPPROTO_TCP, TCP_KEEPINTVL, 5},
                            {IPPROTO_TCP, TCP_KEEPCNT, 3}};
  for (const auto& [level, name, value] : options)
    ::setsockopt(socket, level, name, &value, sizeof value);
}

}  // namespace router::proxy
