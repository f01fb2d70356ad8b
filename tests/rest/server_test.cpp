// Tests the real server, on a free port of this machine, with clients that behave badly.
#include "rest/http_server.hpp"

#include <doctest/doctest.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/connect.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/read_until.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "net/http_peers.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/child.hpp"
#include "support/run.hpp"
#include "support/text.hpp"

using namespace spilo;
using test::has;
using namespace spilo::rest;
using namespace std::chrono_literals;
namespace asio = boost::asio;
using tcp = asio::ip::tcp;

namespace {

constexpr auto as_result = asio::as_tuple(asio::use_awaitable);

asio::awaitable<net::HttpResponse> echo(Request request) {
  net::HttpHeaders headers;
  headers.emplace_back("X-Evil", "a\r\nInjected: yes");
  co_return net::HttpResponse(200,
                              std::move(headers),
                              request.method() + " " + request.target() + " " + request.body() +
                                  (request.client_certificate() ? " certified" : "") + " from " +
                                  request.peer());
}

struct TestHandler final : HttpHandler {
  asio::awaitable<net::HttpResponse> admit(Request head) override {
    ++admitted;
    if (head.target() == "/forbidden") co_return net::HttpResponse(403, net::HttpHeaders(), "no");
    co_return net::HttpResponse();
  }
  asio::awaitable<net::HttpResponse> handle(Request request) override {
    ++handled;
    return answer(std::move(request));
  }
  std::function<asio::awaitable<net::HttpResponse>(Request)> answer = echo;
  int admitted = 0;
  int handled = 0;
};

struct ServerFixture {
  explicit ServerFixture(HttpServerOptions options = {}) {
    options.port = 0;
    auto made = HttpServer::listen(io.get_executor(), clock, std::move(options), handler);
    REQUIRE(made.has_value());
    server = std::move(*made);
    asio::co_spawn(io, server->run(), [this](std::exception_ptr failure) {
      ended = true;
      if (failure) std::rethrow_exception(failure);
    });
  }
  ~ServerFixture() {
    if (!ended) server->stop(0ms);
    CHECK(test::run_until(io, [this] { return ended; }, 60s));
    CHECK(server->connections() == 0);
  }
  // Sends `text`, then returns everything that the server sends until it closes the connection.
  std::string talk(std::string text) {
    auto outcome = test::run(io, conversation(std::move(text)));
    REQUIRE(outcome.has_value());
    return *outcome;
  }
  Async<std::string> conversation(std::string text) {
    tcp::socket socket(io);
    auto connected = co_await socket.async_connect(endpoint(), as_result);
    if (std::get<0>(connected)) co_return Error(errc::unavailable, "connect");
    // Ignore errors: a server that has refused the request can reset the connection while we still
    // send.
    co_await asio::async_write(socket, asio::buffer(text), as_result);
    std::string out;
    co_await asio::async_read(socket, asio::dynamic_buffer(out), as_result);
    co_return out;
  }
  tcp::endpoint endpoint() const {
    return tcp::endpoint(asio::ip::address_v4::loopback(), server->port());
  }
  tcp::socket connect() {
    tcp::socket socket(io);
    socket.connect(endpoint());
    return socket;
  }
  // Opens connections that send `text` and then do nothing.
  std::vector<tcp::socket> crowd(int size, const std::string& text) {
    std::vector<tcp::socket> out;
    for (int i = 0; i < size; ++i) asio::write(out.emplace_back(connect()), asio::buffer(text));
    return out;
  }

  asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  TestHandler handler;
  std::unique_ptr<HttpServer> server;
  bool ended = false;
};

std::size_t count(const std::string& text, std::string_view part) {
  std::size_t n = 0;
  for (auto at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++n;
  return n;
}

}  // namespace

TEST_CASE("rest server: keep-alive, pipelining, and no header injection") {
  ServerFixture f;
  const auto text = f.talk(
      "GET /one HTTP/1.1\r\nHost: x\r\n\r\n"
      "POST /two HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody"
      "PUT /three HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"
      "GET /four HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
  CHECK(count(text, "HTTP/1.1 200 OK\r\n") == 4);
  CHECK(has(text, "GET /one  from 127.0.0.1"));
  CHECK(has(text, "POST /two body from"));
  CHECK(has(text, "PUT /three abcde from"));
  CHECK(has(text, "GET /four"));
  CHECK(count(text, "Connection: close\r\n") == 1);
  CHECK(!has(text, "\r\nInjected:"));
  CHECK(has(text, " GMT\r\n"));
}

TEST_CASE("rest server: HTTP/1.0 ends with its answer; HEAD has no body") {
  ServerFixture f;
  const auto old = f.talk("GET /old HTTP/1.0\r\n\r\n");
  CHECK(has(old, "GET /old"));
  CHECK(has(old, "Connection: close"));
  const auto head = f.talk("HEAD /x HTTP/1.1\r\nConnection: close\r\n\r\n");
  CHECK(has(head, "HTTP/1.1 200 OK\r\n"));
  CHECK(head.substr(head.size() - 4) == "\r\n\r\n");
}

TEST_CASE("rest server: an answer has the date") {
  ServerFixture f;
  const std::time_t before = std::chrono::system_clock::to_time_t(f.clock.wall_now());
  const auto answer = f.talk("GET / HTTP/1.0\r\n\r\n");
  bool found = false;
  const std::time_t after = std::chrono::system_clock::to_time_t(f.clock.wall_now());
  for (std::time_t second = before; second <= after; ++second) {
    char line[64];
    std::strftime(line, sizeof line, "Date: %a, %d %b %Y %T GMT\r\n", std::gmtime(&second));
    found = found || has(answer, line);
  }
  CHECK_MESSAGE(found, answer);
}

TEST_CASE("rest server: invalid requests are refused") {
  ServerFixture f;
  CHECK(has(f.talk("hello\r\n\r\n"), "HTTP/1.1 400 "));
  CHECK(has(f.talk("GET / HTTP/3.0\r\n\r\n"), "HTTP/1.1 505 "));
  CHECK(has(f.talk("POST / HTTP/1.1\r\nContent-Length: -5\r\n\r\n"), "HTTP/1.1 400 "));
  CHECK(f.handler.handled == 0);
}

TEST_CASE("rest server: limits on bytes") {
  HttpServerOptions options;
  options.header_bytes_max = 1024;
  options.body_bytes_max = 2000;
  options.idle_timeout = 1s;
  ServerFixture f(options);
  const auto header = f.talk("GET / HTTP/1.1\r\nX: " + std::string(5000, 'x') + "\r\n\r\n");
  CHECK(has(header, "HTTP/1.1 431 "));
  CHECK(has(header, "1024 bytes"));
  const auto body =
      f.talk("POST / HTTP/1.1\r\nContent-Length: 500000\r\n\r\n" + std::string(500000, 'x'));
  CHECK(has(body, "HTTP/1.1 413 "));
  CHECK(has(body, "2000 bytes"));
  std::string chunked = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
  for (int i = 0; i < 30; ++i) chunked += "64\r\n" + std::string(100, 'c') + "\r\n";
  CHECK(has(f.talk(chunked + "0\r\n\r\n"), "HTTP/1.1 413 "));
  CHECK(f.handler.handled == 0);
  const auto fits = f.talk("POST / HTTP/1.1\r\nConnection: close\r\nContent-Length: 2000\r\n\r\n" +
                           std::string(2000, 'x'));
  CHECK(has(fits, "HTTP/1.1 200 "));
}

TEST_CASE("rest server: limits on time") {
  // Each case shortens only one time limit. Otherwise another limit could expire first on a busy
  // machine.
  HttpServerOptions options;
  options.head_timeout = options.body_timeout = options.idle_timeout = 30s;
  SUBCASE("head") {
    options.head_timeout = 100ms;
    ServerFixture f(options);
    const auto head = f.talk("GET / HTTP/1.1\r\nHost: slo");
    CHECK(has(head, "HTTP/1.1 408 "));
    CHECK(has(head, "head did not arrive within 0.1 s"));
    CHECK(f.handler.handled == 0);
  }
  SUBCASE("body") {
    options.body_timeout = 100ms;
    ServerFixture f(options);
    const auto body = f.talk("POST / HTTP/1.1\r\nContent-Length: 10\r\n\r\nslow");
    CHECK(has(body, "HTTP/1.1 408 "));
    CHECK(has(body, "body did not arrive"));
    CHECK(f.handler.handled == 0);
  }
  SUBCASE("idle") {
    options.idle_timeout = 1s;
    ServerFixture f(options);
    // A client that sends nothing gets no answer, and its connection is closed after
    // `idle_timeout`.
    CHECK(f.talk("").empty());
    const auto once = f.talk("GET / HTTP/1.1\r\n\r\n");
    CHECK(count(once, "HTTP/1.1") == 1);
    CHECK(f.handler.handled == 1);
  }
}

TEST_CASE("rest server: a change is not carried out after its client has given up") {
  ServerFixture f;
  const auto send = [&f] {
    auto socket = f.connect();
    asio::write(socket, asio::buffer(std::string("POST /a HTTP/1.0\r\n\r\n")));
    socket.shutdown(tcp::socket::shutdown_send);
    return socket;
  };
  const auto answer = [&f](tcp::socket& socket) {
    std::string out;
    bool done = false;
    asio::async_read(socket, asio::dynamic_buffer(out), [&done](auto, auto) { done = true; });
    REQUIRE(test::run_until(f.io, [&done] { return done; }, 60s));
    return out;
  };
  // The server does not run while this client waits for an answer, like a frozen agent.
  auto late = send();
  pollfd answered{late.native_handle(), POLLIN, 0};
  REQUIRE(::poll(&answered, 1, 1100) == 0);
  CHECK(has(answer(late), " 408 "));
  CHECK(f.handler.handled == 0);
  // This client has closed only its direction, as `nc` does.
  auto prompt = send();
  CHECK(has(answer(prompt), " 200 "));
}

TEST_CASE("rest server: the body of a refused request is not read") {
  HttpServerOptions options;
  options.idle_timeout = 1s;
  ServerFixture f(options);
  const auto refused = f.talk("POST /forbidden HTTP/1.1\r\nContent-Length: 100000\r\n\r\n");
  CHECK(has(refused, "HTTP/1.1 403 "));
  CHECK(has(refused, "Connection: close"));
  CHECK(f.handler.handled == 0);
  const auto waits =
      f.talk("POST /ok HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nhi");
  CHECK(waits.find("HTTP/1.1 100 Continue\r\n\r\n") == 0);
  CHECK(has(waits, "POST /ok hi"));
}

TEST_CASE("rest server: clients that do not finish make room for a health check") {
  HttpServerOptions options;
  options.connections_max = 8;
  options.head_timeout = options.body_timeout = options.idle_timeout = options.write_timeout = 1h;
  ServerFixture f(options);
  f.handler.answer = [](Request request) -> asio::awaitable<net::HttpResponse> {
    const std::size_t size = request.target() == "/large" ? 8 << 20 : 0;
    co_return net::HttpResponse(200, net::HttpHeaders(), std::string(size, 'x'));
  };
  for (const std::string sent : {"",
                                 "GET /pri",
                                 "GET / HTTP/1.1\r\nHost: x\r\n",
                                 "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf",
                                 "GET / HTTP/1.1\r\n\r\n",
                                 "GET /large HTTP/1.1\r\n\r\n"}) {
    CAPTURE(sent);
    const auto crowd = f.crowd(30, sent);
    CHECK(has(f.talk("GET /primary HTTP/1.0\r\n\r\n"), "HTTP/1.1 200 "));
    CHECK(f.server->connections() <= 8);
  }
}

TEST_CASE("rest server: a full server completes its requests, and a new client waits") {
  HttpServerOptions options;
  options.connections_max = 2;
  ServerFixture f(options);
  // Both requests stay in the handler until the third client has waited longer than its patience.
  f.handler.answer = [&](Request request) -> asio::awaitable<net::HttpResponse> {
    if (request.target() == "/slow") co_await sleep_until(f.clock, f.clock.now() + 700ms);
    co_return net::HttpResponse(200, net::HttpHeaders(), "done");
  };
  auto busy = f.crowd(2, "GET /slow HTTP/1.1\r\n\r\n");
  CHECK(has(f.talk("GET /primary HTTP/1.0\r\n\r\n"), "HTTP/1.1 200 "));
  for (auto& socket : busy) {
    REQUIRE(test::run_until(f.io, [&] { return socket.available() > 0; }, 30s));
    std::string text;
    asio::read_until(socket, asio::dynamic_buffer(text), "done");
    CHECK(has(text, "HTTP/1.1 200 "));
  }
}

TEST_CASE("rest server: clients leave descriptors for the agent") {
  ServerFixture f;
  const auto crowd = f.crowd(60, "GET /pri");
  rlimit before{};
  REQUIRE(::getrlimit(RLIMIT_NOFILE, &before) == 0);
  const rlimit low{110, before.rlim_max};  // the clients of this test use 60 of them
  REQUIRE(::setrlimit(RLIMIT_NOFILE, &low) == 0);
  CHECK(has(f.talk("GET /primary HTTP/1.0\r\n\r\n"), "HTTP/1.1 200 "));
  CHECK(f.server->connections() <= 23);
  ::setrlimit(RLIMIT_NOFILE, &before);
}

TEST_CASE("rest server: the address :: includes IPv4") {
  HttpServerOptions options;
  options.address = "::";
  ServerFixture f(options);
  CHECK(has(f.talk("GET / HTTP/1.0\r\n\r\n"), " from 127.0.0.1"));
}

TEST_CASE("rest server: a handler that throws costs one answer, not the server") {
  ServerFixture f;
  f.handler.answer = [](Request) -> asio::awaitable<net::HttpResponse> {
    throw std::runtime_error("as told");
    co_return net::HttpResponse();
  };
  CHECK(has(f.talk("GET / HTTP/1.1\r\nConnection: close\r\n\r\n"), "HTTP/1.1 500 "));
  f.handler.answer = echo;
  CHECK(has(f.talk("GET / HTTP/1.1\r\nConnection: close\r\n\r\n"), "HTTP/1.1 200 "));
}

TEST_CASE("rest server: stopping lets requests in flight end") {
  ServerFixture f;
  bool release = false;
  f.handler.answer = [&](Request) -> asio::awaitable<net::HttpResponse> {
    while (!release) co_await sleep_until(f.clock, f.clock.now() + 5ms);
    co_return net::HttpResponse(200, net::HttpHeaders(), "the last word");
  };
  auto idle = f.connect();
  std::string text;
  asio::co_spawn(f.io,
                 f.conversation("GET / HTTP/1.1\r\n\r\n"),
                 [&](std::exception_ptr, Result<std::string> said) { text = *said; });
  REQUIRE(test::run_until(f.io, [&] { return f.handler.handled == 1; }, 30s));
  f.server->stop(30s);
  const auto port = f.server->port();
  REQUIRE(test::run_until(f.io, [&] { return f.server->connections() == 1; }, 30s));
  // The port is free immediately: a new server can listen while the old one finishes its requests.
  HttpServerOptions options;
  options.port = port;
  CHECK(HttpServer::listen(f.io.get_executor(), f.clock, options, f.handler).has_value());
  CHECK(!f.ended);
  release = true;
  CHECK(test::run_until(f.io, [&] { return f.ended && !text.empty(); }, 30s));
  CHECK(has(text, "the last word"));
  CHECK(has(text, "Connection: close"));
}

TEST_CASE("rest server: stopping cancels what does not end in time") {
  ServerFixture f;
  bool cancelled = false;
  f.handler.answer = [&](Request) -> asio::awaitable<net::HttpResponse> {
    const bool waited = co_await sleep_until(f.clock, f.clock.now() + 1h);
    cancelled = !waited;
    co_return net::HttpResponse(200, net::HttpHeaders(), "never seen");
  };
  std::string text = "?";
  asio::co_spawn(f.io,
                 f.conversation("GET / HTTP/1.1\r\n\r\n"),
                 [&](std::exception_ptr, Result<std::string> said) { text = *said; });
  REQUIRE(test::run_until(f.io, [&] { return f.handler.handled == 1; }, 30s));
  f.server->stop(50ms);
  CHECK(test::run_until(f.io, [&] { return f.ended && text != "?"; }, 30s));
  CHECK(cancelled);
  CHECK(text.empty());
}

TEST_CASE("rest server: a port in use is reported before anything else") {
  ServerFixture f;
  HttpServerOptions options;
  options.port = f.server->port();
  const auto second = HttpServer::listen(f.io.get_executor(), f.clock, options, f.handler);
  REQUIRE(!second.has_value());
  CHECK(second.error().is(errc::unavailable));
  CHECK(has(second.error().detail(), "is taken by another process"));
  CHECK(has(second.error().detail(), std::to_string(options.port)));
  options.address = "192.0.2.1";
  const auto foreign = HttpServer::listen(f.io.get_executor(), f.clock, options, f.handler);
  REQUIRE(!foreign.has_value());
  CHECK(has(foreign.error().detail(), "no address of this machine"));
}

TEST_CASE("rest server: a postmaster does not inherit the sockets") {
  ServerFixture f;
  const auto guest = f.connect();
  REQUIRE(test::run_until(f.io, [&] { return f.server->connections() == 1; }, 30s));
  int sockets = 0;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
    const int fd = std::atoi(entry.path().filename().c_str());
    sockaddr_storage name{};
    socklen_t size = sizeof name;
    if (::getsockname(fd, reinterpret_cast<sockaddr*>(&name), &size) != 0) continue;
    if (name.ss_family != AF_INET || fd == const_cast<tcp::socket&>(guest).native_handle())
      continue;
    ++sockets;
    CHECK((::fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0);
  }
  CHECK(sockets == 2);
}

namespace {

// Certificates made by openssl. `server` (for 127.0.0.1) and `client` have the same authority,
// `stranger` has another one.
struct Certificates {
  Certificates() {
    dir = folder.path();
    authority("ca");
    authority("foreign");
    issue("server", "ca", "subjectAltName=IP:127.0.0.1");
    issue("client", "ca", "basicConstraints=CA:FALSE");
    issue("stranger", "foreign", "basicConstraints=CA:FALSE");
  }
  void sh(const std::string& command) const {
    CAPTURE(command);
    REQUIRE(std::system(("cd " + dir + " && " + command + " >log 2>&1").c_str()) == 0);
  }
  void authority(const std::string& name) {
    sh("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj "
       "/CN=" +
       name + " -keyout " + name + ".key -out " + name + ".pem");
  }
  void issue(const std::string& name, const std::string& by, const std::string& extension) {
    sh("openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=" + name +
       " -keyout " + name + ".key -out " + name + ".csr && printf '" + extension +
       "' > ext && openssl x509 -req -days 2 -in " + name + ".csr -CA " + by + ".pem -CAkey " + by +
       ".key -CAcreateserial -extfile ext -out " + name + ".pem");
  }
  std::string operator()(const char* file) const { return dir + "/" + file; }
  test::TempDir folder;
  std::string dir;
};

struct LaterClock final : Clock {
  explicit LaterClock(asio::any_io_executor executor) : real(std::move(executor)) {}
  TimePoint now() const noexcept override { return real.now(); }
  WallTime wall_now() const noexcept override { return real.wall_now() + later; }
  void async_wait(TimePoint at,
                  asio::any_completion_handler<void(boost::system::error_code)> done) override {
    real.async_wait(at, std::move(done));
  }
  SystemClock real;
  std::chrono::hours later{0};
};

Result<net::HttpResponse> https(ServerFixture& f,
                                const Certificates& files,
                                const char* certificate) {
  net::HttpClientOptions options;
  options.tls.ca_file = files("ca.pem");
  if (certificate != nullptr) {
    options.tls.cert_file = files((std::string(certificate) + ".pem").c_str());
    options.tls.key_file = files((std::string(certificate) + ".key").c_str());
  }
  net::HttpClient client(f.io.get_executor(), f.clock, options);
  return test::run(f.io,
                   client.request(net::Url("127.0.0.1", f.server->port(), true),
                                  net::HttpRequest("GET", "/tls"),
                                  f.clock.now() + 30s));
}

}  // namespace

TEST_CASE("rest server: a reload changes its address, or keeps the old one after an error") {
  ServerFixture f;
  const std::string question = "GET / HTTP/1.0\r\n\r\n";
  const auto first = f.server->port();
  HttpServerOptions moved;
  moved.address = "127.0.0.2";
  moved.port = first;
  moved.extra_headers.emplace_back("X-New", "yes");
  REQUIRE(f.server->reload(moved).has_value());
  CHECK(f.server->port() == first);
  CHECK_THROWS(f.connect());  // the server has left 127.0.0.1
  moved.address = "127.0.0.1";
  REQUIRE(f.server->reload(moved).has_value());
  CHECK(has(f.talk(question), "X-New: yes"));
  moved.address = "192.0.2.1";  // reserved for documentation, so no machine has it
  const auto refused = f.server->reload(moved);
  REQUIRE(!refused.has_value());
  CHECK(has(refused.error().detail(), "192.0.2.1"));
  CHECK(has(f.talk(question), "200 OK"));
}

TEST_CASE("rest server: TLS and client certificates") {
  const Certificates files;
  HttpServerOptions options;
  options.tls = TlsServerOptions();
  options.tls->cert_file = files("server.pem");
  options.tls->key_file = files("server.key");
  SUBCASE("none") {
    ServerFixture f(options);
    const auto answer = https(f, files, nullptr);
    REQUIRE(answer.has_value());
    CHECK(answer->body() == "GET /tls  from 127.0.0.1");
    // A client that sends plain text to a TLS port loses its own connection. Other clients are not
    // affected.
    CHECK(!has(f.talk("GET / HTTP/1.1\r\n\r\n"), "200"));
    CHECK(https(f, files, nullptr).has_value());
  }
  SUBCASE("unfinished handshakes make room") {
    options.connections_max = 8;
    options.head_timeout = 1h;
    ServerFixture f(options);
    const auto crowd = f.crowd(30, "\x16\x03\x01");
    CHECK(https(f, files, nullptr).has_value());
  }
  options.tls->ca_file = files("ca.pem");
  SUBCASE("optional") {
    options.tls->client_certificates = ClientCertificates::optional;
    ServerFixture f(options);
    CHECK(https(f, files, nullptr)->body() == "GET /tls  from 127.0.0.1");
    CHECK(https(f, files, "client")->body() == "GET /tls  certified from 127.0.0.1");
    CHECK(!https(f, files, "stranger").has_value());
  }
  SUBCASE("required") {
    options.tls->client_certificates = ClientCertificates::required;
    ServerFixture f(options);
    CHECK(!https(f, files, nullptr).has_value());
    CHECK(https(f, files, "client")->body() == "GET /tls  certified from 127.0.0.1");
    CHECK(!https(f, files, "stranger").has_value());
    CHECK(f.handler.handled == 1);
  }
  SUBCASE("reload: a bad certificate leaves the old one in use") {
    ServerFixture f(options);
    options.port = 0;
    auto broken = options;
    broken.tls->key_file = files("client.key");
    const auto refused = f.server->reload(broken);
    REQUIRE(!refused.has_value());
    CHECK(has(refused.error().detail(), "client.key"));
    CHECK(https(f, files, nullptr).has_value());
    auto strict = options;
    strict.tls->client_certificates = ClientCertificates::required;
    REQUIRE(f.server->reload(strict).has_value());
    CHECK(!https(f, files, nullptr).has_value());
    strict.tls.reset();
    REQUIRE(f.server->reload(strict).has_value());
    CHECK(has(f.talk("GET / HTTP/1.0\r\n\r\n"), "200 OK"));
  }
  SUBCASE("a client goes on with its old certificate while the new one can't be used") {
    options.tls->client_certificates = ClientCertificates::required;
    ServerFixture f(options);
    net::HttpPeersOptions client;
    client.http.tls.verify = false;
    client.http.tls.cert_file = files("client.pem");
    client.http.tls.key_file = files("client.key");
    net::HttpPeers peers(f.io.get_executor(), f.clock, client);
    const auto ask = [&] {
      const auto url = net::Url("127.0.0.1", f.server->port(), true).origin();
      return test::run(f.io, peers.probe(NodeName(), url, f.clock.now() + 30s))->problem;
    };
    CHECK(has(ask(), "its answer is not JSON"));
    files.sh("cp server.key client.key");  // the certificate follows later
    const auto refused = peers.reconfigure(client);
    REQUIRE(refused.has_error());
    CHECK(has(refused.error().detail(), "client.key"));
    CHECK(has(ask(), "its answer is not JSON"));
  }
  SUBCASE("a client whose certificate can't be used from the start names the file") {
    options.tls->client_certificates = ClientCertificates::required;
    ServerFixture f(options);
    net::HttpPeersOptions client;
    client.http.tls.verify = false;
    client.http.tls.cert_file = files("none.pem");
    net::HttpPeers peers(f.io.get_executor(), f.clock, client);
    CHECK(peers.reconfigure(client).has_error());
    const auto url = net::Url("127.0.0.1", f.server->port(), true).origin();
    const auto answer = test::run(f.io, peers.probe(NodeName(), url, f.clock.now() + 30s));
    CHECK_MESSAGE(has(answer->problem, "none.pem"), answer->problem);
  }
  SUBCASE("a warning before a certificate expires") {  // they are valid for two days
    asio::io_context io;
    LaterClock clock(io.get_executor());
    TestHandler handler;
    options.port = 0;
    const auto server = HttpServer::listen(io.get_executor(), clock, options, handler);
    REQUIRE(server.has_value());
    net::HttpPeersOptions client;
    client.http.tls.cert_file = files("client.pem");
    client.http.tls.key_file = files("client.key");
    const net::HttpPeers peers(io.get_executor(), clock, client);
    CHECK((*server)->certificate_warning().empty());
    CHECK(peers.certificate_warning().empty());
    clock.later = 47h;
    CHECK(has((*server)->certificate_warning(), "REST interface expires at"));
    CHECK(has(peers.certificate_warning(), "expires at"));
    clock.later = 49h;
    CHECK(has((*server)->certificate_warning(), "has expired at"));
  }
  SUBCASE("unusable files are named") {
    asio::io_context io;
    SystemClock clock(io.get_executor());
    TestHandler handler;
    options.port = 0;
    options.tls->cert_file = files("none.pem");
    const auto missing = HttpServer::listen(io.get_executor(), clock, options, handler);
    REQUIRE(!missing.has_value());
    CHECK(missing.error().is(errc::invalid_argument));
    CHECK(has(missing.error().detail(), "none.pem"));
    options.tls->ca_file.clear();
    options.tls->client_certificates = ClientCertificates::optional;
    const auto no_authority = HttpServer::listen(io.get_executor(), clock, options, handler);
    REQUIRE(!no_authority.has_value());
    CHECK(has(no_authority.error().detail(), "cafile"));
  }
}

TEST_CASE("a client notices a new authority in the file of the system") {
  const Certificates files;
  HttpServerOptions options;
  options.tls = TlsServerOptions();
  options.tls->cert_file = files("server.pem");
  options.tls->key_file = files("server.key");
  ServerFixture f(options);
  files.sh("cp foreign.pem system.pem");
  ::setenv("SSL_CERT_FILE", files("system.pem").c_str(), 1);
  ::setenv("SSL_CERT_DIR", files("none").c_str(), 1);
  net::HttpClient client(f.io.get_executor(), f.clock, net::HttpClientOptions());
  const auto ask = [&] {
    const net::Url url("127.0.0.1", f.server->port(), true);
    return test::run(f.io, client.request(url, net::HttpRequest("GET", "/"), f.clock.now() + 30s));
  };
  CHECK(ask().has_error());
  files.sh("cp ca.pem system.pem");
  CHECK(ask().has_value());
  ::unsetenv("SSL_CERT_FILE");
  ::unsetenv("SSL_CERT_DIR");
}

// Without a terminal, OpenSSL would read the password from the standard input.
TEST_CASE("a client does not ask the terminal for the password of its key") {
  const Certificates files;
  files.sh("openssl pkey -in client.key -aes256 -passout pass:secret -out locked.key");
  HttpServerOptions options;
  options.tls = TlsServerOptions();
  options.tls->cert_file = files("server.pem");
  options.tls->key_file = files("server.key");
  ServerFixture f(options);
  int terminal[2];
  REQUIRE(::pipe(terminal) == 0);
  REQUIRE(::write(terminal[1], "secret\n", 7) == 7);
  const int input = ::dup(0);
  ::dup2(terminal[0], 0);
  net::HttpClientOptions locked;
  locked.tls.ca_file = files("ca.pem");
  locked.tls.cert_file = files("client.pem");
  locked.tls.key_file = files("locked.key");
  net::HttpClient client(f.io.get_executor(), f.clock, locked);
  const net::Url url("127.0.0.1", f.server->port(), true);
  const auto answer =
      test::run(f.io, client.request(url, net::HttpRequest("GET", "/"), f.clock.now() + 30s));
  ::dup2(input, 0);
  for (const int fd : {input, terminal[0], terminal[1]}) ::close(fd);
  REQUIRE(answer.has_error());
  CHECK(has(answer.error().detail(), "locked.key"));
}
