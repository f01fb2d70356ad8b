// A store that passes its calls on to another one. A subclass supplies commit().
#pragma once

#include <memory>
#include <utility>
#include <vector>

#include "spilo/ports/dcs.hpp"

namespace spilo::dcs {

class ForwardingStore : public Store {
 public:
  explicit ForwardingStore(std::shared_ptr<Store> store) : store_(std::move(store)) {}

  Limits limits() const noexcept override { return store_->limits(); }
  Async<Snapshot> read(Freshness freshness, TimePoint deadline) override {
    return store_->read(freshness, deadline);
  }
  Async<Lease> renew(Duration ttl, TimePoint deadline) override {
    return store_->renew(ttl, deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return store_->end_session(deadline); }
  Async<Index> changed_since(Index seen, TimePoint deadline) override {
    return store_->changed_since(seen, deadline);
  }
  std::vector<Entry> reported_writes(Index seen, Index reported) override {
    return store_->reported_writes(seen, reported);
  }

 protected:
  const std::shared_ptr<Store> store_;
};

}  // namespace spilo::dcs
