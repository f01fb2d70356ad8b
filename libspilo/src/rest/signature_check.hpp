// Verifies the signatures of requests (net/signature.hpp), and accepts each one only once.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "net/signature.hpp"
#include "rest/http_server.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::rest {

// Use it from one strand only.
class SignatureCheck {
 public:
  enum class Verdict {
    valid,
    wrong,
    outdated,  // made with the password, but at another time, or used before
  };

  explicit SignatureCheck(Clock& clock);

  // Needs only the head of the request. Call has_signed_body() when the body has arrived.
  Verdict use(const net::Login& login, const Request& head, const net::Signature& signature);
  // The time that a signature must have. It does not follow if the machine's date is set, because
  // an old signature would become valid again.
  std::int64_t time_ms() const;

 private:
  Clock& clock_;
  TimePoint started_;
  std::int64_t started_ms_;
  std::map<std::string, TimePoint> used_nonces_;
};

// False if the request has a signature for another body.
bool has_signed_body(const Request& request);

// Compares texts of equal length in constant time. Otherwise the time of the answer would show how
// much of a guess is right.
bool same_secret(std::string_view a, std::string_view b) noexcept;

}  // namespace spilo::rest
