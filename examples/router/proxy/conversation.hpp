// Follows the messages between a client and its server, and tells when the session can be moved.
#pragma once

#include <deque>
#include <map>

#include "proxy/wire.hpp"

namespace router::proxy {

using Parameters = std::map<std::string, std::string>;

class Conversation {
 public:
  explicit Conversation(Parameters reported = {}) : reported_(std::move(reported)) {}

  // Call these before the piece is passed on.
  void from_client(const Piece& piece);
  void from_server(const Piece& piece);

  // No transaction is open, and the server has answered all that it got.
  bool at_safe_point() const { return !unanswered() && status_ == 'I' && !partial_answer_; }
  bool unanswered() const { return !awaited_.empty() || open_batch_ || partial_request_; }
  bool within_answer() const { return partial_answer_; }
  // True if a hold makes the piece wait: it would begin a transaction, or may do so once the server
  // has answered the earlier requests.
  bool must_wait(const Piece& piece) const;
  // The statement's name, if the next answer is to a Parse.
  std::optional<std::string_view> awaited_parse() const;

  // True if only a Sync is missing for a safe point, and no statement has run since the last one.
  // asyncpg's prepare() leaves a session so.
  bool lacks_only_sync() const;
  // The server has answered a Sync of the proxy.
  void synced() { open_batch_ = false; }

  // The answers of a server at which each open request fails with this message.
  struct Failures {
    std::string now;
    std::string to_batch_end;  // if the client has not sent its Sync yet
  };
  Failures fail_open_requests(const std::string& error) const;

  const Parameters& reported() const { return reported_; }  // by ParameterStatus

 private:
  struct Request {
    char type;
    std::string statement;  // of a Parse
  };

  void begin_request(const Piece& piece);
  void count_answer(char type);
  void skip_to_sync();

  std::deque<Request> awaited_;  // the messages whose answer is not complete
  bool skipping_ = false;        // the server ignores all messages until the client sends a Sync
  std::size_t syncs_since_execute_ = 0;
  char status_ = 'I';
  bool open_batch_ = false, partial_request_ = false, partial_answer_ = false;
  bool batch_has_run_ = false;  // the open batch has a Bind or an Execute
  bool has_error_ = false;      // since the last ReadyForQuery
  Parameters reported_;
};

}  // namespace router::proxy
