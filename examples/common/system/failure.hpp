// Ends a command with std::runtime_error, whose text is a message for the operator.
#pragma once

#include <fmt/format.h>

#include <cerrno>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace common {

template <class... Arguments>
[[noreturn]] void fail(fmt::format_string<Arguments...> text, Arguments&&... arguments) {
  throw std::runtime_error(fmt::format(text, std::forward<Arguments>(arguments)...));
}

// Returns the value of a spilo::Result, or fails with `beginning` and the detail of the error.
template <class Result>
typename Result::value_type or_throw(Result result, std::string_view beginning = {}) {
  if (result.has_error()) fail("{}{}", beginning, result.error().detail());
  return std::move(result).value();
}

inline std::string last_system_error() {
  return std::generic_category().message(errno);
}

}  // namespace common
