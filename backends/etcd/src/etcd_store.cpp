#include "etcd_store.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <list>
#include <optional>

#include "../../open_store/src/cluster_names.hpp"
#include "../../open_store/src/transactions.hpp"
#include "etcd_members.hpp"
#include "runtime/with_deadline.hpp"
#include "session_lease.hpp"

namespace spilo::etcd {
namespace asio = boost::asio;
namespace {

using namespace std::chrono_literals;
using wire::Kind;

// etcd refuses a request of more than 1.5 MiB. This limit is lower, to leave room for the keys and
// the other parts of a transaction.
constexpr std::size_t value_bytes_max = 1'400'000;
constexpr std::int64_t ttl_seconds_min = 2;
constexpr auto session_ttl_max = std::chrono::hours(24);
// How often a wait for changes looks whether the list of members has to be updated. Most of these
// looks send nothing.
constexpr Duration members_pause = 3s;

// The one watch of a store. It stays open between calls of changed_since().
class Watch {
 public:
  Watch(std::unique_ptr<net::LineStream> lines, std::uint64_t from, MemberPtr at)
      : stream(std::move(lines)), start(from), member(std::move(at)) {}
  std::unique_ptr<net::LineStream> stream;
  std::uint64_t start;  // the first revision that it reports
  MemberPtr member;
  std::uint64_t shown = 0;  // the newest revision in its messages
  std::uint64_t due = 0;    // the store's revision at the last renewal
  // The revisions of its last two messages with events; 0: none. `writes` has the changes between.
  std::uint64_t previous = 0, last = 0;
  std::vector<dcs::Entry> writes;
};

// The watch of one call of key_changed().
struct KeyStream {
  std::unique_ptr<net::LineStream> lines;  // null: the client has left the member
  MemberPtr member;
};

}  // namespace

std::string base_path(std::string_view name_space, const Scope& scope) {
  return with_single_slashes(fmt::format("/{}/{}/", name_space, scope.str()));
}

struct EtcdStore::Impl {
  Impl(asio::any_io_executor executor, Clock& time, Options options)
      : clock(time),
        base(options.base),
        members(executor, time, std::move(options)),
        news(executor, asio::steady_timer::time_point::max()) {
    members.on_leave = [this](const MemberPtr& member) {
      // A member that did not answer one call may also fail to report changes, so end its watch.
      if (watch && watch->member == member) watch.reset();
      for (auto& one : key_streams)
        if (one.member == member) one.lines.reset();
    };
    members.on_replaced = [this] {
      watch.reset();
      for (auto& one : key_streams) one.lines.reset();
      newest = missed = 0;
    };
    members.holds_lock = [this] { return lease.contended() && clock.now() < lease.until(); };
  }

  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline);
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline);
  Async<void> prove_lease(TimePoint deadline);
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline);
  Async<dcs::Lease> open_session(std::int64_t seconds, TimePoint deadline);
  std::int64_t asked_seconds = 0;  // the ttl that was requested for the session
  Async<dcs::Lease> keep_alive(SessionId id, TimePoint deadline);
  Async<void> hear_etcd(TimePoint deadline);
  void check_watch(std::uint64_t revision);
  std::uint64_t missed = 0;  // a revision that the watch has not shown; 0: none
  Async<bool> is_term(std::uint64_t term, TimePoint deadline);
  Async<void> end_session(TimePoint deadline);
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline);
  Async<void> wait_for_news(TimePoint deadline);
  // Reads one message of the watch and updates `newest`. Opens the watch if there is none. Returns
  // a value if the watch can't tell what has changed, so that the caller has to read the keys.
  Async<std::optional<dcs::Index>> read_watch(dcs::Index seen,
                                              net::Backoff& pauses,
                                              TimePoint deadline);
  Async<void> ensure_watch(std::uint64_t start, TimePoint deadline);
  Async<void> key_changed(dcs::Entry entry, dcs::Index seen, TimePoint deadline);
  Async<void> follow_key(KeyStream& stream, dcs::Entry entry, dcs::Index seen, TimePoint deadline);

  Clock& clock;
  std::string base;
  Members members;
  SessionLease lease;
  std::optional<Watch> watch;
  std::list<KeyStream> key_streams;
  std::uint64_t newest = 0;  // the greatest revision that a watch has reported
  bool watch_has_reader = false;
  bool told_no_watch = false;
  asio::steady_timer news;  // never fires; cancelled when the reader of the watch is done
};

