#include "proxy/hints.hpp"

#include <algorithm>

namespace router::proxy {
namespace {

constexpr std::size_t longest_completion = 256;

// `words` are in lower case.
bool has_word(std::string_view sql, std::initializer_list<std::string_view> words) {
  const auto folded = [](char c) { return static_cast<char>(c | 0x20); };
  const auto is_letter = [&](char c) { return c == '_' || (folded(c) >= 'a' && folded(c) <= 'z'); };
  for (auto at = sql.begin(); (at = std::find_if(at, sql.end(), is_letter)) != sql.end();) {
    const std::string_view found(at, std::find_if_not(at, sql.end(), is_letter));
    for (const auto word : words)
      if (std::ranges::equal(found, word, {}, folded)) return true;
    at += found.size();
  }
  return false;
}

std::string_view statement_in(const Piece& piece) {
  Reader fields(piece.body);
  if (piece.type == 'B') fields.text();
  return fields.text();
}

}  // namespace

bool may_begin_transaction(std::string_view input, const SessionState& state) {
  std::optional<std::string_view> parsed;
  while (const auto piece = Framer().peek(input)) {
    input.remove_prefix(piece->raw.size());
    if (!piece->last) return true;
    if (piece->type == 'P') parsed = statement_in(*piece);
    std::optional sql(piece->type == 'Q' || piece->type == 'P' ? piece->body : "");
    if (piece->type == 'B' && parsed != statement_in(*piece))
      sql = state.text_of_statement(statement_in(*piece));
    if (!sql || has_word(*sql, {"begin", "start"})) return true;
    if (gets_ready_for_query(piece->type)) return false;
  }
  return !input.empty();
}

bool follows_insert(const Piece& piece, const SessionState& state) {
  if (piece.body.size() > longest_completion) return false;
  auto sql = piece.type == 'Q' || piece.type == 'P' ? piece.body : "";
  if (piece.type == 'B') sql = state.text_of_statement(statement_in(piece)).value_or("");
  return sql.size() <= longest_completion && has_word(sql, {"lastval", "currval", "deallocate"});
}

}  // namespace router::proxy
