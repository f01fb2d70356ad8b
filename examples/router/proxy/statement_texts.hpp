// Follows a client's Parse and Bind messages to the texts of their statements.
#pragma once

#include "proxy/state.hpp"

namespace router::proxy {

// Query, Parse, Bind and FunctionCall.
inline bool has_statement(const Piece& piece) {
  return is_among(piece.type, "QPBF");
}

// `Text` is std::string_view if the pieces and the state outlive this object unchanged, and otherwise
// std::string.
template <class Text = std::string_view>
class StatementTexts {
 public:
  // Takes the next whole message. `state` has the statements from before the first one. The text is
  // empty for a FunctionCall, and for a message without a statement. None: the statement is unknown.
  std::optional<std::string_view> text_in(const Piece& piece, const SessionState& state) {
    if (!has_statement(piece) || piece.type == 'F') return "";
    Reader fields(piece.body);
    if (piece.type == 'Q') return fields.text();
    if (piece.type == 'B') fields.text();
    const auto name = fields.text();
    if (piece.type == 'P') return parsed_[Text(name)] = fields.text();
    if (const auto found = parsed_.find(name); found != parsed_.end()) return found->second;

    // The state searches all its statements, and a pipeline can have thousands of Binds.
    const auto text = state.text_of_statement(name);
    if (text && std::is_same_v<Text, std::string_view>) parsed_.emplace(name, *text);
    return text;
  }

  std::size_t size() const { return parsed_.size(); }

 private:
  std::map<Text, Text, std::less<>> parsed_;  // by name
};

}  // namespace router::proxy
