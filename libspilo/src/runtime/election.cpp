#include "spilo/runtime/election.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <exception>
#include <random>
#include <utility>

#include "core/assert.hpp"
#include "ha/times.hpp"
#include "is_cancelled.hpp"
#include "runtime/call_set.hpp"
#include "runtime/lease_keeper.hpp"
#include "runtime/pause.hpp"
#include "runtime/signal.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

struct Election::Impl : std::enable_shared_from_this<Election::Impl> {
  // The time between two looks of a participant that waits in line.
  static constexpr Duration first_rest = 200ms;
  static constexpr Duration longest_rest = 3s;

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
    rest = first_rest;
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
      const auto deadline = clock.now() + options.ttl;
      auto snapshot = co_await store.read(dcs::Freshness::linearizable, deadline);
      if (co_await is_cancelled()) co_return;
      Duration nap{};
      dcs::Index seen;
      if (snapshot.has_value()) {
        seen = snapshot->index();
        nap = co_await look(*snapshot);
        if (co_await is_cancelled()) co_return;
      } else {
        nap = retry_after();
      }
      if (nap > Duration{}) {
        if (!co_await sleep_until(clock, clock.now() + nap)) co_return;
        continue;
      }
      const auto until = clock.now() + 60s;
      auto news = co_await store.changed_since(seen, until);
      if (co_await is_cancelled()) co_return;
      if (news.has_error() && !news.error().is(errc::timed_out)) {
        if (!co_await sleep_until(clock, clock.now() + retry_after())) co_return;
      }
    }
  }

  Duration retry_after() const { return ha::times::store_retry(options.ttl); }

  // Waits for a renewal of the lease, but at most for retry_after(). False: the campaign is to end.
  awaitable<bool> await_renewal() {
    co_await pause_until(clock, clock.now() + retry_after(), renewal);
    const bool cancelled = co_await is_cancelled();
    co_return !cancelled && !stopping;
  }

  // Our own key can be deleted with any session. A new key needs a lease that outlasts the commit.
  bool has_lease_for(const dcs::Entry* entry) const {
    return !lease.session.empty() &&
           (entry != nullptr || clock.now() + third() < lease.valid_until);
  }

  // The participant that has this key watches the lock. The key grants no right: each participant
  // takes a lock that it finds free.
  std::string next_key() const { return options.key + "-next"; }
  bool is_next(const dcs::Snapshot& snapshot) const {
    const auto* next = snapshot.find(next_key());
    return next != nullptr && !lease.session.empty() && next->owner == lease.session;
  }

  // Returns what look() returns while another participant holds the lock. If all of them watched it,
  // each change would make all of them call the store.
  awaitable<Duration> wait_for_turn(const dcs::Snapshot& snapshot) {
    if (!waits_in_line || is_next(snapshot)) co_return Duration{};

    if (snapshot.find(next_key()) == nullptr && lease.session.empty()) {
      const bool goes_on = co_await await_renewal();
      if (!goes_on) co_return Duration(1ms);
    }
    if (snapshot.find(next_key()) == nullptr && !lease.session.empty() &&
        clock.now() >= stand_back_until) {
      dcs::Transaction step_up;
      step_up.require(next_key(), dcs::Condition::absent());
      step_up.put(next_key(), options.self.str(), dcs::Binding::session);
      const auto until = clock.now() + third();
      const auto committed = co_await store.commit(std::move(step_up), until);
      if (committed.has_value()) co_return Duration(1ms);
    }

    // The random part keeps apart the participants that have started together.
    const auto longest = std::min(rest, third());
    rest = std::min(2 * rest, longest_rest);
    co_return longest* std::uniform_int_distribution<int>(50, 100)(random) / 100;
  }

  // Looks for the election's key in `snapshot`, and takes the key if it is free. If the key is ours
  // from an earlier grant, deletes it first. Returns the time until the next look. Zero: look again
  // when the store reports a change.
  awaitable<Duration> look(const dcs::Snapshot& snapshot) {
    const auto* entry = snapshot.find(options.key);
    holder = entry != nullptr ? NodeName(entry->value) : NodeName();
    if (held) {
      if (entry == nullptr || entry->version.era != held->era)
        lose(entry == nullptr ? "the key has vanished"
                              : "another node holds the key: " + entry->value);
      else if (entry->version != *held && holder != options.self)
        lose("another node holds the key: " + entry->value);
      else
        co_return Duration{};
    }
    tell_leader();
    if (entry != nullptr && holder != options.self) co_return co_await wait_for_turn(snapshot);
    // The snapshot can become outdated during this wait, but each commit below has a condition.
    if (!has_lease_for(entry)) {
      const bool goes_on = co_await await_renewal();
      if (!goes_on || !has_lease_for(entry)) co_return Duration(1ms);
    }
    if (clock.now() < stand_back_until) co_return stand_back_until - clock.now();
    if (entry != nullptr) {
      // An earlier process with our name might have bound the key to its session. Wait until that
      // session ends, because other programs might still rely on the earlier grant.
      if (!entry->owner.empty() && entry->owner != lease.session) co_return Duration{};
      // The key is left over from an earlier grant. Each grant needs a higher token than the one
      // before, and only a new key gets a higher token. So delete the key and create it again.
      dcs::Transaction drop;
      drop.require(options.key, dcs::Condition::at(entry->version));
      drop.erase(options.key);
      const auto until = clock.now() + third();
      auto dropped = co_await store.commit(std::move(drop), until);
      co_return dropped.has_value() ? 1ms : retry_after();
    }
    if (options.willing && !options.willing()) co_return retry_after();
    const auto session = lease.session;
    const auto until = clock.now() + third();
    dcs::Transaction take;
    take.require(options.key, dcs::Condition::absent());
    take.put(options.key, options.self.str(), dcs::Binding::session);
    if (is_next(snapshot)) take.erase(next_key());
    auto committed = co_await store.commit(std::move(take), until);
    if (committed.has_error()) co_return committed.error().is(errc::conflict) ? 1ms : retry_after();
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
    co_return Duration(1ms);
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
  Duration rest = first_rest;
  std::mt19937_64 random{std::hash<std::string>{}(options.self.str())};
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
      // The campaign might still assume that we hold the key, and wait for the key to change.
      // Restart the campaign, so that it looks at the key now.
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
