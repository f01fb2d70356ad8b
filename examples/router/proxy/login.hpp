// The two logins of a session: the client's to the proxy, and the proxy's to a server.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/secrets.hpp"
#include "router/access.hpp"

namespace router::proxy {

// What the proxy needs to log in as the client, now and after each move.
struct Identity {
  std::string user, database;
  std::string startup;  // the packet for the server
  // One of these is set. Only with a password has the proxy not checked the client itself.
  std::optional<std::string> password;
  std::optional<ScramKeys> keys;
  std::string md5;
  // What the proxy tells a server about the client: see libspilo/module/client.md.
  std::string client_port{}, client{};

  // `root`: as ClientCertificate has it.
  void set_client(const Peer& peer, std::string_view root);
};

// The function of PostgreSQL that has raised the error. Empty if the refusal is the proxy's.
std::string routine_of(const Refusal& refusal);
bool is_wrong_password(const Refusal& refusal);

struct Startup {
  // Takes a StartupMessage without its length. Throws a Refusal.
  explicit Startup(std::string_view body);
  Identity identity;
  std::string negotiation;  // NegotiateProtocolVersion, if the client needs it
  std::size_t cancel_key_size = 4;
};

class ClientLogin {
 public:
  // `secret` is that of the role; none if the role may not log in. Such a client still goes through
  // all steps, so that it does not learn which roles exist.
  // `binding`: the hash of the router's certificate; empty without TLS.
  ClientLogin(Identity& identity,
              Method method,
              std::optional<std::string> secret,
              std::string binding = {});

  std::string challenge();
  // Returns the bytes for the client. Throws a Refusal.
  std::string answer(const Piece& piece);
  bool complete() const { return step_ == Step::complete; }
  // For the log, once the login is complete.
  const char* method() const;

 private:
  std::string begin_scram(std::string_view body);
  std::string finish_scram(std::string_view text);
  void admit_if(bool proven);

  enum class Step { password, md5, scram_first, scram_final, complete };
  Identity& identity_;
  std::optional<std::string> secret_;
  Step step_ = Step::scram_first;
  Verifier verifier_;
  std::string binding_, nonce_, header_, transcript_;
};

class ServerLogin {
 public:
  // `binding`: the hash of the server's certificate; empty without TLS.
  ServerLogin(const Identity& identity, std::string binding)
      : identity_(identity), binding_(std::move(binding)) {}

  // Returns the bytes for the server. Throws a Refusal, also for the server's own error.
  std::string answer(const Piece& piece);
  bool complete() const { return complete_; }
  // Set if answer() would have to derive keys for this piece. The caller can put them in `derived`.
  std::optional<Derivation> derivation_for(const Piece& piece) const;
  // True if answer() would send the password in clear text, as for LDAP.
  bool would_send_password(const Piece& piece) const;

  std::string router_key;  // as in Upstream
  std::optional<ScramKeys> derived;
  Parameters reported;
  std::string notices;     // whole messages
  std::string cancel_key;  // the process id and the secret

 private:
  std::string authenticate(Reader fields);
  std::string name_client(std::string_view challenge) const;
  std::string begin_scram(Reader mechanisms);
  Derivation derivation_in(std::string_view challenge) const;
  std::string prove(std::string_view challenge);

  enum class Step { unasked, answered, scram_first, scram_final, admitted };
  const Identity& identity_;
  std::string binding_;
  Step step_ = Step::unasked;
  bool complete_ = false;
  std::string header_, nonce_, signature_;
};

}  // namespace router::proxy
