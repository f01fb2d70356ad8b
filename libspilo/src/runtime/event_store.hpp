// Reads and writes the key `events`.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "runtime/event_list.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::events {

List list_in(const dcs::Snapshot& snapshot);
// The list, with the changes that the snapshot shows beyond it.
List caught_up(const dcs::Snapshot& snapshot, WallTime now);

// Applies `change` to caught_up(), and stores the result. It repeats this if another writer was faster.
//   not_found   the cluster has no configuration, for example because it was removed
Async<void> update(dcs::Store& store,
                   Clock& clock,
                   std::function<void(List&)> change,
                   TimePoint deadline);

// Passes each call on unchanged, and shows what it has read and written. So the list needs no call
// of its own to notice a change.
class Tap final : public dcs::Store {
 public:
  explicit Tap(std::shared_ptr<dcs::Store> store) : store_(std::move(store)) {}

  std::function<void(const dcs::Snapshot&)> on_read;
  std::function<void(ConfigWrite)> on_config_write;

  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  dcs::Limits limits() const noexcept override { return store_->limits(); }
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override {
    return store_->renew(ttl, deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return store_->end_session(deadline); }
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override {
    return store_->changed_since(seen, deadline);
  }
  std::vector<dcs::Entry> reported_writes(dcs::Index seen, dcs::Index reported) override {
    return store_->reported_writes(seen, reported);
  }

 private:
  Async<dcs::Committed> commit_config(dcs::Transaction transaction,
                                      std::string config,
                                      TimePoint deadline);

  std::shared_ptr<dcs::Store> store_;
  std::string config_;  // as read last
};

}  // namespace spilo::events
