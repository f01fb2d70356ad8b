#include "runtime/event_store.hpp"

#include <boost/asio/this_coro.hpp>

#include "model/json_parts.hpp"
#include "model/keys.hpp"

namespace spilo::events {
namespace {

std::string value_of_key(const dcs::Snapshot& snapshot, const char* key) {
  const auto* entry = snapshot.find(key);
  return entry == nullptr ? std::string() : entry->value;
}

}  // namespace

List list_in(const dcs::Snapshot& snapshot) {
  return List::parse(value_of_key(snapshot, keys::events));
}

List caught_up(const dcs::Snapshot& snapshot, WallTime now) {
  auto list = list_in(snapshot);
  list.catch_up(json::parse_or_null(value_of_key(snapshot, keys::config)),
                value_of_key(snapshot, keys::leader),
                now);
  return list;
}

Async<void> update(dcs::Store& store,
                   Clock& clock,
                   std::function<void(List&)> change,
                   TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (int attempt = 1;; ++attempt) {
    const auto snapshot = co_await store.read(dcs::Freshness::linearizable, deadline);
    if (snapshot.has_error()) co_return snapshot.error();
    const auto* config = snapshot->find(keys::config);
    if (config == nullptr) co_return Error(errc::not_found, "the cluster has no configuration");

    auto list = caught_up(*snapshot, clock.wall_now());
    change(list);
    if (list == list_in(*snapshot)) co_return Result<void>();

    const auto* stored = snapshot->find(keys::events);
    dcs::Transaction transaction;
    transaction.require(keys::config, dcs::Condition::at(config->version));
    transaction.require(keys::events,
                        stored ? dcs::Condition::at(stored->version) : dcs::Condition::absent());
    transaction.put(keys::events, list.dump());
    const auto written = co_await store.commit(std::move(transaction), deadline);
    if (written.has_value()) co_return Result<void>();
    if (!written.error().is(errc::conflict) || attempt == 10) co_return written.error();
  }
}

Async<dcs::Snapshot> Tap::read(dcs::Freshness freshness, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto snapshot = co_await store_->read(freshness, deadline);
  if (snapshot.has_value()) {
    config_ = value_of_key(*snapshot, keys::config);
    if (on_read) on_read(*snapshot);
  }
  co_return snapshot;
}

Async<dcs::Committed> Tap::commit(dcs::Transaction transaction, TimePoint deadline) {
  for (const auto& change : transaction.changes())
    if (change.key == keys::config && change.value) {
      auto config = *change.value;
      return commit_config(std::move(transaction), std::move(config), deadline);
    }
  return store_->commit(std::move(transaction), deadline);
}

Async<dcs::Committed> Tap::commit_config(dcs::Transaction transaction,
                                         std::string config,
                                         TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto before = config_;
  auto written = co_await store_->commit(std::move(transaction), deadline);
  // The first configuration changes nothing.
  if (on_config_write && !before.empty() && (written.has_value() || !is_certain(written.error())))
    on_config_write(
        {json::parse_or_null(before), json::parse_or_null(config), written.has_value()});
  co_return written;
}

}  // namespace spilo::events
