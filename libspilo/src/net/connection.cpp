#include "connection.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/connect.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ssl.hpp>
#include <boost/asio/write.hpp>
#include <cerrno>
#include <system_error>
#include <thread>

#include "net/certificate.hpp"
#include "os/forks.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::net {
namespace asio = boost::asio;
namespace {

using asio::ip::tcp;
using boost::system::error_code;

// If the name service has not answered by then, use the addresses of its last answer.
constexpr Duration known_address_after = std::chrono::milliseconds(100);
// keep_address() asks for the address again after this time.
constexpr Duration keep_address_for = std::chrono::minutes(1);

bool is_literal(const std::string& host) {
  error_code ec;
  asio::ip::make_address(host, ec);
  return !ec;
}

std::string file_state(const std::string& path) {
  struct stat status{};
  if (path.empty() || ::stat(path.c_str(), &status) != 0) return path + "|-;";
  return fmt::format("{}|{}.{}.{}.{};",
                     path,
                     status.st_mtim.tv_sec,
                     status.st_mtim.tv_nsec,
                     status.st_size,
                     status.st_ino);
}

Result<TlsContext> make_context(const TlsOptions& tls) {
  auto context = std::make_shared<asio::ssl::context>(asio::ssl::context::tls_client);
  SSL_CTX_set_min_proto_version(context->native_handle(), TLS1_2_VERSION);
  // Release the buffers of idle connections to save memory. They are allocated again when needed.
  SSL_CTX_set_mode(context->native_handle(), SSL_MODE_RELEASE_BUFFERS);
  error_code ec;
  const auto failed = [&](std::string_view what, const std::string& file) {
    return Error(errc::unavailable,
                 fmt::format("TLS: can't load the {} from {}: {}", what, file, ec.message()));
  };
  context->set_verify_mode(tls.verify ? asio::ssl::verify_peer : asio::ssl::verify_none, ec);
  if (!tls.ca_file.empty()) {
    if (context->load_verify_file(tls.ca_file, ec)) return failed("CA certificate", tls.ca_file);
  } else if (tls.verify && context->set_default_verify_paths(ec)) {
    return failed("CA certificates", "the system's directory");
  }
  if (tls.cert_file.empty()) return context;
  // Set this callback even if there is no password. Otherwise OpenSSL would ask for the password on
  // the terminal, and block the agent.
  context->set_password_callback(
      [password = tls.key_password](std::size_t, asio::ssl::context::password_purpose) {
        return password;
      },
      ec);
  if (context->use_certificate_chain_file(tls.cert_file, ec))
    return failed("certificate", tls.cert_file);
  const auto& key = tls.key_file.empty() ? tls.cert_file : tls.key_file;
  if (context->use_private_key_file(key, asio::ssl::context::pem, ec))
    return failed("private key", key);
  return context;
}

}  // namespace

Connection::Connection(tcp::socket socket, TlsContext context)
    : socket_(std::move(socket)), context_(std::move(context)) {
  if (context_) tls_ = std::make_unique<TlsStream>(socket_, *context_);
}

asio::awaitable<Io> Connection::read_some(asio::mutable_buffer into) {
  std::tuple<error_code, std::size_t> result;
  if (tls_)
    result = co_await tls_->async_read_some(into, as_result);
  else
    result = co_await socket_.async_read_some(into, as_result);
  co_return Io{std::get<0>(result), std::get<1>(result)};
}

asio::awaitable<Io> Connection::write(asio::const_buffer from) {
  std::tuple<error_code, std::size_t> result;
  if (tls_)
    result = co_await asio::async_write(*tls_, from, as_result);
  else
    result = co_await asio::async_write(socket_, from, as_result);
  co_return Io{std::get<0>(result), std::get<1>(result)};
}

const X509* Connection::server_certificate() const noexcept {
  const auto* chain = tls_ ? ::SSL_get_peer_cert_chain(tls_->native_handle()) : nullptr;
  return chain == nullptr ? nullptr : sk_X509_value(chain, 0);
}

bool Connection::usable() noexcept {
  char byte = 0;
  const auto got = ::recv(socket().native_handle(), &byte, 1, MSG_PEEK | MSG_DONTWAIT);
  return got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK);
}

bool is_certificate_refused(error_code ec) noexcept {
  if (ec.category() != asio::error::get_ssl_category()) return false;
  switch (ERR_GET_REASON(static_cast<unsigned long>(ec.value()))) {
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
    case SSL_R_TLSV1_ALERT_ACCESS_DENIED:
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
      return true;
    default:
      return false;
  }
}

