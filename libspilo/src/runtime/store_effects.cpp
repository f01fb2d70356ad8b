#include "store_effects.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <string>
#include <utility>

#include "runtime/with_deadline.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

void StoreEffects::perform(const ha::ReadCluster&) {
  start(read_cluster(within(patience())));
}
awaitable<void> StoreEffects::read_cluster(TimePoint deadline) {
  auto view = co_await cluster_store_.load(dcs::Freshness::linearizable, deadline);
  if (view.has_value()) {
    warn_of_reads_at_ = TimePoint{};
    watch_from_ = view->index;
    watch_ready_.notify();
    post(ha::ClusterRead{std::move(*view)});
  } else {
    warn_if_unreadable(view.error());
    post(ha::ReadFailed{view.error()});
  }
}

// In failsafe mode the cluster works on without the store, so nothing else would show a lasting outage.
void StoreEffects::warn_if_unreadable(const Error& error) {
  const auto now = ports.clock.now();
  if (warn_of_reads_at_ == TimePoint{})
    warn_of_reads_at_ = now + ha::timing(machine.identity(), machine.facts()).ttl;
  if (now < warn_of_reads_at_) return;
  warn_of_reads_at_ = now + 10min;
  logger.warning("This node has not been able to read the store for a ttl or longer: {}",
                 error.text());
}

// If the session is lost, renews it now, which opens a new session. The next regular renewal might
// be far away. Until then any node could take the keys of the lost session, perhaps even our lock.
void StoreEffects::ask_if_lost(const Error& error) {
  if (error.is(errc::session_lost)) keeper_.ask_now();
}

// A refused write is tried again and again, so don't warn each time. Without a warning, an operator
// would learn of lost rights or of a full store only when they stop a failover.
void StoreEffects::warn_if_refused(const Error& error) {
  const auto now = ports.clock.now();
  const auto& facts = machine.facts();
  const bool denied = error.is(errc::denied);
  // `failed_writes` does not count the writes of the member key.
  const auto& memory = machine.memory();
  const bool unpublished = !error.is(errc::session_lost) && !facts.session.empty() &&
                           memory.publish_failed_session == facts.session &&
                           memory.published_session.empty();
  const bool repeated =
      unpublished || std::ranges::any_of(facts.failed_writes,
                                         [](const auto& one) { return one.second.in_a_row >= 2; });
  // In an outage, two writes can fail before the first read does. So require a successful read
  // between two recent failures.
  const auto previous = std::exchange(write_failed_at_, now);
  const bool readable = facts.read_failed_at == TimePoint{} && facts.cluster &&
                        facts.cluster->read_started >= previous &&
                        now < previous + ha::timing(machine.identity(), facts).ttl;
  const bool lasts = !error.is(errc::conflict) && repeated && readable;
  if ((!denied && !lasts) || now < warn_again_) return;
  warn_again_ = now + 10min;
  if (denied)
    logger.warning("The store does not let this node write; check the rights of its user: {}",
                   error.text());
  else
    logger.warning(
        "The store can be read, but does not take this write. If it takes no writes at all, no "
        "other node can take over: {}",
        error.text());
}

void StoreEffects::perform(const ha::AcquireLock& e) {
  start(acquire(e, within(patience())));
}
awaitable<void> StoreEffects::acquire(ha::AcquireLock order, TimePoint deadline) {
  auto self = machine.identity().node;
  auto session = machine.facts().session;
  auto grant = co_await cluster_store_.acquire_lock(
      std::move(self), std::move(session), std::move(order), deadline);
  if (grant.has_value()) {
    lock_refusals_ = 0;
    post(std::move(*grant));
  } else {
    // A store that is full, or refuses our writes, answers immediately, and so the machine would try
    // again without a pause. The first refusal is told at once, and each further one later.
    const bool other = grant.error().is(errc::conflict) || grant.error().is(errc::session_lost);
    lock_refusals_ = other ? 0 : lock_refusals_ + 1;
    if (lock_refusals_ == 3)
      logger.warning("Taking the lock has failed three times in a row: {}", grant.error().text());
    const auto longest =
        ha::times::store_retry(ha::timing(machine.identity(), machine.facts()).ttl);
    const auto pause = std::min<Duration>(longest, std::max(0, lock_refusals_ - 1) * 50ms);
    co_await sleep_until(ports.clock, ports.clock.now() + pause);
    // Only now, because LockRefused clears the session, and must not clear the next one.
    ask_if_lost(grant.error());
    post(ha::LockRefused{grant.error()});
  }
}

