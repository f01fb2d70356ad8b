#include "proxy/lexer.hpp"

#include <algorithm>
#include <charconv>

namespace router::proxy {
namespace {

// A keyword is judged by at most this much text.
constexpr std::size_t lookahead = 4096;
constexpr std::size_t longest_parameter_name = 256;

char folded(char c) {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c + ('a' - 'A')) : c;
}

bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

bool is_in_word(char c) {
  return is_letter(c) || (c >= '0' && c <= '9') || c == '$' || (c & 0x80) != 0;
}

// The text from a keyword on.
class Phrase {
 public:
  explicit Phrase(std::string_view text) : rest_(text) {}

  bool at_end() { return skip_space().empty(); }
  bool sign(std::string_view wanted) {
    if (!skip_space().starts_with(wanted)) return false;
    rest_.remove_prefix(wanted.size());
    return true;
  }

  bool keyword(std::string_view wanted) {
    const auto head = skip_space().substr(0, wanted.size());
    if (!std::ranges::equal(head, wanted, {}, folded)) return false;
    if (rest_.size() > head.size() && is_in_word(rest_[head.size()])) return false;
    rest_.remove_prefix(head.size());
    return true;
  }

  bool call_of(std::string_view function) {
    Phrase ahead = *this;
    if (!ahead.keyword(function)) return false;
    ahead.sign("\"");
    if (!ahead.sign("(")) return false;
    *this = ahead;
    return true;
  }

  std::string dotted_name() {
    std::string name(identifier());
    while (sign(".")) name.append(".").append(identifier());
    return name;
  }

  // A constant without escapes. In the body of a function its quotes can be doubled.
  std::optional<std::string_view> constant() {
    if (skip_space().starts_with("E'") || rest_.starts_with("e'")) rest_.remove_prefix(1);
    const auto quote =
        rest_.starts_with('$') ? take(rest_.find('$', 1) + 1) : take(rest_.find_first_not_of('\''));
    if (quote.empty()) return std::nullopt;
    const auto content = take(rest_.find(quote));
    if (take(quote.size()) != quote || content.find('\\') != content.npos) return std::nullopt;
    return content;
  }

  // The number of a parameter such as $1, or 0.
  std::size_t parameter() {
    if (!skip_space().starts_with('$')) return 0;
    std::uint16_t number = 0;
    const char* end = std::from_chars(rest_.data() + 1, rest_.data() + rest_.size(), number).ptr;
    if (number > 0) take(static_cast<std::size_t>(end - rest_.data()));
    return number;
  }

  bool argument_ends() {
    if (sign("::") && !keyword("text") && !keyword("varchar")) return false;
    return sign(",") || sign(")");
  }

  // Goes past the next comma of this call. False if the text does not show that comma for certain.
  bool skip_argument() {
    for (int depth = 0; depth >= 0 && !at_end();) {
      if (parameter() > 0) continue;
      const char c = take(1).front();
      if (c == ',' && depth == 0) return true;
      if (c == '$') return false;
      if (c == '(' || c == '[') ++depth;
      if (c == ')' || c == ']') --depth;
      if (c != '\'' && c != '"') continue;
      if (take(rest_.find(c)).ends_with('\\')) return false;
      take(1);
    }
    return false;
  }

 private:
  std::string_view take(std::size_t count) {
    const auto taken = rest_.substr(0, count);
    rest_.remove_prefix(taken.size());
    return taken;
  }

  std::string_view identifier() {
    if (!sign("\""))
      return take(
          static_cast<std::size_t>(std::ranges::find_if_not(rest_, is_in_word) - rest_.begin()));
    const auto quoted = take(rest_.find('"'));
    take(1);
    return quoted;
  }

  std::string_view skip_space() {
    for (int depth = 0; !rest_.empty();) {
      if (rest_.starts_with("/*") || (depth > 0 && rest_.starts_with("*/")))
        depth += take(2) == "/*" ? 1 : -1;
      else if (depth > 0 || rest_.front() == ' ' ||
               (rest_.front() >= '\t' && rest_.front() <= '\r'))
        take(1);
      else if (rest_.starts_with("--"))
        take(rest_.find_first_of("\r\n"));
      else
        break;
    }
    return rest_;
  }

