// The exit codes of spiloctl are the values of control::Exit.
#pragma once

#include <string>
#include <utility>

#include "control/base/stop.hpp"

namespace spilo::cli {

// spiloctl is the command line of spilo::control, and uses its names without a prefix.
using namespace control;

// Command-line arguments that patronictl's parser would refuse, too. With --compat only this error
// exits with 2, and every other error exits with 1.
class WrongArguments : public Stop {
 public:
  explicit WrongArguments(std::string message) : Stop(Exit::usage, std::move(message)) {}
};

// The input has ended before the answer to a question.
class Aborted : public Stop {
 public:
  explicit Aborted(std::string advice)
      : Stop(Exit::error, Reason::cancelled, "Aborted!", std::move(advice)) {}
};

}  // namespace spilo::cli
