// A small HTTP/1.1 server for the node's REST interface. It needs no proxy in front of it:
// everything that a client can use up (bytes, connections, time) has a limit, and each limit is an
// option.
//
// Use it from one strand only, on the executor that it was made with. It supports TLS, keep-alive,
// pipelining, and HTTP/1.0 for old health checkers. Its descriptors are closed on exec, so that a
// PostgreSQL server that outlives its agent does not hold the port.
#pragma once

#include <sys/types.h>

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/awaitable.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/http.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::rest {

// A request and its sender. A class with a constructor, not an aggregate, so that a temporary is
// safe beside co_await (see ports/async.hpp).
class Request {
 public:
  using UserLookup = std::function<std::optional<uid_t>()>;

  Request(net::HttpRequest request,
          std::string peer,
          bool tls,
          bool client_certificate,
          UserLookup user = nullptr)
      : http_(std::move(request)),
        peer_(std::move(peer)),
        tls_(tls),
        client_certificate_(client_certificate),
        user_(std::move(user)) {}

  const std::string& method() const noexcept { return http_.method(); }
  const std::string& target() const noexcept { return http_.target(); }
  const std::string& body() const noexcept { return http_.body(); }
  // The value of the first header with this name; empty if there is none. The comparison of names
  // ignores case.
  std::string_view header(std::string_view name) const noexcept;
  bool has_header(std::string_view name) const noexcept;
  const std::string& peer() const noexcept { return peer_; }  // "10.0.0.3", "::1"; no port
  bool tls() const noexcept { return tls_; }
  // True if the client has shown a certificate that the configured authority has signed.
  bool client_certificate() const noexcept { return client_certificate_; }
  // The user of a client on this machine; nothing if it is unknown. Each call asks the kernel.
  std::optional<uid_t> local_user() const { return user_ ? user_() : std::nullopt; }

 private:
  net::HttpRequest http_;
  std::string peer_;
  bool tls_;
  bool client_certificate_;
  UserLookup user_;
};

// Answers the requests. One instance serves all connections, so calls may overlap. When the server
// stops, it cancels calls that take too long, with cancellation_type::terminal.
class HttpHandler {
 public:
  virtual ~HttpHandler() = default;
  // Called when the head of a request has arrived, before the body is read. Status 0 accepts the
  // request, and handle() follows; any other status refuses it. So an unauthorised client can't
  // make the server buffer a body.
  virtual boost::asio::awaitable<net::HttpResponse> admit(Request head);
  // The server adds Content-Length, Date, Server and Connection. Status 0 closes the connection
  // without an answer.
  virtual boost::asio::awaitable<net::HttpResponse> handle(Request request) = 0;
};

enum class ClientCertificates {
  none,      // the server does not ask for one
  optional,  // the server asks for one, and verifies it if there is one
  required,  // without one the handshake fails, for every path
};

struct TlsServerOptions {
  std::string cert_file;  // PEM, with its chain
  std::string key_file;   // empty: the key is in cert_file
  std::string key_password;
  std::string ca_file;  // the authority that signs client certificates
  std::string ciphers;  // OpenSSL's list for TLS 1.2; empty: its default
  ClientCertificates client_certificates = ClientCertificates::none;
};

struct HttpServerOptions {
  std::string address = "127.0.0.1";  // address or name; "", "*" or "::": all, IPv4 and IPv6
  std::uint16_t port = 8008;          // 0: any free port, see HttpServer::port()
  std::optional<TlsServerOptions> tls;

  std::size_t header_bytes_max = 16 * 1024;
  std::size_t body_bytes_max = 1024 * 1024;
  // The highest number of open connections; a low limit of open files lowers it. A further client
  // waits until the oldest connection has made room. A complete request is still answered.
  std::size_t connections_max = 256;
  Duration head_timeout = std::chrono::seconds(5);   // from the first byte (or the TLS hello)
  Duration body_timeout = std::chrono::seconds(10);  // from the end of the head
  Duration idle_timeout = std::chrono::seconds(30);  // between requests, and before the first byte
  Duration write_timeout = std::chrono::seconds(10);

  std::string server = "spilo";    // the Server header; empty: none
  net::HttpHeaders extra_headers;  // added to every answer
};

class HttpServer {
 public:
  // Binds the address and listens immediately, so that a taken port is found before anything else
  // starts. Connections are accepted only while run() runs. A host name is looked up here, and this
  // blocks. `handler` and `clock` must outlive run().
  //   unavailable       the address is taken, or does not belong to this machine
  //   invalid_argument  there is no such address, or certificate, key or authority can't be used
  //   denied            no permission for this port
  static Result<std::unique_ptr<HttpServer>> listen(boost::asio::any_io_executor executor,
                                                    Clock& clock,
                                                    HttpServerOptions options,
                                                    HttpHandler& handler,
                                                    Logger logger = {});
  ~HttpServer();
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;

  std::uint16_t port() const noexcept;
  std::size_t connections() const noexcept;

  // Accepts connections and serves them until stop() is called, or until it is cancelled with
  // cancellation_type::terminal. Returns when the last connection is closed. Call it once.
  boost::asio::awaitable<void> run();
  // Tells run() to end, and returns immediately. From now on no new connections are accepted, and
  // idle connections are closed. Running requests can go on for the time `grace`, and are then
  // cancelled.
  void stop(Duration grace);

  // Applies new options to new connections. Certificates are read again. Port 0 means the current
  // port. After an error (see listen()) the old options still apply.
  Result<void> reload(HttpServerOptions options);
  // As net::expiry_warning(), for the certificate of this server.
  std::string certificate_warning() const;

 private:
  struct Impl;
  explicit HttpServer(std::shared_ptr<Impl> impl);
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo::rest