// ---- keys ---------------------------------------------------------------------------------------

Async<dcs::Snapshot> EtcdStore::Impl::read(dcs::Freshness freshness, TimePoint deadline) {
  const bool serializable = freshness == dcs::Freshness::local_replica;
  const auto answer = co_await members.call(
      "kv/range", wire::range_request(base, serializable), Kind::read, !serializable, deadline);
  if (answer.has_error()) co_return answer.error();
  co_return wire::parse_range(answer->value, base);
}

Async<std::set<std::string>> EtcdStore::clusters(TimePoint deadline) {
  const auto folder = name_space_of(impl_->base);
  std::set<std::string> names;
  for (auto first = folder;;) {
    const auto answer = co_await impl_->members.call(
        "kv/range", wire::keys_request(folder, first), Kind::read, true, deadline);
    if (answer.has_error()) co_return answer.error();
    const auto page = wire::parse_range(answer->value, folder);
    if (page.has_error()) co_return page.error();

    for (const auto& entry : page->all()) note_cluster(names, "", entry.key);
    if (page->all().empty() || !answer->value.get_bool("more")) co_return names;
    first = folder + page->all().back().key;
  }
}

namespace {

// Returns an error if the transaction is certain to fail, so that it need not be sent.
std::optional<Error> refuse(const dcs::Transaction& transaction, const SessionId& session) {
  for (const auto& [key, condition] : transaction.requirements())
    // Condition::at() requires an existing key, but etcd reads revision 0 as "the key does not
    // exist". So refuse a version with a 0 here.
    if (condition.kind() == dcs::Condition::Kind::version &&
        (condition.version().era == 0 || condition.version().count == 0))
      return Error(errc::conflict,
                   fmt::format("etcd: commit: {} is required at version 0, which no key has", key));
  std::size_t bytes = 0;
  for (const auto& [key, value, binding] : transaction.changes()) {
    bytes += value ? value->size() : 0;
    if (bytes > value_bytes_max)
      return Error(errc::invalid_argument,
                   fmt::format("etcd: the value of {}{} has {} bytes, {} is the limit",
                               key,
                               bytes == value->size()
                                   ? ""
                                   : ", together with the values before it in the transaction,",
                               bytes,
                               value_bytes_max));
    if (binding == dcs::Binding::session && session.empty())
      return Error(errc::session_lost,
                   fmt::format("etcd: commit binds {} to a session, and none is open", key));
  }
  return {};
}

std::string names(const dcs::Transaction& transaction) {
  std::string out;
  for (const auto& requirement : transaction.requirements())
    out.append(out.empty() ? "" : ", ").append(requirement.key);
  return out;
}

}  // namespace

// Call this before a commit that binds a lock. It proves that our session is alive: a write
// confirms the latest renewal, or the session is renewed again. Fails if neither succeeds.
Async<void> EtcdStore::Impl::prove_lease(TimePoint deadline) {
  if (lease.proven()) co_return boost::system::in_place_value;
  const auto sent = clock.now();
  const auto same = co_await is_term(lease.term(), deadline);
  if (same.has_value() && *same) lease.confirmed(lease.term(), sent);
  if (lease.proven()) co_return boost::system::in_place_value;
  const auto renewed = co_await keep_alive(lease.id(), deadline);
  if (renewed.has_value()) co_return boost::system::in_place_value;
  const auto error =
      renewed.error().in("etcd: commit: not sent, because no quorum has confirmed the session");
  if (is_certain(error) || error.is(errc::cancelled)) co_return error;
  // The outcome of the proof may be unknown, but the commit itself was certainly not sent. So
  // report `unavailable`.
  co_return Error(errc::unavailable, error.detail());
}

