#include "net/signature.hpp"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <array>
#include <sstream>

#include "core/base64.hpp"
#include "core/numbers.hpp"
#include "net/http_peers.hpp"
#include "seal.hpp"

namespace spilo::net {
namespace {

constexpr std::string_view signature_scheme = "Spilo";

HttpRequest with_authorization(HttpRequest request, std::string value) {
  request.header("Authorization", std::move(value));
  return request;
}

}  // namespace

std::optional<Signature> parse_signature(std::string_view authorization) {
  std::istringstream words{std::string(authorization)};
  std::string scheme;
  std::string time;
  Signature out;
  words >> scheme >> time >> out.nonce >> out.body_digest >> out.code;
  const auto number = exact_number<std::int64_t>(time);
  if (!words || scheme != signature_scheme || !number) return std::nullopt;
  out.time_ms = *number;
  return out;
}

std::string digest_of(std::string_view body) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned int size = 0;
  if (EVP_Digest(body.data(), body.size(), digest.data(), &size, EVP_sha256(), nullptr) != 1)
    return {};
  return base64({reinterpret_cast<const char*>(digest.data()), size});
}

std::int64_t signature_time(WallTime time) noexcept {
  return time.time_since_epoch() / std::chrono::milliseconds(1);
}

std::string Login::code_of(std::string_view method,
                           std::string_view target,
                           std::string_view member,
                           const Signature& signature) const {
  const auto text = fmt::format("{}\n{}\n{}\n{}\n{}\n{}",
                                method,
                                target,
                                member,
                                signature.time_ms,
                                signature.nonce,
                                signature.body_digest);
  return hmac(user_ + ':' + password_, text);
}

std::string Login::sign(const HttpRequest& request, std::int64_t time_ms, std::string nonce) const {
  std::string_view member;
  for (const auto& [name, value] : request.headers())
    if (name == member_header) member = value;

  const Signature signature{time_ms, std::move(nonce), digest_of(request.body()), {}};
  return fmt::format("{} {} {} {} {}",
                     signature_scheme,
                     time_ms,
                     signature.nonce,
                     signature.body_digest,
                     code_of(request.method(), request.target(), member, signature));
}

Async<HttpResponse> request_as(Login login,
                               Proof proof,
                               HttpClient& client,
                               WallTime now,
                               Url endpoint,
                               HttpRequest request,
                               TimePoint deadline) {
  if (login.empty() || proof == Proof::password) {
    if (!login.empty()) request.header("Authorization", login.basic());
    co_return co_await client.request(std::move(endpoint), std::move(request), deadline);
  }

  auto nonce = new_secret();
  if (nonce.has_error()) co_return nonce.error();
  auto first = with_authorization(request, login.sign(request, signature_time(now), *nonce));
  auto answer = co_await client.request(endpoint, std::move(first), deadline);
  if (answer.has_error() || answer->status() != 401) co_return answer;
  const auto agents_time = exact_number<std::int64_t>(answer->header(time_header));
  if (!agents_time) co_return answer;

  // The client may have sent a repeatable request twice, so its nonce can be used up. Any other
  // request keeps its nonce: then a forged refusal can't make the agent carry it out twice.
  if (request.effect() != Effect::write) nonce = new_secret();
  if (nonce.has_error()) co_return nonce.error();
  auto second = with_authorization(request, login.sign(request, *agents_time, *nonce));
  co_return co_await client.request(std::move(endpoint), std::move(second), deadline);
}

}  // namespace spilo::net
