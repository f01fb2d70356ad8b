// The ways in which a command ends. The values of Exit are the exit codes of spiloctl.
#pragma once

#include <string>
#include <utility>

#include "core/reason.hpp"

namespace spilo::control {

enum class Exit : int {
  done = 0,     // done, or nothing was to be done
  error = 1,    // a precondition does not hold, or the store or the API can't be reached: not done
  usage = 2,    // wrong arguments
  refused = 3,  // the cluster refused: certainly not done
  failed = 4,   // it began and failed
  unknown = 5,  // it may still be going on: look before trying again
};

// Ends a command early. It never leaves the library's public interface: spiloctl and spilo::Client
// catch it.
class Stop {
 public:
  // `advice` is printed after the message, but not with --compat: scripts might expect exactly
  // patronictl's messages.
  Stop(Exit code, std::string message, std::string advice = {})
      : Stop(code, Reason::conflict, std::move(message), std::move(advice)) {}
  Stop(Exit code, Reason reason, std::string message, std::string advice = {})
      : code_(code), message_(std::move(message)), advice_(std::move(advice)), reason_(reason) {}
  // `cause` is an error of the store, or has its own reason.
  Stop(Exit code, std::string message, const Error& cause)
      : Stop(code, reason_of_store(cause), std::move(message)) {}
  virtual ~Stop() = default;
  Exit code() const noexcept { return code_; }
  const std::string& message() const noexcept { return message_; }
  const std::string& advice() const noexcept { return advice_; }
  Reason reason() const noexcept { return reason_; }

 private:
  Exit code_;
  std::string message_;
  std::string advice_;
  Reason reason_;
};

// The end of a command that was sent to the cluster.
struct Report {
  Exit code = Exit::done;
  std::string text = {};
  std::string advice = {};           // for the user of spiloctl; often empty
  Reason reason = Reason::conflict;  // unless the code is `done`
};

}  // namespace spilo::control
