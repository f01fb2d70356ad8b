// Assertions are checked in every build. If an agent's state is inconsistent, the agent must end.
// Its guard then ends PostgreSQL before the lease expires.
#pragma once

#include <exception>
#include <string>

namespace spilo {
// Prints the failed expression, its place in the source and the message to standard error, and
// aborts the process.
[[noreturn]] void assertion_failed(const char* expression,
                                   const char* file,
                                   int line,
                                   const std::string& message);
// Returns the message of an exception that should not have been thrown.
std::string describe_exception(const std::exception_ptr& failure);
}  // namespace spilo

// SPILO_ASSERT(condition, message): aborts the process if the condition is false. The message
// should contain the values that were compared.
#define SPILO_ASSERT(condition, message) \
  (static_cast<bool>(condition)          \
       ? void(0)                         \
       : ::spilo::assertion_failed(#condition, __FILE__, __LINE__, (message)))
