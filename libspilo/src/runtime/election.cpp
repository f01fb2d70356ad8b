#include "spilo/runtime/election.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <exception>
#include <utility>

#include "core/assert.hpp"
#include "ha/times.hpp"
#include "is_cancelled.hpp"
#include "ports/key_watch.hpp"
#include "runtime/call_set.hpp"
#include "runtime/lease_keeper.hpp"
#include "runtime/pause.hpp"
#include "runtime/signal.hpp"
#include "runtime/waiting_line.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

struct Election::Impl : std::enable_shared_from_this<Election::Impl> {
  // After a grant, the holder and the next waiter begin to watch the lock only after these times, so
  // that the holder's work starts first.
  static constexpr Duration holders_pause = 100ms;
  static constexpr Duration successors_pause = 10ms;
  static constexpr Duration longest_wait = 60s;

  Impl(boost::asio::any_io_executor ex, dcs::Store& s, Clock& c, Options o, Listener l)
      : executor(std::move(ex)),
        store(s),
        clock(c),
        options(std::move(o)),
        listener(std::move(l)),
        wake(executor),
        renewal(executor),
        keeper(executor,
               store,
               clock,
               options.ttl,
               LeaseKeeper::Listener{[this](dcs::Lease renewed) { extend(std::move(renewed)); },
                                     [this](Error) { wake.notify(); },
                                     [this](Error error) {
                                       lease = dcs::Lease();
                                       lose("the session is gone: " + error.text());
                                       look_again = true;  // our place in line is gone, too
                                       wake.notify();
                                     }}),
        calls(std::make_shared<CallSet>(
            executor,
            [](std::exception_ptr) {
              assertion_failed("no exception crosses a port", __FILE__, __LINE__, "in an election");
            },
            [this] { wake.notify(); })) {}

  TimePoint deadline() const noexcept {
    if (!held || lease.session != held_session) return TimePoint{};
    return lease.valid_until - options.margin;
  }
  bool still_held() const noexcept { return held && clock.now() < deadline(); }

  // Returns the time between two renewals of the lease. It depends on the granted ttl if that is
  // shorter than the requested one. A store can limit the ttl, and a session that is shared with
  // other users keeps its own ttl.
  Duration third() const noexcept {
    return ha::times::renewal_period(std::min<Duration>(options.ttl, granted));
  }

  void extend(dcs::Lease renewed) noexcept {
    granted = renewed.valid_until - clock.now();
    lease = std::move(renewed);
    if (held && lease.session == held_session) {
      at_risk_told = false;
      if (listener.renewed) listener.renewed(deadline());
    }
    renewal.notify();
    wake.notify();
  }

  void tell_leader() noexcept {
    const auto leader = holder == options.self && !held ? NodeName() : holder;
    if (listener.leader && std::exchange(told_leader, leader) != leader) listener.leader(leader);
  }

  void lose(std::string reason) noexcept {
    if (!held) return;
    const auto token = held->era;
    held.reset();
    at_risk_told = false;
    look_again = true;
    listener.lost(token, std::move(reason));
    tell_leader();
  }

  void win(dcs::Version version, SessionId session) noexcept {
    held = version;
    held_session = std::move(session);
    holder = options.self;
    at_risk_told = false;
    // The store's answer might have come so late that the lease has already expired. Then the
    // election is not won.
    if (clock.now() >= deadline()) {
      held.reset();
      return;
    }
    listener.acquired(version.era);
    tell_leader();
  }

  // Tells the listener if the lease will expire soon, or has expired. Returns the time of the next
  // check.
  TimePoint check_deadline() noexcept {
    if (!held) return clock.now() + 60s;
    const auto end = deadline();
    const auto now = clock.now();
    if (now >= end) {
      lose("the lease ran out without a renewal");
      return now + 60s;
    }
    const auto risk = end - third();
    if (now < risk) return risk;
    if (!at_risk_told) {
      at_risk_told = true;
      listener.at_risk(end);
    }
    return end;
  }

  // Waits for a wake-up, or until `at`. False: the election was cancelled or stopped.
  awaitable<bool> pause(TimePoint at) {
    const bool waited = co_await pause_until(clock, at, wake);
    co_return waited && !stopping;
  }

