// Transactions and leases on a store that can only read one record, and write it if it is unchanged.
// The adapter for Kubernetes and the plug-ins share this code.
//
// One record holds all keys and sessions of a cluster, because a leader's write must check the leader
// key in the same step. A renewal writes a new beat. expiry.hpp says when another client may end the
// session. Both are conditional writes of the same record, so only one of them can succeed.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "expiry.hpp"
#include "model/codec.hpp"
#include "net/server_choice.hpp"
#include "passive_view.hpp"
#include "spilo/ports/dcs.hpp"
#include "turn.hpp"

namespace spilo::record {

namespace asio = boost::asio;
using namespace std::chrono_literals;

inline constexpr dcs::Limits limits{1s, 24h, 120'000};

// A renewal must not wait for other calls. Nor must a read of a watch come between the read and the
// write of a commit: each write of a rival would then make the next collision more likely.
enum class Purpose { renewal, watch, other };
// Changes a draft of the state, or refuses to. It is called again for each attempt.
using Edit = std::function<Result<void>(State& draft)>;

inline bool binds(const dcs::Transaction::Change& change) {
  return change.value && change.binding == dcs::Binding::session;
}

inline bool holds(const dcs::Transaction::Requirement& requirement, const State& state) {
  const auto* key = state.find(requirement.key);
  if (requirement.condition.kind() == dcs::Condition::Kind::absent) return key == nullptr;
  return key != nullptr && has_version(*key, requirement.condition.version());
}

inline std::vector<dcs::Entry> entries_of(const State& state) {
  std::vector<dcs::Entry> out;
  for (const auto& [name, key] : state.keys)
    out.emplace_back(name, key.value, key.version, SessionId(key.owner));
  return out;
}

inline dcs::Committed committed(const dcs::Transaction& transaction, const State& written) {
  std::vector<std::pair<std::string, dcs::Version>> versions;
  for (const auto& change : transaction.changes())
    if (const auto* key = written.find(change.key)) versions.emplace_back(change.key, key->version);
  return dcs::Committed(std::move(versions));
}

// A beat is a number that never repeats, and the writer's time. Patroni's has a name and the time.
inline std::string beat_at(std::uint64_t revision, WallTime now) {
  return fmt::format("{} {}", revision, codec::dump_wall_time(now));
}

// True if the record has sessions, and the beats of all of them are older than two of their ttls.
inline bool looks_abandoned(const State& state, WallTime now) {
  const auto is_old = [now](const auto& one) {
    const auto& beat = one.second.beat;
    const auto blank = beat.rfind(' ');
    if (blank == std::string::npos) return false;
    const auto time = codec::parse_wall_time(std::string_view(beat).substr(blank + 1));
    return time && now - *time > 2 * std::chrono::ceil<WallTime::duration>(one.second.ttl);
  };
  return !state.sessions.empty() && std::ranges::all_of(state.sessions, is_old);
}

// `Copy` is the record as one answer of the store shows it. It has:
//   noun                what the store calls a record, for messages
//   state               its State
//   position            a number that grows with each write
//   exists()            false: the store has no such record
//   continues(earlier)  false: the record that `earlier` shows was deleted or replaced
template <class Copy>
struct Client {
  using Known = std::shared_ptr<const Copy>;

  // With `passive_reads`, reads show expired sessions as ended without storing that.
  Client(const asio::any_io_executor& executor,
         Clock& time,
         std::string store_name,
         std::uint64_t seed,
         bool passive_reads)
      : clock(time),
        kind(std::move(store_name)),
        is_passive(passive_reads),
        random(seed),
        following(executor, time),
        committing(executor, time) {}
  virtual ~Client() = default;

  // ---- An adapter implements these. It passes each copy that it receives to accept(). ----
  virtual Async<Known> fetch(Purpose purpose, TimePoint deadline) = 0;
  // Writes `draft` if the record is still as in `base`. Otherwise: errc::conflict. If `base` does not
  // exist, creates the record without any keys or sessions.
  virtual Async<Known> store(Known base, State draft, Purpose purpose, TimePoint deadline) = 0;
  // The state with the revision of the next write.
  virtual State draft_of(const Copy& copy) const = 0;
  // Changes `draft` where other programs have changed the store.
  virtual void take_over(const Copy&, State&) const {}
  virtual Result<void> check_room(const Copy& base, const State& draft) const = 0;
  virtual void warn_of_loss() = 0;  // of the record that `known` shows
  // Whether a write pauses after a collision, so that clients take turns.
  virtual bool gives_way(Purpose) const { return true; }

  // `is_newest`: the copy is not older than `known`, even if its position is lower.
  void accept(const Known& copy, TimePoint asked, bool is_newest);
  // The state that a read shows if it stores nothing.
  State unstored_state(const Copy& copy) const;
  // fetch() for a passive read. Only running clients end expired sessions, and a tool does not run
  // for a ttl. So the first call finds out whether all clients are gone.
  Async<Known> fetch_passively(TimePoint deadline);

  // Stores the state as `edit` changes it, after changes of other programs and expired sessions.
  // The first attempt uses `base` if there is one. An error of `edit`, or a result without a write,
  // comes only from a read that began after this call. `renewed`: the session that `edit` renews.
  Async<Known> update(Known base, Edit edit, std::string renewed, TimePoint deadline);
  Async<Known> settle(TimePoint deadline) {  // update() without an edit
    return update(nullptr, [](State&) { return Result<void>(); }, {}, deadline);
  }

  // `transaction` must outlive the call.
  Async<Known> write_transaction(const dcs::Transaction& transaction, TimePoint deadline);
  Result<void> apply(const dcs::Transaction& transaction, const std::string& owner, State& draft);
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline);
  Async<void> end_session(TimePoint deadline);

  Error failure(errc code, std::string_view text) const {
    return Error(code, fmt::format("{}: {}", kind, text));
  }
  Error no_session() const {
    return failure(errc::session_lost, "this client's session has ended");
  }

  Clock& clock;
  std::string kind;  // of the store, for messages
  bool is_passive;
  std::uint64_t random;

  Known known;  // the newest copy; null before the first answer
  Expiry expiry;
  // Passive reads show these sessions as ended. That rests on wall clocks, so no write stores it.
  // No value: not examined yet.
  std::optional<decltype(State::sessions)> abandoned;
  std::function<void()> on_news;  // called when `known` or the lease has changed

  struct OwnSession {
    std::string name;  // empty: there is none
    bool opened = false;
    bool ending = false;      // the request to end it had no answer
    TimePoint promised{};     // the latest end of a lease that was asked for
    TimePoint valid_until{};  // the latest end of a lease that was granted
  } session;

  // The record was deleted while leases were valid. Only their holders may lock keys again.
  struct LostRecord {
    TimePoint leases_end{};
    std::set<std::string> own_keys;
    TimePoint own_lease_end{};
  } lost;

  Turn following;   // one call of changed_since() asks the store
  Turn committing;  // commits of this client would only make each other fail
};

template <class Copy>
void Client<Copy>::accept(const Known& copy, TimePoint asked, bool is_newest) {
  expiry.answered(asked, clock.now());
  if (known && !is_newest && copy->position < known->position) return;
  if (known && known->state.revision != 0 && !copy->continues(*known)) {
    for (const auto& one : known->state.sessions)
      lost.leases_end = std::max(lost.leases_end, clock.now() + one.second.ttl * 101 / 100);
    lost.own_keys.clear();
    for (const auto& [name, key] : known->state.keys)
      if (!key.owner.empty() && key.owner == session.name) lost.own_keys.insert(name);
    lost.own_lease_end = session.valid_until;
    warn_of_loss();
  }
  known = copy;
  expiry.observe(known->state, clock.now());
  if (on_news) on_news();
}

template <class Copy>
State Client<Copy>::unstored_state(const Copy& copy) const {
  auto draft = draft_of(copy);
  take_over(copy, draft);
  if (is_passive) {
    if (abandoned && *abandoned == draft.sessions)
      for (const auto& one : *abandoned) draft.end_session(one.first);
    expiry.end_expired(draft, {}, clock.now());
    use_provisional_versions(copy.state, draft);
  }
  return draft;
}

template <class Copy>
Async<std::shared_ptr<const Copy>> Client<Copy>::fetch_passively(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto copy = co_await fetch(Purpose::other, deadline);
  if (!copy || abandoned) co_return copy;

  const auto first = unstored_state(**copy);
  if (!looks_abandoned(first, clock.wall_now())) {
    abandoned.emplace();
    co_return copy;
  }

  // This machine's clock may be ahead. A running client renews its session within half of its ttl.
  auto patience = (deadline - clock.now()) / 4 * 3;
  for (const auto& one : first.sessions) patience = std::min(patience, one.second.ttl * 11 / 20);
  for (const auto until = clock.now() + patience; clock.now() < until;) {
    const bool slept = co_await sleep_until(clock, std::min(until, clock.now() + 500ms));
    if (!slept) co_return failure(errc::cancelled, "waiting for a renewal");
    copy = co_await fetch(Purpose::other, deadline);
    if (!copy) co_return copy;
    if (unstored_state(**copy).sessions != first.sessions) break;
  }
  abandoned = first.sessions;  // it applies only while no session has changed
  co_return copy;
}

template <class Copy>
Async<std::shared_ptr<const Copy>> Client<Copy>::update(Known base,
                                                        Edit edit,
                                                        std::string renewed,
                                                        TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto purpose = renewed.empty() ? Purpose::other : Purpose::renewal;
  net::Backoff pauses(random);
  bool is_fresh = false;
  // After an outage, a read starts the sessions' time again. So only a read can end a session.
  if (clock.now() >= expiry.next()) base = nullptr;
  for (;;) {
    if (!base) {
      auto fetched = co_await fetch(purpose, deadline);
      // A read that fails in the course of a write leaves no doubt about that write.
      if (!fetched && fetched.error().is(errc::timed_out))
        co_return Error(errc::unavailable, fetched.error().detail());
      if (!fetched) co_return fetched.error();
      base = std::move(*fetched);
      is_fresh = true;
    }
    const State unchanged = draft_of(*base);
    State settled = unchanged;
    take_over(*base, settled);
    if (is_fresh) expiry.end_expired(settled, renewed, clock.now());
    State draft = settled;
    Result<void> edited = edit(draft);
    if (edited && draft != unchanged) edited = check_room(*base, draft);
    if (!is_fresh && (!edited || draft == unchanged)) {
      base = nullptr;
      continue;
    }
    // The reason of the refusal may be an expired session. That is a fact only once it is stored.
    if (!edited) draft = std::move(settled);
    if (draft != unchanged) {
      const bool existed = base->exists();
      auto written = co_await store(base, std::move(draft), purpose, deadline);
      if (!written && !written.error().is(errc::conflict)) co_return written.error();
      if (!written) {
        if (is_fresh && gives_way(purpose))
          co_await sleep_until(clock, std::min(deadline, clock.now() + pauses.next()));
        base = nullptr;
        continue;
      }
      base = std::move(*written);
      if (!existed) continue;
    }
    if (!edited) co_return edited.error();
    co_return base;
  }
}

template <class Copy>
Result<void> Client<Copy>::apply(const dcs::Transaction& transaction,
                                 const std::string& owner,
                                 State& draft) {
  const auto& changes = transaction.changes();
  if (std::ranges::any_of(changes, binds) && !draft.sessions.contains(owner)) return no_session();
  for (const auto& requirement : transaction.requirements()) {
    const auto& key = requirement.key;
    if (!holds(requirement, draft))
      return failure(errc::conflict, fmt::format("the key {} has changed", key));
    const bool locks =
        std::ranges::any_of(changes, [&](const auto& one) { return one.key == key && binds(one); });
    const auto now = clock.now();
    const bool was_ours = lost.own_keys.contains(key) && now < lost.own_lease_end;
    if (locks && now < lost.leases_end && !was_ours)
      return failure(errc::unavailable,
                     fmt::format("the {} with the key {} was deleted, and a lease of "
                                 "another client may be valid for {:.1f} more seconds",
                                 Copy::noun,
                                 key,
                                 in_seconds(lost.leases_end - now)));
  }
  for (const auto& change : changes) {
    if (change.value)
      draft.put(change.key, *change.value, binds(change) ? owner : std::string());
    else
      draft.erase(change.key);
  }
  return {};
}

template <class Copy>
Async<std::shared_ptr<const Copy>> Client<Copy>::write_transaction(
    const dcs::Transaction& transaction, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  for (const auto& change : transaction.changes()) {
    if (change.value && change.value->size() > limits.value_bytes_max)
      co_return failure(errc::invalid_argument,
                        fmt::format("the value of {} has {} bytes, and the limit is {}",
                                    change.key,
                                    change.value->size(),
                                    limits.value_bytes_max));
    if (json::first_bad_utf8(change.key) != std::string::npos)
      co_return failure(errc::invalid_argument, "the name of a key must be UTF-8");
    if (binds(change) && (!session.opened || session.ending)) co_return no_session();
  }
  const auto owner = session.name;
  const Edit edit = [&](State& draft) { return apply(transaction, owner, draft); };

  // A commit that hangs delays the next one by two seconds at most. Renewals never wait.
  while (committing.is_taken() && clock.now() < deadline) {
    const bool waited = co_await committing.wait(deadline);
    if (!waited) co_return failure(errc::cancelled, "waiting for another commit");
  }
  committing.take(clock.now() + 2s);
  auto written = co_await update(known, edit, std::string(), deadline);
  committing.end();
  co_return written;
}

template <class Copy>
Async<dcs::Lease> Client<Copy>::renew(Duration ttl, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (ttl > limits.session_ttl_max)
    co_return failure(errc::invalid_argument, "a ttl can be at most 24 hours");
  ttl = std::max(ttl, limits.session_ttl_min);
  if (session.ending) {
    const auto ended = co_await end_session(deadline);
    if (!ended) co_return ended.error();
    co_return no_session();
  }
  if (session.name.empty()) {
    // Two processes can have the same name and seed for a while, so the name is random.
    std::random_device source;
    session.name = fmt::format("{:08x}{:08x}", source(), source());
  }
  const auto name = session.name;
  const auto is_ours = [&] { return session.name == name && !session.ending; };
  TimePoint sent;
  const Edit edit = [&](State& draft) -> Result<void> {
    if (!is_ours() || (session.opened && !draft.sessions.contains(name))) return no_session();
    sent = clock.now();
    session.promised = std::max(session.promised, sent + ttl);
    draft.sessions[name] = {beat_at(draft.revision, clock.wall_now()), session.promised - sent};
    return {};
  };
  // A client that gets no answers must not keep its session alive. So without a lease it reads first.
  Known base;
  if (clock.now() < session.valid_until) base = known;
  const auto written = co_await update(base, edit, name, deadline);
  if (!written && written.error().is(errc::session_lost) && is_ours()) session = OwnSession();
  if (!written) co_return written.error();
  if (!is_ours()) co_return no_session();
  session.opened = true;
  session.valid_until = std::max(session.valid_until, sent + ttl);
  if (on_news) on_news();
  co_return dcs::Lease(SessionId(name), sent + ttl);
}

template <class Copy>
Async<void> Client<Copy>::end_session(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto name = session.name;
  if (name.empty()) co_return Result<void>();
  const bool was_ending = std::exchange(session.ending, true);
  const Edit edit = [&](State& draft) {
    draft.end_session(name);
    return Result<void>();
  };
  const auto written = co_await update(known, edit, std::string(), deadline);
  if (session.name == name) {
    if (written) session = OwnSession();
    if (!written && is_certain(written.error())) session.ending = was_ending;
  }
  if (!written) co_return written.error();
  co_return Result<void>();
}

}  // namespace spilo::record