namespace {

// Returns why OpenSSL refused the peer's certificate, in OpenSSL's words.
std::string certificate_problem(SSL* ssl, const std::string& name) {
  const auto result = ::SSL_get_verify_result(ssl);
  if (result != X509_V_OK && result != X509_V_ERR_UNSPECIFIED)
    return fmt::format(" ({})", ::X509_verify_cert_error_string(result));
  return fmt::format(" (the certificate is not for {})", name);
}

bool is_verify_failure(error_code ec) noexcept {
  return ec.category() == asio::error::get_ssl_category() &&
         ERR_GET_REASON(static_cast<unsigned long>(ec.value())) == SSL_R_CERTIFICATE_VERIFY_FAILED;
}

Symptom symptom_of_connect(error_code ec) noexcept {
  if (ec.category() == asio::error::get_ssl_category()) return Symptom::tls_failed;
  if (ec == asio::error::connection_refused) return Symptom::connection_refused;
  const bool ended = is_end(ec) || ec == asio::error::connection_reset;
  return ended ? Symptom::handshake_ended : Symptom::unknown;
}

// True if the peer's answer is not TLS, for example because its port expects plain HTTP.
bool is_no_tls(error_code ec) noexcept {
  if (ec.category() != asio::error::get_ssl_category()) return false;
  const auto reason = ERR_GET_REASON(static_cast<unsigned long>(ec.value()));
  return reason == SSL_R_WRONG_VERSION_NUMBER || reason == SSL_R_HTTP_REQUEST;
}

}  // namespace

bool is_end(error_code ec) noexcept {
  return ec == asio::error::eof || ec == asio::ssl::error::stream_truncated;
}

// One query to the name service. It runs in a thread of the resolver, and can't be cancelled. So
// callers wait on `answered`, and can give up before the query ends. Callers that ask for the same
// name meanwhile share the query.
struct Connector::Lookup {
  explicit Lookup(const asio::any_io_executor& executor)
      : resolver(executor), answered(executor, asio::steady_timer::time_point::max()) {}
  tcp::resolver resolver;
  asio::steady_timer answered;
  bool done = false;
  error_code ec;
  Addresses addresses;

  static Async<void> wait(std::shared_ptr<Lookup> self) {
    co_await asio::this_coro::throw_if_cancelled(false);
    while (!self->done) {
      co_await self->answered.async_wait(as_result);
      const auto state = co_await asio::this_coro::cancellation_state;
      if (state.cancelled() != asio::cancellation_type::none) co_return Error(errc::cancelled);
    }
    co_return boost::system::in_place_value;
  }
};

// A query whose answer is not needed yet. Asio has one thread for all queries, and a caller that needs
// an address would wait there until this query has ended. So this query has a thread of its own,
// which can outlive the Connector.
struct Connector::LaterLookup {
  explicit LaterLookup(std::string name) : key(std::move(name)) {}
  const std::string key;
  Addresses addresses;  // only the thread uses them until `done` is true
  std::atomic<bool> done{false};

  void run(const std::string& host, std::uint16_t port) noexcept {
    try {
      asio::io_context io;
      error_code ec;
      const auto results = tcp::resolver(io).resolve(host, std::to_string(port), ec);
      for (const auto& result : results) addresses.push_back(result.endpoint());
    } catch (const std::exception&) {
      addresses.clear();  // no descriptor or memory is left
    }
    done = true;
  }
};

Connector::Connector(asio::any_io_executor executor, Clock& clock, HttpClientOptions options)
    : executor_(std::move(executor)), clock_(clock), options_(std::move(options)) {}
Connector::~Connector() = default;

// Returns the running query for this name, or starts one.
std::shared_ptr<Connector::Lookup> Connector::look_up(const std::string& host, std::uint16_t port) {
  const auto key = fmt::format("{}:{}", host, port);
  auto& running = lookups_[key];
  if (running) return running;
  const auto lookup = std::make_shared<Lookup>(executor_);
  running = lookup;
  lookup->resolver.async_resolve(
      host,
      std::to_string(port),
      [lookup, key, weak = weak_from_this()](error_code failure, const auto& results) {
        lookup->done = true;
        lookup->ec = failure;
        for (const auto& result : results) lookup->addresses.push_back(result.endpoint());
        lookup->answered.cancel();
        if (const auto self = weak.lock()) {
          self->lookups_.erase(key);
          if (failure) return;
          self->known_[key] = lookup->addresses;
          self->look_up_at_[key] = self->clock_.now() + keep_address_for;
        }
      });
  return lookup;
}

