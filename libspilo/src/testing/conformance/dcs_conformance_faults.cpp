// Conformance cases about deadlines, cancellation, lost answers and leaks.
#include <dirent.h>
#include <malloc.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <limits>
#include <random>

#include "core/reason.hpp"
#include "dcs_conformance_bench.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::testing::dcs_conformance {

// Programs get the same reason from each store that can't answer.
static void expect_outage(const Error& error, std::string_view what) {
  const auto reason = reason_of_store(error);
  expect(reason == Reason::store_unavailable,
         fmt::format("{}: expected store_unavailable, got {}: {}",
                     what,
                     spilo::to_text(reason),
                     error.text()));
  expect(!error.detail().empty(), fmt::format("{}: the error has no text", what));
}

// If the server can't answer, the only allowed error of a read is that there was no answer.
void expect_silence(const Error& error, std::string_view what) {
  expect(error.is(errc::unavailable) || error.is(errc::timed_out),
         fmt::format("{}: expected unavailable or timed_out, got: {}", what, error.text()));
  expect_outage(error, what);
}

// The error of a write is allowed to say that the write was not done, or that this is unknown. It
// must not be about a condition or a session, because the server has not answered.
void expect_unknown(const Error& error, std::string_view what) {
  expect(error.is(errc::unavailable) || error.is(errc::ambiguous) || error.is(errc::timed_out),
         fmt::format("{}: expected unavailable or ambiguous, got: {}", what, error.text()));
  expect_outage(error, what);
}

awaitable<Snapshot> read_again(Bench& b, Store& store) {
  const TimePoint limit = b.in(seconds(60));
  for (;;) {
    auto snapshot = co_await store.read(Freshness::linearizable, b.in(seconds(2)));
    if (snapshot.has_value()) co_return std::move(*snapshot);
    expect(b.now() < limit, "the store does not recover: " + snapshot.error().text());
    co_await b.sleep(milliseconds(50));
  }
}

awaitable<void> write_again(Bench& b, Store& store, std::string key, std::string value) {
  const TimePoint limit = b.in(seconds(60));
  for (;;) {
    Transaction change;
    change.put(key, value);
    auto done = co_await store.commit(std::move(change), b.in(seconds(2)));
    if (done.has_value()) co_return;
    expect_unknown(done.error(), "a write to a server that comes back");
    expect(b.now() < limit, "the store does not recover: " + done.error().text());
    co_await b.sleep(milliseconds(50));
  }
}

