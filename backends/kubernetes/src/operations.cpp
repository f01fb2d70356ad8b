// The operations of the port, except changed_since().
#include <fmt/format.h>

#include <algorithm>
#include <random>
#include <utility>

#include "passive_view.hpp"
#include "spilo/model/keys.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

constexpr dcs::Limits store_limits{1s, 24h, 120'000};

Error no_session() {
  return Error(errc::session_lost, "kubernetes: this client's session has ended");
}

bool binds(const dcs::Transaction::Change& change) {
  return change.value && change.binding == dcs::Binding::session;
}

bool holds(const dcs::Transaction::Requirement& requirement, const State& state) {
  const auto* key = state.find(requirement.key);
  if (requirement.condition.kind() == dcs::Condition::Kind::absent) return key == nullptr;
  return key != nullptr && has_version(*key, requirement.condition.version());
}

}  // namespace

KubernetesStore::Impl::Impl(const asio::any_io_executor& on, Clock& time, Options chosen)
    : executor(on),
      clock(time),
      options(std::move(chosen)),
      labels(options.labels.begin(), options.labels.end()),
      api(on, time, options.access),
      random(options.seed),
      following(on, time),
      committing(on, time) {
  labels[options.scope_label] = options.scope.str();
  std::vector<std::string> pairs;
  for (const auto& [name, value] : labels) pairs.push_back(name + "=" + value);
  selector = "?labelSelector=" + net::escaped(fmt::format("{}", fmt::join(pairs, ",")));
}

bool KubernetesStore::Impl::holds_lock() const {
  const auto* lock = known ? known->state.find(keys::leader) : nullptr;
  return lock != nullptr && session.opened && lock->owner == session.name &&
         clock.now() < session.valid_until;
}

State KubernetesStore::Impl::unstored_state(const Objects& objects) const {
  auto draft = objects.draft();
  take_over_changes(objects, draft);
  if (options.passive_reads) {
    expiry.end_expired(draft, {}, clock.now());
    use_provisional_versions(objects.state, draft);
  }
  return draft;
}

Async<dcs::Snapshot> KubernetesStore::Impl::read(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  Result<Known> objects = Known();
  if (!options.passive_reads) objects = co_await settle(deadline);
  // A client that may only read shows the changes of other programs without storing them.
  const bool read_only = options.passive_reads ||
                         (!objects && objects.error().is(errc::denied) && session.name.empty());
  if (read_only) objects = co_await list(deadline);
  if (!objects && objects.error().is(errc::ambiguous))
    co_return Error(errc::unavailable, objects.error().detail());
  if (!objects) co_return objects.error();
  auto state = read_only ? unstored_state(**objects) : (*objects)->draft();

  std::vector<dcs::Entry> entries;
  for (auto& [name, key] : state.keys)
    entries.emplace_back(name, std::move(key.value), key.version, SessionId(key.owner));
  // A node recognises Citus by the keys that a group has in the other stores.
  if (const auto& group = (*objects)->citus_group; !group.empty() && !options.pod.empty())
    entries.emplace_back(group + "/" + keys::config, "", dcs::Version{1, 1});
  const auto added = co_await add_patronis_members(entries, deadline);
  if (!added) co_return added.error();
  // A commit may have failed to write the copies. If a node of libspilo leads, it alone does that.
  const bool leaderless = state.find(keys::leader) == nullptr || patroni_leads(state);
  if (session.opened && (leaderless || holds_lock())) {
    const auto copied = co_await update_copies(*objects, deadline);
    if (!copied) co_return Error(errc::unavailable, copied.error().detail());
  }
  co_return dcs::Snapshot(std::move(entries), dcs::Index{state.changed}, true);
}

