// Opens, renews and ends the session.
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "runtime/with_deadline.hpp"
#include "store_impl.hpp"

namespace spilo::consul {

using wire::Kind;

constexpr Duration usual_ttl_min = 10s;  // Consul's default for session_ttl_min

Async<dcs::Lease> ConsulStore::Impl::renew(Duration ttl, TimePoint deadline) {
  if (ttl <= Duration::zero() || ttl > session_ttl_max)
    co_return Error(errc::invalid_argument, "consul: a ttl must be above zero, and at most a day");
  if (session.empty()) co_return co_await open_session(ttl, deadline);
  if (is_ending) {
    const auto id = session;
    const auto ended = co_await end_session(deadline);
    if (ended.has_error()) co_return ended.error().in("renew: ending the session before");
    co_return Error(errc::session_lost, fmt::format("consul: session {} was ended", id.str()));
  }
  const auto id = session;
  const auto renewed = co_await keep_alive(id, deadline);
  if (renewed.has_error() || ttl == asked_ttl || session != id || is_ending) co_return renewed;
  // The ttl of a session can't be changed, so another ttl needs another session. The old session is
  // no longer renewed and expires.
  const auto next = co_await open_session(ttl, deadline);
  co_return next.has_error() ? renewed : next;
}

// Returns the shortest ttl that the server accepts, after the server has refused the ttl `refused`.
// The text of the refusal or the server's configuration can name it; otherwise it is Consul's
// default. If the result is `refused` itself, the ttl was not refused for being too short.
Async<Duration> ConsulStore::Impl::least_ttl(Duration refused,
                                             std::string refusal,
                                             TimePoint deadline) {
  if (const auto hint = wire::ttl_min_hint(refusal); hint && *hint > refused) co_return *hint;
  const auto answer = co_await servers.ask("/v1/agent/self", deadline);
  if (answer.has_error() && answer.error().is(errc::cancelled)) co_return answer.error();
  if (answer.has_value())
    if (const auto told = wire::parse_ttl_min(answer->response.body()); told && *told > refused)
      co_return *told;
  co_return std::max(refused, usual_ttl_min);
}

Async<Answer> ConsulStore::Impl::register_node(std::string node, TimePoint deadline) {
  const auto answer = co_await servers.call("PUT",
                                            "/v1/catalog/register",
                                            wire::node_request(node, options.dc),
                                            Kind::repeatable_write,
                                            deadline);
  if (answer.has_error() || answer->response.status() == 200) co_return answer;
  // Any status but 200 counts as a missing permission, because a proxy may let only requests for
  // keys and sessions pass. The caller then creates the session on the node of the server that
  // answers.
  co_return Error(
      errc::denied,
      fmt::format(
          "consul {}: catalog/register: status {}", answer->server, answer->response.status()));
}

// Registers our own node `node` and creates a session on it. If `node` is empty, the session lives
// on the node of the server that answers. Sets `ttl` to the value that the server accepted.
Async<Answer> ConsulStore::Impl::create_session(std::string node,
                                                Duration& ttl,
                                                TimePoint deadline) {
  if (node.empty()) ttl = std::min(ttl, wire::lock_delay_max);
  auto pauses = servers.backoff();
  for (;;) {
    if (!node.empty()) {
      const auto registered = co_await register_node(node, deadline);
      if (registered.has_error()) co_return registered.error();
    }
    auto answer = co_await servers.call(
        "PUT",
        path("/v1/session/create"),
        wire::session_request(options.session_name, node, ttl, options.checks),
        Kind::repeatable_write,
        deadline);
    if (answer.has_error() || answer->response.status() == 200) co_return answer;
    const std::string refusal(answer->response.body());
    const Error refused(errc::unavailable,
                        fmt::format("consul {}: session/create: status {}: {}",
                                    answer->server,
                                    answer->response.status(),
                                    refusal.substr(0, 200)));
    if (answer->response.status() != 500) co_return refused;
    if (wire::is_node_unknown(refusal)) {
      // There are two possible causes. Our own node was removed just now: the next attempt
      // registers it again. Or `node` is empty, and a server that was wiped or restored does not
      // know its own node yet: try another server.
      if (node.empty()) servers.leave(servers.current(), refused);
      const auto wake = clock.now() + pauses.next();
      if (wake >= deadline) co_return refused;
      const bool slept = co_await sleep_until(clock, wake);
      if (!slept) co_return Error(errc::cancelled, refused.detail());
      continue;
    }
    const auto least = co_await least_ttl(ttl, refusal, deadline);
    if (least.has_error()) co_return least.error();
    if (*least <= ttl || (node.empty() && *least > wire::lock_delay_max))
      co_return Error(errc::invalid_argument,
                      fmt::format("consul {}: session/create: a ttl of {} is refused: {}",
                                  answer->server,
                                  wire::duration_text(ttl),
                                  refusal));
    servers.logger().warning(
        "consul: sessions have a ttl of {} instead of {}, because the servers refuse less "
        "(session_ttl_min). The keys of a dead node are free after {} to {}",
        wire::duration_text(*least),
        wire::duration_text(ttl),
        wire::duration_text(*least),
        wire::duration_text(2 * *least));
    ttl = ttl_min = *least;
  }
}

void ConsulStore::Impl::warn_of_foreign_node(const std::string& node,
                                             Duration ttl,
                                             const Error& why) {
  if (std::exchange(warned_of_node, true)) return;
  servers.logger().warning(
      "consul: can't give the session a node of its own: {}. Allow the token node:write and "
      "session:write for \"{}\". Otherwise the session ends when the agent or server that created "
      "it leaves Consul. Then the lock is lost, and no node can take it for {}. The keys of a dead "
      "node are free after up to {}",
      why.detail(),
      node,
      wire::duration_text(ttl),
      wire::duration_text(3 * ttl));
}

Async<dcs::Lease> ConsulStore::Impl::open_session(Duration ttl, TimePoint deadline) {
  const auto before = session;
  Duration granted = std::chrono::ceil<std::chrono::milliseconds>(std::max(ttl, ttl_min));
  // Checks belong to the node of an agent, so a session with checks can't live on a node of our
  // own.
  std::string node;
  if (options.checks.empty())
    node = wire::node_name(options.session_name.empty() ? options.base : options.session_name);
  auto answer = co_await create_session(node, granted, deadline);
  const bool refused = answer.has_error() && (answer.error().is(errc::denied) ||
                                              answer.error().is(errc::invalid_argument));
  if (refused && !node.empty()) {
    const Error why = answer.error();
    const auto own = std::exchange(node, std::string());
    answer = co_await create_session(node, granted, deadline);
    if (answer.has_value()) warn_of_foreign_node(own, granted, why);
  }
  if (answer.has_error()) co_return answer.error();
  const auto created = wire::parse_session(answer->response.body());
  if (created.has_error())
    co_return created.error().in(fmt::format("consul {}: session/create", answer->server));
  // Another renew() has opened a session in the meantime. Use that session; ours expires unused.
  if (session != before) co_return dcs::Lease(session, lease_until);
  session = *created;
  asked_ttl = ttl;
  session_ttl = granted;
  may_end_early = node.empty();
  lease_until = answer->sent + granted;
  confirmed_at = answer->sent;
  co_return dcs::Lease(session, lease_until);
}

// The address of Consul's leader, according to the server that answers. Empty if Consul has no
// leader.
Async<std::string> ConsulStore::Impl::leader(TimePoint deadline) {
  const auto answer =
      co_await servers.call("GET", path("/v1/status/leader"), "", Kind::read, deadline);
  if (answer.has_error()) co_return answer.error();
  const auto document = json::parse(answer->response.body());
  std::string who;
  if (document.has_value() && document->as_string() != nullptr) who = *document->as_string();
  co_return who;
}

Async<dcs::Lease> ConsulStore::Impl::keep_alive(SessionId id, TimePoint deadline) {
  auto pauses = servers.backoff();
  // A renewal is repeated only if Consul's leader changed or the lease expired in the meantime.
  // Both are rare.
  for (;;) {
    const auto renewed = co_await renew_once(id, deadline);
    if (renewed.has_error()) co_return renewed.error();
    if (*renewed) co_return **renewed;
    const auto wake = clock.now() + pauses.next();
    if (wake >= deadline)
      co_return Error(errc::unavailable,
                      fmt::format("consul: session {} may not have been renewed, because Consul's "
                                  "leader changed meanwhile",
                                  id.str()));
    const bool slept = co_await sleep_until(clock, wake);
    if (!slept) co_return Error(errc::cancelled, "consul: renewing the session");
  }
}

// Renews the session once. Returns nothing if the renewal does not count, because Consul's leader
// changed or the lease expired meanwhile.
Async<std::optional<dcs::Lease>> ConsulStore::Impl::renew_once(SessionId id, TimePoint deadline) {
  std::optional<dcs::Lease> counts;
  co_await asio::this_coro::throw_if_cancelled(false);
  // Consul's leader renews sessions in its memory, without asking the other servers. So a leader
  // that was replaced may still accept our renewal, although the new leader does not know of it. If
  // its disk hangs, it does so without a limit.
  //
  // A consistent read after a renewal confirms that the leader still had a quorum. Every later leader
  // keeps the session for two ttls from its election. So the session outlives each lease that begins
  // within a ttl after a confirmed renewal. Only a later renewal needs this read again.
  //
  // If the lease has expired, ask for the leader before and after the renewal. The renewal counts
  // only if both answers name the same server. If that server lost the leadership and won it again
  // in between, this does no harm: it counts the ttl from that election.
  const bool late = clock.now() >= lease_until;
  std::string before;
  if (late) {
    // The renewal and its checks need three more answers. If answers are lost or late for long, this
    // client can't use its lock, but its renewals would keep the lock from all others. So renew only
    // if this answer arrives in a quarter of the time.
    const auto now = clock.now();
    const auto leading = co_await leader(now + (deadline - now) / 4);
    if (leading.has_error()) co_return leading.error();
    before = *leading;
  }
  const auto ttl = session_ttl;
  // If the renewal is late, or the session can end early, check afterwards that the session still
  // exists. Otherwise a replaced leader may have renewed a session that had already ended. A
  // session that can end early may also end right after this check. Its keys then stay locked for
  // one ttl, so our lease stays valid.
  const auto unconfirmed_until = confirmed_at + ttl - ttl / 10;  // a tenth for the clocks' rates
  const auto path_of_renewal = path("/v1/session/renew/" + id.str());
  auto pauses = servers.backoff();
  Answer renewed;
  bool confirmed = false;
  for (;;) {
    const auto answer =
        co_await servers.call("PUT", path_of_renewal, "", Kind::repeatable_write, deadline);
    if (answer.has_error()) co_return answer.error();
    renewed = *answer;
    const bool doubted = renewed.response.status() != 200;
    if (!late && !may_end_early && !doubted && renewed.sent < unconfirmed_until) break;
    const auto asked = servers.current();
    // Status 404 does not prove that the session is gone. It can also come from a proxy that does
    // not know the path, or from a server that was elected just now and has not read its own log to
    // the end.
    const auto exists = co_await session_exists(id, deadline);
    if (exists.has_error()) co_return exists.error();
    if (!*exists) {
      forget(id);
      co_return Error(errc::session_lost,
                      fmt::format("consul {}: session {} is gone: it has run out or was destroyed",
                                  renewed.server,
                                  id.str()));
    }
    if (!doubted) {
      // Another server may belong to another leader, which has not seen this renewal.
      if (servers.current() != asked) co_return counts;
      confirmed = true;
      break;
    }
    const auto wake = clock.now() + pauses.next();
    if (wake >= deadline)
      co_return Error(errc::unavailable,
                      fmt::format("consul {}: session/renew {}: status {}, but the session exists",
                                  renewed.server,
                                  id.str(),
                                  renewed.response.status()));
    const bool slept = co_await sleep_until(clock, wake);
    if (!slept) co_return Error(errc::cancelled, "consul: renewing the session");
  }
  // The renewal was repeated until the lease had expired. Renew again, and this time check that
  // Consul's leader has not changed.
  if (!late && renewed.sent >= lease_until) co_return counts;
  if (late) {
    const auto after = co_await leader(deadline);
    if (after.has_error()) co_return after.error();
    if (before.empty() || *after != before) {
      servers.logger().info(
          "consul {}: session {} was renewed while Consul's leader changed from \"{}\" to \"{}\": "
          "renewing it again",
          renewed.server,
          id.str(),
          before,
          *after);
      co_return counts;
    }
  }
  if (session != id || is_ending)
    co_return Error(
        errc::ambiguous,
        fmt::format("consul {}: session {} was renewed while this program was ending it",
                    renewed.server,
                    id.str()));
  const auto until = renewed.sent + ttl;
  lease_until = std::max(lease_until, until);
  if (confirmed) confirmed_at = std::max(confirmed_at, renewed.sent);
  counts.emplace(id, until);
  co_return counts;
}

// Deletes the keys that are bound to the session, so that they are free immediately. If Consul
// deleted them with the session, they would stay locked for the lock-delay.
Async<void> ConsulStore::Impl::erase_bound_to(SessionId id, TimePoint deadline) {
  for (;;) {
    const auto seen = co_await read(dcs::Freshness::linearizable, deadline);
    if (seen.has_error()) co_return seen.error();
    dcs::Transaction release;
    for (const auto& entry : seen->all()) {
      if (entry.owner != id || release.changes().size() == operations_max / 2) continue;
      release.require(entry.key, dcs::Condition::at(entry.version));
      release.erase(entry.key);
    }
    if (release.changes().empty()) co_return boost::system::in_place_value;
    const auto done = co_await commit(std::move(release), deadline);
    // Another client has changed one of the keys, or the answer was lost. Read the keys again.
    if (done.has_error() && !done.error().is(errc::conflict) && !done.error().is(errc::ambiguous))
      co_return done.error();
  }
}

Async<void> ConsulStore::Impl::end_session(TimePoint deadline) {
  if (session.empty()) co_return boost::system::in_place_value;
  const auto id = session;
  if (may_end_early) {
    const auto erased = co_await erase_bound_to(id, deadline);
    if (erased.has_error()) co_return erased.error();
  }
  const auto answer = co_await servers.call(
      "PUT", path("/v1/session/destroy/" + id.str()), "", Kind::repeatable_write, deadline);
  if (answer.has_error()) {
    if (session == id && !is_certain(answer.error())) is_ending = true;
    co_return answer.error();
  }
  // The outcome is unknown: a leader that was replaced during this request answers 500, and its
  // successor may still end the session.
  if (answer->response.status() != 200) {
    if (session == id) is_ending = true;
    co_return Error(errc::ambiguous,
                    fmt::format("consul {}: session/destroy {}: status {}",
                                answer->server,
                                id.str(),
                                answer->response.status()));
  }
  forget(id);
  co_return boost::system::in_place_value;
}

}  // namespace spilo::consul
