#include "proxy/hints.hpp"

#include <algorithm>
#include <vector>

#include "proxy/sql.hpp"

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

std::string_view statement_in(const Piece& piece) {
  Reader fields(piece.body);
  if (piece.type == 'B') fields.text();
  return fields.text();
}

// The texts that the requests run. An unknown one is empty.
std::vector<std::string_view> texts_in(std::string_view requests, const SessionState& state) {
  std::vector<std::string_view> texts;
  std::map<std::string_view, std::string_view> parsed;
  while (const auto piece = Framer().peek(requests, longest_message)) {
    requests.remove_prefix(piece->raw.size());
    Reader fields(piece->body);
    if (piece->type == 'Q') texts.push_back(fields.text());
    if (piece->type == 'F') texts.emplace_back();
    if (piece->type != 'P' && piece->type != 'B') continue;

    const auto name = statement_in(*piece);
    if (piece->type == 'P') {
      fields.text();
      texts.push_back(parsed[name] = fields.text());
    } else if (!parsed.contains(name)) {
      texts.push_back(parsed[name] = state.text_of_statement(name).value_or(""));
    }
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
