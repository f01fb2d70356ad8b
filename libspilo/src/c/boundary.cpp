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
  // The reason follows the NUL of the sentence, where spilo_error_reason() finds it.
  const auto report = [error](const char* sentence,
                              Code code = Code::ambiguous,
                              Reason reason = Reason::ambiguous) {
    const auto first = std::strlen(sentence) + 1;
    const auto second = std::strlen(to_text(reason)) + 1;
    if (error != nullptr) *error = static_cast<char*>(std::malloc(first + second));
    if (error != nullptr && *error != nullptr) {
      std::memcpy(*error, sentence, first);
      std::memcpy(*error + first, to_text(reason), second);
    }
    return static_cast<int>(code);
  };
  // An unexpected exception does not tell how far the work has come.
  try {
    throw;
  } catch (const Failure& failure) {
    return report(failure.message.c_str(), failure.code, failure.reason);
  } catch (const std::bad_alloc&) {
    return report("the process has no free memory");
  } catch (const std::exception& other) {
    return report(other.what());
  } catch (...) {
    return report("an unknown exception has ended the call");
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

const char* spilo_error_reason(const char* error) {
  return error != nullptr ? error + std::strlen(error) + 1 : "";
}
