// Follows the messages between a client and its server. It tells when the session can be moved, and
// keeps the requests that have no answer yet.
#pragma once

#include <deque>
#include <map>

#include "proxy/wire.hpp"

namespace router::proxy {

using Parameters = std::map<std::string, std::string>;

// Longer requests are not kept, and so can't be sent again.
inline constexpr std::size_t longest_journal = 1 << 20;

// The rest of a batch that the proxy has failed. The client still sends it, and no server may get it.
struct Remainder {
  bool is_over() const { return ready.empty() && !within_message; }
  // Takes the client's next piece, and returns the answer to it.
  std::string skip(const Piece& piece);

  std::string error;  // for the next request, if the client has had none
  std::string ready;  // for the end of the batch
  bool within_message = false;
};

class Conversation {
 public:
  explicit Conversation(Parameters parameters = {}) : reported(std::move(parameters)) {}

  // Call these before the piece is passed on.
  void from_client(const Piece& piece);
  void from_server(const Piece& piece);

  // No transaction is open, and the server has answered all that it got.
  bool at_safe_point() const { return !unanswered() && status_ == 'I' && !partial_answer_; }
  bool unanswered() const { return !awaited_.empty() || open_batch_ || partial_request_; }
  bool within_answer() const { return partial_answer_; }
  char status() const { return status_; }  // of the last ReadyForQuery
  // The client has got the answer to a BEGIN, and none yet that ends the transaction's batch.
  bool in_transaction() const { return status_ != 'I' || shown_.begin; }
  // True if a hold makes the piece wait: it would begin a transaction, or may do so once the server
  // has answered the earlier requests.
  bool must_wait(const Piece& piece) const;
  // The statement's name, if the next answer is to a Parse.
  std::optional<std::string_view> awaited_parse() const {
    if (awaited() != 'P') return std::nullopt;
    return awaited_.front().statement;
  }
  // True if the client expects no answer before the next ReadyForQuery.
  bool awaits_whole_answer() const { return !awaited_.empty() && flushes_ == 0; }
  bool awaits_ready_for_query() const { return batch_ends_ > 0; }

  // True if only a Sync is missing for a safe point, and no statement has run since the last one.
  // asyncpg's prepare() leaves a session so.
  bool lacks_only_sync() const { return open_batch_ && !has_open_work() && status_ == 'I'; }
  // The server has answered a Sync of the proxy.
  void synced() {
    open_batch_ = false;
    answered_.emplace();
  }

  // ---- After the loss of the server
  bool has_open_work() const;
  // What the client has got since the last ReadyForQuery.
  struct Shown {
    bool result = false;  // more than the whole answer to a Parse, a Describe or a Close
    bool error = false, begin = false, commit = false, rollback = false, copy = false;
    bool parameters = false;  // the first half of the answer to a Describe
  };
  const Shown& shown() const { return shown_; }
  // The type of the oldest message without a complete answer; 0: there is none.
  char awaited() const { return awaited_.empty() ? '\0' : awaited_.front().type; }
  // The bytes of all such messages, if they were kept.
  std::optional<std::string_view> journal() const;
  // The same. Outside a transaction, it begins with each answered Parse and Bind of the oldest batch.
  std::optional<std::string> open_requests() const;
  bool has_several_batches() const { return batch_ends_ + (open_batch_ ? 1 : 0) > 1; }
  // The open batch has committed all that it has run.
  void commit_open_batch();

  // Answers as a server at which each open request fails with this message, and forgets them.
  struct Failures {
    std::string now;
    Remainder remainder;
  };
  Failures fail_open_requests(const std::string& error, bool begin_transaction = false);
  // The same for the oldest of several batches, whose transaction fails. The others stay open.
  std::string fail_first_batch(const std::string& error);

  Parameters reported;  // by ParameterStatus

 private:
  struct Request {
    char type;
    std::string statement;  // of a Parse
    std::size_t size = 0;   // in the journal
    bool flushes = false;   // a Flush follows it
    int open_copies =
        0;  // each COPY FROM that the server has begun, less those that the client has ended
    bool has_answer = false;
  };

  void begin_request(const Piece& piece);
  void keep(const Piece& piece);
  void note_shown(const Piece& piece);
  void count_answer(char type);
  void forget_ignored_syncs();
  void pop_request();
  void skip_to_sync();

  std::deque<Request> awaited_;               // the messages whose answer is not complete
  std::size_t batch_ends_ = 0, flushes_ = 0;  // among them
  std::string journal_;
  std::size_t answered_bytes_ = 0;                      // at the start of the journal
  std::optional<std::string> answered_{std::in_place};  // see open_requests()
  bool has_gap_ = false;                                // in the journal
  bool skipping_ = false;  // the server ignores all messages until the client sends a Sync
  std::size_t syncs_since_execute_ = 0;
  char status_ = 'I';
  bool open_batch_ = false, partial_request_ = false, partial_answer_ = false;
  bool batch_has_run_ = false;  // the open batch has a Bind or an Execute
  Shown shown_;
};

}  // namespace router::proxy
