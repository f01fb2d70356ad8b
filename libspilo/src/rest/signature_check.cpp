#include "rest/signature_check.hpp"

#include <openssl/crypto.h>

#include <algorithm>

#include "net/http_peers.hpp"

namespace spilo::rest {
namespace {

constexpr std::chrono::milliseconds signature_lasts = std::chrono::seconds(30);
// A restarted agent has forgotten the nonces, so it refuses signatures from before its start. One
// from a clock that is ahead could pass that check, so this limit is small.
constexpr std::chrono::milliseconds signature_ahead_max{250};

}  // namespace

SignatureCheck::SignatureCheck(Clock& clock)
    : clock_(clock), started_(clock.now()), started_ms_(net::signature_time(clock.wall_now())) {}

std::int64_t SignatureCheck::time_ms() const {
  return started_ms_ + (clock_.now() - started_) / std::chrono::milliseconds(1);
}

SignatureCheck::Verdict SignatureCheck::use(const net::Login& login,
                                            const Request& head,
                                            const net::Signature& signature) {
  const auto right =
      login.code_of(head.method(), head.target(), head.header(net::member_header), signature);
  if (!same_secret(signature.code, right)) return Verdict::wrong;

  const auto time = time_ms();
  if (signature.time_ms < std::max(started_ms_, time - signature_lasts.count()) ||
      signature.time_ms > time + signature_ahead_max.count())
    return Verdict::outdated;

  const auto now = clock_.now();
  std::erase_if(used_nonces_,
                [now](const auto& used) { return now - used.second > 2 * signature_lasts; });
  return used_nonces_.emplace(signature.nonce, now).second ? Verdict::valid : Verdict::outdated;
}

bool has_signed_body(const Request& request) {
  const auto signature = net::parse_signature(request.header("Authorization"));
  return !signature || signature->body_digest == net::digest_of(request.body());
}

bool same_secret(std::string_view a, std::string_view b) noexcept {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

}  // namespace spilo::rest
