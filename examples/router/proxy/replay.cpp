#include "proxy/replay.hpp"

#include "proxy/hints.hpp"
#include "proxy/sql.hpp"
#include "proxy/statement_texts.hpp"

namespace router::proxy {
namespace {

constexpr int most_attempts = 2;

// The shortest start of some requests that gives these answers.
struct Cause {
  Cause(std::string_view requests, std::string_view answers) {
    while (const auto answer = Framer().peek(answers, longest_message)) {
      // A COPY FROM needs its data, but an error can end it before the client does.
      while (talk.awaited() == 0 || talk.shown().copy) {
        const auto request = Framer().peek(requests.substr(size), longest_message);
        const bool is_data = request && is_among(request->type, "dcfHS");
        if (talk.awaited() != 0 && !is_data) break;
        if (!request) return;
        send(*request);
      }
      talk.from_server(*answer);
      if (answer->type == 'Z') ++ready;
      answers.remove_prefix(answer->raw.size());
    }
    is_found = true;
  }

  void send(const Piece& request) {
    talk.from_client(request);
    if (std::exchange(ends_batch, gets_ready_for_query(request.type))) last_batch = size;
    size += request.raw.size();
    if (request.type == 'E') ++executes;
    if (!ends_batch) return;
    ++batches;
    executes = 0;
  }

  Conversation talk;
  std::size_t size = 0, last_batch = 0;
  std::uint32_t batches = 0, ready = 0, executes = 0;
  bool is_found = false, ends_batch = false;
};

}  // namespace

Replay::Replay(const Transcript& transcript)
    : requests_(transcript.requests()), answers_(transcript.answers()) {
  const Cause cause(requests_, answers_);
  answered_ = cause.size;
  if (cause.talk.awaited() != 0)
    unfinished_ = requests_.substr(cause.last_batch, answered_ - cause.last_batch);
  batches_ = cause.batches;
  executes_ = cause.executes;
  // The server finds the end of the replay by its answers, so it must have skipped no Sync or Query.
  is_countable_ =
      cause.is_found && batches_ == cause.ready + (cause.talk.awaits_ready_for_query() ? 1U : 0U);
}

std::optional<Replayed> Replay::refusal(const SessionState& lost, const SessionState& next) {
  if (first_run_.empty()) first_run_ = next.server_run();
  // A request that was running in two crashes never runs again.
  if (attempts_ >= (unfinished_.empty() ? most_attempts : 1)) return Replayed::interrupted;
  if (!is_countable_ || !next.has(ReplayFact::is_known)) return Replayed::forbidden;
  // Such a commit would not wait for the comparison, so the server would end the session.
  if (commits_transaction(unfinished_, lost)) return Replayed::forbidden;
  // The server knows only its own work. A primary in between can have given the rows to another client.
  if (lost.has(ReplayFact::row_locks) &&
      (next.server_run() != first_run_ || next.position().timeline > lost.position().timeline + 1))
    return Replayed::forbidden;
  return std::nullopt;
}

std::string Replay::restore_request(const SessionState& lost,
                                    std::optional<Position> needed) const {
  return lost.replay_request(needed, batches_, executes_);
}

std::string Replay::begin() {
  matched_ = 0;
  ++attempts_;
  return std::string(requests_.substr(0, answered_)) + message('H');
}

bool Replay::matches(const Piece& piece) {
  if (!answers_.substr(matched_).starts_with(piece.raw)) return false;
  matched_ += piece.raw.size();
  return true;
}

std::string Replay::describe_statement(const SessionState& lost) const {
  const auto next = Framer().peek(answers_.substr(matched_), longest_message);
  const Cause cause(requests_, answers_.substr(0, matched_ + (next ? next->raw.size() : 0)));
  const auto before = lost.before_transaction();
  StatementTexts statements;
  std::string_view text;
  int number = 0;
  char last = 0;
  for (auto rest = requests_.substr(0, cause.size);
       const auto request = Framer().peek(rest, longest_message);
       rest.remove_prefix(request->raw.size())) {
    if (!has_statement(*request)) continue;
    if (std::exchange(last, request->type) != 'P' || last != 'B') ++number;
    text = last == 'F' ? "a function call" : statements.text_in(*request, before).value_or("");
  }
  return fmt::format("statement {}: {}", number, words_before_values(text));
}

}  // namespace router::proxy
