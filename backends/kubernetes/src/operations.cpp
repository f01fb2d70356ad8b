// The operations of the port, except changed_since().
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "model/keys.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {

KubernetesStore::Impl::Impl(const asio::any_io_executor& on, Clock& time, Options chosen)
    : Client(on, time, "kubernetes", chosen.seed, chosen.passive_reads),
      executor(on),
      options(std::move(chosen)),
      labels(options.labels.begin(), options.labels.end()),
      api(on, time, options.access) {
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

Async<dcs::Snapshot> KubernetesStore::Impl::read(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  Result<Known> objects = Known();
  if (!options.passive_reads) objects = co_await settle(deadline);
  // A client that may only read shows the changes of other programs without storing them.
  const bool read_only = options.passive_reads ||
                         (!objects && objects.error().is(errc::denied) && session.name.empty());
  if (options.passive_reads)
    objects = co_await fetch_passively(deadline);
  else if (read_only)
    objects = co_await list(deadline);
  if (!objects && objects.error().is(errc::ambiguous))
    co_return Error(errc::unavailable, objects.error().detail());
  if (!objects) co_return objects.error();
  const auto state = read_only ? unstored_state(**objects) : (*objects)->draft();

  auto entries = record::entries_of(state);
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

Async<dcs::Committed> KubernetesStore::Impl::commit(dcs::Transaction transaction,
                                                    TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto written = co_await write_transaction(transaction, deadline);
  if (!written) co_return written.error();

  const auto is_copied = [](const auto& change) { return has_copy(change.key); };
  if (std::ranges::any_of(transaction.changes(), is_copied)) {
    const auto copied = co_await update_copies(*written, deadline);
    if (!copied) co_return Error(errc::ambiguous, copied.error().detail());
  }
  co_return record::committed(transaction, (*written)->state);
}

KubernetesStore::KubernetesStore(asio::any_io_executor executor, Clock& clock, Options options)
    : impl_(std::make_shared<Impl>(executor, clock, std::move(options))) {}
KubernetesStore::~KubernetesStore() = default;

dcs::Limits KubernetesStore::limits() const noexcept {
  return record::limits;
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
