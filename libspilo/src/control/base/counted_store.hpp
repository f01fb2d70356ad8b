// Tells a Caller of each write to its store, so that a cancelled command knows whether it has changed
// anything.
#pragma once

#include <memory>
#include <utility>

#include "control/base/caller.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::control {

class CountedStore final : public dcs::Store {
 public:
  CountedStore(Caller& caller, std::unique_ptr<dcs::Store> store)
      : caller_(caller), store_(std::move(store)) {}

  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override {
    if (caller_.is_cancelled()) co_return Error(errc::cancelled);
    caller_.count_change();
    auto committed = co_await store_->commit(std::move(transaction), deadline);
    if (committed.has_error() && is_certain(committed.error())) caller_.uncount_change();
    co_return committed;
  }

  dcs::Limits limits() const noexcept override { return store_->limits(); }
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override {
    return store_->read(freshness, deadline);
  }
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override {
    return store_->renew(ttl, deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return store_->end_session(deadline); }
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override {
    return store_->changed_since(seen, deadline);
  }

 private:
  Caller& caller_;
  std::unique_ptr<dcs::Store> store_;
};

}  // namespace spilo::control
