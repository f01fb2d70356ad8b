// The proxy's TLS settings, towards clients and towards servers.
#pragma once

#include <openssl/ssl.h>

#include <memory>
#include <optional>

#include "settings.hpp"

namespace router::proxy {

using TlsConnection = std::unique_ptr<SSL, decltype(&SSL_free)>;

class Tls {
 public:
  // `files` is the result of read_tls_files().
  Tls(const Values& files, std::string sslmode);

  bool offered_to_clients() const { return for_clients_ != nullptr; }
  bool offered_to_servers() const { return sslmode_ != "disable"; }
  bool required_of_servers() const { return offered_to_servers() && sslmode_ != "prefer"; }

  TlsConnection with_client() const;
  TlsConnection with_server(const std::string& host) const;
  // Call this after the handshake. Throws if the certificate is for another host. Returns its hash,
  // for the channel binding of SCRAM (RFC 5929).
  std::string check_server(SSL* connection, const std::string& host) const;

 private:
  std::string sslmode_;
  std::shared_ptr<SSL_CTX> for_clients_, for_servers_;
};

// The hash of the router's own certificate, for the channel binding of a client. Can be empty.
std::string binding_for_client(const SSL* connection);

// A client's certificate that the handshake has verified.
struct ClientCertificate {
  std::string common_name;  // empty: it has none
  std::string root;         // a digest of the chain's root, as libspilo/module/client.md defines it
};
std::optional<ClientCertificate> certificate_of_client(const SSL* connection);

// True if the client has asked for PostgreSQL's protocol by ALPN, which direct TLS requires.
bool has_agreed_on_protocol(const SSL* connection);

}  // namespace router::proxy
