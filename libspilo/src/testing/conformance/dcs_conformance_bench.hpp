// Tools for the conformance suite, which tests each kind of store. A case of this suite is a
// coroutine that throws Failed as soon as the store does something wrong.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "spilo/testing/dcs_conformance.hpp"

namespace spilo::testing::dcs_conformance {

using boost::asio::awaitable;
using dcs::Binding;
using dcs::Committed;
using dcs::Condition;
using dcs::Entry;
using dcs::Freshness;
using dcs::Index;
using dcs::Lease;
using dcs::Snapshot;
using dcs::Store;
using dcs::Transaction;
using dcs::Version;
using std::chrono::milliseconds;
using std::chrono::seconds;

inline constexpr auto beside = Case::Company::beside_others;
inline constexpr auto alone = Case::Company::alone;

// Thrown by a case and caught by the runner of the suite. Never thrown by a function of the store.
class Failed {
 public:
  explicit Failed(std::string what) : text(std::move(what)) {}
  std::string text;
};

// Thrown by a case if a session was lost after it had expired by our own clock. The machine was too
// busy to renew it in time, which says nothing about the store. The round does not count, and the
// case starts from the beginning.
class Late {};

// Thrown if the answer to a write was lost although no case disturbed the server. On a busy
// machine, connections can break, and the store's servers can elect a new leader. The case then
// starts from the beginning. It does so only a few times, because a store that often loses answers
// has failed.
class Unanswered : public Failed {
 public:
  using Failed::Failed;
};

inline void expect(bool held, std::string_view what) {
  if (!held) throw Failed(std::string(what));
}

inline std::string to_text(Duration duration) {
  return fmt::format("{:.3f} s", in_seconds(duration));
}
inline std::string to_text(Version version) {
  return fmt::format("{}/{}", version.era, version.count);
}

// Returns the value of `result`. If that is an error, throws Failed with the text of the error.
template <class T>
T must(Result<T> result, std::string_view what) {
  if (!result.has_value()) {
    auto text = fmt::format("{}: expected success, got: {}", what, result.error().text());
    if (result.error().is(errc::ambiguous)) throw Unanswered(std::move(text));
    throw Failed(std::move(text));
  }
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

template <class T>
void must_fail(const Result<T>& result, errc code, std::string_view what) {
  if (result.has_value())
    throw Failed(fmt::format("{}: expected \"{}\", got success", what, Error(code).text()));
  if (result.error().is(code)) return;

  auto text =
      fmt::format("{}: expected \"{}\", got: {}", what, Error(code).text(), result.error().text());
  if (result.error().is(errc::ambiguous)) throw Unanswered(std::move(text));
  throw Failed(std::move(text));
}

// The tools of one case: the tested store, and a scope that no other case and no earlier run has
// used.
class Bench {
 public:
  Bench(Subject& subject, std::string name)
      : subject_(subject), name_(std::move(name)), scope_(fresh_scope()) {}

  Subject& subject() noexcept { return subject_; }
  Clock& clock() noexcept { return subject_.clock(); }
  TimePoint now() const noexcept { return subject_.clock().now(); }
  TimePoint in(Duration duration) const noexcept { return now() + duration; }
  // The deadline for operations that the store is expected to answer.
  TimePoint soon() const noexcept { return now() + seconds(10) + subject_.patience(); }
  Duration ttl() const noexcept { return subject_.ttl(); }
  // The ttl for cases that do not wait for the end of a session. It is a minute, or less if the
  // store does not allow that.
  Duration long_ttl(const Store& store) const noexcept {
    return std::max(ttl(), std::min<Duration>(store.limits().session_ttl_max, seconds(60)));
  }
  const std::string& scope() const noexcept { return scope_; }
  // Prepares the next round of the case: takes a new scope, and forgets all sessions.
  void begin_anew() {
    scope_ = fresh_scope();
    leases_.clear();
  }
  Store& client() { return subject_.make_client(Scope(scope_)); }
  Store& client_of(std::string scope) { return subject_.make_client(Scope(std::move(scope))); }

  // These operations throw Failed if the store refuses them. A renewal, and a write that binds a
  // key to the session, can also throw Late. put() returns the version that it has written.
  awaitable<Version> put(Store& store,
                         std::string key,
                         std::string value,
                         Binding binding = Binding::permanent);
  awaitable<void> erase(Store& store, std::string key);
  awaitable<Snapshot> read(Store& store);
  awaitable<Lease> renew(Store& store) { return renew(store, ttl()); }
  awaitable<Lease> renew(Store& store, Duration ttl);
  awaitable<Lease> open_session(Store& store) { return renew(store, long_ttl(store)); }
  awaitable<void> end_session(Store& store);
  // Returns the entry of `key`, or nothing if the key does not exist.
  awaitable<std::optional<Entry>> get(Store& store, std::string key);
  // Tries once to create a key that does not exist yet.
  awaitable<Result<Committed>> create(Store& store,
                                      std::string key,
                                      std::string value,
                                      Binding binding = Binding::permanent);
  // Returns the entry of `key`, which is bound to the session of `holder`. Throws Failed if the key
  // is gone although the session was renewed in time.
  const Entry& held(const Snapshot& snapshot, std::string_view key, const Store& holder) const;
  // True if the client's session has expired by our own clock.
  bool ran_out(const Store& store) const;
  // Call this after the client has correctly reported the loss of its session.
  void forget_session(const Store& store) { leases_.erase(&store); }
  awaitable<void> sleep(Duration duration);

 private:
  std::string fresh_scope() const;
  template <class T>
  void excuse(const Store& store, const Result<T>& result) const {
    if (result.has_value() || !ran_out(store)) return;
    // After the end of a lease, an adapter may also refuse to use the session with a slow server.
    if (result.error().is(errc::session_lost) || result.error().is(errc::unavailable)) throw Late();
  }

  Subject& subject_;
  std::string name_;
  std::string scope_;
  // The session of each client, with the latest end that the store has promised.
  std::map<const Store*, Lease> leases_;
};

// Check the error of an operation while the server can't answer: expect_silence() for a read,
// expect_unknown() for a write. Both throw Failed if the store must not return this error.
void expect_silence(const Error& error, std::string_view what);
void expect_unknown(const Error& error, std::string_view what);
// Repeat a read or a write until the server answers again. Throw Failed after a minute.
awaitable<Snapshot> read_again(Bench& b, Store& store);
awaitable<void> write_again(Bench& b, Store& store, std::string key, std::string value);

// Runs all coroutines in `work` at the same time. When all of them have ended, throws the first
// failure.
awaitable<void> all(std::vector<awaitable<void>> work);

// The cases in each source file.
std::span<const Case> key_cases() noexcept;
std::span<const Case> session_cases() noexcept;
std::span<const Case> change_cases() noexcept;
std::span<const Case> fault_cases() noexcept;
std::span<const Case> takeover_cases() noexcept;

}  // namespace spilo::testing::dcs_conformance
