#include "core/reason.hpp"

namespace spilo {
namespace {

Reason reason_of_server(const Error& error, Reason denied, Reason tls, Reason away) noexcept {
  const auto reason = reason_of(error);
  if (reason == Reason::denied) return denied;
  if (reason != Reason::unavailable && reason != Reason::timed_out && reason != Reason::ambiguous)
    return reason;
  return error.symptom() == Symptom::tls_failed ? tls : away;
}

}  // namespace

Code code_of(Reason reason) noexcept {
  switch (reason) {
    case Reason::store_unavailable:
    case Reason::store_tls:
    case Reason::member_unavailable:
    case Reason::member_tls:
    case Reason::no_resources:
      return Code::unavailable;
    case Reason::store_denied:
    case Reason::member_denied:
      return Code::denied;
    case Reason::no_cluster:
    case Reason::no_member:
    case Reason::no_upgrade:
      return Code::not_found;
    case Reason::invalid_config:
      return Code::invalid_argument;
    default:
      return is_general(reason) ? static_cast<Code>(reason) : Code::conflict;
  }
}

std::optional<Reason> parse_reason(std::string_view text) noexcept {
  for (int value = 1; *to_text(Reason{value}) != '\0'; ++value)
    if (to_text(Reason{value}) == text) return Reason{value};
  return std::nullopt;
}

Reason reason_of(const Error& error) noexcept {
  // An error of the system does not tell whether a write took effect.
  const bool is_ours = error.code().category() == spilo_category();
  return error.reason().value_or(is_ours ? Reason{error.code().value()} : Reason::ambiguous);
}

Reason reason_of_store(const Error& error) noexcept {
  if (const auto reason = error.reason()) return *reason;
  if (error.is(errc::not_found)) return Reason::no_cluster;
  if (error.is(errc::conflict)) return Reason::concurrent_change;
  return reason_of_server(
      error, Reason::store_denied, Reason::store_tls, Reason::store_unavailable);
}

Reason reason_of_member(const Error& error) noexcept {
  return reason_of_server(
      error, Reason::member_denied, Reason::member_tls, Reason::member_unavailable);
}

}  // namespace spilo
