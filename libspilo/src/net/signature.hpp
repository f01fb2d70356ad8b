// Signs requests to an agent with the password of the REST interface, so that the password itself
// does not cross the network. libspilo/manual/reference/rest.md has the format.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/http.hpp"

namespace spilo::net {

// An agent that refuses only the time or the nonce of a signature tells its own time in this
// header. The client signs again with that time, so the machines' clocks need not agree.
inline constexpr std::string_view time_header = "X-Spilo-Time";

struct Signature {
  std::int64_t time_ms = 0;  // since 1970
  std::string nonce;
  std::string body_digest;
  std::string code;
};

// Reads the value of the header Authorization. Returns nothing if it is not a signature.
std::optional<Signature> parse_signature(std::string_view authorization);
std::string digest_of(std::string_view body);
std::int64_t signature_time(WallTime time) noexcept;

class Login {
 public:
  Login() = default;
  Login(std::string user, std::string password)
      : user_(std::move(user)), password_(std::move(password)) {}

  bool empty() const noexcept { return user_.empty(); }
  std::string basic() const { return basic_authorization(user_, password_); }
  // The value of the header Authorization that signs `request`.
  std::string sign(const HttpRequest& request, std::int64_t time_ms, std::string nonce) const;
  // The right Signature::code of a request. `member` is the value of its header member_header.
  // Empty if OpenSSL fails.
  std::string code_of(std::string_view method,
                      std::string_view target,
                      std::string_view member,
                      const Signature& signature) const;

 private:
  std::string user_;
  std::string password_;
};

enum class Proof {
  signature,
  password,  // for Patroni and for libspilo before 0.5, which know no signatures
};

// Like HttpClient::request(), with a login unless `login` is empty. No answer makes this function
// send the password instead of a signature: any process can answer at the port of a stopped agent.
Async<HttpResponse> request_as(Login login,
                               Proof proof,
                               HttpClient& client,
                               WallTime now,
                               Url endpoint,
                               HttpRequest request,
                               TimePoint deadline);

}  // namespace spilo::net
