// A connection with or without TLS behind the same interface, so that the HTTP code is compiled
// only once. Private to rest/.
#pragma once

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ssl/context.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "rest/http_server.hpp"

namespace spilo::rest {

// Makes an Asio operation return its error code and its result, instead of throwing.
inline constexpr auto as_result = boost::asio::as_tuple(boost::asio::use_awaitable);

using TlsContext = std::shared_ptr<boost::asio::ssl::context>;

Result<TlsContext> make_tls_context(const TlsServerOptions& options);

// To end a running operation, call socket().cancel(). The operation then returns operation_aborted,
// and the transport stays usable.
class Transport {
 public:
  virtual ~Transport() = default;
  virtual boost::asio::ip::tcp::socket& socket() noexcept = 0;
  virtual boost::asio::awaitable<boost::system::error_code> handshake() = 0;
  virtual boost::asio::awaitable<std::pair<boost::system::error_code, std::size_t>> read_some(
      char* to, std::size_t size) = 0;
  // Writes the whole text, which must live until the operation ends.
  virtual boost::asio::awaitable<boost::system::error_code> write(std::string_view text) = 0;
  // Tells the client that no more data will come.
  virtual boost::asio::awaitable<void> shut_down() = 0;
  virtual bool tls() const noexcept = 0;
  virtual bool client_certificate() const noexcept = 0;
};

// Makes a connection with TLS, or without it if `context` is null.
std::unique_ptr<Transport> make_transport(boost::asio::ip::tcp::socket socket, TlsContext context);

}  // namespace spilo::rest