void StoreEffects::perform(const ha::ReleaseLock& e) {
  start(release(e, within(patience())));
}
awaitable<void> StoreEffects::release(ha::ReleaseLock order, TimePoint deadline) {
  const bool bound = order.held.session == machine.facts().session;
  auto result = co_await cluster_store_.release_lock(std::move(order), deadline);
  if (result.has_error()) warn_if_refused(result.error());
  if (result.has_error() && result.error().is(errc::denied) && bound) {
    // Without the right to write, this node would keep the lock for as long as it renews its session.
    // The end of the session frees the lock, too. A lock that is bound to the session of an earlier
    // agent process expires by itself.
    result = co_await ports.store.end_session(deadline);
    if (result.has_value()) {
      const Error ended(errc::session_lost, "ended to release the lock");
      post(ha::SessionLost{ended});
      ask_if_lost(ended);
    }
  }
  if (result.has_value()) {
    logger.info("Leader key released");
    post(ha::LockReleased{});
  } else {
    post(ha::ReleaseFailed{result.error()});
  }
}

void StoreEffects::perform(const ha::PublishMember& e) {
  start(publish_member(e.value, within(patience())));
}
awaitable<void> StoreEffects::publish_member(std::string value, TimePoint deadline) {
  auto session = machine.facts().session;
  auto self = machine.identity().node;
  auto result = co_await cluster_store_.publish_member(std::move(self), value, deadline);
  if (result.has_value()) {
    lock_refusals_ = 0;  // the store takes writes again
    post(ha::Written{ha::InFlight::publish, std::move(value), std::move(session), {}});
  } else {
    ask_if_lost(result.error());
    warn_if_refused(result.error());
    post(ha::WriteFailed{ha::InFlight::publish, result.error()});
  }
}

void StoreEffects::perform(const ha::WriteKey& e) {
  start(write_key(e, within(patience())));
}
awaitable<void> StoreEffects::write_key(ha::WriteKey order, TimePoint deadline) {
  SessionId session;
  if (order.session_bound) session = machine.facts().session;
  auto result = co_await cluster_store_.write(order, deadline);
  if (result.has_value()) {
    post(ha::Written{order.kind, std::move(order.value), std::move(session), *result});
  } else {
    warn_if_refused(result.error());
    post(ha::WriteFailed{order.kind, result.error()});
  }
}

void StoreEffects::perform(const ha::EraseKey& e) {
  start(erase_key(e, within(patience())));
}
awaitable<void> StoreEffects::erase_key(ha::EraseKey order, TimePoint deadline) {
  auto result = co_await cluster_store_.erase(order.key, order.at, deadline);
  if (result.has_value()) {
    // The value "erased" tells ha::Machine that the key was deleted. An empty value would mean that
    // this node has claimed the key `initialize`.
    post(ha::Written{order.kind, "erased", {}, {}});
  } else {
    post(ha::WriteFailed{order.kind, result.error()});
  }
}

awaitable<void> StoreEffects::watch() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (!co_await watch_ready_.wait()) co_return;
  dcs::Index seen = watch_from_;
  while (true) {
    // The call needs a deadline, or it might wait for ever. The deadline is long, because some
    // stores are polled, and there each deadline costs an additional request. This request is of no
    // use: the renewals and the next read find the same changes.
    const auto deadline = ports.clock.now() + 1h;
    auto changed = co_await ports.store.changed_since(seen, deadline);
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    if (state.cancelled() != boost::asio::cancellation_type::none) co_return;
    Duration pause{};
    if (changed.has_value()) {
      ha::StoreChanged event{parse_member_writes(ports.store.reported_writes(seen, *changed)),
                             *changed};
      // The store asks for another read, but its index has not increased. Pause, or this could
      // become a busy loop.
      if (*changed <= seen) pause = 100ms;
      // If the store was replaced, its index has started again from the beginning, far below the
      // last one that we know. Then wait for changes after the new index.
      if (*changed < seen) watch_from_ = *changed;
      seen = std::max(*changed, watch_from_);
      post(std::move(event));
    } else if (changed.error().is(errc::timed_out)) {
      seen = watch_from_;
    } else {
      pause = ha::times::store_retry(ha::timing(machine.identity(), machine.facts()).ttl);
      seen = watch_from_;
      post(ha::StoreChanged{});  // a change may have been missed
    }
    if (pause > Duration{} && !co_await sleep_until(ports.clock, ports.clock.now() + pause))
      co_return;
  }
}

}  // namespace spilo
