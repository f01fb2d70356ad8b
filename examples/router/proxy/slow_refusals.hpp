// Decides how late a client hears that its password is wrong. A right password is never delayed, so
// no client can lock out another.
#pragma once

#include <map>
#include <string>

#include "routing.hpp"

namespace router::proxy {

class SlowRefusals {
 public:
  static constexpr std::size_t most_pairs = 10'000;
  // Counts a wrong password, and returns the delay of its refusal.
  Duration count(const std::string& address, const std::string& role, Time now);

 private:
  struct Failures {
    int count = 0;
    Time last{};
  };
  void make_room();

  std::map<std::pair<std::string, std::string>, Failures> failures_;
};

}  // namespace router::proxy
