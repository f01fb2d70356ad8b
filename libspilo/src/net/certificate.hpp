// Warnings before a certificate expires.
#pragma once

#include <string>
#include <string_view>

#include "spilo/core/time.hpp"

struct ssl_ctx_st;  // OpenSSL's SSL_CTX

namespace spilo::net {

// Returns a warning if the certificate that this TLS context shows to others has expired or expires
// soon, otherwise an empty text. `name` describes the certificate.
std::string expiry_warning(const ssl_ctx_st* context, std::string_view name, WallTime now);

}  // namespace spilo::net
