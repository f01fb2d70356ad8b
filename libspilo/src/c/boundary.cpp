#include "boundary.hpp"

#include <cstdlib>
#include <cstring>
#include <exception>
#include <new>

#include "spilo/version.hpp"

namespace spilo::c {

static_assert(SPILO_NOT_FOUND == static_cast<int>(Code::not_found) &&
              SPILO_COMMAND_FAILED == static_cast<int>(Code::command_failed));

int report_exception(char** error) noexcept {
  const auto report = [error](Code code, const char* sentence) {
    if (error != nullptr) *error = ::strdup(sentence);
    return static_cast<int>(code);
  };
  // An unexpected exception does not tell how far the work has come.
  try {
    throw;
  } catch (const Failure& failure) {
    return report(failure.code, failure.message.c_str());
  } catch (const std::bad_alloc&) {
    return report(Code::ambiguous, "the process has no free memory");
  } catch (const std::exception& other) {
    return report(Code::ambiguous, other.what());
  } catch (...) {
    return report(Code::ambiguous, "an unknown exception has ended the call");
  }
}

void refuse(const std::string& message) {
  throw Failure{Code::invalid_argument, message};
}

void give_text(char** output, const std::string& text) {
  if (output == nullptr) return;
  *output = ::strdup(text.c_str());
  if (*output == nullptr) throw std::bad_alloc();
}

}  // namespace spilo::c

int spilo_version() {
  return SPILO_VERSION_NUMBER;
}

void spilo_free(char* text) {
  std::free(text);
}
