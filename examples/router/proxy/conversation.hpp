// Follows the messages between a client and its server. It tells when the session can be moved, and
// keeps the state that only these messages show.
#pragma once

#include <deque>

#include "proxy/lexer.hpp"
#include "proxy/wire.hpp"

namespace router::proxy {

inline constexpr std::size_t largest_state = 4 << 20;  // bytes
using Parameters = std::map<std::string, std::string>;

class Conversation {
 public:
  explicit Conversation(Parameters reported = {}) : reported_(std::move(reported)) {}

  // Call these before the piece is passed on. from_client() throws an Obstacle for a message that
  // needs an unnamed statement which a move has lost.
  void from_client(const Piece& piece);
  void from_server(const Piece& piece);

  // No transaction is open, and the server has answered all that it got.
  bool at_safe_point() const { return !unanswered() && status_ == 'I' && !partial_answer_; }
  bool unanswered() const { return !awaited_.empty() || open_batch_ || partial_request_; }
  bool within_answer() const { return partial_answer_; }
  // True if a hold makes the piece wait: it would begin a transaction, or may do so once the server
  // has answered the earlier requests.
  bool must_wait(const Piece& piece) const;
  bool follows_insert(const Piece& piece) const;
  // True for the Bind of a statement that begins a transaction.
  bool binds_begin(const Piece& piece) const;

  // The answers of a server at which each open request fails with this message.
  struct Failures {
    std::string now;
    std::string to_batch_end;  // if the client has not sent its Sync yet
  };
  Failures fail_open_requests(const std::string& error) const;

  const Names& names() const { return found_.names; }
  std::optional<Reason> obstacle() const { return found_.obstacle; }
  const Parameters& reported() const { return reported_; }  // by ParameterStatus
  // The message Parse of the unnamed statement. Empty if there is none, or if it is not known.
  const std::string& unnamed_statement() const { return parse_; }

  // The session is on another server now, with these custom parameters.
  void moved(Parameters reported, const Names& names, bool with_unnamed_statement);

 private:
  enum class Unnamed { none, copied, unknown, lost };
  struct Statement {
    std::map<std::size_t, bool> name_parameters;
    bool follows_insert = false;
    bool begins = false;
    bool closing = false;
  };

  void begin_request(const Piece& piece);
  void read_sql(const Piece& piece);
  void read_bind(const Piece& piece);
  void use_statement(std::string_view name) const;
  void close_statement(std::string_view name);
  void set_unnamed(Unnamed state);
  void count_answer(char type);
  void skip_to_sync();
  void settle();

  std::deque<char> awaited_;  // the types of the messages whose answer is not complete
  bool skipping_ = false;     // the server ignores all messages until the client sends a Sync
  std::size_t syncs_since_execute_ = 0;
  std::size_t unconfirmed_ = 0;  // messages Parse and Close, and skipped ones of type Query
  char status_ = 'I';
  bool open_batch_ = false, partial_request_ = false, partial_answer_ = false;
  bool has_error_ = false;  // since the last ReadyForQuery
  bool failed_ = false;     // since the server had last answered everything

  Lexer lexer_;
  Findings found_;
  std::string parsed_name_;
  bool parses_begin_ = false;
  std::map<std::string, Statement, std::less<>> statements_;  // only those with findings
  Unnamed unnamed_ = Unnamed::none;
  std::string parse_;
  Parameters reported_;
};

}  // namespace router::proxy
