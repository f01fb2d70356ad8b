// The keys of SCRAM-SHA-256. This is a header alone, so that the products can use it without linking
// libpq.
#pragma once

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <array>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>

#include "core/base64.hpp"

namespace spilo::pg {

struct ScramKeys {
  std::string client_key;
  std::string server_key;
};

// Derives the keys of RFC 5802 from a password, which is not normalized. Nothing: OpenSSL has failed.
inline std::optional<ScramKeys> scram_keys(std::string_view password,
                                           std::string_view salt,
                                           int iterations) {
  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<const unsigned char*>(text.data());
  };
  constexpr int size = 32;
  std::array<unsigned char, size> salted{};
  if (PKCS5_PBKDF2_HMAC(password.data(),
                        static_cast<int>(password.size()),
                        bytes(salt),
                        static_cast<int>(salt.size()),
                        iterations,
                        EVP_sha256(),
                        size,
                        salted.data()) != 1)
    return {};

  const auto derive = [&](std::string_view label, std::string& key) {
    key.resize(size);
    auto* room = reinterpret_cast<unsigned char*>(key.data());
    return HMAC(EVP_sha256(), salted.data(), size, bytes(label), label.size(), room, nullptr) !=
           nullptr;
  };
  ScramKeys out;
  if (!derive("Client Key", out.client_key) || !derive("Server Key", out.server_key)) return {};
  return out;
}

// Whether `secret`, a value of pg_authid.rolpassword, is a SCRAM secret of this password. False for the
// rare password that Unicode normalization changes.
//
// A secret is SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY (RFC 5803).
inline bool is_scram_secret_of(std::string secret, std::string_view password) {
  // A role can set its own secret, and each iteration blocks the agent.
  constexpr int most_iterations = 20'000;

  std::ranges::replace(secret, '$', ' ');
  std::ranges::replace(secret, ':', ' ');
  std::string method;
  int iterations = 0;
  std::string salt_text;
  std::string stored_key;
  std::string server_key;
  std::istringstream(secret) >> method >> iterations >> salt_text >> stored_key >> server_key;
  const auto salt = from_base64(salt_text);
  if (method != "SCRAM-SHA-256" || !salt || iterations > most_iterations) return false;

  const auto keys = scram_keys(password, *salt, iterations);
  return keys && base64(keys->server_key) == server_key;
}

}  // namespace spilo::pg
