#include "failure.hpp"

#include "core/reason.hpp"

namespace spilo::front {

static_assert(static_cast<int>(Code::not_found) == static_cast<int>(errc::not_found) &&
              static_cast<int>(Code::command_failed) == static_cast<int>(errc::command_failed));
static_assert(static_cast<int>(Reason::command_failed) == static_cast<int>(Code::command_failed));

Failure failure_of(const Error& error) {
  const auto reason = reason_of(error);
  // An error of the system does not tell whether a write took effect.
  if (error.code().category() != spilo_category()) return {Code::ambiguous, error.text(), reason};

  // Whether a silent store gives `timed_out` or `unavailable` depends on its adapter.
  const auto code =
      error.is(errc::timed_out) ? code_of(reason) : static_cast<Code>(error.code().value());
  return {code, error.detail().empty() ? error.text() : error.detail(), reason};
}

Failure failure_of(const std::vector<config::Problem>& problems) {
  Failure out{Code::invalid_argument, {}, Reason::invalid_config};
  for (const auto& problem : problems) {
    if (problem.severity != config::Problem::Severity::error) continue;
    if (!out.message.empty()) out.message += '\n';
    out.message += to_text(problem);
  }
  return out;
}

Failure closed() {
  return {Code::cancelled, "the object was moved from, or is being destroyed"};
}

Failure cancelled_early() {
  return {Code::cancelled, "the call was cancelled, and has changed nothing"};
}

Failure cancelled_late() {
  return {Code::ambiguous, "the call was cancelled, but its change has begun and goes on"};
}

Failure no_resources(const std::exception& error) {
  return {Code::unavailable,
          std::string("the system has refused a thread or a file: ") + error.what(),
          Reason::no_resources};
}

}  // namespace spilo::front
