#include "proxy/secrets.hpp"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include "core/base64.hpp"
#include "pg/base/scram.hpp"
#include "proxy/wire.hpp"
#include "system.hpp"

namespace router::proxy {
namespace {

constexpr std::size_t key_size = 32;
constexpr std::size_t most_cached_keys = 10'000;

const unsigned char* octets(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

unsigned char* room_in(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

std::string digest(const EVP_MD* kind, std::string_view text) {
  std::string out(EVP_MAX_MD_SIZE, '\0');
  unsigned size = 0;
  if (EVP_Digest(text.data(), text.size(), room_in(out), &size, kind, nullptr) != 1)
    fail("OpenSSL refuses the hash function");
  return out.substr(0, size);
}

}  // namespace

std::string random_bytes(std::size_t count) {
  std::string out(count, '\0');
  if (RAND_bytes(room_in(out), static_cast<int>(count)) != 1) fail("OpenSSL has no random numbers");
  return out;
}

std::string hex(std::string_view bytes) {
  std::string out;
  for (const char byte : bytes)
    for (const int shift : {4, 0}) out += "0123456789abcdef"[byte >> shift & 15];
  return out;
}

std::string sha256(std::string_view text) {
  return digest(EVP_sha256(), text);
}

std::string hmac(std::string_view key, std::string_view text) {
  std::string out(key_size, '\0');
  const auto size = static_cast<int>(key.size());
  if (!HMAC(EVP_sha256(), key.data(), size, octets(text), text.size(), room_in(out), nullptr))
    fail("OpenSSL refuses HMAC");
  return out;
}

std::string exclusive_or(std::string left, std::string_view right) {
  if (left.size() != right.size()) violation("malformed SCRAM message");
  for (std::size_t at = 0; at < left.size(); ++at) left[at] ^= right[at];
  return left;
}

bool same_secret(std::string_view left, std::string_view right) {
  return left.size() == right.size() && CRYPTO_memcmp(left.data(), right.data(), left.size()) == 0;
}

std::string md5_secret(std::string_view password, std::string_view user) {
  return "md5" + hex(digest(EVP_md5(), std::string(password).append(user)));
}

std::string md5_response(std::string_view secret, std::string_view salt) {
  return md5_secret(secret.substr(3), salt);
}

ScramKeys scram_keys(std::string_view password, std::string_view salt, int iterations) {
  auto keys = spilo::pg::scram_keys(password, salt, iterations);
  if (!keys) fail("OpenSSL refuses PBKDF2");
  return {std::move(keys->client_key), std::move(keys->server_key)};
}

std::string KeyCache::name_of(const Derivation& derivation) const {
  const auto& [password, salt, iterations] = derivation;
  return hmac(secret_, packet(password) + packet(salt) + std::to_string(iterations));
}

std::optional<ScramKeys> KeyCache::find(const Derivation& derivation) const {
  const auto found = keys_.find(name_of(derivation));
  return found == keys_.end() ? std::nullopt : std::optional(found->second);
}

void KeyCache::keep(const Derivation& derivation, const ScramKeys& keys) {
  if (keys_.size() >= most_cached_keys) keys_.clear();
  keys_[name_of(derivation)] = keys;
}

std::optional<Verifier> verifier_of(const std::string& secret) {
  const auto parts = split(secret, "$:");
  if (parts.size() != 5 || parts[0] != "SCRAM-SHA-256") return std::nullopt;
  const auto stored = spilo::from_base64(parts[3]), server = spilo::from_base64(parts[4]);
  if (!stored || !server) return std::nullopt;
  return Verifier{parts[1], parts[2], *stored, *server};
}

std::string scram_attribute(std::string_view text, char name) {
  while (!text.empty()) {
    const auto part = text.substr(0, text.find(','));
    if (part.size() >= 2 && part[0] == name && part[1] == '=') return std::string(part.substr(2));
    text.remove_prefix(std::min(part.size() + 1, text.size()));
  }
  violation("malformed SCRAM message");
}

}  // namespace router::proxy
