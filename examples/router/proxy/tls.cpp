#include "proxy/tls.hpp"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "core/base64.hpp"
#include "proxy/secrets.hpp"
#include "system.hpp"

namespace router::proxy {
namespace {

constexpr unsigned char protocol_names[] = "\x0apostgresql";
using PemText = std::unique_ptr<BIO, decltype(&BIO_free)>;

PemText pem_text(const std::string& text) {
  return {BIO_new_mem_buf(text.c_str(), -1), BIO_free};
}

template <class Use>
void for_each_certificate(const std::string& text, Use use) {
  const auto input = pem_text(text);
  while (X509* next = PEM_read_bio_X509(input.get(), nullptr, nullptr, nullptr)) {
    const std::unique_ptr<X509, decltype(&X509_free)> certificate(next, X509_free);
    if (use(certificate.get()) != 1) fail("OpenSSL refuses a certificate, perhaps as too weak");
  }
  ERR_clear_error();
}

void use_own_certificate(SSL_CTX* context, const std::string& chain, const std::string& key_text) {
  bool first = true;
  for_each_certificate(chain, [&](X509* certificate) -> long {
    if (std::exchange(first, false)) return SSL_CTX_use_certificate(context, certificate);
    return SSL_CTX_add1_chain_cert(context, certificate);
  });

  char no_passphrase[] = "";
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      PEM_read_bio_PrivateKey(pem_text(key_text).get(), nullptr, nullptr, no_passphrase),
      EVP_PKEY_free);
  if (!key || SSL_CTX_use_PrivateKey(context, key.get()) != 1) fail("OpenSSL refuses a key");
}

// `side` is the prefix of the files' names.
std::shared_ptr<SSL_CTX> new_context(const Values& files, const std::string& side, bool verifies) {
  std::shared_ptr<SSL_CTX> owner(SSL_CTX_new(TLS_method()), SSL_CTX_free);
  auto* context = owner.get();
  if (context == nullptr) fail("OpenSSL can't be initialized");
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_mode(context,
                   SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                       SSL_MODE_RELEASE_BUFFERS);

  if (files.contains(side + "cert_file"))
    use_own_certificate(context, files.at(side + "cert_file"), files.at(side + "key_file"));
  if (!verifies) return owner;
  for_each_certificate(files.at(side + "ca_file"), [&](X509* certificate) {
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate);
  });
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  return owner;
}

// Before version 18, PostgreSQL takes only P-256 by default. Another first offer costs a second
// ClientHello. The first list needs OpenSSL 3.5; the other has the default groups of 3.0.
void offer_p256_first(SSL_CTX* context) {
  if (SSL_CTX_set1_groups_list(context, "*P-256:DEFAULT") != 1)
    SSL_CTX_set1_groups_list(
        context, "P-256:X25519:X448:P-521:P-384:ffdhe2048:ffdhe3072:ffdhe4096:ffdhe6144:ffdhe8192");
  ERR_clear_error();
}

int select_protocol(SSL*,
                    const unsigned char** chosen,
                    unsigned char* chosen_size,
                    const unsigned char* offered,
                    unsigned offered_size,
                    void*) {
  const int found = SSL_select_next_proto(const_cast<unsigned char**>(chosen),
                                          chosen_size,
                                          protocol_names,
                                          sizeof protocol_names - 1,
                                          offered,
                                          offered_size);
  return found == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

TlsConnection new_connection(SSL_CTX* context) {
  TlsConnection connection(SSL_new(context), SSL_free);
  if (!connection) fail("OpenSSL can't make a connection");
  return connection;
}

// As in RFC 5929. Empty if the certificate's signature has no hash function of its own.
std::string binding_of(X509* certificate) {
  int algorithm = NID_undef;
  X509_get_signature_info(certificate, &algorithm, nullptr, nullptr, nullptr);
  const bool weak = algorithm == NID_md5 || algorithm == NID_sha1;
  const EVP_MD* kind = weak ? EVP_sha256() : EVP_get_digestbynid(algorithm);
  unsigned char hash[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  if (kind == nullptr || X509_digest(certificate, kind, hash, &size) != 1) return "";
  return {hash, hash + size};
}

}  // namespace

Tls::Tls(const Values& files, std::string sslmode) : sslmode_(std::move(sslmode)) {
  if (offered_to_servers()) {
    for_servers_ = new_context(files, "server_tls_", sslmode_.starts_with("verify"));
    offer_p256_first(for_servers_.get());
  }
  if (!files.contains("client_tls_cert_file")) return;
  for_clients_ = new_context(files, "client_tls_", files.contains("client_tls_ca_file"));
  SSL_CTX_set_alpn_select_cb(for_clients_.get(), select_protocol, nullptr);
}

TlsConnection Tls::with_client() const {
  auto connection = new_connection(for_clients_.get());
  SSL_set_accept_state(connection.get());
  return connection;
}

TlsConnection Tls::with_server(const std::string& host) const {
  auto connection = new_connection(for_servers_.get());
  SSL_set_connect_state(connection.get());
  const bool is_address = host.find_first_not_of("0123456789.") == host.npos || host.contains(':');
  if (!is_address) SSL_set_tlsext_host_name(connection.get(), host.c_str());
  return connection;
}

std::string Tls::check_server(SSL* connection, const std::string& host) const {
  X509* certificate = SSL_get0_peer_certificate(connection);
  if (certificate == nullptr) fail("the server has no certificate");
  if (sslmode_ == "verify-full" && X509_check_ip_asc(certificate, host.c_str(), 0) != 1 &&
      X509_check_host(certificate, host.data(), host.size(), 0, nullptr) != 1)
    fail("the server's certificate is not for {}", host);

  return binding_of(certificate);
}

std::string binding_for_client(const SSL* connection) {
  return binding_of(SSL_get_certificate(connection));
}

std::optional<ClientCertificate> certificate_of_client(const SSL* connection) {
  const X509* certificate = SSL_get0_peer_certificate(connection);
  const auto* chain = SSL_get0_verified_chain(connection);
  if (certificate == nullptr || chain == nullptr) return std::nullopt;

  ClientCertificate found;
  const auto* subject = X509_get_subject_name(certificate);
  if (const int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1); at >= 0) {
    const auto* name = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at));
    const auto* bytes = ASN1_STRING_get0_data(name);
    found.common_name.assign(bytes, bytes + ASN1_STRING_length(name));
  }

  unsigned char* bytes = nullptr;
  const int size = i2d_X509(sk_X509_value(chain, sk_X509_num(chain) - 1), &bytes);
  if (size <= 0) fail("OpenSSL can't encode a certificate");
  const std::string root(bytes, bytes + size);
  OPENSSL_free(bytes);
  found.root = hex(hmac("CA", spilo::base64(root)));
  return found;
}

bool has_agreed_on_protocol(const SSL* connection) {
  const unsigned char* name = nullptr;
  unsigned size = 0;
  SSL_get0_alpn_selected(connection, &name, &size);
  return size > 0;
}

}  // namespace router::proxy
