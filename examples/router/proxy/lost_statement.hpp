// A script ignores errors, and stops only if its connection ends. So a session that has lost a
// statement outside a transaction goes on only if its client repeats that statement.
#pragma once

#include "proxy/statement_texts.hpp"

namespace router::proxy {

// True for the programs that are known to go on after an error.
bool is_script(std::string_view application_name);

class LostStatement {
 public:
  // The first statement of these whole messages. None if a repetition can't be recognized.
  static std::optional<LostStatement> first_in(std::string_view batch, const SessionState& state);

  enum class Next { has_no_effect, repeats, differs };
  // Takes the client's next piece. A message that is not whole differs.
  Next judge(const Piece& piece, const SessionState& state);

 private:
  std::string text_;
  std::optional<std::string> values_;  // of its parameters; none if only its Parse was lost
  std::set<std::string, std::less<>> prepared_with_it_;  // the texts of each Parse before it
  StatementTexts<std::string> parsed_;                   // a report of these can still be missing
};

}  // namespace router::proxy
