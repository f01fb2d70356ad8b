// Splits SQL into statements and words, as PostgreSQL's scanner does.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace router::proxy {

// Compares without regard to case. `words` are in lower case.
bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words);

struct SqlStatement {
  bool has_at(std::size_t place, std::initializer_list<std::string_view> words) const {
    return place < start.size() && is_one_of(start[place], words);
  }
  std::vector<std::string_view> start;  // its first tokens
  bool names_stdin = false;
};

// The meaning of a backslash depends on standard_conforming_strings at the time of the parse. So a
// text with a backslash gives the statements of both readings.
std::vector<SqlStatement> statements_in(std::string_view sql);

// The start of a text for the log: one line, which ends before the first constant or comparison.
std::string words_before_values(std::string_view sql);

}  // namespace router::proxy
