// Reads the version in the condition of a restart.
#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <string>

#include "control/base/stop.hpp"

namespace spilo::control {

// "15.4" becomes 150004, as in server_version_num. An empty text becomes 0.
inline int minor_version_number(const std::string& text) {
  if (text.empty()) return 0;
  int major = 0;
  int minor = 0;
  char rest = 0;
  if (std::sscanf(text.c_str(), "%3d.%3d%c", &major, &minor, &rest) != 2 || major < 1 || minor < 0)
    throw Stop(Exit::usage,
               fmt::format("'{}' is not a version of PostgreSQL, such as 17.6.", text));
  return major * 10000 + minor;
}

}  // namespace spilo::control
