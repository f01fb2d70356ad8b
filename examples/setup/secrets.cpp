#include "setup/secrets.hpp"

#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <utility>

#include "config/sample.hpp"
#include "core/base64.hpp"
#include "pg/base/scram.hpp"

namespace setup {
namespace {

constexpr std::pair<const char*, std::string Passwords::*> password_keys[] = {
    {"superuser", &Passwords::superuser},
    {"replication", &Passwords::replication},
    {"router", &Passwords::router},
    {"rest", &Passwords::rest},
    {"application", &Passwords::application},
    {"proxy", &Passwords::proxy}};

std::string sha256(std::string_view data) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> out{};
  ::SHA256(reinterpret_cast<const unsigned char*>(data.data()), data.size(), out.data());
  return {out.begin(), out.end()};
}

}  // namespace

std::string new_passwords_text() {
  Passwords passwords;
  for (const auto& [key, member] : password_keys)
    passwords.*member = spilo::config::random_password();
  return passwords_text(passwords);
}

std::string passwords_text(const Passwords& passwords) {
  Value document;
  for (const auto& [key, member] : password_keys)
    if (member != &Passwords::proxy || !passwords.proxy.empty())
      document.set(key, passwords.*member);
  if (!passwords.former.is_null()) document.set("former", passwords.former);
  return yaml_text("The passwords of this cluster. Keep this file secret.", document);
}

Passwords parse_passwords(const std::string& text, const std::string& path) {
  const auto document = parse_mapping(text, path);
  Passwords out;
  for (const auto& [key, member] : password_keys) {
    const auto* value = document.find(key);
    if (member == &Passwords::application && value != nullptr && *value == Value("")) continue;
    // A file of version 0.3 lacks this password. The hash does not give the router's password away.
    if (member == &Passwords::proxy && value == nullptr) {
      out.proxy = sha256_text("proxy:" + out.router).substr(0, 32);
      continue;
    }

    out.*member = text_at(document, key);
    // SCRAM normalizes other characters before it hashes them.
    const auto is_printable = [](char c) { return c >= ' ' && c <= '~'; };
    if ((out.*member).empty() || !std::ranges::all_of(out.*member, is_printable))
      fail("{}: {} needs a password of printable ASCII characters, in quotes", path, key);
  }

  if (const auto* former = document.find("former")) out.former = *former;
  for (const auto& [key, section] : own_passwords)
    if (!out.former.is_null() && text_at(out.former, key).empty())
      fail("{}: former.{} is missing. Restore the file from your copy", path, key);
  return out;
}

void begin_rotation(Passwords& passwords) {
  for (const auto& [key, member] : password_keys)
    if (member != &Passwords::application)
      passwords.former.set(key, std::exchange(passwords.*member, spilo::config::random_password()));
}

// RFC 5803 defines the format.
std::string scram_secret(const std::string& password, const std::string& salt_source) {
  constexpr int iterations = 4096;
  constexpr int salt_size = 16;
  const auto salt = sha256(salt_source).substr(0, salt_size);
  const auto keys = spilo::pg::scram_keys(password, salt, iterations);
  if (!keys) fail("OpenSSL can't hash a password");

  return fmt::format("SCRAM-SHA-256${}:{}${}:{}",
                     iterations,
                     spilo::base64(salt),
                     spilo::base64(sha256(keys->client_key)),
                     spilo::base64(keys->server_key));
}

std::string sha256_text(std::string_view data) {
  const auto digest = sha256(data);
  return fmt::format("{:02x}",
                     fmt::join(std::vector<unsigned char>(digest.begin(), digest.end()), ""));
}

}  // namespace setup
