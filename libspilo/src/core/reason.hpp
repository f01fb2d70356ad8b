// Finds the Reason of an error. manual/reference/errors.md lists the reasons.
#pragma once

#include <optional>
#include <string_view>

#include "spilo/core/error.hpp"
#include "spilo/expected.hpp"

namespace spilo {

// Whether the reason only repeats a Code.
constexpr bool is_general(Reason reason) noexcept {
  return reason <= Reason::command_failed;
}

// The code of a call that has changed nothing for this reason.
Code code_of(Reason reason) noexcept;
std::optional<Reason> parse_reason(std::string_view text) noexcept;

// Each of these keeps a reason that the error has already.
Reason reason_of(const Error& error) noexcept;
// It tells apart only those faults that each store can tell apart.
Reason reason_of_store(const Error& error) noexcept;
// For the error of a request to a member's REST interface.
Reason reason_of_member(const Error& error) noexcept;

}  // namespace spilo