  // Tries to take the key. That needs answers from the store. So it runs as a coroutine of its own,
  // beside the check of the lease's deadline, which must work even if the store does not answer.
  awaitable<void> campaign() {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    while (true) {
      const auto asked = clock.now();
      auto reading = key_watch != nullptr
                         ? key_watch->read_unwatched(asked + options.ttl)
                         : store.read(dcs::Freshness::linearizable, asked + options.ttl);
      const auto snapshot = co_await std::move(reading);
      if (co_await is_cancelled()) co_return;
      Duration nap = retry_after();
      if (snapshot.has_value()) {
        nap = co_await look(*snapshot, asked);
        if (co_await is_cancelled()) co_return;
      } else {
        line.has_missed_turn(nullptr, asked, asked);  // the first waiter may lack the store, too
      }
      if (nap == Duration{}) continue;
      if (!co_await sleep_until(clock, clock.now() + nap)) co_return;
    }
  }

  Duration retry_after() const { return ha::times::store_retry(options.ttl); }

  // Waits for a renewal of the lease, but at most for third(). False: the campaign is to end.
  awaitable<bool> await_renewal() {
    co_await pause_until(clock, clock.now() + third(), renewal);
    const bool cancelled = co_await is_cancelled();
    co_return !cancelled && !stopping;
  }

  // A new key needs a lease that outlasts the commit.
  bool has_long_lease() const {
    return !lease.session.empty() && clock.now() + third() < lease.valid_until;
  }

  // ---- The steps of the campaign. Each returns the pause before the next read. ----

  Duration pause_after(const Result<dcs::Committed>& committed) const {
    return committed.has_value() || committed.error().is(errc::conflict) ? 1ms : retry_after();
  }

  awaitable<Duration> erase(const dcs::Entry& entry) {
    dcs::Transaction drop;
    drop.require(entry.key, dcs::Condition::at(entry.version));
    drop.erase(entry.key);
    const auto until = clock.now() + third();
    const auto dropped = co_await store.commit(std::move(drop), until);
    co_return pause_after(dropped);
  }

  // With the condition, the store proves each renewal in advance, so take() needs no further call.
  awaitable<Duration> join_line() {
    if (lease.session.empty()) co_return retry_after();
    const auto key = line.key_of(lease.session);
    dcs::Transaction join;
    join.require(key, dcs::Condition::absent());
    join.put(key, options.self.str(), dcs::Binding::session);
    const auto until = clock.now() + third();
    const auto joined = co_await store.commit(std::move(join), until);
    co_return pause_after(joined);
  }

  // Takes the lock if it is free, and leaves the line. `own_place` can be null.
  awaitable<Duration> take(const dcs::Entry* own_place) {
    if (!has_long_lease()) {
      const bool goes_on = co_await await_renewal();
      if (!goes_on || !has_long_lease()) co_return Duration(1ms);
    }
    if (stopping || clock.now() < stand_back_until) co_return Duration(1ms);
    if (options.willing && !options.willing()) {
      if (own_place != nullptr) co_await erase(*own_place);
      co_return retry_after();
    }

    const auto session = lease.session;
    const auto until = clock.now() + third();
    dcs::Transaction claim;
    claim.require(options.key, dcs::Condition::absent());
    claim.put(options.key, options.self.str(), dcs::Binding::session);
    if (own_place != nullptr) claim.erase(own_place->key);
    const auto committed = co_await store.commit(std::move(claim), until);
    if (committed.has_error()) co_return pause_after(committed);
    // If the election was stopped or has resigned in the meantime, do not tell the listener about
    // the new grant.
    const bool left = co_await is_cancelled();
    if (left || stopping || clock.now() < stand_back_until) co_return 1ms;
    const auto version = committed->version_of(options.key);
    // The key is bound to the session in which the request was sent. If there is a newer session
    // now, look at the key again.
    if (version && session == lease.session) {
      win(*version, session);
      wake.notify();
    }
    co_return held ? holders_pause : Duration(1ms);
  }

  template <class T>
  Duration pause_after_wait(const Result<T>& news) const {
    return news.has_value() || news.error().is(errc::timed_out) ? Duration{} : retry_after();
  }

  awaitable<Duration> watch_scope(const dcs::Snapshot& snapshot, Duration limit) {
    const auto until = clock.now() + limit;
    const auto news = co_await store.changed_since(snapshot.index(), until);
    co_return pause_after_wait(news);
  }

