// Looks at the certificate of another server.
#pragma once

#include <string>

#include "net/http.hpp"

namespace spilo::net {

// Returns a text such as "https://10.0.0.3:2379 expires at TIME" if that server's certificate has
// expired or expires soon, otherwise an empty text. Makes a TLS handshake, and sends no request.
Async<std::string> server_certificate_expiry(Clock& clock,
                                             TlsOptions tls,
                                             Url server,
                                             TimePoint deadline);

}  // namespace spilo::net
