#include "proxy/conversation.hpp"

#include <algorithm>
#include <utility>

namespace router::proxy {
namespace {

constexpr std::uint32_t oid_of_set_config = 2078;
constexpr std::uint32_t oid_of_setseed = 1599;

std::string_view statement_name(Reader& fields) {
  return fields.text().substr(0, longest_name);
}

// The messages with which the server completes a request of the extended protocol.
std::string_view last_answers_to(char request) {
  switch (request) {
    case 'P':
      return "1";
    case 'B':
      return "2";
    case 'C':
      return "3";
    case 'D':
      return "Tn";
    case 'E':
      return "CIs";
    default:
      return "";
  }
}

}  // namespace

void Conversation::from_client(const Piece& piece) {
  if (piece.first) begin_request(piece);
  if (piece.type == 'Q' || piece.type == 'P') read_sql(piece);
  partial_request_ = !piece.last;
}

void Conversation::begin_request(const Piece& piece) {
  Reader fields(piece.body);
  switch (piece.type) {
    case 'Q':
      set_unnamed(Unnamed::none);
      // PDO frees its statements in this form.
      if (constexpr std::string_view verb = "DEALLOCATE "; piece.body.starts_with(verb))
        close_statement(piece.body.substr(verb.size(), piece.body.size() - verb.size() - 1));
      syncs_since_execute_ = 0;
      break;
    case 'F': {
      const auto function = fields.int32();
      if (function == oid_of_set_config) found_.obstacle = Reason::computed_name;
      if (function == oid_of_setseed) found_.obstacle = Reason::random_seed;
      break;
    }
    case 'S':
      ++syncs_since_execute_;
      break;
    case 'P':
      ++unconfirmed_;
      parsed_name_ = statement_name(fields);
      parses_begin_ = has_verb(fields.rest(), {"begin", "start"});
      if (parsed_name_.empty()) set_unnamed(Unnamed::copied);
      break;
    case 'B':
      read_bind(piece);
      break;
    case 'D':
      if (fields.bytes(1) == "S") use_statement(fields.text());
      break;
    case 'C':
      ++unconfirmed_;
      if (fields.bytes(1) == "S") close_statement(statement_name(fields));
      break;
    case 'E':
      syncs_since_execute_ = 0;
      break;
    case 'c':
    case 'f':
      // The server ignores Sync during COPY FROM. After an early error it does not, and the count
      // is too low for a moment. A capture then gets an answer that it does not expect, and fails.
      open_batch_ |= syncs_since_execute_ > 0;
      for (; syncs_since_execute_ > 0; --syncs_since_execute_)
        if (!awaited_.empty() && awaited_.back() == 'S') awaited_.pop_back();
      return;
    default:
      return;
  }
  open_batch_ = !gets_ready_for_query(piece.type);
  awaited_.push_back(piece.type);
  if (skipping_) skip_to_sync();
}

void Conversation::read_sql(const Piece& piece) {
  Reader fields(piece.body);
  const bool prepares = piece.type == 'P';
  if (prepares && piece.first) fields.text();
  lexer_.feed(fields.rest(), piece.last, found_);

  if (prepares && parsed_name_.empty() && unnamed_ == Unnamed::copied) {
    parse_ += piece.raw;
    if (parse_.size() > largest_state) set_unnamed(Unnamed::unknown);
  }
  if (!piece.last) return;

  const auto parameters = std::exchange(found_.name_parameters, {});
  const bool follows = std::exchange(found_.follows_insert, false);
  const bool is_notable = (follows || parses_begin_) && statements_.size() < most_names / 2;
  if (!prepares) {
    // The parameter belongs to a PREPARE or to a function, so no Bind shows its value.
    for (const auto& [number, lasts] : parameters)
      if (lasts) found_.obstacle = Reason::computed_name;
  } else if (!parameters.empty() && statements_.size() >= most_names) {
    found_.obstacle = Reason::too_large;
  } else if (!parameters.empty() || is_notable) {
    // If the name is taken, the server keeps the earlier statement.
    auto& statement = statements_[parsed_name_];
    if (std::exchange(statement.closing, false)) statement.name_parameters.clear();
    for (const auto& [number, lasts] : parameters) statement.name_parameters[number] |= lasts;
    statement.follows_insert = follows;
    statement.begins = parses_begin_;
  } else if (const auto reused = statements_.find(parsed_name_); reused != statements_.end()) {
    reused->second.begins = parses_begin_;
  }
}

void Conversation::read_bind(const Piece& piece) {
  Reader fields(piece.body);
  fields.text();
  const auto name = statement_name(fields);
  use_statement(name);
  const auto statement = statements_.find(name);
  if (statement == statements_.end()) return;

  auto wanted = statement->second.name_parameters;
  try {
    fields.bytes(std::size_t{2} * fields.int16());
    const std::size_t count = fields.int16();
    for (std::size_t number = 1; number <= count && !wanted.empty(); ++number) {
      const auto value = fields.value();
      if (wanted.erase(number) == 0 || !value) continue;
      if (is_seed(*value)) found_.obstacle = Reason::random_seed;
      found_.add_name(*value);
    }
  } catch (const Refusal&) {
    // The other values are beyond the first piece.
  }
  for (const auto& [number, lasts] : wanted)
    if (lasts) found_.obstacle = Reason::computed_name;
}

void Conversation::use_statement(std::string_view name) const {
  if (name.empty() && unnamed_ == Unnamed::lost) throw Obstacle(Reason::statement);
}

void Conversation::close_statement(std::string_view name) {
  if (name.empty()) return set_unnamed(Unnamed::none);
  if (const auto found = statements_.find(name); found != statements_.end())
    found->second.closing = true;
}

void Conversation::set_unnamed(Unnamed state) {
  unnamed_ = state;
  parse_.clear();
  if (parse_.capacity() > buffer_size) parse_.shrink_to_fit();
  if (!statements_.empty() && (state == Unnamed::none || state == Unnamed::copied))
    statements_.erase("");
}

void Conversation::from_server(const Piece& piece) {
  partial_answer_ = !piece.last;
  if (!piece.first) return;

  count_answer(piece.type);
  Reader fields(piece.body);
  if (piece.type == '1' || piece.type == '3') {
    if (unconfirmed_ > 0) --unconfirmed_;
  } else if (piece.type == 'E') {
    failed_ = has_error_ = true;
  } else if (piece.type == 'C') {
    if (fields.text() == "LOAD") found_.obstacle = Reason::loaded_library;
  } else if (piece.type == 'S' && piece.last) {
    const std::string name(fields.text());
    reported_[name] = fields.text();
    // The copy is in the earlier encoding.
    if (name == "client_encoding" && unnamed_ == Unnamed::copied) set_unnamed(Unnamed::unknown);
  } else if (piece.type == 'Z') {
    status_ = fields.bytes(1).front();
    has_error_ = false;
    if (!unanswered()) settle();
  }
}

void Conversation::count_answer(char type) {
  if (awaited_.empty()) return;
  const char request = awaited_.front();
  if (gets_ready_for_query(request)) {
    if (type == 'Z') awaited_.pop_front();
  } else if (type == 'E') {
    skip_to_sync();
  } else if (last_answers_to(request).find(type) != std::string_view::npos) {
    awaited_.pop_front();
  }
}

// After an error in the extended protocol, the server also skips each Query and FunctionCall.
void Conversation::skip_to_sync() {
  for (; !awaited_.empty() && awaited_.front() != 'S'; awaited_.pop_front())
    if (awaited_.front() == 'Q') ++unconfirmed_;
  skipping_ = awaited_.empty();
  open_batch_ |= skipping_;
}

// After an error the server skips messages, so a Parse or Close may not have happened.
void Conversation::settle() {
  if (std::exchange(unconfirmed_, 0) > 0) set_unnamed(Unnamed::unknown);
  if (std::exchange(failed_, false))
    for (auto& [name, statement] : statements_) statement.closing = false;
  std::erase_if(statements_, [](const auto& entry) { return entry.second.closing; });
}

Conversation::Failures Conversation::fail_open_requests(const std::string& error) const {
  const auto ready = message('Z', status_ == 'I' ? "I" : "E");
  Failures answers;
  bool has_error = has_error_;
  for (const char request : awaited_) {
    if (!std::exchange(has_error, true)) answers.now += error;
    if (!gets_ready_for_query(request)) continue;
    answers.now += ready;
    has_error = false;
  }

  if (open_batch_ && !has_error) answers.now += error;
  if (open_batch_) answers.to_batch_end = ready;
  return answers;
}

bool Conversation::must_wait(const Piece& piece) const {
  if (!piece.first || open_batch_) return false;
  if (awaited_.empty()) return status_ == 'I';
  // A running COPY needs these.
  return std::string_view("dcfSH").find(piece.type) == std::string_view::npos;
}

bool Conversation::follows_insert(const Piece& piece) const {
  Reader fields(piece.body);
  if (piece.type == 'B') {
    fields.text();
    const auto statement = statements_.find(statement_name(fields));
    return statement != statements_.end() && statement->second.follows_insert;
  }
  Findings findings;
  if (piece.type == 'Q' || piece.type == 'P') Lexer().feed(piece.body, true, findings);
  return findings.follows_insert;
}

bool Conversation::binds_begin(const Piece& piece) const {
  if (!piece.first || piece.type != 'B') return false;
  Reader fields(piece.body);
  fields.text();
  const auto statement = statements_.find(statement_name(fields));
  return statement != statements_.end() && statement->second.begins;
}

void Conversation::moved(Parameters reported, const Names& names, bool with_unnamed_statement) {
  reported_ = std::move(reported);
  for (const auto& name : names) found_.add_name(name);
  if (unnamed_ != Unnamed::none && !with_unnamed_statement) set_unnamed(Unnamed::lost);
}

}  // namespace router::proxy
