// Why the proxy closes a session.
#pragma once

#include <array>
#include <stdexcept>
#include <string>

namespace router::proxy {

// The agent knows the values up to `busy` by their numbers: see libspilo/src/pg/routers/README.md.
enum class Reason {
  temporary_objects,
  held_cursor,
  loaded_library,
  random_seed,
  computed_name,
  opted_out,
  too_large,
  statement,
  advisory_lock,
  notifications,
  capture,
  busy,
  overtaken,
  login,
  restore,
  terminated,
  server_lost,
  timeout,
  cancelled_begin,
  behind,
  router_stop,
};

struct ReasonText {
  const char *label, *sentence;
};
inline constexpr std::array<ReasonText, 21> reason_texts = {{
    {"temporary_objects", "the session has temporary objects"},
    {"held_cursor", "the session has a cursor WITH HOLD"},
    {"loaded_library", "the session has used LOAD"},
    {"random_seed", "the session has set the random seed"},
    {"computed_name", "the session has called set_config() with a computed name"},
    {"opted_out", "spilo.move is off"},
    {"too_large", "the session's state is too large"},
    {"statement", "a prepared statement can't be prepared again with the same types"},
    {"advisory_lock", "the session's advisory locks can't be kept"},
    {"notifications", "the session could miss a notification"},
    {"capture", "the session's state could not be read"},
    {"busy", "the server stopped before the session was idle and its state was read"},
    {"overtaken", "other clients went on before the session had its locks or LISTEN again"},
    {"login", "the login to the new server has failed"},
    {"restore", "the session's state could not be restored"},
    {"terminated", "an administrator has terminated the session"},
    {"server_lost", "the session's server has failed"},
    {"timeout", "no primary was ready in time"},
    {"cancelled_begin", "a cancelled request may have been the start of this transaction"},
    {"behind", "the next server has not replayed what the session may have read"},
    {"router_stop", "the router stops"},
}};
static_assert(reason_texts.size() == static_cast<std::size_t>(Reason::router_stop) + 1);

inline const ReasonText& text_of(Reason reason) {
  return reason_texts.at(static_cast<std::size_t>(reason));
}

// Keeps a session from moving. `detail` is for the log.
struct Obstacle : std::runtime_error {
  explicit Obstacle(Reason why, const std::string& detail = "")
      : std::runtime_error(detail), reason(why) {}
  Reason reason;
};

}  // namespace router::proxy
