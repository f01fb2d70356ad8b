// Decides what a client gets for the requests that its lost server has not answered. This code has no
// socket and no clock. libspilo/module/outcome.md has the server's side.
#pragma once

#include <vector>

#include "proxy/conversation.hpp"
#include "proxy/lost_statement.hpp"
#include "proxy/state.hpp"
#include "proxy/transcript.hpp"

namespace router::proxy {

// The last marker of a request that counts on the new primary.
struct Marker {
  enum class Kind : char { none, final = 'f', execute = 'e', partial = 'p', outside = 'o' };
  std::uint64_t request = 0;
  Kind kind = Kind::none;
  std::uint32_t reports = 0;  // that the state after the commit needs
  std::uint64_t sent = 0;     // messages of the answer before the tail
  std::vector<std::string> tail;
};
// None: the evidence is missing.
using Evidence = std::optional<std::vector<Marker>>;
std::vector<Marker> markers_in(std::string_view verdict);

// About the oldest open request.
struct Facts {
  bool has_evidence = false;
  Marker::Kind marker = Marker::Kind::none;
  bool has_later_marker = false;
  // With a marker:
  bool has_whole_answer = false;  // up to the commit, from the lost server and the marker
  bool ends_with_commit = false;  // the client has sent no further statement in the batch
  // Without one:
  bool can_be_sent_again = false;  // the session goes on, and the client has seen no result
  bool is_suspect = true;  // it may have crashed the server, or was cancelled, ended or repeated
  bool only_controls_transaction = false;
  bool finishes_prepared_transaction = false;  // this request or a later one
};

enum class Outcome {
  repeated,
  rolled_back,
  committed,
  without_rows,
  partial,
  outside,
  still_prepared,
  unknown
};
Outcome outcome_of(const Facts& facts);

// The error for an outcome.
struct Failure {
  const char* code;
  std::string text;
};
// `is_planned`: as in Loss.
Failure failure_for(Outcome outcome, bool is_planned = false);

// Why the session can't go on after the loss of its server, if that is so.
std::optional<Reason> obstacle_after_loss(const SessionState& state);

// What the relay knows about a loss.
struct Loss {
  bool is_suspect = true;      // as in Facts; also for a transaction without an open request
  bool of_script = false;      // the client would ignore an error
  bool is_planned = false;     // the server was shut down, and has not failed
  bool is_terminated = false;  // an operator has asked for the end of the running work
};

// True if the client is in a transaction that the lost server has not committed.
bool has_lost_transaction(const Conversation& conversation, const Evidence& evidence);
// For such a transaction. None: it is to be replayed.
std::optional<Replayed> why_no_replay(const Conversation& conversation,
                                      const SessionState& state,
                                      const Transcript& transcript,
                                      const Loss& loss);

struct Settlement {
  bool replays = false;                  // the requests stay open, and only `if_closed` applies
  std::optional<Replayed> no_replay;     // why a lost transaction is not replayed
  std::vector<Outcome> outcomes;         // the last one holds for all further open requests
  Outcome if_closed = Outcome::unknown;  // of the requests that are still open
  std::string answers;                   // for the client
  Remainder remainder;
  std::string statements;             // Parse and Close messages that the next server needs
  std::optional<LostStatement> lost;  // the session goes on only with this statement
  std::optional<Reason> end;  // the session can't go on; its open requests must still be failed
};

// `withheld`: the answers that have arrived, but not reached the client. Afterwards the conversation
// has only the requests that are to be sent again, or those of a session that ends. A lost
// transaction can be replayed only with its `transcript`.
Settlement settle(Conversation& conversation,
                  SessionState& state,
                  std::string_view withheld,
                  const Evidence& evidence,
                  const Loss& loss,
                  const Transcript* transcript = nullptr);

// The evidence for a session that needs no verdict of a server; otherwise none.
std::optional<Evidence> own_evidence(const Conversation& conversation,
                                     SessionState state,
                                     std::string_view withheld);

// The evidence for a session whose verdict the next server can't give, because the WAL is gone.
Evidence evidence_without_wal(const Conversation& conversation,
                              SessionState state,
                              std::string_view withheld);

// The length of the part of `answers` that may go to the client now. The rest waits for its
// ReadyForQuery, so that the request can still be sent again.
std::size_t due_answers(const Conversation& conversation,
                        const Framer& framer,
                        std::string_view answers);
// True for the module's last word, and for FATAL and PANIC.
inline bool ends_connection(const Piece& piece) {
  return piece.type == last_word_message ||
         (piece.type == 'E' && piece.first && piece.last && ServerError(piece.body).fatal);
}

}  // namespace router::proxy
