// Sockets with or without TLS, so that the HTTP code is compiled once. Private to net/ and rest/.
#pragma once

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/buffer.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ssl/context.hpp>
#include <boost/asio/ssl/stream.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "net/http.hpp"

namespace spilo::net {

// Makes an Asio operation return its error code and its result, instead of throwing.
inline constexpr auto as_result = boost::asio::as_tuple(boost::asio::use_awaitable);

struct Io {  // trivially destructible, hence safe beside co_await
  boost::system::error_code ec;
  std::size_t bytes = 0;
};

using TlsContext = std::shared_ptr<boost::asio::ssl::context>;

// To end a running operation, call socket().cancel(). The operation then returns operation_aborted,
// and the connection stays usable.
class Connection {
 public:
  using TlsStream = boost::asio::ssl::stream<boost::asio::ip::tcp::socket&>;

  // Without a context, the connection has no TLS. Otherwise the caller starts the handshake.
  Connection(boost::asio::ip::tcp::socket socket, TlsContext context);
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  boost::asio::awaitable<Io> read_some(boost::asio::mutable_buffer into);
  boost::asio::awaitable<Io> write(boost::asio::const_buffer from);  // writes all bytes
  boost::asio::ip::tcp::socket& socket() noexcept { return socket_; }
  TlsStream* tls() const noexcept { return tls_.get(); }  // null without TLS
  const X509* server_certificate() const noexcept;
  // False if the server has closed the connection, or has sent data although there was no request.
  bool usable() noexcept;

  TimePoint idle_since{};

 private:
  boost::asio::ip::tcp::socket socket_;
  TlsContext context_;
  std::unique_ptr<TlsStream> tls_;
};

// True if the peer refused our certificate. Callers report this as errc::denied, because the peer
// has not read any request by then.
bool is_certificate_refused(boost::system::error_code ec) noexcept;
// True if the peer has closed the connection, even without a proper end of the TLS stream. False
// for any other error.
bool is_end(boost::system::error_code ec) noexcept;

// Opens connections: looks up the name, tries its addresses, sets socket options, starts TLS. A
// running operation keeps this object alive by a shared_ptr.
class Connector : public std::enable_shared_from_this<Connector> {
 public:
  Connector(boost::asio::any_io_executor executor, Clock& clock, HttpClientOptions options);
  ~Connector();
  Async<std::unique_ptr<Connection>> connect(Url endpoint, TimePoint deadline);
  // As Peers::handshake().
  Async<bool> handshake(std::string host, std::uint16_t port, TimePoint deadline);
  // The next connections begin with the address after the one that was used last.
  void leave(const Url& endpoint);
  const HttpClientOptions& options() const noexcept { return options_; }
  // As the functions of HttpClient with these names.
  Result<void> reconfigure(HttpClientOptions options);
  void keep_address(const Url& endpoint);
  std::string certificate_warning(std::string_view name) const;

 private:
  using Addresses = std::vector<boost::asio::ip::tcp::endpoint>;
  struct Lookup;
  struct LaterLookup;
  std::shared_ptr<Lookup> look_up(const std::string& host, std::uint16_t port);
  void take_later_lookup();
  Async<Addresses> resolve(std::string host, std::uint16_t port, TimePoint deadline);
  Async<std::unique_ptr<Connection>> connect_to(Url endpoint,
                                                boost::asio::ip::tcp::endpoint address);
  Result<void> prepare(boost::asio::ip::tcp::socket& socket,
                       const boost::asio::ip::tcp::endpoint& address) const;
  Result<void> load_tls();

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  HttpClientOptions options_;
  TlsContext tls_;
  std::string tls_files_state_;  // times and sizes of the files that tls_ was made from
  std::map<std::string, std::shared_ptr<Lookup>> lookups_;
  std::map<std::string, Addresses> known_;  // last answers, used while the name service is down
  std::map<std::string, TimePoint> look_up_at_;  // when keep_address() starts the next query
  std::shared_ptr<LaterLookup> later_lookup_;    // the running query of keep_address()
  struct Choice {
    boost::asio::ip::tcp::endpoint used;  // the last connection led to this address
    boost::asio::ip::tcp::endpoint left;  // try this address last
    TimePoint answered_at{};              // of the last handshake with an answer
  };
  std::map<std::string, Choice> choices_;  // by host and port
};

}  // namespace spilo::net
