#include "proxy/conversation.hpp"

#include <utility>

namespace router::proxy {
namespace {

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
  partial_request_ = !piece.last;
}

void Conversation::begin_request(const Piece& piece) {
  Request request{piece.type, {}};
  if (!open_batch_) batch_has_run_ = false;
  switch (piece.type) {
    case 'Q':
    case 'E':
      syncs_since_execute_ = 0;
      [[fallthrough]];
    case 'B':
      batch_has_run_ = true;
      break;
    case 'S':
      ++syncs_since_execute_;
      break;
    case 'P':
      request.statement = piece.body.substr(0, piece.body.find('\0'));
      break;
    case 'C':
    case 'D':
    case 'F':
      break;
    case 'c':
    case 'f':
      // The server ignores Sync during COPY FROM. After an early error it does not, and the count
      // is too low for a moment. The further answer then closes a session that is parked.
      open_batch_ |= syncs_since_execute_ > 0;
      batch_has_run_ = true;
      for (; syncs_since_execute_ > 0; --syncs_since_execute_)
        if (!awaited_.empty() && awaited_.back().type == 'S') awaited_.pop_back();
      return;
    default:
      return;
  }
  open_batch_ = !gets_ready_for_query(piece.type);
  awaited_.push_back(std::move(request));
  if (skipping_) skip_to_sync();
}

void Conversation::from_server(const Piece& piece) {
  partial_answer_ = !piece.last;
  if (!piece.first) return;

  count_answer(piece.type);
  Reader fields(piece.body);
  if (piece.type == 'E') {
    has_error_ = true;
  } else if (piece.type == 'S' && piece.last) {
    const std::string name(fields.text());
    reported_[name] = fields.text();
  } else if (piece.type == 'Z') {
    status_ = fields.bytes(1).front();
    has_error_ = false;
  }
}

void Conversation::count_answer(char type) {
  if (awaited_.empty()) return;
  const char request = awaited_.front().type;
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
  while (!awaited_.empty() && awaited_.front().type != 'S') awaited_.pop_front();
  skipping_ = awaited_.empty();
  open_batch_ |= skipping_;
}

std::optional<std::string_view> Conversation::awaited_parse() const {
  if (awaited_.empty() || awaited_.front().type != 'P') return std::nullopt;
  return awaited_.front().statement;
}

bool Conversation::lacks_only_sync() const {
  return open_batch_ && !batch_has_run_ && !skipping_ && awaited_.empty() && status_ == 'I' &&
         !partial_request_ && !partial_answer_;
}

Conversation::Failures Conversation::fail_open_requests(const std::string& error) const {
  const auto ready = message('Z', status_ == 'I' ? "I" : "E");
  Failures answers;
  bool has_error = has_error_;
  for (const auto& request : awaited_) {
    if (!std::exchange(has_error, true)) answers.now += error;
    if (!gets_ready_for_query(request.type)) continue;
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

}  // namespace router::proxy
