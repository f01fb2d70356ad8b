// The REST interface shows this text instead of a value that can be a secret. No configuration
// with this text is stored.
#pragma once

#include <string_view>

namespace spilo {

inline constexpr std::string_view hidden_value = "<hidden>";

}  // namespace spilo
