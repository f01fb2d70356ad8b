#include "model/reply_code.hpp"

namespace spilo {

ReplyCode code_of_error(const Error& error) noexcept {
  const bool unanswered = error.is(errc::ambiguous) || error.is(errc::cancelled);
  return unanswered ? ReplyCode::in_doubt : ReplyCode::refused;
}

std::string_view to_text(ReplyCode code) noexcept {
  switch (code) {
    case ReplyCode::done:
      return "done";
    case ReplyCode::other_leader:
      return "other_leader";
    case ReplyCode::refused:
      return "refused";
    case ReplyCode::busy:
      return "busy";
    case ReplyCode::no_candidate:
      return "no_candidate";
    case ReplyCode::needs_certificate:
      return "needs_certificate";
    case ReplyCode::failed:
      return "failed";
    case ReplyCode::in_progress:
      return "in_progress";
    case ReplyCode::in_doubt:
      return "in_doubt";
  }
  return {};
}

std::optional<ReplyCode> parse_reply_code(std::string_view text) noexcept {
  for (int value = 0; !to_text(ReplyCode{value}).empty(); ++value)
    if (to_text(ReplyCode{value}) == text) return ReplyCode{value};
  return std::nullopt;
}

}  // namespace spilo