  std::string_view rest_;
};

bool is_local_call(Phrase arguments) {
  return arguments.skip_argument() && arguments.skip_argument() && arguments.keyword("true") &&
         arguments.sign(")");
}

void read_name_argument(Phrase arguments, bool lasts, Findings& findings) {
  if (const auto number = arguments.parameter(); number > 0) {
    if (arguments.argument_ends()) {
      findings.name_parameters[number] |= lasts;
      return;
    }
  } else if (const auto name = arguments.constant(); name && arguments.argument_ends()) {
    if (is_seed(*name)) findings.obstacle = Reason::random_seed;
    return findings.add_name(*name);
  }
  if (lasts) findings.obstacle = Reason::computed_name;
}

void read_set(Phrase phrase, bool cut, bool is_command, Findings& findings) {
  if (Phrase ahead = phrase; ahead.keyword("session") || ahead.keyword("local"))
    if (!ahead.sign(".")) phrase = ahead;
  const auto name = phrase.dotted_name();
  if (cut && phrase.at_end()) findings.obstacle = Reason::computed_name;
  if (is_command && is_seed(name)) findings.obstacle = Reason::random_seed;
  findings.add_name(name);
}

// `is_command`: the word can be the first of a statement, unlike in UPDATE games SET seed = 1.
void read_phrase(std::string_view text, bool is_command, Findings& findings) {
  Phrase phrase(text);
  if (phrase.keyword("set") || phrase.keyword("reset"))
    read_set(phrase, text.size() == lookahead, is_command, findings);
  else if (phrase.call_of("set_config"))
    read_name_argument(phrase, !is_local_call(phrase), findings);
  else if (phrase.call_of("current_setting"))
    read_name_argument(phrase, false, findings);
  else if (phrase.call_of("setseed"))
    findings.obstacle = Reason::random_seed;
  else if (phrase.keyword("lastval") || phrase.keyword("currval") || phrase.keyword("deallocate"))
    findings.follows_insert = true;
}

// Spares most words the comparisons of read_phrase().
bool may_be_keyword(const char* word) {
  const char start[] = {folded(word[0]), folded(word[1]), folded(word[2])};
  const std::string_view head(start, 3);
  return head == "set" || head == "res" || head == "cur" || head == "las" || head == "dea";
}

}  // namespace

bool is_seed(std::string_view name) {
  return std::ranges::equal(name, std::string_view("seed"), {}, folded);
}

bool has_verb(std::string_view sql, std::initializer_list<std::string_view> verbs) {
  Phrase phrase(sql);
  while (phrase.sign(";")) continue;
  return std::ranges::any_of(verbs, [&](std::string_view verb) { return phrase.keyword(verb); });
}

void Findings::add_name(std::string_view name) {
  // A sentence in a string, such as "It was reset. Try again.", must not use up the names.
  if (name.size() > longest_parameter_name || name.starts_with('.')) return;
  std::string lower(name);
  std::ranges::transform(lower, lower.begin(), folded);
  if (lower.find('.') == lower.npos || lower.find('\0') != lower.npos) return;

  if (names.size() < most_names)
    names.insert(std::move(lower));
  else if (!names.contains(lower))
    obstacle = Reason::too_large;
}

void Lexer::feed(std::string_view part, bool last, Findings& findings) {
  const std::string_view text = undecided_.empty() ? part : undecided_.append(part);
  const auto decided = last ? text.size() : text.size() - std::min(text.size(), lookahead);

  for (std::size_t at = 0; at < decided; ++at) {
    const char c = text[at];
    if (is_letter(c) && !is_letter(read_.last) && at + 3 <= text.size() &&
        may_be_keyword(&text[at]))
      read_phrase(text.substr(at, lookahead), !read_.after_name || read_.has_comment, findings);

    read_.has_comment |= c == '-' && read_.last == '-';
    if (static_cast<unsigned char>(c) > ' ') read_.after_name = c == '"' || is_in_word(c);
    // In a string, a word also begins after an escape such as \n.
    read_.last = read_.last == '\\' ? ' ' : c;
  }

  if (last) read_ = {};
  std::string(text.substr(decided)).swap(undecided_);
}

}  // namespace router::proxy
