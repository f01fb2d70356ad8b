// The caller of a program that shows no progress of its commands.
#pragma once

#include "control/base/caller.hpp"

namespace spilo::control {

class SilentCaller final : public Caller {
 public:
  SilentCaller() : Caller(false) {}

  void say(std::string_view) override {}
  void announce(std::string_view) override {}
  void note(std::string_view) override {}
  void phase(const ReportedDecision&, WallTime) override {}
};

}  // namespace spilo::control