  // A proxy can keep a watch open although it has lost its server, so the wait is never long.
  Async<void> watch_key(const dcs::Snapshot& snapshot, const dcs::Entry& entry, Duration limit) {
    return key_watch->key_changed(
        entry, snapshot.index(), clock.now() + std::min(limit, 2 * third()));
  }

  awaitable<Duration> watch_own_lock(const dcs::Snapshot& snapshot, const dcs::Entry& lock) {
    if (key_watch == nullptr) co_return co_await watch_scope(snapshot, longest_wait);
    const auto news = co_await watch_key(snapshot, lock, longest_wait);
    co_return pause_after_wait(news);
  }

  // `lock` is null only if another waiter is ahead.
  awaitable<Duration> wait_for_turn(const dcs::Snapshot& snapshot,
                                    const dcs::Entry* lock,
                                    const PlaceInLine& place) {
    // No change tells that the first waiter has died. Those behind it look, the nearest most often.
    // While the lock is free, all of them look after each grace.
    const int graces = lock == nullptr ? 1 : static_cast<int>(place.ahead);
    const Duration limit = graces > 0 ? graces * WaitingLine::grace : longest_wait;
    if (key_watch == nullptr) {
      if (waits_in_line && place.ahead >= WaitingLine::watchers)
        co_return std::min(line.next_pause(place.ahead), third());
      co_return co_await watch_scope(snapshot, lock != nullptr ? longest_wait : limit);
    }

    const auto& awaited = place.ahead > 0 ? *place.predecessor : *lock;
    const auto news = co_await watch_key(snapshot, awaited, limit);
    const bool cancelled = co_await is_cancelled();
    if (cancelled || news.has_error()) co_return pause_after_wait(news);
    if (place.ahead > 0) co_return successors_pause;
    co_return co_await take(place.own);  // its condition makes a read needless
  }

  awaitable<Duration> stand_back(const dcs::Snapshot& snapshot, const PlaceInLine& place) {
    if (place.own != nullptr) co_return co_await erase(*place.own);
    const Duration left = stand_back_until - clock.now();
    if (waits_in_line) co_return left;
    co_return co_await watch_scope(snapshot, left);
  }

  // Makes the step that `snapshot` calls for. Its read began at `asked`.
  awaitable<Duration> look(const dcs::Snapshot& snapshot, TimePoint asked) {
    const auto* lock = snapshot.find(options.key);
    holder = lock != nullptr ? NodeName(lock->value) : NodeName();
    if (held) {
      if (lock == nullptr)
        lose("the key has vanished");
      else if (lock->version.era != held->era || (lock->version != *held && holder != options.self))
        lose("another node holds the key: " + lock->value);
      else
        co_return co_await watch_own_lock(snapshot, *lock);
    }
    tell_leader();

    // The snapshot can become outdated during this wait, but each commit has a condition. After a long
    // wait, other participants may have joined the line.
    if (lease.session.empty()) {
      const bool goes_on = co_await await_renewal();
      if (!goes_on || lease.session.empty() || clock.now() > asked + 1s) co_return Duration(1ms);
    }
    const auto place = line.place_of(lease.session, snapshot);
    const bool is_stalled =
        line.has_missed_turn(lock == nullptr ? place.first : nullptr, asked, clock.now());
    if (clock.now() < stand_back_until) co_return co_await stand_back(snapshot, place);

    // The key is left over from an earlier grant. Each grant needs a higher token than the one before,
    // and only a new key gets a higher token. But if an earlier process with our name has bound the
    // key, wait until its session ends: other programs might still rely on that grant.
    if (lock != nullptr && holder == options.self &&
        (lock->owner.empty() || lock->owner == lease.session))
      co_return co_await erase(*lock);
    if (lock == nullptr && place.ahead == 0) co_return co_await take(place.own);
    if (is_stalled) co_return co_await erase(*place.first);
    if (place.own == nullptr) co_return co_await join_line();
    co_return co_await wait_for_turn(snapshot, lock, place);
  }