Async<dcs::Committed> EtcdStore::Impl::commit(dcs::Transaction transaction, TimePoint deadline) {
  if (const auto refused = refuse(transaction, lease.is_ending() ? SessionId() : lease.id()))
    co_return *refused;
  const auto session = lease.id();
  // From here on renew() reports only proven renewals. The latest renewal was perhaps reported
  // without a proof. So prove it now, because a caller that has the lock relies on it.
  lease.committing(transaction);
  if (SessionLease::competes(transaction)) {
    const auto proven = co_await prove_lease(deadline);
    if (proven.has_error()) {
      lease.committed(session, transaction, Error(errc::unavailable));
      co_return proven.error();
    }
  }
  const auto answer = co_await members.call(
      "kv/txn", wire::txn_request(base, transaction, session), Kind::write, true, deadline);
  if (answer.has_error()) {
    lease.committed(session, transaction, answer.error());
    // "Not found" can only mean a missing lease, but this transaction named no lease. So the
    // outcome of the transaction is unknown.
    if (answer.error().is(errc::session_lost) && !dcs::binds_a_key(transaction))
      co_return Error(errc::ambiguous, answer.error().detail());
    co_return answer.error();
  }
  lease.confirmed(answer->header.raft_term, answer->sent);
  auto committed = wire::parse_txn(answer->value, base, transaction);
  if (committed.has_error()) {
    lease.committed(session, transaction, committed.error());
    co_return committed.error().in(
        fmt::format("etcd: commit that requires {} below {}", names(transaction), base));
  }
  lease.committed(session, transaction, answer->header.revision);
  co_return committed;
}

// ---- the session --------------------------------------------------------------------------------

Async<dcs::Lease> EtcdStore::Impl::renew(Duration ttl, TimePoint deadline) {
  if (ttl <= Duration::zero() || ttl > session_ttl_max)
    co_return Error(errc::invalid_argument, "etcd: a ttl must be above zero, and at most a day");
  const auto seconds =
      std::max<std::int64_t>(ttl_seconds_min, std::chrono::ceil<std::chrono::seconds>(ttl).count());
  const auto id = lease.id();
  if (id.empty()) co_return co_await open_session(seconds, deadline);
  if (lease.is_ending()) {
    const auto ended = co_await end_session(deadline);
    if (ended.has_error()) co_return ended.error().in("renew: ending the session before");
    co_return Error(errc::session_lost, fmt::format("etcd: lease {} was ended", id.str()));
  }
  const auto renewed = co_await keep_alive(id, deadline);
  if (renewed.has_error() && renewed.error().is(errc::session_lost) && lease.id() == id)
    lease.ended();
  if (renewed.has_error() || seconds == asked_seconds || lease.id() != id) co_return renewed;
  // The ttl of an etcd lease can't be changed, so another ttl needs another lease. The old lease is
  // no longer renewed and expires.
  const auto next = co_await open_session(seconds, deadline);
  co_return next.has_error() ? renewed : next;
}

Async<dcs::Lease> EtcdStore::Impl::open_session(std::int64_t seconds, TimePoint deadline) {
  const auto before = lease.id();
  const auto answer = co_await members.call(
      "lease/grant", wire::grant_request(seconds), Kind::repeatable_write, true, deadline);
  if (answer.has_error()) co_return answer.error();
  const auto granted = wire::parse_lease(answer->value);
  if (granted.id.empty() || granted.ttl_seconds == 0)
    co_return Error(errc::protocol, "etcd: lease/grant: the answer names no lease or no ttl");
  if (granted.ttl_seconds != seconds)
    members.logger().warning(
        "etcd: asked for a lease of {} s, but got one of {} s: the servers' election timeout sets "
        "the shortest lease",
        seconds,
        granted.ttl_seconds);
  // If another renew() has opened a session in the meantime, that session is used, and ours
  // expires.
  if (lease.id() == before) {
    asked_seconds = seconds;
    lease.opened(granted.id, answer->sent + std::chrono::seconds(granted.ttl_seconds));
    members.lease_until(lease.until());
    members.ttl(std::chrono::seconds(granted.ttl_seconds));
  }
  co_return dcs::Lease(lease.id(), lease.until());
}

