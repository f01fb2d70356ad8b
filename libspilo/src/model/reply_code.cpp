#include "model/reply_code.hpp"

#include "spilo/expected.hpp"

namespace spilo {

ReplyCode code_of_error(const Error& error) noexcept {
  const bool unanswered = error.is(errc::ambiguous) || error.is(errc::cancelled);
  return unanswered ? ReplyCode::in_doubt : ReplyCode::refused;
}

Reason reason_of_reply(int status, ReplyCode code) noexcept {
  if (code == ReplyCode::other_leader) return Reason::other_leader;
  if (code == ReplyCode::busy) return Reason::busy;
  if (code == ReplyCode::no_candidate) return Reason::candidate_not_ready;
  if (code == ReplyCode::failed) return Reason::command_failed;
  if (code == ReplyCode::in_progress || code == ReplyCode::in_doubt) return Reason::ambiguous;

  if (status == 401 || status == 403) return Reason::member_denied;
  if (status == 400 || status == 411 || status == 422) return Reason::invalid_argument;
  if (status == 404) return Reason::not_found;
  if (status == 421) return Reason::member_unavailable;
  return status == 501 ? Reason::unsupported : Reason::conflict;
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
