#include "proxy/sql.hpp"

#include <algorithm>

namespace router::proxy {
namespace {

constexpr std::size_t kept_tokens = 3;  // as in ROLLBACK WORK TO

char lower_case(char c) {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c;
}

bool begins_name(char c) {
  return c == '_' || (lower_case(c) >= 'a' && lower_case(c) <= 'z') || (c & 0x80) != 0;
}

bool continues_tag(char c) {
  return begins_name(c) || (c >= '0' && c <= '9');
}

// Each of these functions takes a text that begins with its token, and returns the token's length.
// A token without an end has the rest of the text.

std::size_t comment_length(std::string_view sql) {
  std::size_t at = 2;
  for (std::size_t depth = 1; depth > 0 && at < sql.size();) {
    const auto pair = sql.substr(at, 2);
    if (pair == "/*") ++depth;
    if (pair == "*/") --depth;
    at += pair == "/*" || pair == "*/" ? 2U : 1U;
  }
  return at;
}

std::size_t quoted_length(std::string_view sql, bool has_escapes) {
  for (std::size_t at = 1; at < sql.size(); ++at) {
    const bool is_quote = sql[at] == sql.front();
    if (is_quote && !sql.substr(at + 1).starts_with(sql.front())) return at + 1;
    if (is_quote || (has_escapes && sql[at] == '\\')) ++at;
  }
  return sql.size();
}

std::size_t dollar_quoted_length(std::string_view sql) {
  std::size_t at = 1;
  if (sql.size() > 1 && begins_name(sql[1]))
    while (at < sql.size() && continues_tag(sql[at])) ++at;
  if (!sql.substr(at).starts_with('$')) return 1;
  const auto tag = sql.substr(0, at + 1);
  const auto end = sql.find(tag, tag.size());
  return end == std::string_view::npos ? sql.size() : end + tag.size();
}

std::size_t token_length(std::string_view sql, bool has_escapes) {
  if (sql.starts_with("--")) return std::min(sql.find_first_of("\r\n"), sql.size());
  if (sql.starts_with("/*")) return comment_length(sql);
  if (sql.starts_with("e'") || sql.starts_with("E'")) return 1 + quoted_length(sql.substr(1), true);
  if (sql.front() == '\'') return quoted_length(sql, has_escapes);
  if (sql.front() == '"') return quoted_length(sql, false);
  if (sql.front() == '$') return dollar_quoted_length(sql);
  std::size_t at = 1;
  if (begins_name(sql.front()))
    while (at < sql.size() && (continues_tag(sql[at]) || sql[at] == '$')) ++at;
  return at;
}

bool is_blank(std::string_view token) {
  return std::string_view(" \t\r\n\f\v").contains(token.front()) || token.starts_with("--") ||
         token.starts_with("/*");
}

void add_statements(std::string_view sql, bool has_escapes, std::vector<SqlStatement>& statements) {
  for (bool is_open = false; !sql.empty();) {
    const auto token = sql.substr(0, token_length(sql, has_escapes));
    sql.remove_prefix(token.size());
    if (token == ";") is_open = false;
    if (token == ";" || is_blank(token)) continue;

    auto& statement = is_open ? statements.back() : statements.emplace_back();
    is_open = true;
    if (statement.start.size() < kept_tokens) statement.start.push_back(token);
    statement.names_stdin |= is_one_of(token, {"stdin"});
  }
}

}  // namespace

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words) {
  return std::ranges::any_of(
      words, [&](std::string_view one) { return std::ranges::equal(word, one, {}, lower_case); });
}

std::vector<SqlStatement> statements_in(std::string_view sql) {
  std::vector<SqlStatement> statements;
  add_statements(sql, false, statements);
  if (sql.contains('\\')) add_statements(sql, true, statements);
  return statements;
}

std::string words_before_values(std::string_view sql) {
  constexpr std::size_t longest = 200;
  std::string words;
  // The value of a setting can be a bare word.
  for (bool sets = false; !sql.empty();) {
    const auto token = sql.substr(0, token_length(sql, false));
    sql.remove_prefix(token.size());
    if (is_blank(token)) {
      if (!words.empty() && !words.ends_with(' ')) words += ' ';
      continue;
    }
    const bool is_name =
        token.front() == '"' || (begins_name(token.front()) && !token.contains('\''));
    const bool is_plain =
        std::ranges::none_of(token, [](char c) { return (c & 0x7f) == c && c < ' '; });
    if (!(is_name || std::string_view("(),.*;").contains(token.front())) || !is_plain ||
        words.size() + token.size() > longest || (sets && is_one_of(token, {"to"})))
      return words + "...";
    sets |= is_one_of(token, {"set"});
    words += token;
  }
  return words;
}

}  // namespace router::proxy
