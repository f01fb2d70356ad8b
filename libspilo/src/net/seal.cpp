#include "seal.hpp"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <array>
#include <memory>

#include "core/base64.hpp"

namespace spilo::net {
namespace {

constexpr std::size_t seal_key_bytes = 32;
constexpr int seal_tag_bytes = 16;
using SealCipher = std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)>;

unsigned char* bytes_in(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

// Encrypts or decrypts `text` in place. Returns null after a failure.
SealCipher apply_cipher(std::string_view secret,
                        std::uint64_t number,
                        bool encrypts,
                        std::string& text) {
  auto key = from_base64(secret);
  std::array<unsigned char, 12> nonce{};
  for (std::size_t i = 0; i < sizeof number; ++i)
    nonce[i] = static_cast<unsigned char>(number >> (8 * i));
  SealCipher cipher(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  int length = static_cast<int>(text.size());
  if (!cipher || !key || key->size() != seal_key_bytes ||
      EVP_CipherInit_ex(
          cipher.get(), EVP_aes_256_gcm(), nullptr, bytes_in(*key), nonce.data(), encrypts) != 1 ||
      EVP_CipherUpdate(cipher.get(), bytes_in(text), &length, bytes_in(text), length) != 1)
    cipher.reset();
  return cipher;
}

bool ends_well(const SealCipher& cipher) {
  unsigned char nothing = 0;  // this cipher has no padding
  int length = 0;
  return EVP_CipherFinal_ex(cipher.get(), &nothing, &length) == 1;
}

}  // namespace

Result<std::string> new_secret() {
  std::string key(seal_key_bytes, '\0');
  if (RAND_bytes(bytes_in(key), static_cast<int>(key.size())) != 1)
    return Error(errc::unavailable, "OpenSSL gives no random numbers");
  return base64(key);
}

std::string hmac(std::string_view secret, std::string_view message) {
  std::string key(seal_key_bytes, '\0');
  std::string text(message);
  const auto* made = HMAC(EVP_sha256(),
                          secret.data(),
                          static_cast<int>(secret.size()),
                          bytes_in(text),
                          text.size(),
                          bytes_in(key),
                          nullptr);
  return made == nullptr ? std::string() : base64(key);
}

Result<std::string> seal(std::string_view secret, std::uint64_t number, std::string_view message) {
  std::string text(message);
  std::string tag(seal_tag_bytes, '\0');
  const auto cipher = apply_cipher(secret, number, true, text);
  if (!cipher || !ends_well(cipher) ||
      EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_GET_TAG, seal_tag_bytes, tag.data()) != 1)
    return Error(errc::unsupported, "OpenSSL can't encrypt with AES-256-GCM");
  return text + tag;
}

Result<std::string> unseal(std::string_view secret, std::uint64_t number, std::string_view sealed) {
  const Error refusal(errc::protocol, "the message is damaged, or has another secret");
  if (sealed.size() < seal_tag_bytes) return refusal;
  std::string text(sealed.substr(0, sealed.size() - seal_tag_bytes));
  std::string tag(sealed.substr(text.size()));
  const auto cipher = apply_cipher(secret, number, false, text);
  if (!cipher ||
      EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_SET_TAG, seal_tag_bytes, tag.data()) != 1 ||
      !ends_well(cipher))
    return refusal;
  return text;
}

}  // namespace spilo::net
