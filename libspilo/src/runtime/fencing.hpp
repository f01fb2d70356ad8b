// Tells the guard and the watchdog device until when the server may accept writes. Also starts the
// guard. Private to runtime/.
#pragma once

#include <optional>
#include <string>

#include "supervisor_context.hpp"

namespace spilo {

class Fencing : SupervisorContext {
 public:
  explicit Fencing(const SupervisorContext& context) : SupervisorContext(context) {}

  // Passes on the deadline that follows from the present state of ha::Machine. Call this after each
  // step of the machine.
  void update();
  void perform(const ha::EnsureGuard& e);
  // A reload may have changed the settings of the watchdog.
  void note_reload() noexcept { reloaded_ = true; }

 private:
  Timing watched_timing() const;
  Result<void> activate_watchdog();
  void tell_margin();
  void tell_listener();
  void keep_watchdog(TimePoint deadline);
  void limit_guard();
  void test_reloaded_watchdog();

  std::optional<TimePoint> guarded_;  // the deadline that the guard was given last
  std::optional<TimePoint> limited_;  // the limit that the guard was given last
  TimePoint watched_{};  // the deadline for which the watchdog was kept alive last; zero: it is off
  bool inherits_watchdog_ = false;  // the previous run of the agent has left a deadline
  int guarded_server_ = 0;          // process id of the postmaster that the guard knows of
  std::string told_problem_;
  bool reloaded_ = false;  // the watchdog has not been tested since the last reload
};

}  // namespace spilo
