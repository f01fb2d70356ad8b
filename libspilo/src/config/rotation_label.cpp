#include "config/rotation_label.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/sha.h>

#include <array>

namespace spilo::config {

std::string rotation_label(const std::string& former, const std::string& password) {
  if (former.empty()) return {};
  const auto both = former + '\n' + password;
  std::array<unsigned char, SHA256_DIGEST_LENGTH> hash{};
  ::SHA256(reinterpret_cast<const unsigned char*>(both.data()), both.size(), hash.data());
  return fmt::format("{:02x}", fmt::join(hash.begin(), hash.begin() + 4, ""));
}

}  // namespace spilo::config
