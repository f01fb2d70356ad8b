#include "proxy/conversation.hpp"

#include <utility>

namespace router::proxy {
namespace {

// True for the messages with which the server completes a request of the extended protocol.
bool completes(char request, char answer) {
  switch (request) {
    case 'P':
      return answer == '1';
    case 'B':
      return answer == '2';
    case 'C':
      return answer == '3';
    case 'D':
      return is_among(answer, "Tn");
    case 'E':
      return is_among(answer, "CIs");
    default:
      return false;
  }
}

}  // namespace

std::string Remainder::skip(const Piece& piece) {
  within_message = !piece.last;
  // Flush and the messages of a COPY get no answer.
  if (!piece.first || is_among(piece.type, "Hdcf")) return "";
  // After an error in the extended protocol, a server also skips each Query.
  const bool ends = piece.type == 'S' || (!error.empty() && gets_ready_for_query(piece.type));
  return std::exchange(error, {}) + (ends ? std::exchange(ready, {}) : "");
}

void Conversation::from_client(const Piece& piece) {
  if (piece.first) begin_request(piece);
  partial_request_ = !piece.last;
  keep(piece);
}

void Conversation::keep(const Piece& piece) {
  if (awaited_.empty()) return;
  has_gap_ |= journal_.size() - answered_bytes_ + piece.raw.size() > longest_journal ||
              piece.type == 'd' || piece.type == 'c' || piece.type == 'f';
  if (has_gap_) return;
  if (answered_bytes_ > journal_.size() / 2) journal_.erase(0, std::exchange(answered_bytes_, 0));
  reserve_for(piece, journal_, longest_journal);
  journal_ += piece.raw;
  awaited_.back().size += piece.raw.size();
}

void Conversation::pop_request() {
  const auto& request = awaited_.front();
  if (gets_ready_for_query(request.type)) --batch_ends_;
  if (request.flushes) --flushes_;
  if (status_ == 'I' && answered_ && (request.type == 'P' || request.type == 'B')) {
    if (has_gap_ || answered_->size() > longest_journal)
      answered_.reset();
    else
      answered_->append(journal_, answered_bytes_, request.size);
  }
  answered_bytes_ += request.size;
  awaited_.pop_front();
  if (!awaited_.empty()) return;

  journal_.clear();
  trim(journal_);
  answered_bytes_ = 0;
  has_gap_ = false;
}

std::optional<std::string_view> Conversation::journal() const {
  if (has_gap_ || (awaited_.empty() && partial_request_)) return std::nullopt;
  return std::string_view(journal_).substr(answered_bytes_);
}

std::optional<std::string> Conversation::open_requests() const {
  const auto unanswered = journal();
  if (!answered_ || !unanswered) return std::nullopt;
  return std::string(*answered_).append(*unanswered);
}

void Conversation::begin_request(const Piece& piece) {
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
      shown_.copy = false;
      for (; syncs_since_execute_ > 0; --syncs_since_execute_) {
        if (awaited_.empty() || awaited_.back().type != 'S') continue;
        --batch_ends_;
        if (awaited_.back().flushes) --flushes_;
        awaited_.pop_back();
      }
      if (!awaited_.empty()) --awaited_.back().open_copies;
      return;
    case 'H':
      if (!awaited_.empty() && !std::exchange(awaited_.back().flushes, true)) ++flushes_;
      return;
    default:
      return;
  }
  open_batch_ = !gets_ready_for_query(piece.type);
  if (!open_batch_) ++batch_ends_;
  auto& request = awaited_.emplace_back(piece.type);
  if (piece.type == 'P') request.statement = piece.body.substr(0, piece.body.find('\0'));
  if (skipping_) skip_to_sync();
}

void Conversation::from_server(const Piece& piece) {
  partial_answer_ = !piece.last;
  if (!piece.first) return;

  note_shown(piece);
  count_answer(piece.type);
  Reader fields(piece.body);
  if (piece.type == 'S' && piece.last) {
    const std::string name(fields.text());
    reported[name] = fields.text();
  } else if (piece.type == 'Z') {
    status_ = fields.bytes(1).front();
    shown_ = {};
    answered_.emplace();
  }
}

