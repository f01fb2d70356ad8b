// The feed of a router makes no calls while nothing changes. It must still survive a silent member.
#include "etcd_feed.hpp"

#include <doctest/doctest.h>

#include "etcd/etcd_world.hpp"
#include "runtime/call_set.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

class CountingReader final : public dcs::FeedReader {
 public:
  explicit CountingReader(EtcdWorld& w)
      : w_(w), calls_(std::make_shared<CallSet>(w.io.get_executor(), nullptr, nullptr)) {}
  boost::asio::any_io_executor executor() const override { return w_.io.get_executor(); }
  Clock& clock() const override { return w_.clock; }
  void changed(const std::string&) override { ++changes; }
  void unsure(const std::string&) override {}
  void spawn(boost::asio::awaitable<void> work) override {
    calls_->start(guarded(std::move(work)));
  }

  bool stop() {
    calls_->cancel_all();
    return run_until(w_.io, [&] { return calls_->idle(); }, 30s);
  }
  int changes = 0;

 private:
  static boost::asio::awaitable<void> guarded(boost::asio::awaitable<void> work) {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    co_await std::move(work);
  }
  EtcdWorld& w_;
  std::shared_ptr<CallSet> calls_;
};

}  // namespace

TEST_CASE("a feed reports each change once, also if one of its members is frozen" * no_etcd) {
  EtcdCluster etcd(3, {"--election-timeout=250", "--heartbeat-interval=50", "--pre-vote"});
  EtcdWorld w;
  auto& writer = w.store(etcd.urls());
  REQUIRE(w.put(writer, "status", "0").has_value());

  CountingReader reader(w);
  etcd::Options options;
  options.endpoints = {etcd[0].url()};
  const auto feed = etcd::make_feed(reader, options);
  const auto path = feed->path_of("service", Scope("batman"));
  REQUIRE(run(w.io, feed->read(path, w.in(30s))).has_value());
  const auto is_watched = [&](std::size_t i) {
    const auto metrics = w.call(etcd[i].url(), "/metrics", "", "GET");
    return metrics.find("\netcd_debugging_mvcc_watcher_total 0") == std::string::npos;
  };
  CHECK(wait_until([&] { return is_watched(0) && (is_watched(1) || is_watched(2)); }, 30s));

  // The feed would replace a silent stream after 30 s.
  const auto change = [&](int count) {
    CHECK(wait_until([&] { return w.put(writer, "status", "1").has_value(); }, 30s));
    CHECK(run_until(w.io, [&] { return reader.changes >= count; }, 15s));
    CHECK(run(w.io, feed->read(path, w.in(30s))).has_value());
  };
  change(1);
  CHECK(reader.changes == 1);
  etcd[0].process().freeze();
  change(2);
  CHECK(wait_until([&] { return is_watched(1) && is_watched(2); }, 30s));
  CHECK(reader.stop());
}
