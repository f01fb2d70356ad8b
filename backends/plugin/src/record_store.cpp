#include "record_store.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <random>
#include <utility>

namespace spilo::plugin {
namespace {

std::string record_text(const Copy& copy, const record::State& state) {
  auto out = record::head_json(state);
  out.set("identity", copy.identity).set("writes", copy.writes);
  return json::dump(out.set("keys", record::keys_json(state)));
}

}  // namespace

Result<Copy> copy_of(const Stored& stored) {
  Copy out;
  if (stored.version.empty()) return out;
  const auto document = json::parse(stored.data);
  if (!document || document->get_int("format") != record::state_format ||
      document->find("keys") == nullptr)
    return Error(errc::protocol,
                 "the cluster's record is damaged, or from a later version of libspilo; upgrade "
                 "this program, or delete the record");
  out.state = record::state_of(*document->find("keys"), *document);
  out.version = stored.version;
  out.identity = document->get_string("identity");
  out.position = out.state.revision;
  out.writes = record::count_in(*document, "writes");
  out.size = stored.data.size();
  return out;
}

RecordStore::RecordStore(const boost::asio::any_io_executor& executor,
                         Clock& time,
                         std::unique_ptr<Record> record,
                         const StoreOptions& options)
    : Client(executor, time, options.name, options.seed, options.passive_reads),
      record_(std::move(record)),
      logger_(options.logger) {}

// A revision is at least the wall clock's time. So fencing tokens also grow after the record was
// deleted or restored. While the record lives, a wrong clock can't make them go back.
record::State RecordStore::draft_of(const Copy& copy) const {
  const auto now =
      std::chrono::floor<std::chrono::microseconds>(clock.wall_now().time_since_epoch());
  auto draft = copy.state;
  draft.revision = std::max(copy.state.revision + 1,
                            static_cast<std::uint64_t>(std::max<std::int64_t>(now.count(), 0)));
  return draft;
}

Result<void> RecordStore::check_room(const Copy& base, const record::State& draft) const {
  const bool only_renews =
      draft.changed == base.state.changed && draft.sessions.size() == base.state.sessions.size();
  if (only_renews) return {};
  const auto size = record_text(base, draft).size();
  const auto room = record::exceeded_room(base.size, size);
  if (!room) return {};
  return failure(errc::invalid_argument,
                 fmt::format("the keys of the cluster would take {} bytes, and the limit is {}; "
                             "shorten the cluster's configuration, or set max_timelines_history",
                             size,
                             *room));
}

void RecordStore::warn_of_loss() {
  logger_.warning("{}: the cluster's record was deleted, or replaced by an older one", kind);
}

Async<RecordStore::Known> RecordStore::fetch(Purpose purpose, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto asked = clock.now();
  const auto known_before = known;
  const auto stored = co_await record_->get(purpose, deadline);
  if (!stored && !stored.error().is(errc::cancelled)) expiry.unanswered();
  if (!stored) co_return stored.error();
  auto parsed = copy_of(*stored);
  if (!parsed) co_return parsed.error().in(kind);

  const Known copy = std::make_shared<Copy>(std::move(*parsed));
  accept(copy, asked, known == known_before);
  // Another call may have brought a newer copy meanwhile. A write on the older one would collide.
  co_return known;
}

Async<RecordStore::Known> RecordStore::store(Known base,
                                             record::State draft,
                                             Purpose purpose,
                                             TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto copy = std::make_shared<Copy>();
  copy->state = std::move(draft);
  copy->identity = base->identity;
  copy->writes = base->writes + 1;
  if (!base->exists()) {
    std::random_device source;
    copy->identity = fmt::format("{:08x}{:08x}", source(), source());
    copy->state = draft_of(*base);
  }
  copy->position = copy->state.revision;
  auto text = record_text(*copy, copy->state);
  copy->size = text.size();

  const auto asked = clock.now();
  auto version = co_await record_->put(std::move(text), base->version, purpose, deadline);
  if (!version) {
    const auto error = version.error();
    if (!error.is(errc::conflict) && !error.is(errc::cancelled)) expiry.unanswered();
    co_return error;
  }
  copy->version = std::move(*version);
  // Others read the ttl in whole milliseconds, and this client must compare the same sessions.
  for (auto& one : copy->state.sessions)
    one.second.ttl = std::chrono::ceil<std::chrono::milliseconds>(one.second.ttl);
  accept(copy, asked, known == base);
  co_return Known(std::move(copy));
}

Async<dcs::Snapshot> RecordStore::read(dcs::Freshness, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto reading = is_passive ? fetch_passively(deadline) : settle(deadline);
  const auto copy = co_await std::move(reading);
  if (!copy && copy.error().is(errc::ambiguous))
    co_return Error(errc::unavailable, copy.error().detail());
  if (!copy) co_return copy.error();

  const auto state = unstored_state(**copy);
  co_return dcs::Snapshot(record::entries_of(state), dcs::Index{state.changed}, true);
}

Async<dcs::Committed> RecordStore::commit(dcs::Transaction transaction, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto written = co_await write_transaction(transaction, deadline);
  if (!written) co_return written.error();
  co_return record::committed(transaction, (*written)->state);
}

Async<dcs::Lease> RecordStore::renew(Duration ttl, TimePoint deadline) {
  return Client::renew(ttl, deadline);
}

Async<void> RecordStore::end_session(TimePoint deadline) {
  return Client::end_session(deadline);
}

// Makes one step: ends an expired session, reads the record, or waits for its next version.
Async<void> RecordStore::follow(TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto now = clock.now();
  // A passive client leaves expired sessions in the store, so it waits only for the other ones.
  const auto expires = expiry.next(is_passive ? now : TimePoint::min());
  if (now >= expires || may_be_outdated_) {
    const auto soon = std::min(deadline, now + std::chrono::seconds(10));
    auto reading = now >= expires ? settle(soon) : fetch(Purpose::watch, soon);
    const auto copy = co_await std::move(reading);
    if (!copy) co_return copy.error();
    may_be_outdated_ = false;
    co_return Result<void>();
  }

  const auto waited = co_await record_->wait(known->version, std::min(deadline, expires));
  if (!waited && (waited.error().is(errc::timed_out) || waited.error().is(errc::cancelled)))
    co_return Result<void>();
  may_be_outdated_ = true;
  co_return waited;
}

Async<dcs::Index> RecordStore::changed_since(dcs::Index seen, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  net::Backoff pauses(random);
  for (;;) {
    if (known) {
      const auto changed = unstored_state(*known).changed;
      if (changed != seen.value) co_return dcs::Index{changed};
    }
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    if (state.cancelled() != boost::asio::cancellation_type::none)
      co_return failure(errc::cancelled, "waiting for a change");
    if (clock.now() >= deadline)
      co_return failure(errc::timed_out, "no change before the deadline");
    if (following.is_taken()) {
      co_await following.wait(deadline);
      continue;
    }

    following.take(TimePoint::max());
    const auto step = co_await follow(deadline);
    following.end();
    if (step || step.error().is(errc::cancelled)) continue;
    if (step.error().is(errc::denied) || step.error().is(errc::protocol)) co_return step.error();
    logger_.debug("{}", step.error().text());
    co_await sleep_until(clock, std::min(deadline, clock.now() + pauses.next()));
  }
}

}  // namespace spilo::plugin
