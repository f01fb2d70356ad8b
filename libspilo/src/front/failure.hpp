// Turns the errors of the library into those of the front door.
#pragma once

#include <exception>
#include <type_traits>
#include <utility>
#include <vector>

#include "spilo/config/load.hpp"
#include "spilo/core/error.hpp"
#include "spilo/expected.hpp"

namespace spilo::front {

Failure failure_of(const Error& error);
// Code::invalid_argument, with one line for each problem that is an error.
Failure failure_of(const std::vector<config::Problem>& problems);
// The answer to a call on an object that was moved from, or is being destroyed.
Failure closed();
// The answers to a call that cancel() has ended, before or after its change has begun.
Failure cancelled_early();
Failure cancelled_late();
// The answer if the constructor of Worker or Callbacks has thrown.
Failure no_resources(const std::exception& error);

template <class T>
Expected<T> expected_of(Result<T> result) {
  if (result.has_error()) return failure_of(result.error());
  if constexpr (std::is_void_v<T>)
    return {};
  else
    return std::move(*result);
}

}  // namespace spilo::front