void Conversation::note_shown(const Piece& piece) {
  const char request = awaited();
  if (request == 0 && !open_batch_) return;
  const bool only_prepares = request == 'P' || request == 'D' || request == 'C';
  shown_.result |= !only_prepares || piece.type == 'E';
  shown_.parameters = piece.type == 't';
  shown_.error |= piece.type == 'E';
  shown_.copy |= piece.type == 'G';
  if (piece.type != 'C') return;
  const auto tag = piece.body.substr(0, piece.body.find('\0'));
  shown_.begin |= tag == "BEGIN" || tag == "START TRANSACTION";
  shown_.rollback |= tag == "ROLLBACK";
  shown_.commit |= tag == "COMMIT" || tag == "DISCARD ALL";
}

void Conversation::count_answer(char type) {
  // A COPY that fails before its first read has not ignored the Sync, which then gets an answer.
  if (awaited_.empty()) {
    if (type == 'Z' && std::exchange(skipping_, false)) open_batch_ = false;
    return;
  }
  const char request = awaited_.front().type;
  if (type == 'Z' && request == 'Q' && !awaited_.front().has_answer) return;

  awaited_.front().has_answer = true;
  if (type == 'G') ++awaited_.front().open_copies;
  if (type == 'E' && awaited_.front().open_copies > 0) forget_ignored_syncs();
  if (gets_ready_for_query(request)) {
    if (type == 'Z') pop_request();
  } else if (type == 'E') {
    skip_to_sync();
  } else if (completes(request, type)) {
    pop_request();
  }
}

// An error has ended a COPY FROM, so the client need not send CopyDone or CopyFail.
void Conversation::forget_ignored_syncs() {
  while (awaited_.size() > 1 && awaited_[1].type == 'S') {
    awaited_.front().size += awaited_[1].size;
    --batch_ends_;
    if (awaited_[1].flushes) --flushes_;
    awaited_.erase(awaited_.begin() + 1);
  }
  if (awaited_.size() == 1) syncs_since_execute_ = 0;
}

// After an error in the extended protocol, the server also skips each Query and FunctionCall.
void Conversation::skip_to_sync() {
  while (!awaited_.empty() && awaited_.front().type != 'S') pop_request();
  skipping_ = awaited_.empty();
  open_batch_ |= skipping_;
}

bool Conversation::has_open_work() const {
  return !awaited_.empty() || (open_batch_ && (batch_has_run_ || skipping_)) || partial_request_ ||
         partial_answer_;
}

void Conversation::commit_open_batch() {
  status_ = 'I';
  batch_has_run_ = false;
  shown_ = {};
  answered_.emplace();
}

Conversation::Failures Conversation::fail_open_requests(const std::string& error,
                                                        bool begin_transaction) {
  const char status = in_transaction() || begin_transaction ? 'E' : 'I';
  const auto ready = message('Z', {&status, 1});
  // During COPY FROM, the server ignores the Sync that follows the Execute.
  const bool awaits_sync = shown_.copy && awaited() == 'E';
  Failures answers{.remainder = {.within_message = partial_request_}};
  bool has_error = shown_.error;
  for (const auto& request : awaited_) {
    if (!std::exchange(has_error, true)) answers.now += error;
    if (awaits_sync || !gets_ready_for_query(request.type)) continue;
    answers.now += ready;
    has_error = false;
  }

  if (open_batch_ || awaits_sync) {
    answers.remainder.ready = ready;
    if (!has_error) answers.remainder.error = error;
  }
  *this = Conversation(std::move(reported));
  status_ = status;
  return answers;
}

std::string Conversation::fail_first_batch(const std::string& error) {
  const auto ready = message('Z', "E");
  auto answers = (shown_.error ? "" : error) + ready;
  while (!gets_ready_for_query(awaited())) pop_request();
  awaited_.front().has_answer = true;
  from_server(*Framer().peek(ready));
  return answers;
}

bool Conversation::must_wait(const Piece& piece) const {
  if (!piece.first || open_batch_) return false;
  if (awaited_.empty()) return status_ == 'I';
  // A running COPY needs these.
  return !is_among(piece.type, "dcfSH");
}

}  // namespace router::proxy
