#include "proxy/lost_statement.hpp"

#include <algorithm>

#include "proxy/sql.hpp"

namespace router::proxy {
namespace {

constexpr std::size_t most_parses = 100;  // limits the memory

// A FunctionCall has no text, so its values include the function.
std::string_view values_in(const Piece& piece) {
  if (piece.type != 'B') return piece.type == 'F' ? piece.body : "";
  Reader fields(piece.body);
  fields.text();
  fields.text();
  fields.bytes(std::size_t{2} * fields.int16());
  auto count = fields.int16();
  const auto values = fields.rest();
  for (; count > 0; --count) fields.value();
  return values.substr(0, values.size() - fields.rest().size());
}

// Drivers send these after an error.
bool only_cleans_up(std::string_view sql) {
  const auto statements = statements_in(sql);
  return !statements.empty() && std::ranges::all_of(statements, [](const SqlStatement& one) {
    return one.has_at(0, {"deallocate"}) ||
           (one.has_at(0, {"rollback", "abort"}) && !one.has_at(1, {"prepared"}));
  });
}

// The same text can come with other data.
bool copies_from_client(std::string_view sql) {
  return std::ranges::any_of(statements_in(sql), [](const SqlStatement& one) {
    return one.has_at(0, {"copy"}) && one.names_stdin;
  });
}

}  // namespace

bool is_script(std::string_view application_name) {
  return application_name == "psql" || application_name == "pg_restore";
}

std::optional<LostStatement> LostStatement::first_in(std::string_view batch,
                                                     const SessionState& state) {
  LostStatement lost;
  StatementTexts texts;
  bool is_found = false;
  for (std::optional<Piece> piece; !lost.values_ && (piece = Framer().peek(batch, longest_message));
       batch.remove_prefix(piece->raw.size())) {
    if (!has_statement(*piece)) continue;
    const auto text = texts.text_in(*piece, state);
    if (!text || copies_from_client(*text)) return std::nullopt;
    if (piece->type == 'P')
      lost.prepared_with_it_.emplace(*text);
    else
      lost.values_ = values_in(*piece);
    if (piece->type != 'P' || !is_found) lost.text_ = *text;
    is_found = true;
  }
  return is_found ? std::optional(std::move(lost)) : std::nullopt;
}

LostStatement::Next LostStatement::judge(const Piece& piece, const SessionState& state) {
  if (!has_statement(piece)) return Next::has_no_effect;
  const auto text = piece.last ? parsed_.text_in(piece, state) : std::nullopt;
  if (!text) return Next::differs;
  if (piece.type != 'P' && text == text_ && (!values_ || values_ == values_in(piece)))
    return Next::repeats;
  const bool prepares = piece.type == 'P' && (text == text_ || prepared_with_it_.contains(*text));
  return (prepares || only_cleans_up(*text)) && parsed_.size() <= most_parses ? Next::has_no_effect
                                                                              : Next::differs;
}

}  // namespace router::proxy
