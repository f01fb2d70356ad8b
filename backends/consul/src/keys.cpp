// Reads and writes the keys.
#include <fmt/format.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "../../open_store/src/cluster_names.hpp"
#include "runtime/with_deadline.hpp"
#include "store_impl.hpp"

namespace spilo::consul {

using wire::Kind;

namespace {

// Fails if the token may not read the keys. A list leaves out the keys that a token may not see, so
// with a wrong token the cluster looks empty. Only a request for a single key shows the difference.
Async<bool> may_read(Servers& servers, std::string kv, std::string dc, TimePoint deadline) {
  const auto key = wire::target(kv + "initialize", {dc});
  const auto answer = co_await servers.call("GET", key, "", Kind::read, deadline);
  if (answer.has_error())
    co_return answer.error().in(
        "consul: no keys found, and the check whether the token may read them failed");
  co_return true;
}

}  // namespace

Result<std::uint64_t> index_of(const Answer& answer, std::string_view what) {
  if (const auto index = wire::parse_index(answer.response.header("X-Consul-Index"))) return *index;
  return Error(errc::protocol,
               fmt::format("consul {}: {}: the answer has no X-Consul-Index", answer.server, what));
}

Async<dcs::Snapshot> read_keys(
    Servers& servers, std::string base, std::string how, std::string dc, TimePoint deadline) {
  const auto kv = "/v1/kv/" + net::escaped(base);
  const auto list = wire::target(kv, {"recurse", how, dc});
  const auto answer = co_await servers.call("GET", list, "", Kind::read, deadline);
  if (answer.has_error()) co_return answer.error();
  const auto index = index_of(*answer, "reading " + base);
  if (index.has_error()) co_return index.error();

  if (answer->response.status() == 200) {
    auto parsed = wire::parse_list(answer->response.body(), base, *index);
    if (parsed.has_error())
      co_return parsed.error().in(fmt::format("consul {}: reading {}", answer->server, base));
    co_return parsed;
  }

  const auto allowed = co_await may_read(servers, kv, dc, deadline);
  if (allowed.has_error()) co_return allowed.error();
  dcs::Snapshot empty({}, dcs::Index{*index}, true);
  co_return empty;
}

Async<dcs::Snapshot> ConsulStore::Impl::read(dcs::Freshness freshness, TimePoint deadline) {
  const bool linearizable = freshness == dcs::Freshness::linearizable;
  std::string how = "consistent";
  if (!linearizable) how = options.consistency == "default" ? "" : options.consistency;

  auto snapshot = co_await read_keys(servers, options.base, how, dc, deadline);
  if (linearizable && snapshot.has_value()) owners = wire::owners_of(*snapshot);
  co_return snapshot;
}

Async<std::set<std::string>> ConsulStore::clusters(TimePoint deadline) {
  const auto folder = name_space_of(impl_->options.base);
  const auto target = impl_->path("/v1/kv/" + net::escaped(folder), {"keys", "consistent"});
  const auto answer = co_await impl_->servers.call("GET", target, "", Kind::read, deadline);
  if (answer.has_error()) co_return answer.error();

  std::set<std::string> names;
  if (answer->response.status() != 200) {
    const auto allowed = co_await may_read(impl_->servers, impl_->kv, impl_->dc, deadline);
    if (allowed.has_error()) co_return allowed.error();
    co_return names;
  }

  const auto list = json::parse(answer->response.body());
  if (list.has_error() || !list->is_array())
    co_return Error(
        errc::protocol,
        fmt::format("consul {}: the keys of {} are not a list", answer->server, folder));
  for (const auto& key : *list->as_array()) note_cluster(names, folder, key.scalar_text());
  co_return names;
}

// Returns an error if the transaction is certain to fail, so that it need not be sent.
std::optional<Error> ConsulStore::Impl::refuse(const dcs::Transaction& transaction) const {
  for (const auto& [key, condition] : transaction.requirements())
    // Condition::at() requires an existing key, but Consul reads index 0 as "the key does not
    // exist". So refuse a version with a 0 here.
    if (condition.kind() == dcs::Condition::Kind::version &&
        (condition.version().era == 0 || condition.version().count == 0))
      return Error(
          errc::conflict,
          fmt::format("consul: commit: {} is required at version 0, which no key has", key));
  for (const auto& [key, value, binding] : transaction.changes()) {
    if (value && value->size() > value_bytes_max)
      return Error(errc::invalid_argument,
                   fmt::format("consul: the value of {} has {} bytes, {} is the limit",
                               key,
                               value->size(),
                               value_bytes_max));
    if (value && binding == dcs::Binding::session && (session.empty() || is_ending))
      return Error(errc::session_lost,
                   fmt::format("consul: commit binds {} to a session, and none is open", key));
  }
  return {};
}

Async<bool> ConsulStore::Impl::session_exists(SessionId id, TimePoint deadline) {
  std::vector<std::string> query(1, "consistent");
  const auto answer = co_await servers.call(
      "GET", path("/v1/session/info/" + id.str(), std::move(query)), "", Kind::read, deadline);
  if (answer.has_error()) co_return answer.error();
  const auto listed = wire::parse_session_info(answer->response.body(), id);
  if (listed.has_error())
    co_return Error(
        errc::unavailable,
        fmt::format(
            "consul {}: session/info {}: {}", answer->server, id.str(), listed.error().detail()));
  co_return *listed;
}

Async<std::optional<dcs::Committed>> ConsulStore::Impl::attempt(dcs::Transaction transaction,
                                                                Error& why,
                                                                TimePoint deadline) {
  std::optional<dcs::Committed> committed;
  if (!owners && wire::needs_owners(transaction)) {
    const auto seen = co_await read(dcs::Freshness::linearizable, deadline);
    // Only this read has failed, and the commit was not sent. So return an error which says that
    // the commit was certainly not done.
    if (seen.has_error())
      co_return seen.error().is(errc::timed_out) || seen.error().is(errc::protocol)
          ? Error(errc::unavailable, seen.error().detail())
          : seen.error();
  }
  const auto bound_to = session;
  const wire::Owners unknown;
  const auto flags = [this] { return servers.random() >> 12; };
  const auto plan =
      wire::plan(transaction, options.base, bound_to, owners ? *owners : unknown, flags);
  if (plan.parts.size() > operations_max || plan.body.size() > transaction_bytes_max)
    co_return Error(errc::invalid_argument,
                    fmt::format("consul: the transaction has {} operations and {} bytes, but the "
                                "limits are {} and {}. All its values together may have {} bytes",
                                plan.parts.size(),
                                plan.body.size(),
                                operations_max,
                                transaction_bytes_max,
                                value_bytes_max));
  // Consul treats a transaction without changes as a read. Such a read can return old data, unless
  // the query contains "consistent".
  std::vector<std::string> query;
  if (transaction.changes().empty()) query.emplace_back("consistent");
  const auto answer = co_await servers.call(
      "PUT", path("/v1/txn", std::move(query)), plan.body, Kind::write, deadline);
  if (answer.has_error()) co_return answer.error();
  const auto& body = answer->response.body();
  const auto what = fmt::format("consul {}: commit below {}", answer->server, options.base);
  if (answer->response.status() == 200) {
    if (!owners) owners.emplace();
    auto written = wire::parse_txn(body, options.base, transaction, *owners);
    if (written.has_error()) co_return written.error().in(what);
    committed = std::move(*written);
    co_return committed;
  }
  const auto refusal = wire::parse_refusal(body, plan);
  switch (refusal.why) {
    case wire::Refusal::Why::not_understood:
      co_return Error(errc::ambiguous, fmt::format("{}: status 409: {}", what, refusal.text));
    case wire::Refusal::Why::denied:
      co_return Error(errc::denied, fmt::format("{}: {}", what, refusal.text));
    case wire::Refusal::Why::requirement:
      co_return Error(errc::conflict, fmt::format("{}: {}", what, refusal.text));
    case wire::Refusal::Why::belief:
    case wire::Refusal::Why::lock:
      break;
  }
  why = Error(errc::unavailable, fmt::format("{}: {}", what, refusal.text));
  owners.reset();
  if (refusal.why == wire::Refusal::Why::belief) co_return committed;
  // Consul refused the lock: the session is gone, another session has the key, or a lock-delay
  // runs.
  const auto exists = co_await session_exists(bound_to, deadline);
  if (exists.has_error()) {
    co_return exists.error().is(errc::cancelled) || exists.error().is(errc::denied)
        ? exists.error()
        : Error(errc::unavailable, exists.error().detail());
  }
  // The store keeps the ID of the lost session. So the next renew() returns session_lost, too, and
  // only then forgets the session.
  if (!*exists)
    co_return Error(errc::session_lost,
                    fmt::format("{}: session {} is gone: it has run out or was destroyed ({})",
                                what,
                                bound_to.str(),
                                refusal.text));
  const auto seen = co_await read(dcs::Freshness::linearizable, deadline);
  if (seen.has_error() && seen.error().is(errc::cancelled)) co_return seen.error();
  co_return committed;
}

Async<dcs::Committed> ConsulStore::Impl::commit(dcs::Transaction transaction, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto pauses = servers.backoff();
  for (;;) {
    if (const auto refused = refuse(transaction)) co_return *refused;
    Error why;
    const auto done = co_await attempt(transaction, why, deadline);
    if (done.has_error()) co_return done.error();
    if (done->has_value()) co_return **done;
    // The transaction was certainly not done, but the reason may be temporary, so try again.
    const auto wake = clock.now() + pauses.next();
    if (wake >= deadline) co_return why;
    servers.logger().debug("{}; once more", why.text());
    const bool slept = co_await sleep_until(clock, wake);
    if (!slept) co_return Error(errc::cancelled, why.detail());
  }
}

}  // namespace spilo::consul
