/// \file
/// What the calls of Client, Agent and LeaderElection return. Each of their headers
/// includes this one.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <utility>

namespace spilo {

/// The longest time for which a call waits. A negative limit counts as zero. A call can return up
/// to one second later, so that it can tell the cause of its failure.
using TimeLimit = std::chrono::milliseconds;

/// The kind of a failure. The numbers do not change; a later release can add values.
enum class Code {
  not_found = 1,     ///< The file, cluster or member does not exist.
  conflict,          ///< A condition did not hold. Nothing was done.
  session_lost,      ///< The lease has expired, and the lock with it.
  unavailable,       ///< A server could not be reached. Nothing was done, so try again later.
  ambiguous,         ///< A request was sent, but not answered. It may have been done.
  timed_out,         ///< The time limit has passed.
  cancelled,         ///< The object was stopped, destroyed or moved from.
  denied,            ///< Authentication or authorisation has failed.
  protocol,          ///< A server's answer cannot be understood.
  invalid_argument,  ///< The call or the configuration is wrong.
  unsupported,       ///< The store cannot do that, or the program has not linked it.
  command_failed,    ///< The work has begun and has failed.
};

/// Why a call has failed.
struct Failure {
  Code code = Code::invalid_argument;  ///< For programs.
  std::string message;                 ///< For people: the cause, and the cure if it is known.
};

/// A value, or the Failure that prevented it. It refers to no other object.
template <class T>
class [[nodiscard]] Expected {
 public:
  /// A success.
  Expected(T value) : value_(std::move(value)) {}
  /// A failure.
  Expected(Failure failure) : failure_(std::move(failure)) {}

  /// True if the call was successful.
  explicit operator bool() const noexcept { return value_.has_value(); }
  /// @{
  /// The value. After a failure these operators throw std::bad_optional_access.
  T& operator*() & { return value_.value(); }
  const T& operator*() const& { return value_.value(); }
  T operator*() && { return std::move(value_.value()); }
  T* operator->() { return &value_.value(); }
  const T* operator->() const { return &value_.value(); }
  /// @}
  /// The failure. After a success its message is empty.
  const Failure& error() const noexcept { return failure_; }

 private:
  std::optional<T> value_;
  Failure failure_;
};

/// The result of a call that has no value.
template <>
class [[nodiscard]] Expected<void> {
 public:
  /// A success.
  Expected() = default;
  /// A failure.
  Expected(Failure failure) : failed_(true), failure_(std::move(failure)) {}

  /// True if the call was successful.
  explicit operator bool() const noexcept { return !failed_; }
  /// The failure. After a success its message is empty.
  const Failure& error() const noexcept { return failure_; }

 private:
  bool failed_ = false;
  Failure failure_;
};

}  // namespace spilo
