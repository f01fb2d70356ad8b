// What the functions of the C interface share. Inside of them a failure is an exception, and
// guarded() turns each exception into a code and a sentence.
#pragma once

#include <string>
#include <type_traits>
#include <utility>

#include "spilo/expected.hpp"
#include "spilo/spilo.h"

namespace spilo::c {

// Call it in a catch block. Sets `*error`, and returns the code.
int report_exception(char** error) noexcept;

// Clears the outputs that are not null, and runs `work`.
template <class Work, class... Outputs>
int guarded(char** error, Work work, Outputs*... outputs) noexcept {
  const auto clear = [](auto* output) {
    if (output != nullptr) *output = {};
  };
  (clear(error), ..., clear(outputs));
  try {
    work();
    return SPILO_OK;
  } catch (...) {
    return report_exception(error);
  }
}

[[noreturn]] void refuse(const std::string& message);

template <class T>
T* given(T* argument, const char* name) {
  if (argument == nullptr) refuse("the argument `" + std::string(name) + "` must not be null");
  return argument;
}

inline std::string or_empty(const char* text) {
  return text != nullptr ? text : "";
}

template <class T>
T value_of(Expected<T> result) {
  if (!result) throw Failure(result.error());
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

// Sets an output that is not null to a copy that spilo_free() frees.
void give_text(char** output, const std::string& text);

}  // namespace spilo::c
