// The state of a session, as the server module reports it on one connection. After each ReadyForQuery
// outside a transaction, it has all that makes the session again on another server. The proxy keeps
// most of it unread: libspilo/module/session.md has the format.
#pragma once

#include <map>
#include <set>

#include "proxy/reason.hpp"
#include "proxy/wire.hpp"

namespace router::proxy {

// The module sends this message if the session ends because its whole server does.
inline constexpr char last_word_message = '!';
enum class LastWord {
  none,
  crash_of_another,
  end_of_postmaster,
  crash_of_worker,  // possibly of this session's own
  shutdown,
  termination,  // a shutdown that is meant to end the running work
};
LastWord last_word_in(std::string_view body);

enum class Risk {
  unsettled = 1,
  unconfirmed = 2,
  unmarked = 4,
  has_effects = 8,
  acted_outside = 16
};

enum class ReplayFact {
  is_known = 1,  // the module knows replays
  forbidden = 2,
  row_locks = 4,
  quiet = 8  // the present request has committed nothing, and a report would say so first
};

// A place in the history of a cluster.
struct Position {
  std::uint32_t major = 0, timeline = 0;
  std::uint64_t lsn = 0;
  auto operator<=>(const Position&) const = default;
};

// Adds the request for reports to a startup packet. It comes last, so it overrides the client's.
std::string ask_for_reports(std::string_view startup, bool for_reads);

class SessionState {
 public:
  // Call this for each piece from the server. Returns true for a report, which no client may get. A
  // report takes effect with the message after it.
  // `parsed`: the name in the oldest Parse without an answer, if the caller knows it.
  bool take(const Piece& piece, std::optional<std::string_view> parsed = "");
  // Lets the last report take effect without such a message.
  void catch_up(std::optional<std::string_view> parsed);
  // The transaction has committed whose settings the server has reported before its commit.
  void commit();

  bool has_module() const { return !server_start_.empty(); }
  const std::string& server_start() const { return server_start_; }  // in hexadecimal
  // Unlike server_start(), this changes in a restart after a crash.
  const std::string& server_run() const { return server_run_; }
  const Position& position() const { return position_; }
  bool has(Risk risk) const { return (risks_ & static_cast<int>(risk)) != 0; }
  bool has(ReplayFact fact) const { return (replay_facts_ & static_cast<int>(fact)) != 0; }
  // Of the transaction that was open at the last ReadyForQuery. 0: they are unknown.
  int modes() const { return is_in_transaction_ ? modes_ : 0; }
  std::optional<Reason> obstacle() const;
  const std::string& obstacle_detail() const { return detail_; }
  bool listens() const;
  bool has_locks() const;
  // True if the session must be back before any client goes on.
  bool goes_first() const { return listens() || has_locks(); }
  std::optional<std::string_view> text_of_statement(std::string_view name) const;

  // The state at the last ReadyForQuery outside a transaction. Only statements change in between.
  SessionState before_transaction() const;

  // The module counts the same: see Marker.
  std::uint64_t request() const { return request_; }
  std::uint64_t answers() const { return answers_; }
  std::uint32_t reports() const { return reports_; }

  // Each of these is a batch for a new connection, and has no effect on a server that lacks `needed`.
  // `was_idle`: the session has left its server at a safe point, so no report is missing.
  std::string restore_request(std::optional<Position> needed, bool was_idle = false) const;
  // Restores before_transaction(). The next `batches`, and then `executes`, are a replay.
  std::string replay_request(std::optional<Position> needed,
                             std::uint32_t batches,
                             std::uint32_t executes) const;
  // Asks for the markers of the open requests, which were sent after the WAL had reached `since`.
  std::string verdict_request(const Position& needed, std::uint64_t since) const;
  // What the server has made of the last such request on this connection.
  enum class Restore { none, behind, done };
  Restore restore() const { return restore_; }
  const std::optional<std::string>& verdict() const { return verdict_; }

 private:
  void apply(const std::string& key, std::string_view value, std::optional<std::string_view> name);
  void drop(const std::string& key);
  std::string restore_with(std::string entries) const;

  std::string report_;  // without effect so far
  bool report_is_whole_ = false;
  std::uint32_t reports_ = 0;
  std::uint64_t request_ = 0, answers_ = 0;
  bool lost_name_ = false;

  std::map<std::string, std::string> parts_;    // by kind and number
  std::set<std::string> oversized_;             // statements
  std::map<std::string, std::string> dropped_;  // older statements that the transaction has dropped
  std::uint64_t last_statement_ = 0, last_older_statement_ = 0;  // their numbers only grow
  std::string server_start_, server_run_, token_, detail_, committing_;
  Position position_;
  int risks_ = 0, modes_ = 0, replay_facts_ = 0;
  bool is_in_transaction_ = false;
  std::optional<Reason> obstacle_;
  Restore restore_ = Restore::none;
  std::optional<std::string> verdict_;
};

// The batch that follows a restore: the statements, and then a transaction of this status that can
// only be rolled back. Empty if it is not needed.
std::string request_after_loss(const std::string& statements, char status, int modes);

}  // namespace router::proxy
