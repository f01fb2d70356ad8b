#include "core/assert.hpp"

#include <cstdio>
#include <cstdlib>

namespace spilo {
void assertion_failed(const char* expression,
                      const char* file,
                      int line,
                      const std::string& message) {
  std::fprintf(
      stderr, "spilo: broken invariant %s at %s:%d: %s\n", expression, file, line, message.c_str());
  std::abort();
}

std::string describe_exception(const std::exception_ptr& failure) {
  try {
    std::rethrow_exception(failure);
  } catch (const std::exception& e) {
    return e.what();
  } catch (...) {
    return "an exception of an unknown type";
  }
}
}  // namespace spilo
