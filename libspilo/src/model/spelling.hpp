// Helps messages about configuration to suggest a name ("did you mean …?") and to describe a value.
#pragma once

#include <array>
#include <span>
#include <string>
#include <string_view>

#include "spilo/core/json.hpp"

namespace spilo {

// Returns the name in `known` that was probably meant by `name`. The two names may differ by at
// most two edits: a letter inserted, left out or replaced, or two letters swapped. In names of
// fewer than six letters only one edit is allowed. The comparison ignores case and treats '-' as
// '_'. Empty if no known name is close enough, or if `name` itself is known.
std::string_view closest_name(std::string_view name,
                              std::span<const std::string_view> known) noexcept;

// Changes only the letters A to Z, whatever the locale is.
std::string lower_case(std::string_view text);

// Characters that an editor does not show, with their names. They get into a configuration when a
// user copies text from a web page or a word processor.
struct InvisibleCharacter {
  std::string_view letter;
  std::string_view name;
};
inline constexpr std::array<InvisibleCharacter, 6> invisible_characters = {{{"\u00A0", "U+00A0"},
                                                                            {"\u200B", "U+200B"},
                                                                            {"\u200E", "U+200E"},
                                                                            {"\u2060", "U+2060"},
                                                                            {"\u3000", "U+3000"},
                                                                            {"\uFEFF", "U+FEFF"}}};

// The message about a key with an invisible character. Empty if `key` has none.
std::string invisible_in_key(std::string_view key);

// The first placeholder in `text` that no program has replaced by a value. Placeholders have the
// forms ${NAME}, $(NAME), $NAME, {{ name }}, %(NAME)s and <NAME>. Empty if there is none.
std::string_view placeholder(std::string_view text) noexcept;

// Describes a value for a message: "is the text \"10s\"", "is a list", "is empty". Never shows what
// a list or an object contains. Not for secrets.
std::string described(const json::Value& value);

}  // namespace spilo