// True if a quorum confirms that `term` is still etcd's Raft term.
Async<bool> EtcdStore::Impl::is_term(std::uint64_t term, TimePoint deadline) {
  // Judge the answer like that of a read: its revision must not be older than one seen before. A
  // restored etcd can have our session, but not our lock.
  const auto written = co_await members.call(
      "kv/deleterange", wire::proof_request(base), Kind::read, true, deadline);
  // The write changes nothing, so its outcome does not matter. Report a lost answer as `unavailable`.
  if (written.has_error() && written.error().is(errc::timed_out))
    co_return Error(errc::unavailable, written.error().detail());
  if (written.has_error()) co_return written.error();
  co_return written->header.raft_term == term;
}

// Fails unless etcd carries out a write that changes nothing, in a third of the time that is left.
// The renewal and its proof need the rest. A read is not enough: a user without the right to write
// can renew the session, but can't prove the renewal.
Async<void> EtcdStore::Impl::hear_etcd(TimePoint deadline) {
  const auto now = clock.now();
  const auto answer = co_await is_term(lease.term(), now + (deadline - now) / 3);
  if (answer.has_value()) co_return boost::system::in_place_value;
  co_return answer.error().in("etcd: the lease has expired and is not renewed");
}

Async<dcs::Lease> EtcdStore::Impl::keep_alive(SessionId id, TimePoint deadline) {
  // A renewal can take effect although its answer is lost or comes too late. If this continues,
  // this client can't use its lock, and no other client can get the lock. So once the lease has
  // expired, renew the session only if etcd's answers arrive.
  if (clock.now() >= lease.until()) {
    const auto heard = co_await hear_etcd(deadline);
    if (heard.has_error()) co_return heard.error();
  }
  // A renewal is repeated only if etcd has elected another leader in the meantime. This is rare.
  for (;;) {
    const auto answer = co_await members.call(
        renewal_path, wire::lease_request(id), Kind::repeatable_write, true, deadline);
    const auto answered = clock.now();
    const auto ttl = answer.has_value() ? wire::parse_lease(answer->value).ttl_seconds : 0;
    if (answer.has_value() ? ttl == 0 : answer.error().is(errc::session_lost))
      co_return Error(
          errc::session_lost,
          fmt::format("etcd: lease {} is gone: it has run out or was revoked", id.str()));
    if (answer.has_error()) co_return answer.error();
    const auto term = answer->header.raft_term;
    const auto until = answer->sent + std::chrono::seconds(ttl);
    // Even a late renewal needs a proof that the lease still exists. The other members may already
    // have ended the lease, and the member that answered may not know of that yet.
    const bool prove = lease.contended() || answer->sent >= lease.until();
    if (prove) {
      const auto confirmed = co_await is_term(term, deadline);
      if (confirmed.has_error())
        co_return confirmed.error().in(fmt::format(
            "etcd: lease {} was renewed in term {}, but no quorum has confirmed the renewal",
            id.str(),
            term));
      if (!*confirmed) {
        members.logger().info(
            "etcd: lease {} was renewed in term {}, but a newer term has begun: renewing it again",
            id.str(),
            term);
        continue;
      }
    }
    if (lease.id() != id || lease.is_ending())
      co_return Error(
          errc::ambiguous,
          fmt::format("etcd: lease {} was renewed while this program was ending it", id.str()));
    lease.renewed(until, term, answered);
    if (prove) lease.confirmed(term, answered);
    members.lease_until(lease.until());
    check_watch(answer->header.revision);
    co_return dcs::Lease(id, until);
  }
}

