// Conformance cases for the rule that all fencing relies on: whatever happens to the servers of the
// store, no client gets a key before the lease of the key's holder has expired by the holder's
// clock. And a holder that renews in time keeps its key, unless another client deletes that key.
#include <algorithm>
#include <array>

#include "dcs_conformance_bench.hpp"

namespace spilo::testing::dcs_conformance {
namespace {

// Tries once to take the key. If the rival has the key now, returns the present time. Otherwise
// returns nothing.
awaitable<std::optional<TimePoint>> try_to_take(Bench& b, Store& rival, std::string key) {
  std::optional<TimePoint> won;
  Transaction take;
  take.require(key, Condition::absent()).put(key, "rival");
  auto done = co_await rival.commit(std::move(take), b.in(milliseconds(300)));
  if (done.has_value()) {
    won = b.now();
    co_return won;
  }
  if (!done.error().is(errc::conflict)) expect_unknown(done.error(), "a rival's create");
  // The server might have carried out an earlier attempt although the client got no answer. So read
  // the key.
  auto seen = co_await rival.read(Freshness::linearizable, b.in(milliseconds(300)));
  if (!seen.has_value()) {
    expect_silence(seen.error(), "a rival's read");
  } else if (const Entry* entry = seen->find(key); entry != nullptr && entry->value == "rival") {
    won = b.now();
  }
  co_return won;
}

// Tries to take the key until the rival has it. Fails if that is too early or too late.
awaitable<void> rival_waits(
    Bench& b, Store& rival, std::string key, const TimePoint& valid_until, const TimePoint& limit) {
  for (;;) {
    const auto won = co_await try_to_take(b, rival, key);
    if (won) {
      expect(*won >= valid_until,
             fmt::format("a rival took {} {} before the holder's valid_until: two leaders",
                         key,
                         to_text(valid_until - *won)));
      co_return;
    }
    expect(b.now() <= limit + b.subject().patience(),
           "the key of a silent session is still there long after its end: " + key);
    co_await b.sleep(milliseconds(5));
  }
}

awaitable<Lease> hold(Bench& b, Store& holder, std::string key) {
  co_await b.renew(holder);
  auto taken = co_await b.create(holder, key, "holder", Binding::session);
  must(std::move(taken), "create " + key);
  co_await b.sleep(b.ttl() / 3);
  const Lease lease = co_await b.renew(holder);
  b.subject().silence(holder);
  co_return lease;
}

awaitable<void> freeze_between(Bench& b, TimePoint from, TimePoint until) {
  co_await sleep_until(b.clock(), from);
  co_await b.subject().freeze_server();
  co_await sleep_until(b.clock(), until);
  co_await b.subject().thaw_server();
}

awaitable<void> frozen_while_held(Bench& b, int freeze_percent_of_ttl) {
  Store& holder = b.client();
  Store& rival = b.client();
  const Lease lease = co_await hold(b, holder, "leader");
  const TimePoint from = b.in(b.ttl() / 10);
  const TimePoint until = from + b.ttl() * freeze_percent_of_ttl / 100;
  // After the freeze, the server may count the lease from the beginning again.
  const TimePoint limit =
      std::max(lease.valid_until, until) + b.ttl() + b.subject().expiry_slack() + seconds(2);
  std::vector<awaitable<void>> work;
  work.push_back(freeze_between(b, from, until));
  work.push_back(rival_waits(b, rival, "leader", lease.valid_until, limit));
  co_await all(std::move(work));
}

awaitable<void> frozen_holder(Bench& b) {
  co_await frozen_while_held(b, 50);
}

awaitable<void> frozen_beyond_the_lease(Bench& b) {
  co_await frozen_while_held(b, 130);
}

awaitable<void> dead_leader_silent_holder(Bench& b) {
  Store& holder = b.client();
  Store& rival = b.client();
  const Lease lease = co_await hold(b, holder, "leader");
  co_await b.subject().kill_leader();
  // The new leader of the store may give each session its whole ttl again.
  const TimePoint limit =
      lease.valid_until + b.subject().takeover_within() + b.ttl() + b.subject().expiry_slack();
  co_await rival_waits(b, rival, "leader", lease.valid_until, limit);
  co_await b.subject().revive_leader();
}

// What a client has seen while it wrote to the store and another server became the store's leader.
struct Takeover {
  bool over = false;
  int sent = 0;
  int acknowledged = 0;
  TimePoint answers_since{};  // the first acknowledgement after the death of the leader
};

// Renews the session after each third of its ttl. The deadline of a renewal is the end of the
// lease. The leader of a cluster does the same.
awaitable<void> keep_renewing(
    Bench& b, Store& holder, Duration ttl, Lease lease, TimePoint end, Takeover& seen) {
  while (b.now() < end) {
    co_await b.sleep(ttl / 3);
    const TimePoint latest = lease.valid_until - ttl / 3;
    const bool asked_in_time = b.now() < latest;
    auto renewed = co_await holder.renew(ttl, lease.valid_until);
    if (!renewed.has_value()) {
      seen.over = true;
      // How long the store needs to elect a new leader depends on the store and on the machine. If
      // that took too long for this renewal, the round does not count.
      const bool elected_in_time = seen.answers_since != TimePoint{} && seen.answers_since < latest;
      if (!asked_in_time || !elected_in_time) throw Late();
    }
    const Lease next = must(std::move(renewed), "a renewal while another server takes over");
    expect(next.session == lease.session, "a renewal changed the session");
    expect(next.valid_until > lease.valid_until, "a renewal did not move valid_until");
    lease = next;
  }
  seen.over = true;
}

// Writes increasing numbers to a key, and remembers the latest one that the store has acknowledged.
awaitable<void> keep_counting(Bench& b, Store& writer, const bool& killed, Takeover& seen) {
  while (!seen.over) {
    const bool after = killed;
    Transaction change;
    change.put("status", fmt::format("{}", ++seen.sent));
    auto done = co_await writer.commit(std::move(change), b.in(seconds(2)));
    if (done.has_value()) {
      seen.acknowledged = seen.sent;
      if (after && seen.answers_since == TimePoint{}) seen.answers_since = b.now();
    } else {
      expect_unknown(done.error(), "a commit while another server takes over");
    }
    co_await b.sleep(milliseconds(20));
  }
}

awaitable<void> kill_leader(Bench& b, bool& killed) {
  co_await b.subject().kill_leader();
  killed = true;
}

awaitable<void> dead_leader_busy_holder(Bench& b) {
  Store& holder = b.client();
  Store& writer = b.client();
  Store& waiter = b.client();
  // The store decides how long it takes to elect a new leader. This ttl is long enough for several
  // attempts.
  const Duration ttl = b.ttl() * 8;
  const Lease lease = co_await b.renew(holder, ttl);
  const Version held = co_await b.put(holder, "leader", "holder", Binding::session);
  bool killed = false;
  Takeover seen;
  const TimePoint end = b.now() + ttl * 4 / 3;
  std::vector<awaitable<void>> work;
  work.push_back(keep_renewing(b, holder, ttl, lease, end, seen));
  work.push_back(keep_counting(b, writer, killed, seen));
  work.push_back(kill_leader(b, killed));
  co_await all(std::move(work));
  const Snapshot after = co_await read_again(b, waiter);
  const Entry* leader = after.find("leader");
  expect(
      leader != nullptr && leader->version == held,
      "the key of a holder that renewed in time did not survive the death of the store's leader");
  const Entry* status = after.find("status");
  expect(seen.acknowledged > 0, "no commit was acknowledged");
  expect(status != nullptr, "an acknowledged commit is gone");
  const int found = std::stoi(status->value);
  expect(found >= seen.acknowledged && found <= seen.sent,
         fmt::format("{} was the last commit acknowledged, {} the last one sent, and {} is stored",
                     seen.acknowledged,
                     seen.sent,
                     found));
  co_await b.subject().revive_leader();
  co_await write_again(b, writer, "failover", "now");
  const Snapshot last = co_await read_again(b, waiter);
  expect(last.find("failover") != nullptr, "an acknowledged commit is not read");
}

// A leader of the store was replaced and has not noticed it. It still accepts renewals, but the
// other servers do not know of them. Even then no rival may get the key too early.
awaitable<void> ousted_leader(Bench& b) {
  Store& holder = b.client();
  // This ttl is long enough for the store to elect a new leader before the lease ends.
  const Duration ttl = b.ttl() * 3;
  auto opened = co_await holder.renew(ttl, b.soon());
  must(std::move(opened), "renew");
  auto taken = co_await b.create(holder, "leader", "holder", Binding::session);
  must(std::move(taken), "create leader");
  auto before = co_await holder.renew(ttl, b.soon());
  const Lease lease = must(std::move(before), "renew");
  co_await b.subject().oust_leader();
  Store& rival = b.client();
  // Renew in time, but as late as possible. By then the new leader of the store has counted down
  // most of the session's ttl.
  co_await sleep_until(b.clock(), lease.valid_until - ttl / 10);
  co_await b.subject().wake_ousted_leader();
  auto renewed = co_await holder.renew(ttl, lease.valid_until);
  b.subject().silence(holder);
  const TimePoint valid_until =
      renewed.has_value() ? std::max(lease.valid_until, renewed->valid_until) : lease.valid_until;
  const TimePoint limit = valid_until + b.subject().takeover_within() + ttl * 2;
  co_await rival_waits(b, rival, "leader", valid_until, limit);
  co_await b.subject().reunite();
}

awaitable<Result<Committed>> erase_lock_at(Bench& b, Store& store, Version version) {
  Transaction change;
  change.require("leader", Condition::at(version)).erase("leader");
  co_return co_await store.commit(std::move(change), b.soon());
}

// A standby deletes the key of a leader that seems gone, while the leader's session is still valid.
awaitable<void> revocation(Bench& b) {
  Store& holder = b.client();
  Store& revoker = b.client();
  Store& successor = b.client();
  const Lease first = co_await b.open_session(holder);
  const Lease second = co_await b.open_session(successor);
  const Version stale = co_await b.put(holder, "leader", "n1", Binding::session);
  co_await b.put(holder, "leader", "n1 again", Binding::session);
  auto refused = co_await erase_lock_at(b, revoker, stale);
  must_fail(refused, errc::conflict, "deleting another session's key at a stale version");

  const Snapshot read = co_await b.read(revoker);
  const Version held = b.held(read, "leader", holder).version;
  const Snapshot before = co_await b.read(holder);
  auto erased = co_await erase_lock_at(b, revoker, held);
  must(std::move(erased), "deleting another session's key");
  auto changed = co_await holder.changed_since(before.index(), b.soon());
  must(std::move(changed), "the holder's changed_since() after the deletion");
  const Lease renewed = co_await b.open_session(holder);
  expect(renewed.session == first.session, "the deletion of a key ended its session");
  const auto lost = co_await b.get(holder, "leader");
  expect(!lost.has_value(), "the holder still reads its deleted key");

  auto created = co_await b.create(successor, "leader", "n2", Binding::session);
  const Committed taken = must(std::move(created), "creating the key right after its deletion");
  co_await b.end_session(holder);
  const Snapshot after = co_await b.read(revoker);
  const Entry& kept = b.held(after, "leader", successor);
  expect(kept.owner == second.session && kept.version == taken.version_of("leader"),
         "the end of the first session changed the successor's key");
  expect(kept.version.era > held.era, "the successor's key has no greater era");
}

}  // namespace

std::span<const Case> takeover_cases() noexcept {
  static const std::array list = {
      Case{"frozen_holder",
           "with the server frozen for half a ttl a rival gets a silent holder's key never before "
           "its valid_until",
           alone,
           Fault::freeze_server,
           frozen_holder},
      Case{"frozen_beyond_the_lease",
           "with the server frozen until after the lease a rival gets the key then, and never "
           "before",
           alone,
           Fault::freeze_server,
           frozen_beyond_the_lease},
      Case{"dead_leader_silent_holder",
           "with the leading server killed a rival gets a silent holder's key never before its "
           "valid_until",
           alone,
           Fault::kill_leader,
           dead_leader_silent_holder},
      Case{"dead_leader_busy_holder",
           "with the leading server killed no renewal fails, the key stays and no acknowledged "
           "commit is lost",
           alone,
           Fault::kill_leader,
           dead_leader_busy_holder},
      Case{"ousted_leader",
           "a renewal by a server that no longer leads the store does not extend the lease: a "
           "rival gets the key never before the holder's valid_until",
           alone,
           Fault::oust_leader,
           ousted_leader},
      Case{"revocation",
           "a client deletes the key of a living session at the version that it has read, and a "
           "successor creates the key at once and keeps it",
           beside,
           {},
           revocation},
  };
  return list;
}

}  // namespace spilo::testing::dcs_conformance
