#include "tls_context.hpp"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>

namespace spilo::rest {
namespace {

namespace ssl = boost::asio::ssl;
using boost::system::error_code;

Error tls_problem(std::string_view what, const std::string& file, const error_code& ec) {
  return Error(errc::invalid_argument,
               fmt::format("restapi: {} '{}' can't be used: {}", what, file, ec.message()));
}

Result<void> load_files(ssl::context& context, const TlsServerOptions& options) {
  error_code ec;
  // Set this callback even if there is no password. Otherwise OpenSSL would ask for the password on
  // the terminal, and block the agent.
  const auto password = options.key_password;
  context.set_password_callback(
      [password](std::size_t, ssl::context::password_purpose) { return password; }, ec);
  context.use_certificate_chain_file(options.cert_file, ec);
  if (ec) return tls_problem("certfile", options.cert_file, ec);
  const auto& key_file = options.key_file.empty() ? options.cert_file : options.key_file;
  context.use_private_key_file(key_file, ssl::context::pem, ec);
  if (ec) return tls_problem("keyfile", key_file, ec);
  if (SSL_CTX_check_private_key(context.native_handle()) != 1) {
    ERR_clear_error();
    return Error(errc::invalid_argument,
                 fmt::format("restapi: the key in '{}' does not belong to the certificate in '{}'",
                             key_file,
                             options.cert_file));
  }
  if (!options.ca_file.empty()) {
    context.load_verify_file(options.ca_file, ec);
    if (ec) return tls_problem("cafile", options.ca_file, ec);
    // Tell the clients which authorities are accepted, so that they can choose the right
    // certificate.
    if (auto* names = SSL_load_client_CA_file(options.ca_file.c_str()))
      SSL_CTX_set_client_CA_list(context.native_handle(), names);
  }
  return {};
}

}  // namespace

Result<net::TlsContext> make_tls_context(const TlsServerOptions& options) {
  if (options.client_certificates != ClientCertificates::none && options.ca_file.empty())
    return Error(errc::invalid_argument,
                 "restapi: verify_client needs cafile, the authority that signs the clients' "
                 "certificates");
  auto context = std::make_shared<ssl::context>(ssl::context::tls_server);
  auto* native = context->native_handle();
  SSL_CTX_set_min_proto_version(native, TLS1_2_VERSION);
  SSL_CTX_set_mode(native, SSL_MODE_RELEASE_BUFFERS);  // saves 34 KiB for each idle connection
  const Result<void> loaded = load_files(*context, options);
  if (!loaded) return loaded.error();
  if (!options.ciphers.empty() && SSL_CTX_set_cipher_list(native, options.ciphers.c_str()) != 1) {
    ERR_clear_error();
    return Error(
        errc::invalid_argument,
        fmt::format("restapi: ciphers '{}' names none that OpenSSL knows", options.ciphers));
  }
  ssl::verify_mode mode = ssl::verify_none;
  if (options.client_certificates != ClientCertificates::none) mode = ssl::verify_peer;
  if (options.client_certificates == ClientCertificates::required)
    mode |= ssl::verify_fail_if_no_peer_cert;
  context->set_verify_mode(mode);
  // Without a session id context, OpenSSL refuses to resume the sessions of clients that have a
  // certificate.
  static constexpr unsigned char session_id[] = "spilo";
  SSL_CTX_set_session_id_context(native, session_id, sizeof session_id - 1);
  return context;
}

}  // namespace spilo::rest
