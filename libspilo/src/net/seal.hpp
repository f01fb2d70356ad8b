// Encrypts and authenticates messages with a shared secret (AES-256-GCM).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "spilo/core/error.hpp"

namespace spilo::net {

// Returns a random secret as text.
Result<std::string> new_secret();
// Returns HMAC-SHA256 in base64. The result is also a secret for seal() that needs both arguments.
// After a failure it is empty, which seal() refuses.
std::string hmac(std::string_view secret, std::string_view message);
// `number` must differ for all messages with one secret.
Result<std::string> seal(std::string_view secret, std::uint64_t number, std::string_view message);
//   protocol   the message has another secret or number, or was changed
Result<std::string> unseal(std::string_view secret, std::uint64_t number, std::string_view sealed);

}  // namespace spilo::net
