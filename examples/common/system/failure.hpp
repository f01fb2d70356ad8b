// Ends a command with std::runtime_error, whose text is a message for the operator.
#pragma once

#include <fmt/format.h>

#include <stdexcept>
#include <string_view>
#include <utility>

#include "spilo/core/error.hpp"

namespace appliance {

template <class... Arguments>
[[noreturn]] void fail(fmt::format_string<Arguments...> text, Arguments&&... arguments) {
  throw std::runtime_error(fmt::format(text, std::forward<Arguments>(arguments)...));
}

// Returns the value, or fails with `beginning` and the detail of the error.
template <class T>
T or_throw(spilo::Result<T> result, std::string_view beginning = {}) {
  if (result.has_error()) fail("{}{}", beginning, result.error().detail());
  return std::move(result).value();
}

}  // namespace appliance