Result<void> KubernetesStore::Impl::apply(const dcs::Transaction& transaction,
                                          const std::string& owner,
                                          State& draft) {
  const auto& changes = transaction.changes();
  if (std::ranges::any_of(changes, binds) && !draft.sessions.contains(owner)) return no_session();
  for (const auto& requirement : transaction.requirements()) {
    const auto& key = requirement.key;
    if (!holds(requirement, draft))
      return Error(errc::conflict, fmt::format("kubernetes: the key {} has changed", key));
    const bool locks =
        std::ranges::any_of(changes, [&](const auto& one) { return one.key == key && binds(one); });
    const auto now = clock.now();
    const bool was_ours = lost.own_keys.contains(key) && now < lost.own_lease_end;
    if (locks && now < lost.leases_end && !was_ours)
      return Error(errc::unavailable,
                   fmt::format("kubernetes: the object with the key {} was deleted, and a lease of "
                               "another client may be valid for {:.1f} more seconds",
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

// A commit that hangs delays the next one by two seconds at most. Renewals never wait.
Async<Known> KubernetesStore::Impl::commit_in_turn(Edit edit, bool has_copies, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  while (committing.is_taken() && clock.now() < deadline) {
    const bool waited = co_await committing.wait(deadline);
    if (!waited) co_return Error(errc::cancelled, "kubernetes: waiting for another commit");
  }
  committing.take(clock.now() + 2s);
  auto written = co_await update(known, std::move(edit), std::string(), deadline);
  committing.end();
  if (written && has_copies) {
    const auto copied = co_await update_copies(*written, deadline);
    if (!copied) co_return Error(errc::ambiguous, copied.error().detail());
  }
  co_return written;
}

Async<dcs::Committed> KubernetesStore::Impl::commit(dcs::Transaction transaction,
                                                    TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto& changes = transaction.changes();
  for (const auto& change : changes) {
    if (change.value && change.value->size() > store_limits.value_bytes_max)
      co_return Error(errc::invalid_argument,
                      fmt::format("kubernetes: the value of {} has {} bytes, and the limit is {}",
                                  change.key,
                                  change.value->size(),
                                  store_limits.value_bytes_max));
    if (json::first_bad_utf8(change.key) != std::string::npos)
      co_return Error(errc::invalid_argument, "kubernetes: the name of a key must be UTF-8");
    if (binds(change) && (!session.opened || session.ending)) co_return no_session();
  }
  const auto owner = session.name;
  const Edit edit = [&](State& draft) { return apply(transaction, owner, draft); };
  const bool has_copies =
      std::ranges::any_of(changes, [](const auto& one) { return has_copy(one.key); });
  const auto written = co_await commit_in_turn(edit, has_copies, deadline);
  if (!written) co_return written.error();
  std::vector<std::pair<std::string, dcs::Version>> versions;
  for (const auto& change : changes)
    if (const auto* key = (*written)->state.find(change.key))
      versions.emplace_back(change.key, key->version);
  co_return dcs::Committed(std::move(versions));
}

Async<dcs::Lease> KubernetesStore::Impl::renew(Duration ttl, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (ttl > store_limits.session_ttl_max)
    co_return Error(errc::invalid_argument, "kubernetes: a ttl can be at most 24 hours");
  ttl = std::max(ttl, store_limits.session_ttl_min);
  if (session.ending) {
    const auto ended = co_await end_session(deadline);
    if (!ended) co_return ended.error();
    co_return no_session();
  }
  if (session.name.empty()) {
    // Two Pods can have the same name and seed for a while, so the name is random.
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
    draft.sessions[name] = {std::to_string(draft.revision), session.promised - sent};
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

Async<void> KubernetesStore::Impl::end_session(TimePoint deadline) {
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

KubernetesStore::KubernetesStore(asio::any_io_executor executor, Clock& clock, Options options)
    : impl_(std::make_shared<Impl>(executor, clock, std::move(options))) {}
KubernetesStore::~KubernetesStore() = default;

dcs::Limits KubernetesStore::limits() const noexcept {
  return store_limits;
}
Async<dcs::Snapshot> KubernetesStore::read(dcs::Freshness, TimePoint deadline) {
  return impl_->read(deadline);
}
Async<dcs::Committed> KubernetesStore::commit(dcs::Transaction transaction, TimePoint deadline) {
  return impl_->commit(std::move(transaction), deadline);
}
Async<dcs::Lease> KubernetesStore::renew(Duration ttl, TimePoint deadline) {
  return impl_->renew(ttl, deadline);
}
Async<void> KubernetesStore::end_session(TimePoint deadline) {
  return impl_->end_session(deadline);
}
Async<dcs::Index> KubernetesStore::changed_since(dcs::Index seen, TimePoint deadline) {
  return impl_->changed_since(seen, deadline);
}
void KubernetesStore::use_credentials(Access access) {
  impl_->api.use_credentials(std::move(access));
}
Async<void> KubernetesStore::log_in(TimePoint deadline) {
  return impl_->api.update_credentials(deadline);
}

}  // namespace spilo::kubernetes
