// One connection of a client, from its first byte to its close. Private to rest/.
#pragma once

#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/steady_timer.hpp>
#include <memory>
#include <string>

#include "net/connection.hpp"
#include "rest/http_server.hpp"

namespace spilo::rest {

class Session : public std::enable_shared_from_this<Session> {
 public:
  // All referenced objects must outlive the session.
  Session(boost::asio::ip::tcp::socket client,
          net::TlsContext tls,
          std::string peer,
          const HttpServerOptions& options,
          HttpHandler& handler,
          Clock& clock,
          const Logger& logger);

  boost::asio::awaitable<void> run();

  boost::asio::ip::tcp::socket& socket() noexcept { return connection_.socket(); }
  // Ends the session after its next answer.
  void end_keep_alive() noexcept { finishing_ = true; }
  // Ends the session as soon as it would have to wait for its client. A request that has arrived
  // completely is still answered.
  void give_way();
  // Ends the session after the current request, or now if there is none.
  void finish_soon();
  // Ends the session now, even in the middle of a request.
  void abort();
  boost::asio::cancellation_signal& cancellation() noexcept { return cancellation_; }

 private:
  struct Incoming;  // the parser's state, in http_server.cpp

  boost::asio::awaitable<bool> serve_one();
  boost::asio::awaitable<bool> read_head(Incoming& incoming);
  boost::asio::awaitable<bool> read_body(Incoming& incoming);
  boost::asio::awaitable<bool> fill();
  boost::asio::awaitable<bool> send(net::HttpResponse response, bool head_only, bool keep);
  boost::asio::awaitable<void> refuse(int status, std::string sentence);
  boost::asio::awaitable<void> close_gently();
  boost::asio::awaitable<net::HttpResponse> answer(Request request);
  std::string serialize(const net::HttpResponse& response, bool head_only, bool keep) const;
  void arm(Duration limit);
  void disarm();

  net::Connection connection_;
  std::string peer_;
  Request::UserLookup user_;
  const HttpServerOptions& options_;
  HttpHandler& handler_;
  Clock& clock_;
  const Logger& logger_;
  boost::asio::steady_timer timer_;
  boost::asio::cancellation_signal cancellation_;
  std::string buffer_;       // received and not yet parsed
  std::uint64_t armed_ = 0;  // counts calls of arm(): the end of an older timer is ignored
  bool late_ = false;        // the current time limit has passed
  bool idle_ = true;         // no byte of the next request has arrived
  bool finishing_ = false;
  bool lingers_ = true;  // close_gently() may wait for the client
  bool aborted_ = false;
  bool client_certificate_ = false;
};

}  // namespace spilo::rest
