// Keeps the proxy's own logins from locking an account. A directory such as LDAP counts each wrong
// password, and one switchover logs in several times for each session.
#pragma once

#include "proxy/login.hpp"
#include "proxy/seat.hpp"
#include "routing.hpp"

namespace router::proxy {

class PasswordAttempts {
 public:
  // None: another login has sent this password, and awaits the result. Throws the earlier Refusal
  // if a server has refused the password: for 10 s, and for 15 minutes after a second refusal.
  // No session depends on a spare. So a spare never makes the second attempt, and its refusal stops
  // only other spares.
  std::optional<Seat> begin(const Identity& identity, Time now, bool is_spare = false);
  // The results of such an attempt.
  void note_acceptance(const Identity& identity, Time now);
  void note_refusal(const Identity& identity,
                    const Refusal& refusal,
                    Time now,
                    bool is_spare = false);
  // A client has just logged in with this password.
  void forgive(const Identity& identity);

 private:
  struct Password {
    Seats attempts;
    std::optional<Refusal> refusal;
    Time until{};             // the last result applies
    Time doubted_until{};     // the last refusal stops spares, and has_failed applies
    bool has_failed = false;  // in a login other than a spare's
  };
  std::string name_of(const Identity& identity) const;

  const std::string secret_ = random_bytes(32);
  std::map<std::string, Password> passwords_;
  Time next_sweep_{};
};

}  // namespace router::proxy
