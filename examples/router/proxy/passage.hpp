// Decides which requests pass a hold, because an open transaction may be waiting for them. README.md
// in this folder has the rules.
#pragma once

#include "proxy/hub.hpp"

namespace router::proxy {

// The times of one session's present or last transaction.
class Passage {
 public:
  enum class State { idle, runs_request, awaits_client };

  void follow(Hub& hub, State state);
  // True if the idle session may begin a transaction in spite of the server's hold.
  bool admits(Hub& hub, const Upstream& server, int process);
  // Call this for a session that keeps the drain from ending.
  void report(Hub& hub, const Upstream& server, Progress::Drain& drain) const;

 private:
  State state_ = State::idle;
  Time began_{}, changed_{};
  bool has_paused_ = false;            // the transaction has waited for its client
  std::optional<bool> follows_stall_;  // the held request was the first after such a transaction
};

// True while new sessions pass the server's hold.
bool admits_logins(Hub& hub, const Upstream& server);

}  // namespace router::proxy
