// What has become of an operator's request. The status and the sentence of an answer must be
// Patroni's, and the status does not tell these cases apart. So a header has the code.
#pragma once

#include <optional>
#include <string_view>

#include "spilo/core/error.hpp"

namespace spilo {

inline constexpr const char* reply_code_header = "X-Spilo-Code";
// Has the Reason of a refusal or a failure.
inline constexpr const char* reply_error_header = "X-Spilo-Error";

enum class ReplyCode {
  done,               // carried out, or scheduled
  other_leader,       // the leader has changed, but not to the candidate
  refused,            // nothing was done
  busy,               // refused because of a running task
  no_candidate,       // refused, because no candidate can lead yet; a later attempt can succeed
  needs_certificate,  // refused, because the client has shown no certificate
  failed,             // the operation began and failed
  in_progress,        // the node has stopped waiting for the result
  in_doubt,           // the change may or may not have been made
};

// The code of an answer about which only the HTTP status is known.
constexpr ReplyCode code_of_status(int status) noexcept {
  return status >= 200 && status < 300 ? ReplyCode::done : ReplyCode::refused;
}
// The code of a request that has ended with this error of the store, or of a wait.
ReplyCode code_of_error(const Error& error) noexcept;
// The reason of a refusal or a failure that names no other one.
Reason reason_of_reply(int status, ReplyCode code) noexcept;

std::string_view to_text(ReplyCode code) noexcept;
std::optional<ReplyCode> parse_reply_code(std::string_view text) noexcept;

}  // namespace spilo