void Connector::keep_address(const Url& endpoint) {
  if (is_literal(endpoint.host()) || endpoint.host() == "localhost") return;
  take_later_lookup();
  const auto key = fmt::format("{}:{}", endpoint.host(), endpoint.port());
  auto& due = look_up_at_[key];
  if (later_lookup_ || clock_.now() < due) return;
  due = clock_.now() + keep_address_for;
  const auto lookup = std::make_shared<LaterLookup>(key);
  try {
    std::thread([lookup, host = endpoint.host(), port = endpoint.port()] {
      lookup->run(host, port);
    }).detach();
    later_lookup_ = lookup;
  } catch (const std::system_error&) {
    return;  // no thread is left
  }
}

void Connector::take_later_lookup() {
  if (!later_lookup_ || !later_lookup_->done) return;
  if (!later_lookup_->addresses.empty()) known_[later_lookup_->key] = later_lookup_->addresses;
  later_lookup_.reset();
}

Async<Connector::Addresses> Connector::resolve(std::string host,
                                               std::uint16_t port,
                                               TimePoint deadline) {
  error_code ec;
  Addresses out;
  if (const auto literal = asio::ip::make_address(host, ec); !ec) {
    out.emplace_back(literal, port);
    co_return out;
  }
  if (host == "localhost") {
    out.emplace_back(asio::ip::address_v4::loopback(), port);
    out.emplace_back(asio::ip::address_v6::loopback(), port);
    co_return out;
  }
  const auto key = fmt::format("{}:{}", host, port);
  const auto lookup = look_up(host, port);
  take_later_lookup();
  // If the addresses are known from an earlier query, wait only briefly for this one. An election,
  // for example, waits for a member's answer for a second. A later answer of the name service
  // counts for the next connection.
  const bool can_fall_back = known_.contains(key);
  const auto now = clock_.now();
  const auto until = can_fall_back
                         ? now + std::min<Duration>((deadline - now) / 2, known_address_after)
                         : deadline;
  const auto waited =
      co_await with_deadline(clock_, until, Lookup::wait(lookup), "looking up " + host);
  if (waited.has_error() && waited.error().is(errc::cancelled)) co_return waited.error();
  if (lookup->done && !lookup->ec && !lookup->addresses.empty()) co_return lookup->addresses;
  if (const auto old = known_.find(key); old != known_.end()) co_return old->second;
  if (!lookup->done)
    co_return Error(errc::unavailable,
                    fmt::format("host name {}: no answer from the name service in time", host));
  co_return Error(errc::unavailable, fmt::format("host name {}: {}", host, lookup->ec.message()));
}

Result<void> Connector::prepare(tcp::socket& socket, const tcp::endpoint& address) const {
  error_code ec;
  if (socket.open(address.protocol(), ec))
    return Error(errc::unavailable, fmt::format("can't open a socket: {}", ec.message()));
  const int fd = withhold(socket.native_handle());
  socket.set_option(tcp::no_delay(true), ec);
  socket.set_option(asio::socket_base::keep_alive(true), ec);
  const auto seconds = [](Duration time) {
    return std::max(1, static_cast<int>(std::chrono::ceil<std::chrono::seconds>(time).count()));
  };
  const int idle = seconds(options_.keepalive_idle);
  const int interval = seconds(options_.keepalive_idle / 3);
  const int count = 3;
  ::setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
  ::setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval);
  ::setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &count, sizeof count);
  const auto ms =
      std::chrono::duration_cast<std::chrono::milliseconds>(options_.user_timeout).count();
  if (const auto limit = static_cast<unsigned>(ms); ms > 0)
    ::setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &limit, sizeof limit);
  return {};
}

// Makes the TLS context, and makes it again after one of the files has changed. Certificate and key
// files are often replaced one after the other. As long as the new files can't be used, the old
// context stays in use.
Result<void> Connector::load_tls() {
  const auto& tls = options_.tls;
  auto state = file_state(tls.ca_file) + file_state(tls.cert_file) + file_state(tls.key_file);
  if (tls_ && state == tls_files_state_) return {};
  auto made = make_context(tls);
  if (made.has_error()) return made.error();
  tls_ = *made;
  tls_files_state_ = std::move(state);
  return {};
}

