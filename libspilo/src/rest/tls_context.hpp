// The TLS settings of the REST interface, as OpenSSL takes them. Private to rest/.
#pragma once

#include "net/connection.hpp"
#include "rest/http_server.hpp"

namespace spilo::rest {

Result<net::TlsContext> make_tls_context(const TlsServerOptions& options);

}  // namespace spilo::rest
