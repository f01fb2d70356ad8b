// A new connection, until it is a session or a cancel request.
#pragma once

#include "proxy/dial.hpp"

namespace router::proxy {

// An admitted client.
struct Client {
  Service service;
  Identity identity;
  std::unique_ptr<Stream> stream;
  Framer framer;
  std::vector<Seat> seats;
  Peer peer;
};

class Arrival final : public Task {
 public:
  Arrival(Hub& hub, Service service, FileDescriptor socket, Peer peer);
  void advance() override;
  Service service() const { return client_.service; }
  bool admitted() const { return login_ && login_->complete(); }

 private:
  bool read_header();
  bool read_packet();
  void note_client();
  void answer_encryption(bool tls);
  void begin_login();
  bool awaits_role();
  void authenticate();
  bool may_connect() const;
  void connect();
  void become_session();
  void refuse(const Refusal& refusal);
  void send_refusal();

  Hub& hub_;
  Client client_;
  Time deadline_, role_deadline_{};
  long role_question_ = 0;
  bool direct_tls_ = false, asked_tls_ = false, asked_gss_ = false;
  std::optional<std::string> header_;   // of a load balancer, until it is whole
  std::optional<std::string> refusal_;  // is due at `deadline_`
  std::optional<Startup> startup_;
  std::optional<ClientLogin> login_;
  std::optional<std::string> role_problem_;  // the client hears only of a wrong password
  std::optional<Dial> dial_;
};

}  // namespace router::proxy
