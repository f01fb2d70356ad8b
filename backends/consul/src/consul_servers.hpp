// The agents and servers of one Consul data centre. Private.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "consul_store.hpp"
#include "consul_wire.hpp"
#include "net/server_choice.hpp"

namespace spilo::consul {

class Answer {
 public:
  Answer() = default;
  Answer(net::HttpResponse what, TimePoint at, std::string who)
      : response(std::move(what)), sent(at), server(std::move(who)) {}
  net::HttpResponse response;
  TimePoint sent{};  // taken before the request was sent
  std::string server;
};

class Servers {
 public:
  Servers(boost::asio::any_io_executor executor, Clock& clock, const Options& options);

  // Sends one request and returns the answer. Tries the servers in turn until the deadline, as far
  // as the kind of request allows. Besides status 200, these count as answers: 404 to a read, if
  // Consul sent it; 404 to a session request; 409 to a write; the refusal of a session because of
  // its ttl or an unknown node.
  Async<Answer> call(std::string method,
                     std::string target,
                     std::string body,
                     wire::Kind kind,
                     TimePoint deadline);
  // Asks only the current server, and only once. For blocking queries.
  Async<Answer> ask(std::string target, TimePoint deadline);

  void use_token(std::string token);
  Result<void> use_certificates(const Options& options);

  void leave(std::size_t server, const Error& reason);
  std::size_t current() const noexcept { return servers_.current(); }
  // Called when a request to a server has failed, and when the store switches to another server.
  // The blocking query must then end and start again at the new server. It might not notice by
  // itself that the old server is dead.
  std::function<void()> on_leave;
  Duration longest_pause = Duration::max();  // between two rounds of call()

  net::Backoff backoff() noexcept { return servers_.backoff(); }
  std::uint64_t random() noexcept { return servers_.random(); }
  const Logger& logger() const noexcept { return servers_.logger(); }

 private:
  void answered(std::size_t server);
  Async<Answer> attempt(std::size_t server,
                        std::string method,
                        std::string target,
                        std::string body,
                        wire::Kind kind,
                        TimePoint connect_by,
                        TimePoint answer_by);

  Clock& clock_;
  std::string token_;
  net::HttpClient http_;
  net::ServerChoice servers_;
};

}  // namespace spilo::consul
