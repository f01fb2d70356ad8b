// The feed of a store that can't share a connection between clusters.
#pragma once

#include <memory>

#include "ports/feed.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo::front {

class SingleFeed final : public dcs::Feed {
 public:
  SingleFeed(dcs::FeedReader& reader, std::unique_ptr<dcs::Store> store)
      : reader_(reader), store_(std::move(store)) {}

  std::size_t capacity() const noexcept override { return 1; }
  std::string path_of(std::string_view, const Scope& scope) const override { return scope.str(); }
  void forget(const std::string&) override {}

  Async<dcs::Snapshot> read(std::string path, TimePoint deadline) override {
    auto snapshot = co_await store_->read(dcs::Freshness::linearizable, deadline);
    if (snapshot.has_error()) co_return snapshot;

    seen_ = snapshot->index();
    if (!std::exchange(listening_, true)) reader_.spawn(report_change(path));
    co_return snapshot;
  }

 private:
  boost::asio::awaitable<void> report_change(std::string path) {
    auto& clock = reader_.clock();
    for (;;) {
      const auto change =
          co_await store_->changed_since(seen_, clock.now() + std::chrono::seconds(10));
      const bool cancelled = co_await is_cancelled();
      if (cancelled || change.has_value()) break;
      if (change.error().is(errc::timed_out)) continue;

      co_await sleep_until(clock, clock.now() + std::chrono::seconds(1));
      break;
    }

    listening_ = false;
    reader_.changed(path);
  }

  dcs::FeedReader& reader_;
  std::unique_ptr<dcs::Store> store_;
  dcs::Index seen_;
  bool listening_ = false;
};

}  // namespace spilo::front
