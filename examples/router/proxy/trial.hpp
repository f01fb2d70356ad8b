// Finds the sessions that can't log in again, as after ALTER ROLE … PASSWORD or REVOKE CONNECT. Only the
// server knows all causes, so the proxy tries one login for all sessions with the same identity.
#pragma once

#include <set>

#include "proxy/hub.hpp"

namespace router::proxy {

class Trials {
 public:
  explicit Trials(Hub& hub);
  ~Trials();

  // Tries the logins in a survey, and again in a hold with no_terminate. Adds the results to those of
  // the sessions, and keeps back the end of the survey or drain until it has them.
  void amend(Progress& progress);

 private:
  class Trial;
  // Null: this trial has not begun.
  const Trial* trial_for(const std::string& key, const Identity& identity, bool may_begin);
  // Returns false while a result is missing.
  bool collect(const Endpoint& primary, bool tries, StuckSessions& stuck);

  Hub& hub_;
  std::pair<int, int> round_;  // the numbers of the survey and the hold
  Time began_{};
  Seats running_;
  std::set<std::string> refused_before_;  // identities, in the last round
  // By identity. The first trial has no client in its key, and stands for each client without a result.
  std::map<std::string, std::unique_ptr<Trial>> trials_;
};

}  // namespace router::proxy
