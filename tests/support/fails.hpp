// Checks a failure of a call of the front door.
#pragma once

#include <doctest/doctest.h>

#include <string>

#include "spilo/expected.hpp"

namespace spilo::test {

template <class T>
bool fails(const Expected<T>& result, Code code, const std::string& part = {}) {
  const Failure& got = result.error();
  if (!result && got.code == code && got.message.find(part) != std::string::npos) return true;
  MESSAGE("code ", static_cast<int>(got.code), ": ", got.message);
  return false;
}

template <class T>
bool fails(const Expected<T>& result, Code code, Reason reason) {
  const Failure& got = result.error();
  if (!result && got.code == code && got.reason == reason) return true;
  MESSAGE("code ",
          static_cast<int>(got.code),
          ", ",
          std::string(to_text(got.reason)),
          ": ",
          got.message);
  return false;
}

}  // namespace spilo::test
