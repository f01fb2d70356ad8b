#include "runtime/lease_keeper.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <optional>

#include "ha/times.hpp"
#include "is_cancelled.hpp"
#include "runtime/pause.hpp"

namespace spilo {

using namespace std::chrono_literals;
namespace times = ha::times;

namespace {

// Renewals have a long and a short deadline in turn. Three of them include a long and a short one
// between two reads.
constexpr int most_useless_renewals = 3;

// A session that is not renewed has ended after this time. Consul keeps a session for up to two ttls,
// and ZooKeeper's adapter for up to 2.2 ttls.
constexpr Duration longest_expiry(Duration ttl) noexcept {
  return 3 * ttl;
}

// Whether a key is bound to the session. No value: the store does not answer.
boost::asio::awaitable<std::optional<bool>> has_bound_key(dcs::Store& store,
                                                          SessionId session,
                                                          TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto snapshot = co_await store.read(dcs::Freshness::linearizable, deadline);
  if (snapshot.has_error()) co_return std::nullopt;
  co_return std::ranges::contains(snapshot->all(), session, &dcs::Entry::owner);
}

}  // namespace

void LeaseKeeper::set_ttl(Duration ttl) {
  if (ttl < ttl_) wake_.notify();
  ttl_ = ttl;
}

void LeaseKeeper::set_needed(bool needed) {
  if (needed && !needed_) wake_.notify();
  needed_ = needed;
}

void LeaseKeeper::set_suspended(bool suspended) {
  if (!suspended && suspended_) wake_.notify();
  suspended_ = suspended;
}

void LeaseKeeper::ask_now() {
  asked_ = true;
  wake_.notify();
}

// Waits until the next renewal is due. That time can change during the wait. False: this coroutine
// was cancelled.
boost::asio::awaitable<bool> LeaseKeeper::wait_until_due(TimePoint sent, Duration granted) {
  for (;;) {
    if (suspended_ && !asked_) {
      const bool woken = co_await wake_.wait();
      if (!woken) co_return false;
      continue;
    }
    auto period = std::min<Duration>(
        needed_ ? times::renewal_period(ttl_) : times::idle_renewal_period(ttl_), granted / 2);
    if (needed_ && margin_ > Duration{})
      period = std::min<Duration>(period, times::renewal_period(std::min(ttl_, granted) - margin_));
    const auto due = sent + std::max<Duration>(asked_ ? Duration{} : period, 100ms);
    if (clock_.now() >= due) co_return true;
    const bool waited = co_await pause_until(clock_, due, wake_);
    if (!waited) co_return false;
  }
}

boost::asio::awaitable<void> LeaseKeeper::run() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  // The granted ttl can be shorter than the requested one. For example, ZooKeeper limits the ttl of
  // its sessions.
  Duration granted = Duration::max();
  TimePoint valid_until{};
  SessionId session;
  int unanswered = 0;  // renewals without an answer, in a row
  int useless = 0;     // those of them after the lease's end, while reads show keys of the session
  for (int lost_in_a_row = 0;;) {
    const auto sent = clock_.now();
    asked_ = false;
    // A short lease shortens the attempts only until it expires. Otherwise all further attempts could
    // be too short for a distant store, while they keep the session and its lock alive.
    if (sent >= valid_until) granted = Duration::max();
    // An attempt gets a third of the ttl. After an attempt without an answer, the next one gets
    // only half of that time, the one after it a third of the ttl again, and so on. The long
    // attempts are for a slow store. The short ones are for a store that works again and answers
    // immediately.
    //
    // If no lock needs the session, it is renewed only when half of the lease has passed. Then the
    // attempts are so short that two of them fit into the rest.
    auto patience = std::min<Duration>(times::renewal_period(ttl_), granted / 2) /
                    (unanswered % 2 == 1 ? 2 : 1);
    if (!needed_) patience = std::min<Duration>(patience, times::idle_renewal_period(ttl_) / 2);
    patience = std::max<Duration>(patience, 300ms);
    auto lease = co_await store_.renew(ttl_, sent + patience);
    if (co_await is_cancelled()) co_return;
    unanswered = lease.has_error() && !lease.error().is(errc::session_lost) ? unanswered + 1 : 0;
    if (unanswered == 0) useless = 0;
    auto next = clock_.now() + times::store_retry(ttl_);
    if (lease.has_value()) {
      lost_in_a_row = 0;
      session = lease->session;
      valid_until = lease->valid_until;
      granted = valid_until - sent;
      listener_.renewed(std::move(*lease));
      if (!co_await wait_until_due(sent, granted)) co_return;
      continue;
    }
    if (lease.error().is(errc::session_lost)) {
      // The next renewal opens a new session. Do it immediately, because the keys that were bound
      // to the old session must be written again.
      granted = Duration::max();
      session = SessionId();
      if (++lost_in_a_row == 1) next = clock_.now();
      listener_.lost(lease.error());
    } else {
      listener_.failed(lease.error());
      // A renewal without an answer can extend the session, too. Once the lease has expired, it only
      // keeps the lock from the other nodes. A read tells this case from an outage of the store.
      const bool may_block = needed_ && !session.empty() && sent >= valid_until;
      if (may_block && !suspended_ && !is_certain(lease.error())) {
        const auto bound = co_await has_bound_key(store_, session, clock_.now() + patience);
        if (co_await is_cancelled()) co_return;
        useless = bound == true ? useless + 1 : 0;
      }
      const auto again = clock_.now() + longest_expiry(ttl_);
      while (useless >= most_useless_renewals) {  // let the session expire
        if (!co_await sleep_until(clock_, clock_.now() + times::store_retry(ttl_))) co_return;
        const auto bound = co_await has_bound_key(store_, session, clock_.now() + patience);
        if (co_await is_cancelled()) co_return;
        // A leader in failsafe mode asks the members for promises only after a failure.
        listener_.failed(lease.error());
        if (bound == false || asked_ || clock_.now() >= again) useless = 0;
      }
      while (suspended_ && !asked_ && clock_.now() < again) {
        const bool paused = co_await pause_until(clock_, again, wake_);
        if (!paused) co_return;
      }
    }
    const bool waited = co_await sleep_until(clock_, next);
    if (!waited) co_return;
  }
}

}  // namespace spilo
