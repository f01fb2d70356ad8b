#include "model/sync_names.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <optional>
#include <vector>

#include "core/numbers.hpp"
#include "model/spelling.hpp"

namespace spilo {
namespace {

constexpr std::string_view nobody = "__patroni_strict_sync_replica_placeholder__";

// PostgreSQL truncates an application_name to 63 bytes.
std::string_view shortened(const NodeName& name) noexcept {
  constexpr std::size_t bytes_max = 63;
  return std::string_view(name.str()).substr(0, bytes_max);
}

bool is_word_letter(char c) noexcept {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         c == '$' || static_cast<unsigned char>(c) >= 0x80;
}

std::string quoted_name(std::string_view name) {
  const auto word = lower_case(name);
  const bool plain = !name.empty() && word != "first" && word != "any" &&
                     (std::isdigit(static_cast<unsigned char>(name.front())) == 0) &&
                     name.front() != '$' && std::ranges::all_of(name, [](char c) {
                       return is_word_letter(c) && static_cast<unsigned char>(c) < 0x80;
                     });
  if (plain) return std::string(name);
  std::string out = "\"";
  for (const char c : name) out += c == '"' ? std::string("\"\"") : std::string(1, c);
  return out + "\"";
}

struct Token {
  char kind = 0;  // 'w' a word, 'q' a quoted name, or the letter itself: ( ) , *
  std::string text;
};

std::optional<std::vector<Token>> tokens_of(std::string_view text) {
  std::vector<Token> out;
  for (std::size_t at = 0; at < text.size();) {
    const char c = text[at];
    if (c == ' ' || c == '\t' || c == '\n' || c == '\r') {
      ++at;
    } else if (c == '(' || c == ')' || c == ',' || c == '*') {
      out.push_back({c, {}});
      ++at;
    } else if (c == '"') {
      Token token{'q', {}};
      for (++at;; ++at) {
        if (at >= text.size()) return {};
        if (text[at] == '"' && (at + 1 >= text.size() || text[at + 1] != '"')) break;
        if (text[at] == '"') ++at;
        token.text += text[at];
      }
      ++at;
      out.push_back(std::move(token));
    } else if (is_word_letter(c)) {
      Token token{'w', {}};
      while (at < text.size() && is_word_letter(text[at])) token.text += text[at++];
      out.push_back(std::move(token));
    } else {
      return {};
    }
  }
  return out;
}

}  // namespace

bool AnyCase::operator()(const NodeName& a, const NodeName& b) const noexcept {
  return std::ranges::lexicographical_compare(
      shortened(a),
      shortened(b),
      {},
      [](unsigned char c) { return std::tolower(c); },
      [](unsigned char c) { return std::tolower(c); });
}

bool same_node(const NodeName& a, const NodeName& b) noexcept {
  const AnyCase before;
  return !before(a, b) && !before(b, a);
}

bool same_nodes(const NodeSet& a, const NodeSet& b) noexcept {
  return std::ranges::equal(a, b, same_node);
}

bool SyncNames::same(const SyncNames& other) const noexcept {
  return any == other.any && count == other.count && same_nodes(names, other.names);
}

std::string to_text(const SyncNames& names) {
  if (names.count <= 0) return {};
  std::string list;
  for (const auto& name : names.names)
    list += (list.empty() ? "" : ",") + quoted_name(shortened(name));
  if (list.empty()) list = nobody;
  if (names.any) return fmt::format("ANY {} ({})", names.count, list);
  return names.count == 1 && names.names.size() <= 1 ? list
                                                     : fmt::format("{} ({})", names.count, list);
}

SyncNames parse_sync_names(std::string_view text) {
  const auto tokens = tokens_of(text);
  if (!tokens || tokens->empty()) return {};
  SyncNames out;
  out.count = 1;
  auto at = tokens->begin();
  const auto is = [&](char kind) { return at != tokens->end() && at->kind == kind; };
  // FIRST, ANY and a number are keywords only before a list in parentheses. Otherwise they are
  // names.
  const auto list = std::ranges::find(*tokens, '(', &Token::kind);
  if (list != tokens->end()) {
    const auto method = list - at == 2 && is('w') ? lower_case((at++)->text) : "first";
    if (method != "first" && method != "any") return {};
    out.any = method == "any";
    if (list - at != 1 || !is('w')) return {};
    out.count = exact_number<int>(at->text).value_or(0);
    if (out.count < 1) return {};
    at += 2;
  }
  for (;; ++at) {
    // `*` lets any standby confirm a commit, even an unknown server. So no particular member is
    // sure to have the commit, and the result is empty.
    if (!is('w') && !is('q')) return {};
    if (at->text != nobody) out.names.insert(NodeName(at->text));
    ++at;
    if (!is(',')) break;
  }
  if (list != tokens->end()) {
    if (!is(')')) return {};
    ++at;
  }
  return at == tokens->end() ? out : SyncNames{};
}

}  // namespace spilo
