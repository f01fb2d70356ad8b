// Uses only a part of the library that needs neither an event loop nor a clock.
#include <cstdio>

#include "spilo/core/ids.hpp"

int main() {
  const auto lsn = spilo::parse_lsn("16/b374d848");
  if (!lsn) return 1;
  std::puts(spilo::to_text(*lsn).c_str());
  return 0;
}