Async<void> EtcdStore::Impl::end_session(TimePoint deadline) {
  if (lease.id().empty()) co_return boost::system::in_place_value;
  const auto id = lease.id();
  const auto answer = co_await members.call(
      "kv/lease/revoke", wire::lease_request(id), Kind::repeatable_write, true, deadline);
  if (answer.has_error() && !answer.error().is(errc::session_lost)) {
    if (lease.id() == id && !is_certain(answer.error())) lease.end_is_in_doubt();
    co_return answer.error();
  }
  if (lease.id() == id) {
    lease.ended();
    members.lease_until(lease.until());
  }
  co_return boost::system::in_place_value;
}

// ---- changes ------------------------------------------------------------------------------------

Async<void> EtcdStore::Impl::wait_for_news(TimePoint deadline) {
  const auto waiting = [](Impl& self) -> Async<void> {
    co_await asio::this_coro::throw_if_cancelled(false);
    // If the reader of the watch has already finished, don't wait: `news` would never be cancelled.
    if (self.watch_has_reader) co_await self.news.async_wait(asio::as_tuple(asio::use_awaitable));
    co_return boost::system::in_place_value;
  };
  co_return co_await with_deadline(clock, deadline, waiting(*this), "etcd: waiting for a change");
}

// A proxy can keep the connection of a watch open although it has lost the server behind it. So
// each renewal checks the watch. The answer to a renewal contains the store's revision, and the
// watch must show this revision before the next renewal. If it does not, the caller has to read the
// keys, and the next watch begins after that read. If other clusters write to the same store, this
// happens at every second renewal.
void EtcdStore::Impl::check_watch(std::uint64_t revision) {
  if (!watch_has_reader) return;
  if (!watch) {
    missed = revision;  // read_watch() reports this revision if the watch does not open
    return;
  }
  if (watch->shown >= watch->due) {
    watch->due = revision;
    return;
  }
  members.logger().debug(
      "etcd: the watch has reported changes up to revision {}, but the store was at {}: reading "
      "the keys again",
      watch->shown,
      watch->due);
  missed = watch->due;
  watch.reset();
}

Async<void> EtcdStore::Impl::ensure_watch(std::uint64_t start, TimePoint deadline) {
  if (watch && watch->start <= start) co_return boost::system::in_place_value;
  watch.reset();
  MemberPtr member;
  WatchStarts one;
  one.emplace(base, start);
  auto opened = co_await members.open_watch(one, member, deadline);
  if (opened.has_error()) {
    if (!opened.error().is(errc::cancelled) && member) members.leave(member, opened.error());
    co_return opened.error();
  }
  watch.emplace(std::move(*opened), start, std::move(member));
  told_no_watch = false;
  co_return boost::system::in_place_value;
}

