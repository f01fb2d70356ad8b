#include "proxy/hints.hpp"

#include <algorithm>
#include <vector>

#include "proxy/sql.hpp"
#include "proxy/statement_texts.hpp"

namespace router::proxy {
namespace {

constexpr std::size_t longest_completion = 256;

// Also finds a word in a comment or in quotes. `words` are in lower case.
bool has_word(std::string_view sql, std::initializer_list<std::string_view> words) {
  const auto folded = [](char c) { return static_cast<char>(c | 0x20); };
  const auto is_letter = [&](char c) { return c == '_' || (folded(c) >= 'a' && folded(c) <= 'z'); };
  for (auto at = sql.begin(); (at = std::find_if(at, sql.end(), is_letter)) != sql.end();) {
    const std::string_view found(at, std::find_if_not(at, sql.end(), is_letter));
    if (is_one_of(found, words)) return true;
    at += found.size();
  }
  return false;
}

// The texts that the requests run, each one once. An unknown one is empty.
std::vector<std::string_view> texts_in(std::string_view requests, const SessionState& state) {
  std::vector<std::string_view> texts;
  std::set<const char*> seen;
  StatementTexts statements;
  while (const auto piece = Framer().peek(requests, longest_message)) {
    requests.remove_prefix(piece->raw.size());
    if (!has_statement(*piece)) continue;
    const auto text = statements.text_in(*piece, state).value_or("");
    if (seen.insert(text.data()).second) texts.push_back(text);
  }
  if (!requests.empty()) texts.emplace_back();
  return texts;
}

bool runs_any(std::string_view requests,
              const SessionState& state,
              bool (*is_wanted)(const SqlStatement&)) {
  return std::ranges::any_of(texts_in(requests, state), [&](std::string_view sql) {
    return std::ranges::any_of(statements_in(sql), is_wanted);
  });
}

}  // namespace

bool begins_transaction(std::string_view requests, const SessionState& state) {
  return runs_any(requests, state, [](const SqlStatement& statement) {
    return statement.has_at(0, {"begin", "start"});
  });
}

bool commits_transaction(std::string_view requests, const SessionState& state) {
  return runs_any(requests, state, [](const SqlStatement& statement) {
    return statement.has_at(0, {"commit", "end"});
  });
}

bool rolls_back_transaction(std::string_view requests, const SessionState& state) {
  return runs_any(requests, state, [](const SqlStatement& statement) {
    return statement.has_at(0, {"rollback", "abort"}) && !statement.has_at(1, {"to"}) &&
           !statement.has_at(2, {"to"});
  });
}

bool finishes_prepared_transaction(std::string_view requests, const SessionState& state) {
  return runs_any(requests, state, [](const SqlStatement& statement) {
    return statement.has_at(0, {"commit", "rollback"}) && statement.has_at(1, {"prepared"});
  });
}

bool only_controls_transaction(std::string_view requests, const SessionState& state) {
  return std::ranges::all_of(texts_in(requests, state), [](std::string_view sql) {
    const auto statements = statements_in(sql);
    return !statements.empty() && std::ranges::all_of(statements, [](const SqlStatement& one) {
      return one.has_at(0, {"begin", "start", "commit", "end", "rollback", "abort"});
    });
  });
}

bool may_begin_transaction(std::string_view input, const SessionState& state) {
  StatementTexts statements;
  while (const auto piece = Framer().peek(input)) {
    input.remove_prefix(piece->raw.size());
    if (!piece->last) return true;
    const auto sql = statements.text_in(*piece, state);
    if (!sql || has_word(*sql, {"begin", "start"})) return true;
    if (gets_ready_for_query(piece->type)) return false;
  }
  return !input.empty();
}

bool follows_insert(const Piece& piece, const SessionState& state) {
  if (piece.body.size() > longest_completion) return false;
  const auto sql = StatementTexts().text_in(piece, state).value_or("");
  return sql.size() <= longest_completion && has_word(sql, {"lastval", "currval", "deallocate"});
}

}  // namespace router::proxy
