// Quotes text for a shell.
#pragma once

#include <string>
#include <string_view>

namespace spilo {

// Returns `text` as one word in which the shell expands nothing.
inline std::string shell_word(std::string_view text) {
  std::string out = "'";
  for (const char letter : text) out += letter == '\'' ? "'\\''" : std::string(1, letter);
  return out + "'";
}

}  // namespace spilo
