// The environment of the process, for config::load().
#pragma once

#include <unistd.h>

#include <string_view>

#include "spilo/config/load.hpp"

namespace spilo::front {

inline config::Environment environment() {
  config::Environment out;
  for (char** entry = environ; entry != nullptr && *entry != nullptr; ++entry) {
    const std::string_view text(*entry);
    if (const auto at = text.find('='); at != std::string_view::npos)
      out.emplace(text.substr(0, at), text.substr(at + 1));
  }
  return out;
}

}  // namespace spilo::front