  boost::asio::any_io_executor executor;
  dcs::Store& store;
  Clock& clock;
  Options options;
  Listener listener;
  Signal wake;
  Signal renewal;  // wakes the campaign
  dcs::Lease lease;
  std::optional<dcs::Version> held;
  SessionId held_session;
  Duration granted = Duration::max();
  NodeName holder;
  std::optional<NodeName> told_leader;
  TimePoint stand_back_until{};
  bool waits_in_line = false;
  dcs::KeyWatch* key_watch = nullptr;  // null: watch the whole scope
  WaitingLine line{options.key};
  bool at_risk_told = false;
  bool look_again = false;
  bool stopping = false;
  LeaseKeeper keeper;
  std::shared_ptr<CallSet> calls;
};

Election::Election(boost::asio::any_io_executor executor,
                   dcs::Store& store,
                   Clock& clock,
                   Options options,
                   Listener listener)
    : impl_(std::make_shared<Impl>(
          std::move(executor), store, clock, std::move(options), std::move(listener))) {}

Election::~Election() {
  impl_->stopping = true;
  impl_->calls->abandon();
  impl_->renewal.abandon();
  impl_->wake.abandon();
}

bool Election::still_held() const noexcept {
  return impl_->still_held();
}
TimePoint Election::deadline() const noexcept {
  return impl_->deadline();
}
std::optional<std::uint64_t> Election::token() const noexcept {
  if (!impl_->held) return {};
  return impl_->held->era;
}
NodeName Election::leader() const {
  return impl_->holder;
}

void Election::wait_in_line() noexcept {
  impl_->waits_in_line = true;
  impl_->key_watch = dynamic_cast<dcs::KeyWatch*>(&impl_->store);
}

void Election::stop() {
  impl_->stopping = true;
  impl_->wake.notify();
}

Async<void> Election::run() {
  const auto impl = impl_;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto limits = impl->store.limits();
  const auto ttl = impl->options.ttl;
  if (!impl->listener.acquired || !impl->listener.at_risk || !impl->listener.lost)
    co_return Error(errc::invalid_argument,
                    "an election needs all three listeners: acquired, at_risk, lost");
  if (ttl < limits.session_ttl_min || ttl > limits.session_ttl_max) {
    const auto ms = [](Duration d) {
      return std::chrono::duration_cast<std::chrono::milliseconds>(d).count();
    };
    co_return Error(errc::invalid_argument,
                    fmt::format("ttl {} ms is outside the store's limits, {} to {} ms",
                                ms(ttl),
                                ms(limits.session_ttl_min),
                                ms(limits.session_ttl_max)));
  }
  impl->calls->start(impl->keeper.run());
  auto campaign = impl->calls->start(impl->campaign());
  bool going = true;
  while (going) {
    const auto next = impl->check_deadline();
    if (std::exchange(impl->look_again, false)) {
      // The campaign might still assume that we hold the key or a place in line, and wait for a
      // change. Restart the campaign, so that it looks at the keys now.
      impl->calls->cancel(campaign);
      campaign = impl->calls->start(impl->campaign());
    }
    const bool waited = co_await impl->pause(next);
    // A listener might have cancelled this coroutine while it was running. The next wait would not
    // notice that, so check for it here.
    const bool told = co_await is_cancelled();
    going = waited && !told;
  }
  impl->lose("the election was left");
  impl->calls->cancel_all();
  co_await boost::asio::this_coro::reset_cancellation_state();
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  while (!impl->calls->idle()) {
    co_await impl->wake.wait();
  }
  co_return Result<void>();
}

awaitable<Released> Election::resign(TimePoint deadline) {
  const auto impl = impl_;
  const auto self = impl->options.self;
  impl->stand_back_until = impl->clock.now() + impl->options.ttl;
  impl->lose("resigned");
  auto snapshot = co_await impl->store.read(dcs::Freshness::linearizable, deadline);
  if (snapshot.has_error()) co_return Released::maybe;
  const auto* entry = snapshot->find(impl->options.key);
  if (entry == nullptr || entry->value != self.str()) co_return Released::yes;
  dcs::Transaction give;
  give.require(impl->options.key, dcs::Condition::at(entry->version));
  give.erase(impl->options.key);
  auto committed = co_await impl->store.commit(std::move(give), deadline);
  if (committed.has_value()) co_return Released::yes;
  if (committed.error().is(errc::conflict)) co_return Released::maybe;
  co_return is_certain(committed.error()) ? Released::no : Released::maybe;
}

}  // namespace spilo