Async<std::optional<dcs::Index>> EtcdStore::Impl::read_watch(dcs::Index seen,
                                                             net::Backoff& pauses,
                                                             TimePoint deadline) {
  std::optional<dcs::Index> nothing;
  const auto learnt = co_await members.learn_members(deadline);
  if (learnt.has_error()) co_return learnt.error();
  const auto open = co_await ensure_watch(seen.value + 1, deadline);
  Error lost;
  if (open.has_value()) {
    const auto until = std::min(deadline, clock.now() + members_pause);
    const auto line = co_await watch->stream->next_line(until);
    const auto unseen = std::exchange(missed, 0);
    if (line.has_error() && line.error().is(errc::timed_out) && until < deadline) {
      pauses.reset();  // this watch has lasted, so the next one opens without a long pause
      co_return nothing;
    }
    if (line.has_error() && (line.error().is(errc::timed_out) || line.error().is(errc::cancelled)))
      co_return line.error();
    if (line.has_error() && unseen != 0)
      co_return std::optional<dcs::Index>(dcs::Index{std::max(seen.value, unseen)});
    auto message = line.has_error() ? Result<wire::WatchMessage>(line.error())
                                    : wire::parse_watch(*line, base);
    if (message.has_value() && !message->canceled) {
      if (watch) watch->shown = std::max(watch->shown, message->header.revision);
      // The member lags behind, or the store has a new history with lower revisions. The watch
      // could be silent for a long time, so the caller has to read.
      if (message->created && message->header.revision < seen.value)
        co_return std::optional<dcs::Index>(dcs::Index{message->header.revision});
      newest = std::max(newest, message->newest);
      if (watch && message->newest != 0) {
        watch->previous = std::exchange(watch->last, message->newest);
        watch->writes = std::move(message->writes);
      }
      co_return nothing;
    }
    watch.reset();
    if (message.has_value() && message->compact_revision != 0) {
      // There were changes since `seen`, but etcd no longer stores these revisions. So the caller
      // has to read the keys.
      co_return std::optional<dcs::Index>(
          dcs::Index{std::max(seen.value, message->compact_revision)});
    }
    if (message.has_value()) members.forget_token();
    lost = message.has_error()
               ? message.error()
               : Error(errc::unavailable, "etcd: the watch was cancelled: " + message->reason);
  } else {
    lost = open.error();
    const bool hopeless = lost.is(errc::cancelled) || lost.is(errc::denied) ||
                          lost.is(errc::unsupported) || lost.is(errc::invalid_argument);
    if (hopeless) co_return lost;
  }
  // A new watch misses no change, because it begins at the revision where the old one ended.
  members.logger().debug("etcd: watch lost: {}", lost.text());
  const auto wake = std::min(deadline, clock.now() + pauses.next());
  const bool slept = co_await sleep_until(clock, wake);
  if (!slept) co_return Error(errc::cancelled, "etcd: waiting for a change");
  if (wake == deadline)
    co_return Error(errc::timed_out, "etcd: no watch before the deadline: " + lost.detail());
  // Behind a proxy that buffers answers, renewals and reads work, but no watch ever opens. So report
  // the revision from the last renewal.
  const auto revision = std::exchange(missed, 0);
  if (revision != 0 && revision != seen.value) {
    if (lost.is(errc::timed_out) && !std::exchange(told_no_watch, true))
      members.logger().warning(
          "etcd: can't open a watch, so this node notices changes late. If you use a proxy, switch "
          "its buffering off ({})",
          lost.detail());
    co_return std::optional<dcs::Index>(dcs::Index{revision});
  }
  // A message of the watch was too long, because it had many changes and etcd 3.3 can't split it.
  // So the caller has to read the keys.
  if (lost.is(errc::protocol)) co_return std::optional<dcs::Index>(dcs::Index{seen.value + 1});
  co_return nothing;
}

Async<dcs::Index> EtcdStore::Impl::changed_since(dcs::Index seen, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto pauses = members.backoff();
  while (newest <= seen.value) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "etcd: waiting for a change");
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out, "etcd: no change before the deadline");
    if (watch_has_reader) {
      // Another caller has opened the watch, and it begins after the revision that this caller has
      // seen. The watch does not report the changes in between, so this caller has to read the
      // keys.
      if (watch && watch->start > seen.value + 1) co_return dcs::Index{watch->start - 1};
      const auto waited = co_await wait_for_news(deadline);
      if (waited.has_error()) co_return waited.error();
      continue;
    }
    watch_has_reader = true;
    const auto found = co_await read_watch(seen, pauses, deadline);
    watch_has_reader = false;
    news.cancel();
    if (found.has_error()) co_return found.error();
    if (found->has_value()) co_return **found;
  }
  co_return dcs::Index{newest};
}

// The watch begins now, and not at `seen`: etcd serves a watch of past revisions only every 100 ms.
Async<void> EtcdStore::Impl::key_changed(dcs::Entry entry, dcs::Index seen, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  MemberPtr member;
  WatchStarts one;
  one.emplace(base + entry.key, 0);
  auto opened = co_await members.open_watch(one, member, deadline);
  if (opened.has_error()) {
    if (!opened.error().is(errc::cancelled) && member) members.leave(member, opened.error());
    co_return opened.error();
  }

  const auto stream = key_streams.emplace(key_streams.end(), std::move(*opened), member);
  const auto changed = co_await follow_key(*stream, std::move(entry), seen, deadline);
  key_streams.erase(stream);
  co_return changed;
}

