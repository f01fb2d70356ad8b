// The state of a session, as the server module reports it on one connection. After each ReadyForQuery
// outside a transaction, it has all that makes the session again on another server. The proxy keeps
// most of it unread: libspilo/module/session.md has the format.
#pragma once

#include <map>
#include <set>

#include "proxy/reason.hpp"
#include "proxy/wire.hpp"

namespace router::proxy {

// Adds the request for reports to a startup packet. It comes last, so it overrides the client's.
// With positions, a restore succeeds only on a server that has what the session may have read.
std::string ask_for_reports(std::string_view startup, bool with_positions);

class SessionState {
 public:
  // Call this for each piece from the server. Returns true for a report, which no client may get.
  // `parsed`: the name in the oldest Parse without an answer, if the caller knows it.
  bool take(const Piece& piece, std::optional<std::string_view> parsed = "");

  bool has_module() const { return !server_start_.empty(); }
  const std::string& server_start() const { return server_start_; }  // in hexadecimal
  std::optional<Reason> obstacle() const;
  const std::string& obstacle_detail() const { return detail_; }
  bool listens() const;
  bool has_locks() const;
  // True if the session must be back before any client goes on.
  bool goes_first() const { return listens() || has_locks(); }
  std::optional<std::string_view> text_of_statement(std::string_view name) const;

  // The messages that make this state on a new connection. They end with one Sync.
  std::string restore_request() const;
  // What the server has made of the last such request on this connection.
  enum class Restore { none, behind, done };
  Restore restore() const { return restore_; }

 private:
  void count_parse(std::optional<std::string_view> name);
  void apply(std::string_view report);
  void apply(const std::string& key, std::string_view value);

  std::string partial_report_;
  std::uint32_t reports_ = 0;
  std::uint64_t parses_ = 0;
  std::map<std::string, std::string> names_;  // of the statements since the last ReadyForQuery
  bool lost_name_ = false;

  std::map<std::string, std::string> parts_;  // by kind and number
  std::set<std::string> oversized_;           // statements
  std::string server_start_, detail_;
  std::optional<Reason> obstacle_;
  Restore restore_ = Restore::none;
};

}  // namespace router::proxy