namespace {

// An operation may end by this much later than its deadline or its cancellation.
constexpr Duration tolerance = milliseconds(500);

// Waits until `deadline` and the tolerance have passed. While the machine does not run this
// process, no operation can end. So the tolerance is measured in rounds of the event loop, not by
// the clock.
awaitable<bool> well_after(Clock& clock, TimePoint deadline, bool& over) {
  constexpr Duration turn = milliseconds(10);
  bool waited = co_await sleep_until(clock, deadline);
  for (Duration passed{}; waited && passed < tolerance; passed += turn)
    waited = co_await sleep_until(clock, clock.now() + turn);
  over = waited;
  co_return waited;
}

// ---- a frozen server ---------------------------------------------------------------------------

// Returns the result of an operation on a frozen server. Fails if the operation does not end by its
// deadline.
template <class T>
awaitable<Result<T>> in_time(Bench& b, Async<T> op, TimePoint deadline, std::string what) {
  bool over = false;
  auto answer = co_await with_limit(well_after(b.clock(), deadline, over), std::move(op));
  expect(!over, what + " of a frozen server did not come back after its deadline");
  co_return answer;
}

awaitable<void> frozen_read(Bench& b, Store& store, TimePoint deadline) {
  // The read is also allowed to succeed, because some stores answer reads while they can't write.
  auto snapshot =
      co_await in_time(b, store.read(Freshness::linearizable, deadline), deadline, "read");
  if (!snapshot.has_value()) expect_silence(snapshot.error(), "read of a frozen server");
}

awaitable<void> frozen_commit(Bench& b, Store& store, TimePoint deadline, bool& certain) {
  Transaction change;
  change.put("config", "written while frozen");
  auto done = co_await in_time(b, store.commit(std::move(change), deadline), deadline, "commit");
  expect(!done.has_value(), "a commit to a frozen server must not report success");
  expect_unknown(done.error(), "commit to a frozen server");
  certain = is_certain(done.error());
}

awaitable<void> frozen_renew(Bench& b, Store& store, TimePoint deadline) {
  auto lease = co_await in_time(b, store.renew(b.ttl(), deadline), deadline, "renew()");
  expect(!lease.has_value(), "renew() of a frozen server must not report success");
  expect_unknown(lease.error(), "renew() of a frozen server");
}

awaitable<void> frozen_wait(Bench& b, Store& store, Index seen, TimePoint deadline) {
  // changed_since() is allowed to return without a change. The caller's next read then shows that
  // the server does not answer.
  auto changed =
      co_await in_time(b, store.changed_since(seen, deadline), deadline, "changed_since()");
  if (!changed.has_value()) expect_silence(changed.error(), "changed_since() of a frozen server");
}

awaitable<void> frozen_end(Bench& b, Store& store, TimePoint deadline) {
  auto ended = co_await in_time(b, store.end_session(deadline), deadline, "end_session()");
  expect(!ended.has_value(), "end_session() of a frozen server must not report success");
  expect_unknown(ended.error(), "end_session() of a frozen server");
}

awaitable<void> frozen_server(Bench& b) {
  Store& store = b.client();
  Store& ending = b.client();
  co_await b.open_session(store);
  co_await b.open_session(ending);
  co_await b.put(store, "config", "before");
  const Snapshot before = co_await b.read(store);
  co_await b.subject().freeze_server();
  const TimePoint deadline = b.in(milliseconds(500));
  bool certain = false;
  std::vector<awaitable<void>> work;
  work.push_back(frozen_read(b, store, deadline));
  work.push_back(frozen_commit(b, store, deadline, certain));
  work.push_back(frozen_renew(b, store, deadline));
  work.push_back(frozen_wait(b, store, before.index(), deadline));
  work.push_back(frozen_end(b, ending, deadline));
  co_await all(std::move(work));
  co_await b.subject().thaw_server();
  const Snapshot first = co_await read_again(b, store);
  expect(first.find("config") != nullptr, "the server lost a key while it was frozen");
  if (certain) {
    // The client has reported that the write was certainly not done. If the server had received the
    // request before it was frozen, it would carry out the write now. So watch the key for a
    // moment.
    const TimePoint end = b.in(milliseconds(500));
    while (b.now() < end) {
      const Snapshot later = co_await read_again(b, store);
      expect(later.find("config")->value == "before",
             "a commit that was certainly not done was done after the thaw");
      co_await b.sleep(milliseconds(20));
    }
  }
  co_await write_again(b, store, "config", "after");
}

// ---- lost answers ------------------------------------------------------------------------------

awaitable<void> cut_answers(Bench& b) {
  Store& store = b.client();
  Store& ender = b.client();
  co_await b.open_session(store);
  co_await b.open_session(ender);
  co_await b.put(store, "config", "before");
  co_await b.put(store, "count", "0");
  co_await b.subject().cut_answers(true);

  Transaction change;
  change.put("config", "after").put("count", "1");
  // The deadline leaves enough time to send the commit, even on a busy machine.
  auto done = co_await store.commit(std::move(change), b.in(seconds(5)));
  expect(!done.has_value(), "a commit whose answer was lost must not report success");
  expect(
      !is_certain(done.error()),
      "a commit that reached the server but got no answer must not count as certainly not done: " +
          done.error().text());
  must_fail(done, errc::ambiguous, "a commit whose answer was lost");
  auto lease = co_await store.renew(b.ttl(), b.in(milliseconds(300)));
  expect(!lease.has_value(), "a renewal whose answer was lost must not report success");
  expect_unknown(lease.error(), "a renewal whose answer was lost");
  auto snapshot = co_await store.read(Freshness::linearizable, b.in(milliseconds(300)));
  expect(!snapshot.has_value(), "a read whose answer was lost must not report success");
  expect_silence(snapshot.error(), "a read whose answer was lost");
  auto ended = co_await ender.end_session(b.in(milliseconds(300)));
  expect(!ended.has_value(), "an end_session() whose answer was lost must not report success");
  expect_unknown(ended.error(), "an end_session() whose answer was lost");

  co_await b.subject().cut_answers(false);
  const Snapshot after = co_await read_again(b, store);
  const Entry* config = after.find("config");
  const Entry* count = after.find("count");
  expect(config != nullptr && count != nullptr, "a key vanished with the answer");
  const bool is_old = config->value == "before" && count->value == "0";
  const bool is_new = config->value == "after" && count->value == "1";
  expect(is_old || is_new,
         "after an ambiguous commit the state is neither the old nor the new one: " +
             config->value + ", " + count->value);
  co_await write_again(b, store, "config", "again");
}

// If end_session() gets no answer, the client must report its session as lost. It must not renew
// the session, because the request might still be on its way to the server. The request would then
// end the session, and with it the lock of a client that relies on the renewal.
awaitable<void> ended_in_doubt(Bench& b) {
  Store& store = b.client();
  co_await b.open_session(store);
  co_await b.put(store, "leader", "n1", Binding::session);
  co_await b.subject().cut_answers(true);
  auto ended = co_await store.end_session(b.in(milliseconds(300)));
  expect(!ended.has_value(), "an end_session() whose answer was lost must not report success");
  co_await b.subject().cut_answers(false);
  // The request was never sent, so the session still exists.
  if (is_certain(ended.error())) co_return;
  Transaction binding;
  binding.put("status", "n1", Binding::session);
  auto bound = co_await store.commit(std::move(binding), b.soon());
  must_fail(bound, errc::session_lost, "a bound write after end_session() got no answer");
  auto renewed = co_await store.renew(b.ttl(), b.soon());
  must_fail(renewed, errc::session_lost, "renew() after end_session() got no answer");
  const auto left = co_await b.get(store, "leader");
  expect(!left, "a key outlived the end of its session");
  co_await b.renew(store, b.ttl());
  co_await b.put(store, "leader", "n1", Binding::session);
  co_await b.end_session(store);
}

// ---- a restart ---------------------------------------------------------------------------------

awaitable<void> restarted_server(Bench& b) {
  Store& store = b.client();
  Store& waiter = b.client();
  co_await b.put(store, "config", "kept");
  const auto seen = co_await b.get(store, "config");
  co_await b.subject().restart_server();
  const Snapshot after = co_await read_again(b, store);
  const Entry* config = after.find("config");
  expect(config != nullptr && config->value == "kept", "a permanent key did not survive a restart");
  expect(config->version == seen->version, "a restart changed the version of a key");
  co_await write_again(b, store, "config", "again");
  // A client that was idle during the restart must still be notified of changes.
  const Snapshot base = co_await read_again(b, waiter);
  const TimePoint limit = b.in(seconds(60));
  co_await write_again(b, store, "failover", "now");
  for (Index at = base.index(); b.now() < limit;) {
    auto changed = co_await waiter.changed_since(at, b.in(seconds(2)));
    if (changed.has_value()) at = *changed;
    const Snapshot now = co_await read_again(b, waiter);
    if (now.find("failover") != nullptr) co_return;
  }
  throw Failed("after a restart changes are not seen");
}

// ---- cancellation ------------------------------------------------------------------------------

template <class T>
Async<bool> to_its_end(Async<T> op, std::exception_ptr& thrown) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  try {
    auto done = co_await std::move(op);
    static_cast<void>(done);
  } catch (...) {
    thrown = std::current_exception();
  }
  co_return true;
}

