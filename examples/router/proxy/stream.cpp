#include "proxy/stream.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <ctime>
#include <thread>

#include "proxy/wire.hpp"
#include "sockets.hpp"

namespace router::proxy {
namespace {

constexpr std::uint32_t longest_silence_ms = 25'000;  // as with the keepalives
constexpr std::size_t longest_read = 64 << 10;

// A call costs as much as this number of bytes, also for a short message.
constexpr std::size_t cost_of_read = 2 << 10, cost_of_write = 8 << 10;
// Less work is not worth waking a thread.
constexpr std::size_t least_share = 64 << 10;
constexpr Duration load_interval{50};
// The count ignores a container's limits, and one thread can't feed more helpers anyway.
const std::size_t cores = std::clamp(std::thread::hardware_concurrency(), 1U, 8U);

bool would_block() {
  return errno == EAGAIN || errno == EINTR;
}

void reset_at_close(int socket, bool resets) {
  const linger option{.l_onoff = resets ? 1 : 0, .l_linger = 0};
  ::setsockopt(socket, SOL_SOCKET, SO_LINGER, &option, sizeof option);
}

}  // namespace

// One core stays free for the proxy's thread.
Poller::Poller(double least_load)
    : crew(std::max<std::size_t>(cores - 1, 1)),
      epoll_(::epoll_create1(EPOLL_CLOEXEC)),
      least_load_(least_load) {
  if (epoll_.get() < 0) fail("epoll_create1: {}", last_system_error());
  watch(crew.descriptor(), EPOLLIN, *this);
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
  const auto now = clock_now();
  if (now >= interval_began_ + load_interval) measure_load(now);
  const auto limit = std::max(std::chrono::ceil<Duration>(until - now), Duration(0));
  epoll_event ready[256];
  const int result =
      ::epoll_wait(epoll_.get(), ready, std::size(ready), static_cast<int>(limit.count()));
  const auto count = static_cast<std::size_t>(std::max(result, 0));
  const auto watcher_of = [&](std::size_t at) {
    return watchers_[static_cast<std::size_t>(ready[at].data.fd)];
  };

  std::size_t bytes = 0;
  for (std::size_t at = 0; at < count; ++at)
    if (const auto* watcher = watcher_of(at)) bytes += watcher->expected_bytes();
  crew.share(helpers_for(bytes + count * cost_of_read), count, [&](std::size_t at) {
    if (auto* watcher = watcher_of(at)) watcher->fetch(ready[at].events);
  });

  postpones_ = count > 1 && helpers_for(bytes + count * cost_of_write) > 0;
  for (std::size_t at = 0; at < count; ++at)
    if (auto* watcher = watcher_of(at)) watcher->on_ready(ready[at].events);
  if (std::exchange(postpones_, false)) send_postponed();
}

void Poller::measure_load(Time now) {
  timespec used{};
  ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
  const auto cpu_time = std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
  load_ = std::chrono::duration<double>(cpu_time - cpu_time_) / (now - interval_began_);
  cpu_time_ = cpu_time;
  interval_began_ = now;
}

// A process that uses less than one core either has time left, or shares its cores with others. A
// helper then gains nothing, and each session waits while the kernel has preempted that helper.
std::size_t Poller::helpers_for(std::size_t bytes) const {
  if (load_ < least_load_) return 0;
  return std::clamp<std::size_t>(bytes / least_share, 1, cores) - 1;
}

void Poller::send_postponed() {
  std::erase(postponed_, nullptr);
  std::size_t bytes = 0;
  for (const auto* stream : postponed_) bytes += cost_of_write + stream->out.size();
  crew.share(
      helpers_for(bytes), postponed_.size(), [&](std::size_t at) { postponed_[at]->send(); });

  for (auto* stream : postponed_) {
    if (stream == nullptr) continue;
    stream->is_postponed_ = false;
    stream->owner->advance();
  }
  postponed_.clear();
}

Stream::Stream(Poller& poller, FileDescriptor socket, Task& task)
    : owner(&task),
      poller_(poller),
      channel_(std::make_shared<Channel>(Channel{std::move(socket)})) {}

Stream::~Stream() {
  if (tls() != nullptr && !ended && !in_handshake()) SSL_shutdown(tls());
  ERR_clear_error();
  if (is_postponed_) *std::ranges::find(poller_.postponed_, this) = nullptr;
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
  channel_->tls = std::move(connection);
  in_handshake_ = true;
  if (SSL_set_fd(tls(), socket()) != 1) fail("OpenSSL can't use the socket");
  if (!ended && SSL_is_server(tls()) == 0) continue_handshake();
}

void Stream::continue_handshake() {
  poller_.forget(socket());
  watched_ = 0;
  const auto result = std::make_shared<TlsResult>();
  handshake_step_ = poller_.crew.send(
      [result, channel = channel_] {
        *result = TlsResult(channel->tls.get(), SSL_do_handshake(channel->tls.get()));
      },
      [result, this] {
        handshake_step_.reset();
        in_handshake_ = !tls_goes_on(*result);
        owner->advance();
      });
}

void Stream::fetch(std::uint32_t events) {
  if (in_handshake()) return;
  // After a hangup the rest is read at once. The kernel's buffer limits it.
  const bool hangup = (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
  const auto before = in.size();
  if (hangup || (events & EPOLLIN) != 0 || tls_must_write_) receive(hangup);
  last_fetched_ = in.size() - before;
}

void Stream::on_ready(std::uint32_t) {
  if (ended)
    poller_.forget(socket());
  else if (in_handshake())
    return continue_handshake();
  owner->advance();  // can destroy this stream
}

void Stream::receive(bool to_the_end) {
  // The poller does not know of bytes that OpenSSL has read ahead.
  while (!ended && read_once())
    if (peeks || !(to_the_end || (tls() != nullptr && SSL_has_pending(tls()) != 0))) return;
}

bool Stream::read_once() {
  char bytes[longest_read];
  long count = 0;
  if (tls() != nullptr) {
    // Reading ahead saves a system call, but a fast peer could keep receive() going for ever.
    SSL_set_read_ahead(tls(), in.size() < longest_read ? 1 : 0);
    count = SSL_read(tls(), bytes, sizeof bytes);
    if (!tls_goes_on({tls(), static_cast<int>(count)})) return false;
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
  const long count = tls() != nullptr ? SSL_write(tls(), out.data(), static_cast<int>(size))
                                      : ::send(socket(), out.data(), size, MSG_NOSIGNAL);
  if (count > 0) {
    out.erase(0, static_cast<std::size_t>(count));
    return true;
  }
  if (tls() != nullptr ? SSL_get_error(tls(), static_cast<int>(count)) == SSL_ERROR_WANT_WRITE
                       : would_block())
    return false;

  // The peer's last message can tell why it has gone.
  auto cause = last_system_error();
  ERR_clear_error();
  receive(true);
  end(std::move(cause));
  return false;
}

Stream::TlsResult::TlsResult(SSL* connection, int result) {
  if (result > 0) return;
  error = SSL_get_error(connection, result);
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return;
  cause = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
}

bool Stream::tls_goes_on(const TlsResult& result) {
  const auto [error, cause] = result;
  tls_must_write_ = error == SSL_ERROR_WANT_WRITE;
  if (error != SSL_ERROR_NONE && error != SSL_ERROR_WANT_READ && !tls_must_write_)
    end(cause == nullptr ? "the connection was closed" : fmt::format("TLS: {}", cause));
  return error == SSL_ERROR_NONE;
}

// The crew calls this, too, so the poller forgets the socket only later.
void Stream::end(std::string cause) {
  ended = true;
  failure = std::move(cause);
}

bool Stream::postpone() {
  if (!poller_.postpones_ || out.empty() || ended) return false;
  if (!std::exchange(is_postponed_, true)) poller_.postponed_.push_back(this);
  return true;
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
  if (!keeps_buffers) {
    trim(in);
    trim(out);
  }
  if (ended) return poller_.forget(socket());
  if (handshake_step_) return;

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
