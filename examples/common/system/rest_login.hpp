// The login that the nodes of the image require for a change through their REST interface. All nodes
// of a cluster, and the Jobs of the chart, derive it from the superuser's password.
#pragma once

#include <fmt/ranges.h>
#include <openssl/evp.h>

#include <array>
#include <string>
#include <string_view>

namespace common {

constexpr const char* rest_user = "spilo";

// Nodes of different releases must get the same result. A guess costs as much as with a SCRAM secret.
// Returns an empty text if OpenSSL fails.
inline std::string rest_password(std::string_view superuser_password) {
  constexpr std::string_view salt = "libspilo REST login";
  constexpr int iterations = 4096;
  std::array<unsigned char, 16> key{};
  const bool made = ::PKCS5_PBKDF2_HMAC(superuser_password.data(),
                                        static_cast<int>(superuser_password.size()),
                                        reinterpret_cast<const unsigned char*>(salt.data()),
                                        static_cast<int>(salt.size()),
                                        iterations,
                                        ::EVP_sha256(),
                                        static_cast<int>(key.size()),
                                        key.data()) == 1;
  return made ? fmt::format("{:02x}", fmt::join(key, "")) : "";
}

}  // namespace common
