#include "parts.hpp"

#include "config/node_options.hpp"

namespace spilo::node {

std::optional<rest::TlsServerOptions> tls_options(const config::RestOptions& rest) {
  if (!rest.tls()) return std::nullopt;
  rest::TlsServerOptions out;
  out.cert_file = rest.certfile;
  out.key_file = rest.keyfile;
  out.key_password = rest.keyfile_password;
  out.ca_file = rest.cafile;
  out.ciphers = rest.ciphers;
  switch (rest.verify_client) {
    case config::VerifyClient::none:
      out.client_certificates = rest::ClientCertificates::none;
      break;
    case config::VerifyClient::optional:
      out.client_certificates = rest::ClientCertificates::optional;
      break;
    case config::VerifyClient::required:
      out.client_certificates = rest::ClientCertificates::required;
      break;
  }
  return out;
}

rest::HttpServerOptions server_options(const config::RestOptions& rest) {
  rest::HttpServerOptions out;
  out.address = rest.listen.host;
  out.port = static_cast<std::uint16_t>(rest.listen.port);
  out.tls = tls_options(rest);
  // Send Patroni's name in the header `Server`, because clients that read this header expect it.
  if (rest.server_tokens == "minimal") out.server = "Patroni/" + ha::Identity().version;
  if (rest.server_tokens == "productonly") out.server = "Patroni";
  out.body_bytes_max = rest.body_bytes_max;
  out.connections_max = rest.connections_max;
  out.body_timeout = rest.request_timeout;
  for (const auto& header : rest.http_extra_headers) out.extra_headers.push_back(header);
  if (rest.tls())
    for (const auto& header : rest.https_extra_headers) out.extra_headers.push_back(header);
  return out;
}

rest::AccessOptions access_options(const config::RestOptions& rest) {
  rest::AccessOptions out;
  out.user = rest.username;
  out.password = rest.password;
  out.allowlist = rest.allowlist;
  out.allowlist_include_members = rest.allowlist_include_members;
  if (const auto tls = tls_options(rest)) out.client_certificates = tls->client_certificates;
  return out;
}

net::HttpPeersOptions peer_options(const config::Config& config) {
  net::HttpPeersOptions out;
  const auto& tls = config.ctl.tls;
  out.http.tls.ca_file = tls.ca_file;
  out.http.tls.cert_file = tls.cert_file;
  out.http.tls.key_file = tls.key_file;
  out.http.tls.key_password = tls.key_password;
  if (tls.cert_file.empty() && config.restapi.verify_client != config::VerifyClient::none) {
    out.http.tls.cert_file = config.restapi.certfile;
    out.http.tls.key_file = config.restapi.keyfile;
    out.http.tls.key_password = config.restapi.keyfile_password;
  }
  // Do not check whether a member's certificate is valid for its host name, because many
  // certificates are issued without one. Patroni does not check this either. If the members
  // rejected each other's certificates, the cluster could not elect a leader.
  out.http.tls.verify = tls.verify && !tls.cert_file.empty();
  out.http.tls.verify_host = false;
  const bool own = !config.ctl.username.empty();
  out.user = own ? config.ctl.username : config.restapi.username;
  out.password = own ? config.ctl.password : config.restapi.password;
  out.scope = config.node->identity.scope;
  return out;
}

GuardOptions guard_options(const config::Config& config) {
  GuardOptions out;
  out.data_dir = config.node->postgresql.data_dir;
  return out;
}

std::vector<std::string> fixed_differences(const config::Config& now, const config::Config& next) {
  std::vector<std::string> out;
  const auto compare = [&out](bool same, const char* key) {
    if (!same) out.emplace_back(key);
  };
  compare(now.node->identity.node == next.node->identity.node, "name");
  compare(now.node->identity.scope == next.node->identity.scope, "scope");
  compare(now.node->postgresql.data_dir == next.node->postgresql.data_dir, "postgresql.data_dir");
  compare(now.node->postgresql.config_dir == next.node->postgresql.config_dir,
          "postgresql.config_dir");
  compare(now.guard == next.guard, "guard");
  return out;
}

}  // namespace spilo::node
