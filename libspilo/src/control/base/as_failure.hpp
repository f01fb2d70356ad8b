// The code and the reason of a command that has failed. Client and spiloctl report the same ones.
#pragma once

#include "control/base/stop.hpp"

namespace spilo::control {

inline Code code_of_exit(Exit exit, Reason reason) {
  if (exit == Exit::unknown) return Code::ambiguous;
  if (exit == Exit::failed) return Code::command_failed;
  if (exit == Exit::usage) return Code::invalid_argument;
  return code_of(reason);
}

inline Failure as_failure(const Report& report) {
  Failure out{code_of_exit(report.code, report.reason), report.text};
  if (!is_general(report.reason)) out.reason = report.reason;
  return out;
}

inline Failure as_failure(const Stop& stop) {
  return as_failure(Report{stop.code(), stop.message() + stop.advice(), {}, stop.reason()});
}

}  // namespace spilo::control