Result<void> Connector::reconfigure(HttpClientOptions options) {
  options_ = std::move(options);
  tls_files_state_.clear();
  return load_tls();
}

std::string Connector::certificate_warning(std::string_view name) const {
  if (!tls_) return {};
  return expiry_warning(tls_->native_handle(), name, clock_.wall_now());
}

Async<std::unique_ptr<Connection>> Connector::connect_to(Url endpoint, tcp::endpoint address) {
  co_await asio::this_coro::throw_if_cancelled(false);
  tcp::socket socket(executor_);
  if (auto prepared = prepare(socket, address); prepared.has_error()) co_return prepared.error();
  const auto connected = co_await socket.async_connect(address, as_result);
  const auto failed = [&](errc code, std::string_view what, error_code ec) {
    return Error(code,
                 fmt::format("{} ({}): {}: {}",
                             endpoint.origin(),
                             address.address().to_string(),
                             what,
                             ec.message()),
                 symptom_of_connect(ec));
  };
  if (const auto ec = std::get<0>(connected)) co_return failed(errc::unavailable, "connect", ec);
  if (!endpoint.tls()) co_return std::make_unique<Connection>(std::move(socket), nullptr);

  const auto loaded = load_tls();
  if (!tls_) co_return loaded.error().in(endpoint.origin());
  auto secured = std::make_unique<Connection>(std::move(socket), tls_);
  const auto& wanted = options_.tls.server_name;
  const std::string name = wanted.empty() ? endpoint.host() : wanted;
  // Server name indication (SNI) is only for names. Some servers reject an IP address in it.
  if (!is_literal(name)) SSL_set_tlsext_host_name(secured->tls()->native_handle(), name.c_str());
  error_code ec;
  if (options_.tls.verify && options_.tls.verify_host)
    secured->tls()->set_verify_callback(asio::ssl::host_name_verification(name), ec);
  const auto greeted =
      co_await secured->tls()->async_handshake(asio::ssl::stream_base::client, as_result);
  std::string more;
  if (is_no_tls(std::get<0>(greeted))) more = " (the server does not speak TLS there)";
  if (is_verify_failure(std::get<0>(greeted))) {
    more = certificate_problem(secured->tls()->native_handle(), name);
    // Read all files again for the next connection: the system's authorities may have changed.
    tls_files_state_.clear();
  }
  if (const auto error = std::get<0>(greeted))
    co_return failed(is_certificate_refused(error) ? errc::denied : errc::unavailable,
                     fmt::format("TLS handshake with {}{}", name, more),
                     error);
  co_return std::move(secured);
}

void Connector::leave(const Url& endpoint) {
  const auto choice = choices_.find(endpoint.authority());
  if (choice != choices_.end()) choice->second.left = choice->second.used;
}

Async<std::unique_ptr<Connection>> Connector::connect(Url endpoint, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto addresses = co_await resolve(endpoint.host(), endpoint.port(), deadline);
  if (addresses.has_error()) co_return addresses.error().in(endpoint.origin());
  const auto left = std::ranges::find(*addresses, choices_[endpoint.authority()].left);
  if (left != addresses->end()) std::rotate(addresses->begin(), left + 1, addresses->end());
  Error last(errc::unavailable, endpoint.origin() + ": the name has no address");
  for (std::size_t i = 0; i < addresses->size(); ++i) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "connecting to " + endpoint.origin());
    // Each remaining address gets an equal share of the remaining time. So an address that does not
    // answer leaves time for the next ones.
    const auto now = clock_.now();
    const auto share = (deadline - now) / static_cast<std::int64_t>(addresses->size() - i);
    const auto what = fmt::format(
        "{} ({}): no connection in time", endpoint.origin(), (*addresses)[i].address().to_string());
    auto connection =
        co_await with_deadline(clock_, now + share, connect_to(endpoint, (*addresses)[i]), what);
    if (connection.has_value()) choices_[endpoint.authority()].used = (*addresses)[i];
    if (connection.has_value() || connection.error().is(errc::cancelled)) co_return connection;
    last = connection.error();
    if (last.is(errc::timed_out)) last = Error(errc::unavailable, last.detail());
  }
  co_return last;
}

}  // namespace spilo::net
