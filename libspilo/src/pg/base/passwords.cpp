#include "base/passwords.hpp"

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <array>
#include <sstream>

#include "spilo/core/base64.hpp"

namespace spilo::pg {

Async<void> prepare_for_passwords(Connection* session, TimePoint deadline) {
  // The first settings keep passwords out of the server's log and of pg_stat_activity. DDL triggers must
  // not refuse the grants. A login compares the bytes of names and passwords, so the server must not
  // convert them. Only a single-byte encoding accepts all bytes.
  const std::string settings = R"(
SET log_statement = none;
SET log_min_duration_statement = -1;
SET log_min_error_statement = panic;
SET log_min_duration_sample = -1;
SET log_transaction_sample_rate = 0;
SET track_activities = off;
SET session_replication_role = replica;
SELECT set_config('client_encoding', 'SQL_ASCII', false)
WHERE pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) = 1)";
  const auto done = co_await session->query(settings, deadline);
  if (done.has_error()) co_return done.error();
  co_return Result<void>{};
}

// A secret is SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY (RFC 5803). RFC 5802 defines the keys.
bool is_scram_secret_of(std::string secret, std::string_view password) {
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

  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<const unsigned char*>(text.data());
  };
  constexpr int size = 32;
  std::array<unsigned char, size> salted{};
  if (PKCS5_PBKDF2_HMAC(password.data(),
                        static_cast<int>(password.size()),
                        bytes(*salt),
                        static_cast<int>(salt->size()),
                        iterations,
                        EVP_sha256(),
                        size,
                        salted.data()) != 1)
    return false;

  constexpr std::string_view label = "Server Key";
  std::array<unsigned char, size> key{};
  const auto* made =
      HMAC(EVP_sha256(), salted.data(), size, bytes(label), label.size(), key.data(), nullptr);
  return made != nullptr && base64(std::string(key.begin(), key.end())) == server_key;
}

}  // namespace spilo::pg
