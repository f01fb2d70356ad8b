// A small HTTP/1.1 client for stores with a JSON interface, for the REST interface of other nodes,
// and for spiloctl.
//
// Use each object only on the executor that it was made with. No call blocks: Asio's resolver looks
// up host names on a background thread, which it starts for the first lookup.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "spilo/core/error.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::net {

// A URL such as http://user:password@host:port/path?query. host(), user() and password() return
// decoded text, target() does not.
class Url {
 public:
  Url() = default;
  Url(std::string host, std::uint16_t port, bool tls = false);

  // Fails with errc::invalid_argument and the reason if the text is no http or https URL with a
  // host. The default port is 80 or 443.
  static Result<Url> parse(std::string_view text);

  bool tls() const noexcept { return tls_; }
  const std::string& host() const noexcept { return host_; }  // IPv6 without brackets
  std::uint16_t port() const noexcept { return port_; }
  const std::string& user() const noexcept { return user_; }
  const std::string& password() const noexcept { return password_; }
  // The path and the query, as written. At least "/".
  const std::string& target() const noexcept { return target_; }
  std::string authority() const;  // "host:port", IPv6 in brackets
  std::string origin() const;     // "https://host:port", without the password
  bool operator==(const Url&) const = default;

 private:
  bool tls_ = false;
  std::string host_;
  std::uint16_t port_ = 0;
  std::string user_;
  std::string password_;
  std::string target_ = "/";
};

// The value of an Authorization header for basic authentication.
std::string basic_authorization(std::string_view user, std::string_view password);

// What a request does on the server. This decides whether the client may send the request again,
// and which error a missing answer causes.
enum class Effect {
  // The request changes nothing, so it may be sent again. If there is no answer, it fails with
  // errc::unavailable or errc::timed_out.
  read,
  // The request has the same result if it is done twice, so it may be sent again. If there is no
  // answer, it fails with errc::ambiguous.
  repeatable_write,
  // The request is never sent again. If there is no answer, it fails with errc::ambiguous.
  write,
};

using HttpHeaders = std::vector<std::pair<std::string, std::string>>;
// The value of the first header with this name, in upper or lower case.
std::optional<std::string_view> find_header(const HttpHeaders& headers,
                                            std::string_view name) noexcept;

class HttpRequest {
 public:
  // By default GET, HEAD and OPTIONS count as reads, and all other methods as writes. Call effect()
  // to change this.
  HttpRequest(std::string method, std::string target, std::string body = {});
  HttpRequest& header(std::string name, std::string value) &;
  HttpRequest& effect(Effect effect) &;
  // Sets a time limit for connecting. If there is no connection at the time `at`, the request fails
  // with errc::unavailable, because it was certainly not sent. A connected request can wait for its
  // answer until the deadline.
  HttpRequest& connect_before(TimePoint at) &;

  const std::string& method() const noexcept { return method_; }
  const std::string& target() const noexcept { return target_; }
  const std::string& body() const noexcept { return body_; }
  const HttpHeaders& headers() const noexcept { return headers_; }
  Effect effect() const noexcept { return effect_; }
  TimePoint connect_before() const noexcept { return connect_before_; }

 private:
  std::string method_;
  std::string target_;
  std::string body_;
  HttpHeaders headers_;
  Effect effect_;
  TimePoint connect_before_ = TimePoint::max();
};

class HttpResponse {
 public:
  HttpResponse() = default;
  HttpResponse(int status, HttpHeaders headers, std::string body);
  int status() const noexcept { return status_; }
  bool ok() const noexcept { return status_ >= 200 && status_ < 300; }
  const std::string& body() const noexcept { return body_; }
  const HttpHeaders& headers() const noexcept { return headers_; }
  // The value of the first header with this name; empty if there is none. The comparison of names
  // ignores case.
  std::string_view header(std::string_view name) const noexcept;

 private:
  int status_ = 0;
  HttpHeaders headers_;
  std::string body_;
};

