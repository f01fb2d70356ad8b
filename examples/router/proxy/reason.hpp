// Why the proxy closes a session, and what has become of a lost transaction.
#pragma once

#include <array>
#include <stdexcept>
#include <string>

namespace router::proxy {

// The agent knows the values up to `privileged_setting` by their numbers: see
// libspilo/src/pg/routers/README.md.
// The server module names an obstacle by its label.
enum class Reason {
  temporary_objects,
  held_cursor,
  loaded_library,
  random_seed,
  extension_state,
  opted_out,
  too_large,
  statement,
  advisory_lock,
  notifications,
  no_module,
  busy,
  overtaken,
  login,
  unlogged_table,
  privileged_setting,
  restore,
  terminated,
  server_lost,
  timeout,
  behind,
  stale,
  lost_commit,
  lost_statement,
  router_stop,
};

struct ReasonText {
  const char *label, *sentence;
};
inline constexpr std::array<ReasonText, 25> reason_texts = {{
    {"temporary_objects", "the session has temporary objects"},
    {"held_cursor", "the session has a cursor WITH HOLD"},
    {"loaded_library", "the session has used LOAD"},
    {"random_seed", "the session has set the random seed"},
    {"extension_state", "the session may have state inside an extension or a language"},
    {"opted_out", "spilo.move is off"},
    {"too_large", "the session's state is too large"},
    {"statement", "a prepared statement can't be prepared again"},
    {"advisory_lock", "the session's advisory locks can't be kept"},
    {"notifications", "the session could miss a notification"},
    {"no_module", "a server lacks the module of libspilo; run spiloctl doctor"},
    {"busy", "the server stopped before the session was idle"},
    {"overtaken", "other clients went on before the session had its locks or LISTEN again"},
    {"login", "the session can't log in again"},
    {"unlogged_table", "the session has used an unlogged table"},
    {"privileged_setting", "the session has a setting that its role may not make"},
    {"restore", "the session's state could not be restored"},
    {"terminated", "an administrator has terminated the session"},
    {"server_lost", "the session has lost its server"},
    {"timeout", "no primary was ready in time"},
    {"behind", "the next server has not replayed what the session may have read"},
    {"stale", "no server could show in time that it has all acknowledged commits"},
    {"lost_commit", "the next primary may lack a commit that was acknowledged"},
    {"lost_statement", "a statement or a transaction of the session was lost with its server"},
    {"router_stop", "the router stops"},
}};
static_assert(reason_texts.size() == static_cast<std::size_t>(Reason::router_stop) + 1);

inline const ReasonText& text_of(Reason reason) {
  return reason_texts.at(static_cast<std::size_t>(reason));
}

enum class Replayed { same, differs, forbidden, suspect, too_large, timeout, interrupted };
inline constexpr std::array<ReasonText, 7> replay_texts = {{
    {"same", "its replay has given the same answers"},
    {"differs", "its replay has given another answer"},
    {"forbidden", "it must not be replayed"},
    {"suspect", "it may have crashed the server"},
    {"too_large", "it is too large for a replay"},
    {"timeout", "its replay took too long"},
    {"interrupted", "its replay was interrupted twice"},
}};
static_assert(replay_texts.size() == static_cast<std::size_t>(Replayed::interrupted) + 1);

inline const ReasonText& text_of(Replayed result) {
  return replay_texts.at(static_cast<std::size_t>(result));
}

// Keeps a session from moving. `detail` is for the log.
struct Obstacle : std::runtime_error {
  explicit Obstacle(Reason why, const std::string& detail = "")
      : std::runtime_error(detail), reason(why) {}
  Reason reason;
};

}  // namespace router::proxy
