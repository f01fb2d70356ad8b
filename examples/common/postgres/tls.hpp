// The files that PostgreSQL uses for TLS: certificate, key, authorities and revoked certificates.
// The user provides them as files or as text. If there is no certificate, this program makes one.
#pragma once

#include <ctime>
#include <string>
#include <utility>
#include <vector>

namespace common {

struct TlsFile {
  std::string variable;  // for messages
  std::string path;      // the user's file; empty: `text` is the content
  std::string text;
  std::string copy;  // the file that PostgreSQL reads, which belongs to its user
};

struct Tls {
  std::string certificate;  // the files that PostgreSQL reads; empty: this program manages no TLS
  std::string key;          //
  std::vector<TlsFile> files;  // without a certificate among them, this program makes one
  std::string host_name;       // of the certificate that this program makes
  std::string address;
};

// Describes a certificate that is to be made.
struct CertificateOrder {
  std::string name;
  std::string hosts;  // as OpenSSL reads them, such as "DNS:n1,IP:10.0.0.1"; empty for a mere CA
  int days = 365;
  // The certificate and the key of a CA, in PEM format. The new certificate is then valid for
  // servers and clients. Empty: it is self-signed, and can sign others.
  std::string issuer;
};
// Returns a new certificate and its key in PEM format. Both are empty if OpenSSL failed, or if the
// issuer's key does not belong to its certificate.
std::pair<std::string, std::string> make_certificate(const CertificateOrder& about,
                                                     std::time_t now);

enum class Refreshed { unchanged, changed, failed };

// Copies the user's files if they have changed. If the user has provided no certificate, replaces
// the one that this program made, before it expires.
//
// If the user's new certificate and key do not belong together, the old copies stay: the user might
// be replacing the two files one after the other. In this case and after other errors, `problem` is
// set to a message.
Refreshed refresh(const Tls& tls, std::time_t now, std::string& problem);

}  // namespace common