// Settings for https. The certificate files are read for the first connection, and again after one
// of them has changed.
struct TlsOptions {
  std::string ca_file;    // PEM; empty: the authorities that the system trusts
  std::string cert_file;  // our certificate with its chain, PEM; empty: none
  std::string key_file;   // the key of our certificate; empty: it is in cert_file
  std::string key_password;
  bool verify = true;       // check the server's certificate
  bool verify_host = true;  // check that the certificate is for this host
  std::string server_name;  // empty: the host of the URL
  bool operator==(const TlsOptions&) const = default;
};

struct HttpClientOptions {
  TlsOptions tls;
  std::size_t response_bytes_max = 8u << 20;
  std::size_t idle_per_endpoint = 2;             // number of connections that are kept open
  Duration idle_max = std::chrono::seconds(90);  // older idle connections are not used again
  // TCP keepalive: idle time before the first probe. Further probes follow at intervals of a third
  // of this time.
  Duration keepalive_idle = std::chrono::seconds(5);
  Duration user_timeout{};  // TCP_USER_TIMEOUT; zero: the system's default
};

// An answer that consists of lines and might never end. The destructor closes the connection.
class LineStream {
 public:
  struct State;
  explicit LineStream(std::shared_ptr<State> state);
  ~LineStream();
  LineStream(const LineStream&) = delete;
  LineStream& operator=(const LineStream&) = delete;

  int status() const noexcept;
  // Returns the next line, without its line end. Only one caller at a time.
  //   timed_out    no line came before the deadline; the stream continues, and no text is lost
  //   unavailable  the stream has ended, for the reason in the text; earlier lines are returned
  //                first
  //   protocol     a line is longer than response_bytes_max, or the answer is no HTTP
  //   cancelled    the caller was cancelled
  Async<std::string> next_line(TimePoint deadline);

 private:
  std::shared_ptr<State> state_;
};

// Keeps connections to each endpoint open. Destroy the client only after all calls of request() and
// open_lines() have ended. The line streams that open_lines() returned can outlive the client.
//
// An answer with any HTTP status is a value, not an error. request() and open_lines() have these
// errors:
//   unavailable       certainly not sent: refused, unreachable, name not found, TLS failed, or no
//                     connection before the deadline. For reads also: the connection was lost
//                     before the answer was complete
//   timed_out         a read was sent and had no answer before the deadline
//   ambiguous         a write was sent, at least in part, and has no complete answer
//   denied            the server refused our certificate
//   cancelled         the caller was cancelled
//   protocol          the answer is no HTTP, or too long
//   invalid_argument  a header or the target has a line end
class HttpClient {
 public:
  HttpClient(boost::asio::any_io_executor executor, Clock& clock, HttpClientOptions options);
  ~HttpClient();
  HttpClient(const HttpClient&) = delete;
  HttpClient& operator=(const HttpClient&) = delete;

  // Only the scheme, the host and the port of `endpoint` are used. The path comes from `request`.
  Async<HttpResponse> request(Url endpoint, HttpRequest request, TimePoint deadline);
  // Returns when the head of the answer has arrived. The stream has a connection of its own.
  Async<std::unique_ptr<LineStream>> open_lines(Url endpoint,
                                                HttpRequest request,
                                                TimePoint deadline);

  // Uses the new options for all requests that are sent from now on. Returns an error if the new
  // certificate files can't be used. Then the client goes on with the old ones, if it has any. It
  // also keeps the addresses that it knows.
  Result<void> reconfigure(HttpClientOptions options);
  // Looks up the host of `endpoint` in the background, at most once a minute. If this is called
  // regularly, a first connection to `endpoint` works even if the name service has failed.
  void keep_address(const Url& endpoint);

  // As expiry_warning() in certificate.hpp, for our certificate.
  std::string certificate_warning(std::string_view name) const;

  // True if an idle connection to `endpoint` is open. Sends nothing.
  bool is_connected(const Url& endpoint) const;
  // Closes the idle connections. Busy connections stay open, also after their answer.
  void close_idle() noexcept;
  // Call this if the server at `endpoint` is silent, or can't do its work. Several servers can share
  // a proxy or a name, and a kept-alive connection always leads to the same one. So the next
  // requests open new connections, to the next address of the name if it has several.
  void leave(const Url& endpoint);

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo::net
