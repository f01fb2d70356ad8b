// Tells a Caller of each write to its store, so that a cancelled command knows whether it has changed
// anything.
#pragma once

#include <memory>
#include <utility>

#include "control/base/caller.hpp"
#include "ports/forwarding_store.hpp"

namespace spilo::control {

class CountedStore final : public dcs::ForwardingStore {
 public:
  CountedStore(Caller& caller, std::unique_ptr<dcs::Store> store)
      : ForwardingStore(std::move(store)), caller_(caller) {}

  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override {
    if (caller_.is_cancelled()) co_return Error(errc::cancelled);
    caller_.count_change();
    auto committed = co_await store_->commit(std::move(transaction), deadline);
    if (committed.has_error() && is_certain(committed.error())) caller_.uncount_change();
    co_return committed;
  }

 private:
  Caller& caller_;
};

}  // namespace spilo::control
