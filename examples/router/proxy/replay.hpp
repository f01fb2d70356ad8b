// Runs a lost transaction again, and compares its new answers with those that the client has got.
// This code has no socket and no clock. libspilo/module/outcome.md has the design.
//
// How to drive it. settle() decides on a replay. On each next server, ask refusal(), send
// restore_request() and then begin(), and pass each answer to matches() until is_complete(). Only
// then send further_requests(). After a difference, close the connection, and settle() the open
// requests without the transcript.
#pragma once

#include "proxy/verdict.hpp"

namespace router::proxy {

class Replay {
 public:
  // The transcript has no gap, and must stay as it is.
  explicit Replay(const Transcript& transcript);

  // Why the replay must not begin on a server with the state `next`, if that is so.
  std::optional<Replayed> refusal(const SessionState& lost, const SessionState& next);
  // Restores the state from before the transaction, and lets the server refuse each effect of
  // the replay: the client may still get 40001.
  std::string restore_request(const SessionState& lost, std::optional<Position> needed) const;
  // Returns the requests of which the client has an answer, or a part of one.
  std::string begin();
  std::string_view further_requests() const { return requests_.substr(answered_); }

  // Takes the server's next message, unless that is a report.
  bool matches(const Piece& piece);
  bool is_complete() const { return matched_ == answers_.size(); }
  // The number and the first words of the statement whose answer comes next.
  std::string describe_statement(const SessionState& lost) const;

 private:
  std::string_view requests_, answers_;
  std::string_view
      unfinished_;  // the start of a batch, if the client has a part of its last answer
  std::size_t answered_ = 0, matched_ = 0;  // in bytes
  std::uint32_t batches_ = 0, executes_ = 0;
  bool is_countable_ = false;
  int attempts_ = 0;
  std::string first_run_;  // of a next server
};

}  // namespace router::proxy
