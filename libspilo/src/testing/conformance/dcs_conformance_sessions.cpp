// Conformance cases about sessions: when a lease ends, and what happens to keys that are bound to a
// session.
#include <algorithm>
#include <array>

#include "dcs_conformance_bench.hpp"

namespace spilo::testing::dcs_conformance {
namespace {

// The pause between two attempts to take a key. It is much shorter than the time that a store may
// take to free the key, and much longer than an attempt.
constexpr Duration hammering_pause = milliseconds(5);

// Tries to create the key until that is successful, and returns the time. Fails if it takes longer
// than `limit` and some extra time for a busy machine.
awaitable<TimePoint> take_over(Bench& b, Store& rival, std::string key, TimePoint limit) {
  limit += b.subject().patience();
  for (;;) {
    auto done = co_await b.create(rival, key, "rival");
    const TimePoint answered = b.now();
    if (done.has_value()) co_return answered;
    must_fail(done, errc::conflict, "create " + key);
    expect(answered <= limit,
           "the key of a silent session is still there after ttl and slack: " + key);
    co_await b.sleep(hammering_pause);
  }
}

// The holder has stopped renewing its session. Fails unless the rival gets the key after
// `valid_until` and before `limit`.
awaitable<void> expect_take_over(Bench& b, Store& rival, TimePoint valid_until, TimePoint limit) {
  const TimePoint won = co_await take_over(b, rival, "leader", limit);
  expect(won >= valid_until,
         "a rival took the key " + to_text(valid_until - won) +
             " before the holder's valid_until: two leaders");
}

awaitable<void> lease_rule(Bench& b) {
  Store& holder = b.client();
  Store& rival = b.client();
  co_await b.renew(holder);
  auto taken = co_await b.create(holder, "leader", "holder", Binding::session);
  must(std::move(taken), "create leader");
  // Renew the lease once, because adapters are more often wrong about the end of a renewed lease
  // than about that of a new one.
  co_await b.sleep(b.ttl() / 3);
  const Lease lease = co_await b.renew(holder);
  b.subject().silence(holder);
  co_await expect_take_over(
      b, rival, lease.valid_until, lease.valid_until + b.subject().expiry_slack());
}

// A renewal with a shorter ttl must not shorten the lease. The caller might die before it gets the
// answer, and its guard would still rely on the longer lease.
awaitable<void> shorter_renewal(Bench& b) {
  Store& holder = b.client();
  Store& rival = b.client();
  const Lease longer = co_await b.renew(holder, b.ttl() * 2);
  co_await b.put(holder, "leader", "holder", Binding::session);
  const Lease shorter = co_await b.renew(holder);
  b.subject().silence(holder);
  const TimePoint promised = std::max(longer.valid_until, shorter.valid_until);
  co_await expect_take_over(
      b, rival, promised, promised + b.ttl() + b.subject().expiry_slack() * 2);
}

awaitable<void> session_keys(Bench& b) {
  Store& holder = b.client();
  Store& other = b.client();
  const Lease lease = co_await b.renew(holder);
  co_await b.put(holder, "leader", "n1", Binding::session);
  co_await b.put(holder, "members/n1", "m", Binding::session);
  co_await b.put(holder, "config", "{}");
  const Snapshot during = co_await b.read(other);
  expect(b.held(during, "leader", holder).owner == lease.session &&
             b.held(during, "members/n1", holder).owner == lease.session,
         "the owner of a bound key is not the session that the lease names");
  expect(during.find("config")->owner.empty(), "a permanent key has an owner");
  b.subject().silence(holder);
  const TimePoint limit =
      lease.valid_until + b.ttl() + b.subject().expiry_slack() + b.subject().patience();
  for (;;) {
    const Snapshot now = co_await b.read(other);
    expect(now.find("config") != nullptr, "a permanent key died with the session of its writer");
    if (now.find("leader") == nullptr && now.find("members/n1") == nullptr) break;
    expect(b.now() <= limit, "keys of a silent session are still there after ttl and slack");
    co_await b.sleep(milliseconds(20));
  }
}

awaitable<void> renewal_keeps(Bench& b) {
  Store& holder = b.client();
  Store& other = b.client();
  const Lease first = co_await b.renew(holder);
  const Version version = co_await b.put(holder, "leader", "n1", Binding::session);
  TimePoint valid_until = first.valid_until;
  const TimePoint end = b.in(b.ttl() * 3);
  while (b.now() < end) {
    co_await b.sleep(b.ttl() / 3);
    const Lease lease = co_await b.renew(holder);
    const TimePoint answered = b.now();
    expect(lease.session == first.session, "a renewal changed the session");
    expect(lease.valid_until > valid_until, "a renewal did not move valid_until");
    expect(lease.valid_until <= answered + b.ttl(),
           "valid_until lies further ahead than the ttl that was asked for");
    valid_until = lease.valid_until;
    const Snapshot seen = co_await b.read(other);
    expect(b.held(seen, "leader", holder).version == version,
           "a renewal changed the version of a bound key");
  }
}

awaitable<void> no_session(Bench& b) {
  Store& store = b.client();
  auto bound = co_await b.create(store, "leader", "n1", Binding::session);
  must_fail(bound, errc::session_lost, "a bound write before any renew()");
  const Snapshot nothing = co_await b.read(store);
  expect(nothing.all().empty(), "a bound write without a session was done");
  co_await b.end_session(store);
}

// Waits until the store tells this client that its session is lost.
awaitable<void> wait_for_loss(Bench& b, Store& store, TimePoint limit) {
  limit += b.subject().patience();
  for (;;) {
    Transaction change;
    change.put("probe", "x", Binding::session);
    auto done = co_await store.commit(std::move(change), b.soon());
    if (!done.has_value()) {
      must_fail(done, errc::session_lost, "a bound write of a session that ran out");
      b.forget_session(store);
      co_return;
    }
    expect(b.now() <= limit, "a session that was not renewed is alive after ttl and slack");
    co_await b.sleep(milliseconds(20));
  }
}

awaitable<void> lost_session(Bench& b) {
  Store& store = b.client();
  Store& other = b.client();
  const Lease first = co_await b.renew(store);
  co_await b.put(store, "leader", "n1", Binding::session);
  b.subject().silence(store);
  co_await wait_for_loss(b, store, first.valid_until + b.ttl() + b.subject().expiry_slack());
  // ZooKeeper refuses the writes of an expired session before it has deleted the session's keys.
  const TimePoint limit = b.now() + b.subject().patience();
  for (;;) {
    const Snapshot seen = co_await b.read(other);
    if (seen.find("leader") == nullptr) break;
    expect(b.now() < limit, "the session is lost, but its key still exists");
    auto changed = co_await other.changed_since(seen.index(), limit);
    expect(changed.has_value(), "the session is lost, but no deletion of its key was reported");
  }

  auto lost = co_await store.renew(b.ttl(), b.soon());
  must_fail(lost, errc::session_lost, "renew() of a lost session");
  const Lease second = co_await b.renew(store);
  expect(second.session != first.session, "the session after a lost one has the same name");
  co_await b.put(store, "leader", "n1", Binding::session);
  const Snapshot owned = co_await b.read(other);
  expect(b.held(owned, "leader", store).owner == second.session,
         "a bound write does not belong to the new session");
}

awaitable<void> end_session_frees(Bench& b) {
  Store& holder = b.client();
  Store& rival = b.client();
  const Lease first = co_await b.open_session(holder);
  co_await b.put(holder, "leader", "n1", Binding::session);
  co_await b.put(holder, "config", "{}");
  co_await b.end_session(holder);
  auto taken = co_await b.create(rival, "leader", "n2");
  must(std::move(taken), "create the key of a session that was just ended");
  const auto kept = co_await b.get(rival, "config");
  expect(kept.has_value(), "end_session() deleted a permanent key");
  co_await b.end_session(holder);
  auto bound = co_await b.create(holder, "members/n1", "m", Binding::session);
  must_fail(bound, errc::session_lost, "a bound write after end_session()");
  const Lease second = co_await b.open_session(holder);
  expect(second.session != first.session, "the session after an ended one has the same name");
  co_await b.end_session(holder);
}

awaitable<void> rebinding(Bench& b) {
  // This case is like a restart of an agent. The new client finds a key with its own name. But the
  // key is bound to the old session, which is no longer renewed.
  Store& before = b.client();
  Store& after = b.client();
  const Lease old = co_await b.renew(before);
  const Version held = co_await b.put(before, "leader", "n1", Binding::session);
  co_await b.put(before, "members/n1", "m", Binding::session);
  b.subject().silence(before);
  const Lease lease = co_await b.open_session(after);
  expect(lease.session != old.session, "two clients share one session");

  const auto rebind = [&](Version at) {
    Transaction change;
    change.require("leader", Condition::at(at)).put("leader", "n1", Binding::session);
    return after.commit(std::move(change), b.soon());
  };
  auto done = co_await rebind(held);
  if (done.has_error() && b.ran_out(before)) throw Late();
  const Committed committed = must(std::move(done), "re-binding by compare-and-set");
  const auto seen = co_await b.get(before, "leader");
  expect(seen && seen->owner == lease.session,
         "the re-bound key does not belong to the new session");
  expect(seen->version == committed.version_of("leader"), "the commit answers another version");
  expect(!(seen->version == held), "re-binding did not change the version");
  auto stale = co_await rebind(held);
  must_fail(stale, errc::conflict, "re-binding at a stale version");

  // When the old session ends, the key `members/n1` must disappear. The key `leader` must stay,
  // because it is now bound to the new session.
  const TimePoint limit =
      old.valid_until + b.ttl() + b.subject().expiry_slack() + b.subject().patience();
  for (bool ended = false; !ended;) {
    const Snapshot now = co_await b.read(after);
    ended = now.find("members/n1") == nullptr;
    expect(now.find("leader") != nullptr,
           "the re-bound key died with the session that it had before");
    expect(ended || b.now() <= limit, "a silent session's key is there after ttl and slack");
    co_await b.sleep(milliseconds(20));
  }
}

// A node takes a leader key without a session for one that was imported from a backup.
awaitable<void> lock_has_a_session(Bench& b) {
  Store& holder = b.client();
  Store& other = b.client();
  const Lease longer = co_await b.renew(holder, b.ttl() * 2);
  auto taken = co_await b.create(holder, "leader", "n1", Binding::session);
  must(std::move(taken), "create leader");
  co_await b.renew(holder);  // with another ttl, some stores open another session
  b.subject().silence(holder);
  const TimePoint limit =
      longer.valid_until + b.ttl() * 2 + b.subject().expiry_slack() * 2 + b.subject().patience();
  for (;;) {
    const auto lock = co_await b.get(other, "leader");
    if (!lock) break;
    expect(!lock->owner.empty(), "a read shows the lock without its session");
    expect(b.now() <= limit, "a silent session's key is there after ttl and slack");
    co_await b.sleep(milliseconds(20));
  }
}

awaitable<void> unbinding(Bench& b) {
  Store& holder = b.client();
  co_await b.open_session(holder);
  co_await b.put(holder, "key", "bound", Binding::session);
  co_await b.put(holder, "key", "permanent");
  co_await b.end_session(holder);
  const auto kept = co_await b.get(holder, "key");
  expect(kept && kept->value == "permanent" && kept->owner.empty(),
         "a permanent write left the key bound to the session of the write before");
}

}  // namespace

std::span<const Case> session_cases() noexcept {
  static const std::array list = {
      Case{"lease_rule",
           "a rival gets the key of a silent holder never before the holder's valid_until, and "
           "within the "
           "slack after it",
           beside,
           {},
           lease_rule},
      Case{"shorter_renewal",
           "a renewal with a shorter ttl does not shorten the lease of an earlier renewal",
           beside,
           {},
           shorter_renewal},
      Case{"session_keys",
           "bound keys name their session and vanish with it, permanent ones stay",
           beside,
           {},
           session_keys},
      Case{"renewal_keeps",
           "renewals keep a bound key beyond several ttls and change neither its version nor the "
           "session",
           beside,
           {},
           renewal_keeps},
      Case{"no_session",
           "a bound write without a session is session_lost and does nothing",
           beside,
           {},
           no_session},
      Case{"lost_session",
           "after silence bound writes and the next renew() say session_lost, and the renew() "
           "after that "
           "opens a new session",
           beside,
           {},
           lost_session},
      Case{"end_session_frees",
           "end_session() frees bound keys at once and may be called again",
           beside,
           {},
           end_session_frees},
      Case{"rebinding",
           "a key of an older session is re-bound by compare-and-set and outlives that session",
           beside,
           {},
           rebinding},
      Case{"lock_has_a_session",
           "every read shows a lock with its session, until the lock has expired",
           beside,
           {},
           lock_has_a_session},
      Case{"unbinding", "a permanent write takes a key out of its session", beside, {}, unbinding},
  };
  return list;
}

}  // namespace spilo::testing::dcs_conformance