Async<void> EtcdStore::Impl::follow_key(KeyStream& stream,
                                        dcs::Entry entry,
                                        dcs::Index seen,
                                        TimePoint deadline) {
  // The list of members can wait for a moment: in a busy line, the key changes before.
  for (Duration pause = 200ms; stream.lines;) {
    const auto until = std::min(deadline, clock.now() + pause);
    const auto line = co_await stream.lines->next_line(until);
    if (line.has_error() && line.error().is(errc::timed_out) && until < deadline) {
      const auto learnt = co_await members.learn_members(deadline);
      if (learnt.has_error()) co_return learnt.error();
      pause = members_pause;
      continue;
    }
    if (line.has_error()) co_return line.error();

    const auto message = wire::parse_watch(*line);
    if (message.has_error()) co_return message.error();
    if (message->canceled) {
      members.forget_token();
      co_return Error(errc::unavailable, "etcd: the watch was cancelled: " + message->reason);
    }
    if (message->newest != 0) co_return boost::system::in_place_value;
    if (!message->created || message->header.revision == seen.value) continue;

    // The store has changed between the caller's read and the start of the watch.
    const auto answer = co_await members.call(
        "kv/range", wire::key_request(base + entry.key), Kind::read, true, deadline);
    if (answer.has_error()) co_return answer.error();
    const auto now = wire::parse_range(answer->value, base);
    if (now.has_error()) co_return now.error();
    if (!std::ranges::contains(now->all(), entry)) co_return boost::system::in_place_value;
  }
  co_return Error(errc::unavailable, "etcd: the member of the watch has failed");
}

// ---- the interface ------------------------------------------------------------------------------

EtcdStore::EtcdStore(asio::any_io_executor executor, Clock& clock, Options options)
    : impl_(std::make_unique<Impl>(std::move(executor), clock, std::move(options))) {}
EtcdStore::~EtcdStore() = default;

dcs::Limits EtcdStore::limits() const noexcept {
  return dcs::Limits{std::chrono::seconds(ttl_seconds_min), session_ttl_max, value_bytes_max};
}
Async<dcs::Snapshot> EtcdStore::read(dcs::Freshness freshness, TimePoint deadline) {
  return impl_->read(freshness, deadline);
}
Async<dcs::Committed> EtcdStore::commit(dcs::Transaction transaction, TimePoint deadline) {
  return impl_->commit(std::move(transaction), deadline);
}
Async<dcs::Lease> EtcdStore::renew(Duration ttl, TimePoint deadline) {
  return impl_->renew(ttl, deadline);
}
Async<void> EtcdStore::end_session(TimePoint deadline) {
  return impl_->end_session(deadline);
}
Async<dcs::Index> EtcdStore::changed_since(dcs::Index seen, TimePoint deadline) {
  return impl_->changed_since(seen, deadline);
}
Async<dcs::Snapshot> EtcdStore::read_unwatched(TimePoint deadline) {
  return impl_->read(dcs::Freshness::linearizable, deadline);
}
Async<void> EtcdStore::key_changed(dcs::Entry entry, dcs::Index seen, TimePoint deadline) {
  return impl_->key_changed(std::move(entry), seen, deadline);
}
// The first message of a watch does not count, because etcd may have been restored before it.
std::vector<dcs::Entry> EtcdStore::reported_writes(dcs::Index seen, dcs::Index reported) {
  const auto& watch = impl_->watch;
  if (!watch || watch->previous == 0) return {};
  if (seen.value < watch->previous || reported.value != watch->last) return {};
  std::vector<dcs::Entry> writes;
  std::ranges::copy_if(watch->writes, std::back_inserter(writes), [&](const dcs::Entry& one) {
    return one.version.count > seen.value;
  });
  return writes;
}
Result<void> EtcdStore::use_credentials(std::string username,
                                        std::string password,
                                        net::TlsOptions tls) {
  return impl_->members.use_credentials(std::move(username), std::move(password), std::move(tls));
}

}  // namespace spilo::etcd
