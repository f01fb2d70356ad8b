// Waits for changes of the keys: follows one watch of the cluster's objects, and ends the sessions
// that expire meanwhile. The watch stays open between the calls.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

constexpr Duration watch_request_limit = 10s;

// Each renewal is an event, and sessions are renewed after half of their ttl at the latest. So a
// watch without events has probably lost its server. Without sessions, the server sends a bookmark
// about once a minute.
Duration silence_limit(const State& state) {
  Duration limit = 90s;
  for (const auto& one : state.sessions) limit = std::min(limit, one.second.ttl * 2 / 3);
  return limit;
}

}  // namespace

Async<void> KubernetesStore::Impl::open_watch(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto listed = co_await list(deadline);
  if (!listed) co_return listed.error();
  const auto path = fmt::format("{}{}&watch=true&allowWatchBookmarks=true&resourceVersion={}",
                                objects_path(),
                                selector,
                                (*listed)->position);
  auto stream = co_await api.watch(path, deadline);
  if (!stream) co_return stream.error();
  watch = {std::move(*stream), *listed, clock.now()};
  co_return Result<void>();
}

Result<void> KubernetesStore::Impl::take_event(const std::string& line) {
  const auto event = json::parse(line);
  const auto* document = event ? event->find("object") : nullptr;
  const auto type = event ? event->get_string("type") : "";
  watch.heard_at = clock.now();
  if (type == "BOOKMARK") return {};
  // ERROR is usually status 410: the server no longer has the events that follow. DELETED can also
  // mean that an object has lost a label. In each case a new list shows the truth.
  if (document == nullptr || (type != "ADDED" && type != "MODIFIED"))
    return Error(errc::unavailable, "kubernetes: the watch has the event " + type);
  auto object = object_in(*document);
  for (const auto place : {lock_place, config_place, failover_place, sync_place}) {
    if (object.name != name_of(place, options.scope.str(), options.use_endpoints)) continue;
    auto objects = std::make_shared<Objects>(*watch.objects);
    if (auto set = objects->set(place, std::move(object)); !set) return set;
    watch.objects = std::move(objects);
    accept(watch.objects, clock.now(), false);
    break;
  }
  return {};
}

// Makes one step: opens the watch, ends an expired session, or takes one event.
Async<void> KubernetesStore::Impl::follow(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto request_deadline = std::min(deadline, clock.now() + watch_request_limit);
  // A passive client leaves expired sessions in the store, so it waits only for the other ones.
  const auto now = clock.now();
  const auto expires = expiry.next(options.passive_reads ? now : TimePoint::min());
  if (now >= expires) {
    const auto settled = co_await settle(request_deadline);
    if (!settled) co_return settled.error();
    co_return Result<void>();
  }
  if (!watch.stream) {
    const auto soon = std::min(request_deadline, std::max(expires, clock.now() + 2s));
    co_return co_await open_watch(soon);
  }
  const auto silent_at = watch.heard_at + silence_limit(known->state);
  const auto wake = std::min({deadline, silent_at, expires, pods_outdated_at()});
  const auto line = co_await watch.stream->next_line(wake);
  Result<void> taken;
  if (line) {
    taken = take_event(*line);
  } else if (line.error().is(errc::timed_out)) {
    if (clock.now() >= silent_at) watch = Watch();
  } else if (!line.error().is(errc::cancelled)) {
    taken = line.error();
  }
  if (!taken) watch = Watch();
  co_return taken;
}

Async<dcs::Index> KubernetesStore::Impl::changed_since(dcs::Index seen, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  net::Backoff pauses(random);
  for (auto failed_at = clock.now();;) {
    if (known) {
      // The caller's read stores the changes of other programs.
      const auto draft = unstored_state(*known);
      if (draft.changed != seen.value) {
        previous_report = std::exchange(last_report, known);
        co_return dcs::Index{draft.changed};
      }
      if (clock.now() >= pods_outdated_at()) {
        pods_asked_at = clock.now();
        co_return seen;
      }
    }
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "kubernetes: waiting for a change");
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out, "kubernetes: no change before the deadline");
    if (following.is_taken()) {
      co_await following.wait(deadline);
      continue;
    }
    following.take(TimePoint::max());
    const auto step = co_await follow(deadline);
    following.end();
    if (step) continue;
    if (step.error().is(errc::denied) || step.error().is(errc::protocol)) co_return step.error();
    if (step.error().is(errc::cancelled)) continue;
    options.logger.debug("{}", step.error().text());
    if (clock.now() > std::exchange(failed_at, clock.now()) + 30s) pauses.reset();
    co_await sleep_until(clock, std::min(deadline, clock.now() + pauses.next()));
  }
}

// Each event has all keys, so the writes are the difference between two reports. A change of another
// program is not stored yet: its index matches no state, and the caller reads.
std::vector<dcs::Entry> KubernetesStore::reported_writes(dcs::Index seen, dcs::Index reported) {
  const auto& before = impl_->previous_report;
  const auto& after = impl_->last_report;
  if (!before || !after->continues(*before)) return {};
  if (before->state.changed != seen.value || after->state.changed != reported.value) return {};
  const auto is_deleted = [&](const auto& one) { return !after->state.keys.contains(one.first); };
  if (std::ranges::any_of(before->state.keys, is_deleted)) return {};

  std::vector<dcs::Entry> writes;
  for (const auto& [name, key] : after->state.keys) {
    if (const auto* old = before->state.find(name); old != nullptr && *old == key) continue;
    if (key.version.count <= seen.value) return {};  // Kubernetes' etcd was restored
    writes.emplace_back(name, key.value, key.version, SessionId(key.owner));
  }
  std::ranges::sort(writes, {}, [](const dcs::Entry& one) { return one.version.count; });
  return writes;
}

}  // namespace spilo::kubernetes
