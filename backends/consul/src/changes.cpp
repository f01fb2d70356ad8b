// Waits for changes of the keys, with blocking queries.
#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "runtime/with_deadline.hpp"
#include "store_impl.hpp"

namespace spilo::consul {

// Servers and proxies that end long requests let each request run for at least this time. A
// blocking query that fails sooner has failed for another reason.
constexpr Duration cut_after = 5s;

Async<std::uint64_t> ConsulStore::Impl::wait_for_change(dcs::Index seen, TimePoint deadline) {
  const auto now = clock.now();
  auto wait = wire::wait_within(deadline - now);
  // A proxy can keep the connection open although it has lost the server behind it, so the query
  // would never be answered. A node must notice this soon, or it would not see that the lock is free.
  auto longest =
      session.empty() ? longest_wait : std::min(longest_wait, std::max<Duration>(session_ttl, 10s));
  // Consul counts the connection of an abandoned query until its wait ends. If other calls fail again
  // and again, long queries would use up the 200 connections of this machine (http_max_conns_per_client).
  if (now < short_waits_until) longest = std::min<Duration>(longest, 10s);
  if (wait.time > longest) wait = {longest, longest * 17 / 16 + 1s, false};
  std::vector<std::string> query;
  query.emplace_back("keys");  // only the names of the keys
  if (seen.value != 0) {
    query.push_back(fmt::format("index={}", seen.value));
    query.push_back("wait=" + wire::duration_text(wait.time));
  }
  auto executor = co_await asio::this_coro::executor;
  auto group = asio::experimental::make_parallel_group(
      asio::co_spawn(
          executor, servers.ask(path(kv, std::move(query)), now + wait.answer), asio::deferred),
      left.async_wait(asio::deferred));
  const auto server = servers.current();
  auto outcome = co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
  const auto state = co_await asio::this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none)
    co_return Error(errc::cancelled, "consul: waiting for a change");
  if (std::get<1>(outcome)) std::rethrow_exception(std::get<1>(outcome));
  const auto& answer = std::get<2>(outcome);
  if (answer.has_error()) {
    const bool given_up = std::get<0>(outcome)[0] == 1;
    if (given_up)
      co_return Error(errc::unavailable,
                      "consul: waiting for a change: its server has just failed another request");
    if (answer.error().is(errc::timed_out) && wait.whole)
      co_return Error(errc::timed_out, "consul: no change before the deadline");
    // Proxies, and Consul 1.22 before 1.22.4, end requests that wait for long. So send the next
    // query to the same server, but with a shorter wait. If the server is gone instead, the next
    // query fails quickly, and the store then leaves this server.
    const auto lasted = clock.now() - now;
    if (lasted >= cut_after && !answer.error().is(errc::timed_out) &&
        !answer.error().is(errc::cancelled)) {
      longest_wait = std::min<Duration>(longest_wait, lasted * 3 / 4);
      co_return Error(errc::unavailable, answer.error().detail());
    }
    if (!answer.error().is(errc::cancelled)) servers.leave(server, answer.error());
    co_return answer.error().is(errc::timed_out) ? Error(errc::unavailable, answer.error().detail())
                                                 : answer.error();
  }
  const auto index = index_of(*answer, "waiting for a change");
  if (index.has_error()) co_return index.error();
  co_return std::max<std::uint64_t>(1, *index);
}

Async<dcs::Index> ConsulStore::Impl::changed_since(dcs::Index seen, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto pauses = servers.backoff();
  dcs::Index from = seen;
  for (;;) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "consul: waiting for a change");
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out, "consul: no change before the deadline");
    const auto index = co_await wait_for_change(from, deadline);
    if (index.has_value()) {
      // The new index can also be smaller than `seen`, because Consul forgets old deletions or was
      // restored.
      if (*index != seen.value) co_return dcs::Index{*index};
      from = seen;
      pauses.reset();
      continue;
    }
    const auto& lost = index.error();
    const bool hopeless = lost.is(errc::cancelled) || lost.is(errc::denied) ||
                          lost.is(errc::invalid_argument) || lost.is(errc::timed_out);
    if (hopeless) co_return lost;
    // Make the next query answer immediately. A server that was wiped or restored counts from
    // another index, and might not reach the old index for a long time.
    from = dcs::Index{};
    servers.logger().debug("{}", lost.text());
    const auto wake = std::min(deadline, clock.now() + pauses.next());
    const bool slept = co_await sleep_until(clock, wake);
    if (!slept) co_return Error(errc::cancelled, "consul: waiting for a change");
    if (wake == deadline)
      co_return Error(
          errc::timed_out,
          "consul: waiting for a change: no server answered before the deadline: " + lost.detail());
  }
}

}  // namespace spilo::consul
