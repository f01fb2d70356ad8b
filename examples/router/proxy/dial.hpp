// Makes a server connection for a client: TCP, TLS and the login. It waits while the route has no
// server, and follows the route when that changes.
#pragma once

#include "proxy/hub.hpp"
#include "proxy/login.hpp"
#include "proxy/state.hpp"

namespace router::proxy {

struct Backend {
  Endpoint endpoint, address;
  std::unique_ptr<Stream> stream;
  Framer framer;
  std::string cancel_key;
  SessionState state;
};

class Dial {
 public:
  // A new session must leave room for the routers: see connection_limit_sql.
  enum class For { new_session, move, waking, trial, spare };

  Dial(Hub& hub, Task& owner, Service service, const Identity& identity, For purpose)
      : hub_(hub), owner_(owner), service_(service), identity_(identity), purpose_(purpose) {}
  // For a spare: makes one attempt at this server.
  Dial(Hub& hub, Task& owner, const Identity& identity, const Endpoint& server)
      : Dial(hub, owner, Service::session, identity, For::spare) {
    own_servers_ = {server};
  }

  // `may_connect`: the route's servers take this login now. Returns true when the login is complete.
  // Throws a Refusal if the server refuses, or fails for some seconds.
  bool advance(bool may_connect);
  // Closes the connection, so that advance() makes another.
  void retry(const std::string& cause);
  // Takes the complete login of a spare with the same identity.
  void take_over(Dial& spare);

  Backend backend;
  std::optional<ServerLogin> login;
  const Endpoints* read_servers = nullptr;  // the choice of a read session that exists
  bool has_met_own_limit = false;           // the CONNECTION LIMIT of its role or database

 private:
  const Endpoints& servers() const {
    if (read_servers != nullptr) return *read_servers;
    if (reads(service_))
      return hub_.positions.for_login(identity_.startup, hub_.plan.max_staleness == Duration(0));
    return purpose_ == For::spare ? own_servers_ : hub_.plan.route(service_).servers;
  }
  bool connect();
  bool awaits_room(const Refusal& refusal);
  void negotiate();
  void log_in();
  bool has_keys_for(const Piece& piece);
  bool may_answer(const Piece& piece);
  bool has_room();
  void disconnect();

  Hub& hub_;
  Task& owner_;
  Service service_;
  const Identity& identity_;
  For purpose_;
  Endpoints own_servers_;
  // The query for the number of free connections.
  struct Count {
    std::optional<long> left;
    bool complete = false;
  };
  std::optional<Count> count_;
  std::optional<Seat> turn_;
  std::optional<Seat> attempt_;           // in Hub::password_attempts
  std::optional<Derivation> derivation_;  // that the cache lacks
  Crew::Errand deriving_;
  const Time began_ = clock_now();
  bool ready_ = false;
  std::shared_ptr<const Tls> tls_;
  Time next_attempt_{}, attempt_ends_{};
  std::optional<Time> failing_since_;
};

}  // namespace router::proxy
