// The arithmetic of the logins with SCRAM-SHA-256 (RFC 5802) and MD5.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

namespace router::proxy {

std::string random_bytes(std::size_t count);
std::string hex(std::string_view bytes);
std::string sha256(std::string_view text);
std::string hmac(std::string_view key, std::string_view text);
std::string exclusive_or(std::string left, std::string_view right);
// Takes the same time wherever the texts differ.
bool same_secret(std::string_view left, std::string_view right);

// As in pg_authid.rolpassword.
std::string md5_secret(std::string_view password, std::string_view user);
std::string md5_response(std::string_view secret, std::string_view salt);

struct ScramKeys {
  std::string client, server;
};
ScramKeys scram_keys(std::string_view password, std::string_view salt, int iterations);

// The input of scram_keys(), which takes milliseconds.
struct Derivation {
  std::string password, salt;
  int iterations;
};

// The keys of the passwords that a server has accepted.
class KeyCache {
 public:
  std::optional<ScramKeys> find(const Derivation& derivation) const;
  void keep(const Derivation& derivation, const ScramKeys& keys);

 private:
  std::string name_of(const Derivation& derivation) const;
  const std::string secret_ = random_bytes(32);
  std::map<std::string, ScramKeys> keys_;
};

struct Verifier {
  std::string iterations, salt;  // as text
  std::string stored_key, server_key;
};
// None if the value of pg_authid.rolpassword is not for SCRAM.
std::optional<Verifier> verifier_of(const std::string& secret);

// The value of an attribute in a message such as "r=abc,s=def". Throws a Refusal if it is missing.
std::string scram_attribute(std::string_view text, char name);

}  // namespace router::proxy