// Cancels `op` after `delay`. Any result is allowed, but `op` must end soon and must not throw.
template <class T>
awaitable<void> cut_short(Bench& b, Async<T> op, Duration delay, std::string what) {
  const TimePoint started = b.now();
  std::exception_ptr thrown;
  auto ended =
      co_await with_deadline(b.clock(), started + delay, to_its_end(std::move(op), thrown));
  static_cast<void>(ended);
  expect(thrown == nullptr, "a cancelled " + what + " ended by an exception");
  const Duration took = b.now() - started;
  expect(
      took <= delay + tolerance + b.subject().patience(),
      "a cancelled " + what + " ended only " + to_text(took - delay) + " after its cancellation");
}

awaitable<void> cancellation(Bench& b) {
  Store& store = b.client();
  Store& other = b.client();
  std::mt19937_64 random(20240607);
  const auto delay = [&] {
    // The delays are between 0 and 8 ms. So some operations are cancelled before they begin, and
    // some after they have ended. Most of the delays are short.
    constexpr std::array<int, 6> bounds_us = {0, 50, 200, 1'000, 3'000, 8'000};
    const int bound = bounds_us[random() % bounds_us.size()];
    return Duration(
        std::chrono::microseconds(static_cast<int>(random() % (static_cast<unsigned>(bound) + 1))));
  };
  const Duration ttl = b.long_ttl(store);
  for (int round = 0; round < 30; ++round) {
    const auto text = fmt::format("{}", round);
    const TimePoint far = b.in(seconds(120));
    Transaction change;
    change.put("config", text).put("status", text);
    Transaction bound;
    bound.put("leader", text, Binding::session);
    co_await cut_short(b, store.read(Freshness::linearizable, far), delay(), "read");
    co_await cut_short(b, store.commit(std::move(change), far), delay(), "commit");
    co_await cut_short(b, store.renew(ttl, far), delay(), "renew()");
    co_await cut_short(b, store.commit(std::move(bound), far), delay(), "bound commit");
    const Snapshot seen = co_await b.read(store);
    co_await cut_short(b, store.changed_since(seen.index(), far), delay(), "changed_since()");
    co_await cut_short(b, store.end_session(far), delay(), "end_session()");
    const Entry* config = seen.find("config");
    const Entry* status = seen.find("status");
    expect((config == nullptr) == (status == nullptr), "half of a cancelled transaction was done");
    expect(config == nullptr || config->value == status->value,
           "half of a cancelled transaction was done");
    // The store must still be usable. If a cancelled operation has ended the session, the first
    // renewal reports that, and the second one opens a new session. From then on, no operation that
    // was cancelled earlier may end the session.
    auto first = co_await store.renew(ttl, b.soon());
    if (!first.has_value()) {
      must_fail(first, errc::session_lost, "renew() after cancellations");
      co_await b.renew(store, ttl);
    }
    co_await b.put(store, "failover", text, Binding::session);
  }
  const Version written = co_await b.put(store, "config", "at last", Binding::session);
  const auto seen = co_await b.get(other, "config");
  expect(seen && seen->value == "at last" && seen->version == written,
         "after cancelled operations a read must return the last write");
  co_await b.end_session(store);
}

awaitable<void> past_deadline(Bench& b) {
  Store& store = b.client();
  const TimePoint past = b.now() - milliseconds(1);
  auto snapshot = co_await store.read(Freshness::linearizable, past);
  if (!snapshot.has_value()) expect_silence(snapshot.error(), "a read after its deadline");
  Transaction change;
  change.put("config", "late");
  auto done = co_await store.commit(std::move(change), past);
  const bool reported = done.has_value();
  if (!reported) expect_unknown(done.error(), "a commit after its deadline");
  const bool certain = !reported && is_certain(done.error());
  auto changed = co_await store.changed_since(Index{~std::uint64_t{0} >> 1}, past);
  if (!changed.has_value()) expect_silence(changed.error(), "changed_since() after its deadline");
  const auto seen = co_await b.get(store, "config");
  expect(!certain || !seen, "a commit that was certainly not done was done");
  expect(!reported || seen, "a commit that reported success was not done");
}

// ---- leaks -------------------------------------------------------------------------------------

int open_descriptors() {
  DIR* folder = ::opendir("/proc/self/fd");
  if (folder == nullptr) return -1;
  int count = 0;
  while (::readdir(folder) != nullptr) ++count;
  ::closedir(folder);
  return count;
}

// The number of bytes that the process has allocated and not freed. Zero if they can't be counted,
// because the C library is not glibc or a sanitizer is used.
std::int64_t allocated_bytes() {
#if defined(__GLIBC__) && __GLIBC_PREREQ(2, 33)
  const auto heap = ::mallinfo2();
  return static_cast<std::int64_t>(heap.uordblks + heap.hblkhd);
#else
  return 0;
#endif
}

awaitable<void> a_round_of_everything(Bench& b, Store& store, std::string own_key, int i) {
  co_await b.renew(store, b.long_ttl(store));
  co_await b.put(store, "status", fmt::format("{:08}", i));
  co_await b.put(store, own_key, "bound", Binding::session);
  const Snapshot seen = co_await b.read(store);
  co_await cut_short(
      b, store.changed_since(seen.index(), b.soon()), milliseconds(1), "changed_since()");
  co_await cut_short(b, store.read(Freshness::linearizable, b.soon()), Duration{}, "read");
  auto conflict = co_await b.create(store, "status", "x");
  must_fail(conflict, errc::conflict, "create a key that exists");
  // End the session only in every fifth round. For a store this costs more than all other
  // operations of a round.
  if (i % 5 == 0) {
    co_await b.end_session(store);
  } else {
    co_await b.erase(store, own_key);
  }
}

awaitable<void> rounds_of_everything(Bench& b, Store& store, std::string own_key, int rounds) {
  // A slow store does fewer rounds. On Kubernetes, all writes of all clients compete for one object.
  const TimePoint enough = b.in(seconds(6));
  for (int i = 0; i < rounds && (i < 3 || b.now() < enough); ++i)
    co_await a_round_of_everything(b, store, own_key, i);
  co_await b.end_session(store);
}

awaitable<void> no_leaks(Bench& b) {
  constexpr int clients = 10;
  constexpr int rounds_of_lap =
      25;  // of eight operations each: five laps of ten clients are 10,000
  std::vector<Store*> stores;
  for (int i = 0; i < clients; ++i) stores.push_back(&b.client());
  const auto lap = [&] {
    std::vector<awaitable<void>> work;
    for (int i = 0; i < clients; ++i)
      work.push_back(rounds_of_everything(
          b, *stores[static_cast<std::size_t>(i)], fmt::format("members/n{}", i), rounds_of_lap));
    return all(std::move(work));
  };
  // In the first two laps, the clients open connections and fill caches, which they keep on
  // purpose. Later laps must not add more.
  for (int i = 0; i < 2; ++i) co_await lap();
  const int descriptors = open_descriptors();
  const auto bytes = allocated_bytes();
  expect(descriptors > 0, "can't list /proc/self/fd");
  // On a busy machine, the clients can open further connections in some of the laps. A leak grows in
  // each lap. So use the lap with the lowest growth.
  int least_descriptors = descriptors;
  auto least_bytes = std::numeric_limits<std::int64_t>::max();
  for (int i = 0; i < 3; ++i) {
    const int descriptors_before = open_descriptors();
    const auto bytes_before = allocated_bytes();
    co_await lap();
    const int more = open_descriptors() - descriptors_before;
    least_descriptors = std::min(least_descriptors, more);
    // Each new connection may keep 64 KB of buffers. This includes the proxy between the clients
    // and the server.
    const auto buffers = std::int64_t{64} * 1024 * std::max(0, more);
    least_bytes = std::min(least_bytes, allocated_bytes() - bytes_before - buffers);
  }
  expect(least_descriptors <= clients,
         fmt::format("{} descriptors, and at least {} more with each 2,000 operations",
                     descriptors,
                     least_descriptors));
  expect(least_bytes <= std::int64_t{700} * clients * rounds_of_lap,
         fmt::format("{} bytes allocated, and at least {} more with each 2,000 operations",
                     bytes,
                     least_bytes));
}

}  // namespace

