/// \file
/// What the calls of Client, Agent and LeaderElection return. Each of their headers
/// includes this one.
#pragma once

#include <chrono>
#include <cstddef>
#include <iterator>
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

/// The cause of a failure, for programs. manual/reference/errors.md explains each one. The first
/// twelve are those of Code, and apply if no other one does. A later release can add values.
enum class Reason {
  not_found = 1,
  conflict,
  session_lost,
  unavailable,
  ambiguous,
  timed_out,
  cancelled,
  denied,
  protocol,
  invalid_argument,
  unsupported,
  command_failed,
  store_unavailable,
  store_denied,
  store_tls,
  member_unavailable,
  member_denied,
  member_tls,
  member_too_old,
  no_cluster,
  no_member,
  no_leader,
  no_config,
  no_upgrade,
  already_leader,
  leader_mismatch,
  no_candidate,
  candidate_not_ready,
  other_leader,
  paused,
  upgrade_running,
  upgrade_refused,
  too_late,
  busy,
  data_loss,
  running_work,
  login_mismatch,
  condition_unmet,
  already_scheduled,
  already_done,
  server_stopped,
  member_leads,
  member_in_use,
  degraded,
  concurrent_change,
  invalid_config,
  unconfirmed,
  lock_held,
  already_started,
  no_resources,
};

/// The name of the enumerator, as in C, Python, Go and the REST interface. Empty for other numbers.
constexpr const char* to_text(Reason reason) noexcept {
  constexpr const char* names[] = {"",
                                   "not_found",
                                   "conflict",
                                   "session_lost",
                                   "unavailable",
                                   "ambiguous",
                                   "timed_out",
                                   "cancelled",
                                   "denied",
                                   "protocol",
                                   "invalid_argument",
                                   "unsupported",
                                   "command_failed",
                                   "store_unavailable",
                                   "store_denied",
                                   "store_tls",
                                   "member_unavailable",
                                   "member_denied",
                                   "member_tls",
                                   "member_too_old",
                                   "no_cluster",
                                   "no_member",
                                   "no_leader",
                                   "no_config",
                                   "no_upgrade",
                                   "already_leader",
                                   "leader_mismatch",
                                   "no_candidate",
                                   "candidate_not_ready",
                                   "other_leader",
                                   "paused",
                                   "upgrade_running",
                                   "upgrade_refused",
                                   "too_late",
                                   "busy",
                                   "data_loss",
                                   "running_work",
                                   "login_mismatch",
                                   "condition_unmet",
                                   "already_scheduled",
                                   "already_done",
                                   "server_stopped",
                                   "member_leads",
                                   "member_in_use",
                                   "degraded",
                                   "concurrent_change",
                                   "invalid_config",
                                   "unconfirmed",
                                   "lock_held",
                                   "already_started",
                                   "no_resources"};
  const auto number = static_cast<std::size_t>(reason);
  return names[number < std::size(names) ? number : 0];
}

/// Why a call has failed.
struct Failure {
  Code code = Code::invalid_argument;  ///< Tells whether anything may have changed.
  std::string message;                 ///< For people: the cause, and the cure if it is known.
  Reason reason = static_cast<Reason>(code);  ///< For programs: the cause.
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
