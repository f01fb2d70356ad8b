// This is the only file in rest/ that includes Beast, and it uses only Beast's parser. The code
// here reads and writes the sockets itself, because each phase of a request has its own time limit,
// and its own answer if the client is too slow.
#include "rest/http_server.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

#include <boost/asio/redirect_error.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/beast/core/string.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/beast/http/string_body.hpp>

#include "rest/socket_owner.hpp"
#include "session.hpp"

namespace spilo::rest {
namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
namespace http = boost::beast::http;
using boost::system::error_code;

constexpr std::size_t read_bytes = 4096;
constexpr auto linger_time = std::chrono::seconds(1);
constexpr std::size_t linger_bytes_max = 4u << 20;

std::string without_line_ends(std::string text) {
  for (char& c : text)
    if (c == '\r' || c == '\n' || c == '\0') c = ' ';
  return text;
}

// "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110). strftime() would use the program's locale.
std::string http_date(WallTime time) {
  return fmt::format("{:%a, %d %b %Y %H:%M:%S} GMT",
                     fmt::gmtime(std::chrono::system_clock::to_time_t(time)));
}

// The status and the text with which the server answers a request that the parser has refused.
std::pair<int, std::string> refusal(const error_code& ec, const HttpServerOptions& options) {
  if (ec == http::error::header_limit)
    return {431,
            fmt::format("the request's head is larger than {} bytes", options.header_bytes_max)};
  if (ec == http::error::body_limit)
    return {413, fmt::format("the request's body is larger than {} bytes", options.body_bytes_max)};
  if (ec == http::error::bad_version) return {505, "only HTTP/1.0 and HTTP/1.1 are spoken here"};
  return {400, fmt::format("this is not an HTTP request: {}", ec.message())};
}

// Whether the client has given up: its request has waited for a second, and it has closed the
// connection. The kernel accepts requests while the agent is frozen. Some clients close their direction
// right after the request and still read the answer, so the close alone proves nothing.
bool is_abandoned(asio::ip::tcp::socket& socket) {
  constexpr std::uint32_t waited_ms = 1000;
  tcp_info info{};
  socklen_t size = sizeof info;
  return ::getsockopt(socket.native_handle(), IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
         info.tcpi_state != TCP_ESTABLISHED && info.tcpi_last_data_recv >= waited_ms;
}

// If there is a certificate, it is valid: with SSL_VERIFY_PEER an invalid one fails the handshake.
bool has_client_certificate(SSL* handle) noexcept {
  X509* certificate = SSL_get_peer_certificate(handle);
  if (certificate == nullptr) return false;
  X509_free(certificate);
  return SSL_get_verify_result(handle) == X509_V_OK;
}

Request::UserLookup user_lookup(const asio::ip::tcp::socket& socket) {
  error_code client_gone;
  error_code closed;
  const auto client = socket.remote_endpoint(client_gone);
  const auto server = socket.local_endpoint(closed);
  if (client_gone || closed) return nullptr;
  return [client, server] { return socket_owner(client, server); };
}

}  // namespace

std::string_view Request::header(std::string_view name) const noexcept {
  return net::find_header(http_.headers(), name).value_or("");
}

bool Request::has_header(std::string_view name) const noexcept {
  return net::find_header(http_.headers(), name).has_value();
}

asio::awaitable<net::HttpResponse> HttpHandler::admit(Request) {
  co_return net::HttpResponse();
}

struct Session::Incoming {
  explicit Incoming(const HttpServerOptions& options) {
    parser.header_limit(static_cast<std::uint32_t>(options.header_bytes_max));
    parser.body_limit(options.body_bytes_max);
  }
  // Parses the received bytes. False: the request is invalid.
  bool feed(std::string& buffer, error_code& ec) {
    while (!buffer.empty() && !parser.is_done()) {
      const bool had_head = parser.is_header_done();
      const std::size_t used = parser.put(asio::buffer(buffer), ec);
      buffer.erase(0, used);
      if (ec == http::error::need_more) {
        ec = {};
        return true;
      }
      if (ec) return false;
      // Return after the head. The body is read only if the head is accepted.
      if (!had_head && parser.is_header_done()) return true;
    }
    return true;
  }
  Request request(const Session& session, std::string body) const {
    const auto& message = parser.get();
    net::HttpRequest out(
        std::string(message.method_string()), std::string(message.target()), std::move(body));
    for (const auto& field : message)
      out.header(std::string(field.name_string()), std::string(field.value()));
    return Request(std::move(out),
                   session.peer_,
                   session.connection_.tls() != nullptr,
                   session.client_certificate_,
                   session.user_);
  }
  http::request_parser<http::string_body> parser;
};

Session::Session(asio::ip::tcp::socket client,
                 net::TlsContext tls,
                 std::string peer,
                 const HttpServerOptions& options,
                 HttpHandler& handler,
                 Clock& clock,
                 const Logger& logger)
    : connection_(std::move(client), std::move(tls)),
      peer_(std::move(peer)),
      user_(user_lookup(connection_.socket())),
      options_(options),
      handler_(handler),
      clock_(clock),
      logger_(logger),
      timer_(connection_.socket().get_executor()) {}

void Session::arm(Duration limit) {
  late_ = false;
  const std::uint64_t turn = ++armed_;
  timer_.expires_after(limit);
  timer_.async_wait([weak = weak_from_this(), turn](error_code ec) {
    const auto self = weak.lock();
    if (ec || self == nullptr || self->armed_ != turn) return;
    self->late_ = true;
    error_code ignored;
    self->connection_.socket().cancel(ignored);
  });
}

void Session::disarm() {
  ++armed_;
  late_ = false;
  timer_.cancel();
}

void Session::finish_soon() {
  finishing_ = true;
  if (idle_) abort();
}

void Session::give_way() {
  finishing_ = true;
  lingers_ = false;
  pollfd writable{socket().native_handle(), POLLOUT, 0};
  if (::poll(&writable, 1, 0) == 0) return abort();  // the client does not read its answers
  // Linux still delivers the bytes that have arrived, and then reports the end of the input.
  error_code ignored;
  socket().shutdown(asio::socket_base::shutdown_receive, ignored);
}

void Session::abort() {
  aborted_ = true;
  error_code ignored;
  connection_.socket().cancel(ignored);
}

asio::awaitable<void> Session::run() {
  // After a cancellation each co_await would throw, even while an answer is being sent. Switch that
  // off, and check `aborted_` between the steps instead.
  co_await asio::this_coro::throw_if_cancelled(false);
  if (aborted_) co_return;  // aborted before it began
  arm(options_.head_timeout);
  if (auto* tls = connection_.tls()) {
    const auto greeted =
        co_await tls->async_handshake(asio::ssl::stream_base::server, net::as_result);
    if (const auto ec = std::get<0>(greeted)) {
      if (!aborted_) logger_.debug("restapi: TLS handshake with {}: {}", peer_, ec.message());
      disarm();
      co_return;
    }
    client_certificate_ = has_client_certificate(tls->native_handle());
  }
  while (!aborted_) {
    const bool more = co_await serve_one();
    if (!more) break;
  }
  if (!aborted_ && lingers_) co_await close_gently();
  disarm();
}

// Receives more bytes. False if there are none: the client has closed the connection, the time
// limit has passed, or the session was aborted. The caller finds out which.
asio::awaitable<bool> Session::fill() {
  if (late_ || aborted_) co_return false;
  const std::size_t before = buffer_.size();
  buffer_.resize(before + read_bytes);
  const auto io = co_await connection_.read_some(asio::buffer(buffer_.data() + before, read_bytes));
  buffer_.resize(before + (io.ec ? 0 : io.bytes));
  co_return !io.ec && !aborted_;
}

asio::awaitable<bool> Session::read_head(Incoming& incoming) {
  idle_ = buffer_.empty();
  arm(idle_ ? options_.idle_timeout : options_.head_timeout);
  for (;;) {
    error_code ec;
    if (!incoming.feed(buffer_, ec)) {
      const auto why = refusal(ec, options_);
      co_await refuse(why.first, why.second);
      co_return false;
    }
    if (incoming.parser.is_header_done()) co_return true;
    const bool was_idle = idle_;
    const bool more = co_await fill();
    if (!more) {
      // A client that has sent nothing gets no answer.
      if (late_ && !was_idle && !aborted_)
        co_await refuse(408,
                        fmt::format("the request's head did not arrive within {} s",
                                    in_seconds(options_.head_timeout)));
      co_return false;
    }
    idle_ = false;
    if (was_idle) arm(options_.head_timeout);
  }
}

asio::awaitable<bool> Session::read_body(Incoming& incoming) {
  if (incoming.parser.is_done()) co_return true;
  arm(options_.body_timeout);
  const auto& message = incoming.parser.get();
  if (beast::iequals(message[http::field::expect], "100-continue") && message.version() >= 11) {
    constexpr std::string_view go_on = "HTTP/1.1 100 Continue\r\n\r\n";
    const auto io = co_await connection_.write(asio::buffer(go_on.data(), go_on.size()));
    if (io.ec) co_return false;
  }
  for (;;) {
    error_code ec;
    if (!incoming.feed(buffer_, ec)) {
      const auto why = refusal(ec, options_);
      co_await refuse(why.first, why.second);
      co_return false;
    }
    if (incoming.parser.is_done()) co_return true;
    const bool more = co_await fill();
    if (!more) {
      if (late_ && !aborted_)
        co_await refuse(408,
                        fmt::format("the request's body did not arrive within {} s",
                                    in_seconds(options_.body_timeout)));
      co_return false;
    }
  }
}

asio::awaitable<net::HttpResponse> Session::answer(Request request) {
  std::string failure;
  try {
    co_return co_await handler_.handle(std::move(request));
  } catch (const std::exception& e) {
    failure = e.what();
  }
  if (!aborted_) logger_.error("restapi: a handler failed: {}", failure);
  co_return net::HttpResponse(aborted_ ? 0 : 500, net::HttpHeaders(), "internal error");
}

// Reads one request and answers it. False: the connection must be closed.
asio::awaitable<bool> Session::serve_one() {
  Incoming incoming(options_);
  bool complete = co_await read_head(incoming);
  idle_ = false;
  if (!complete) co_return false;
  const bool head_only = incoming.parser.get().method() == http::verb::head;
  Request head = incoming.request(*this, std::string());
  disarm();
  net::HttpResponse refused = co_await handler_.admit(std::move(head));
  if (aborted_) co_return false;
  if (refused.status() != 0) {
    // If the body was not read, the beginning of the next request can't be found. So the connection
    // must be closed.
    const bool keep =
        incoming.parser.is_done() && incoming.parser.get().keep_alive() && !finishing_;
    logger_.debug("restapi: {} {} from {}: refused with {}",
                  std::string(incoming.parser.get().method_string()),
                  std::string(incoming.parser.get().target()),
                  peer_,
                  refused.status());
    co_return co_await send(std::move(refused), head_only, keep);
  }
  complete = co_await read_body(incoming);
  if (!complete) co_return false;
  disarm();
  // The client may have sent the request to another node since, and may have undone it.
  const auto method = incoming.parser.get().method();
  if (method != http::verb::get && !head_only && method != http::verb::options &&
      is_abandoned(connection_.socket())) {
    logger_.warning("restapi: ignoring {} {}, because its client at {} has given up waiting",
                    std::string(incoming.parser.get().method_string()),
                    std::string(incoming.parser.get().target()),
                    peer_);
    co_await refuse(408, "the request was not carried out: its client has closed the connection");
    co_return false;
  }
  std::string body = std::move(incoming.parser.get().body());
  Request request = incoming.request(*this, std::move(body));
  net::HttpResponse response = co_await answer(std::move(request));
  if (aborted_ || response.status() == 0) co_return false;
  const bool keep = incoming.parser.get().keep_alive() && !finishing_;
  co_return co_await send(std::move(response), head_only, keep);
}

std::string Session::serialize(const net::HttpResponse& response, bool head_only, bool keep) const {
  const auto reason = http::obsolete_reason(static_cast<http::status>(response.status()));
  std::string out;
  out.reserve(256 + (head_only ? 0 : response.body().size()));
  auto to = std::back_inserter(out);
  fmt::format_to(
      to, "HTTP/1.1 {} {}\r\n", response.status(), fmt::string_view(reason.data(), reason.size()));
  if (!options_.server.empty())
    fmt::format_to(to, "Server: {}\r\n", without_line_ends(options_.server));
  fmt::format_to(to, "Date: {}\r\n", http_date(clock_.wall_now()));
  for (const auto& [name, value] : response.headers())
    fmt::format_to(to, "{}: {}\r\n", without_line_ends(name), without_line_ends(value));
  for (const auto& [name, value] : options_.extra_headers)
    fmt::format_to(to, "{}: {}\r\n", without_line_ends(name), without_line_ends(value));
  // If the answer to HEAD was made without a body, leave out the length: the length of the answer
  // to GET is unknown.
  if (!head_only || !response.body().empty())
    fmt::format_to(to, "Content-Length: {}\r\n", response.body().size());
  // An HTTP/1.0 client keeps the connection open only if this header says so.
  fmt::format_to(to, "Connection: {}\r\n\r\n", keep ? "keep-alive" : "close");
  if (!head_only) out += response.body();
  return out;
}

asio::awaitable<bool> Session::send(net::HttpResponse response, bool head_only, bool keep) {
  const std::string text = serialize(response, head_only, keep);
  arm(options_.write_timeout);
  const auto io = co_await connection_.write(asio::buffer(text));
  disarm();
  co_return !io.ec && keep && !finishing_ && !aborted_;
}

asio::awaitable<void> Session::refuse(int status, std::string sentence) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "text/plain; charset=utf-8");
  net::HttpResponse response(status, std::move(headers), std::move(sentence) + "\n");
  logger_.debug("restapi: {} refused with {}", peer_, status);
  co_await send(std::move(response), false, false);
}

// If a socket is closed before all input was read, the kernel sends a reset. The client might then
// lose our answer. So first close only our direction of the connection, and read and discard the
// client's input for a moment.
asio::awaitable<void> Session::close_gently() {
  arm(linger_time);
  // Sends close_notify, and waits for that of the client.
  if (connection_.tls() != nullptr) co_await connection_.tls()->async_shutdown(net::as_result);
  error_code ignored;
  socket().shutdown(asio::socket_base::shutdown_send, ignored);
  std::size_t swallowed = 0;
  while (swallowed < linger_bytes_max) {
    buffer_.clear();
    const bool more = co_await fill();
    if (!more) break;
    swallowed += buffer_.size();
  }
}

}  // namespace spilo::rest
