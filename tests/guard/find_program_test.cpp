// Tests where a statically linked program outside the library's prefix finds the guard.
#include <doctest/doctest.h>

#include <filesystem>

#include "support/process.hpp"

// This program was compiled with headers below its working directory: see guard/place.hpp.
#define SPILO_BUILDS_LIBRARY
#include "guard/process_guard.hpp"
extern "C" const char spilo_installed_header[] = "/proc/self/cwd/include/spilo/guard/place.hpp";

TEST_CASE("the guard is found in a prefix without the headers") {
  namespace fs = std::filesystem;
  const spilo::test::TempDir prefix;
  fs::current_path(prefix / ".");
  fs::create_directories("libexec/spilo");
  fs::create_symlink("/proc/self/exe", "libexec/spilo/spilo-guard");
  ::unsetenv("SPILO_GUARD_PATH");

  const auto found = spilo::find_guard_program();
  REQUIRE(found.has_value());
  CHECK(*found == "/proc/self/cwd/libexec/spilo/spilo-guard");
}