std::span<const Case> fault_cases() noexcept {
  static const std::array list = {
      Case{"cancellation",
           "an operation that is cancelled at any point ends at once and leaves the store usable",
           alone,
           {},
           cancellation},
      Case{"past_deadline",
           "an operation whose deadline has already passed fails, and does not misreport whether "
           "it was done",
           beside,
           {},
           past_deadline},
      Case{"no_leaks",
           "up to 10,000 operations, cancelled and failed ones among them, leave no descriptor and "
           "no memory behind",
           alone,
           {},
           no_leaks},
      Case{"frozen_server",
           "every operation obeys its deadline while the server is frozen, and the store recovers",
           alone,
           Fault::freeze_server,
           frozen_server},
      Case{"cut_answers",
           "a write whose answer is lost fails as ambiguous, and all or none of its changes are "
           "done",
           alone,
           Fault::cut_answers,
           cut_answers},
      Case{"ended_in_doubt",
           "after an end_session() without an answer the next renew() reports a lost session, and "
           "does not renew it",
           alone,
           Fault::cut_answers,
           ended_in_doubt},
      Case{"restarted_server",
           "the store goes on by itself after a restart of the server, and nothing stored is lost",
           alone,
           Fault::restart_server,
           restarted_server},
  };
  return list;
}

}  // namespace spilo::testing::dcs_conformance
