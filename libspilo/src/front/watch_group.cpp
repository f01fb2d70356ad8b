#include "watch_group.hpp"

#include <algorithm>

#include "core/assert.hpp"
#include "runtime/cluster_store.hpp"
#include "single_feed.hpp"
#include "spilo/client.hpp"

namespace spilo::front {
namespace {

// A report of a change can get lost, so a cluster is read again after this time.
constexpr Duration watch_reads_after = std::chrono::seconds(10);
// A large group takes longer for these reads, so that it does not load its store.
constexpr std::size_t refreshes_a_second = 4;
constexpr std::size_t parallel_reads = 8;

boost::asio::awaitable<void> without_throwing(boost::asio::awaitable<void> work) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  // co_spawn() can begin the work inside of its caller, which may iterate over a container.
  const auto executor = co_await boost::asio::this_coro::executor;
  co_await boost::asio::post(executor, boost::asio::use_awaitable);

  const bool cancelled = co_await is_cancelled();
  if (!cancelled) co_await std::move(work);
}

}  // namespace

WatchGroup::WatchGroup(boost::asio::any_io_executor executor,
                       Clock& clock,
                       const config::StoreOptions& options,
                       OpenedStore opened)
    : executor_(std::move(executor)),
      clock_(clock),
      options_(options),
      where_(opened.description),
      wake_(executor_),
      calls_(std::make_shared<CallSet>(
          executor_,
          [](std::exception_ptr failure) { SPILO_ASSERT(!failure, describe_exception(failure)); },
          [this] { wake_.notify(); })),
      feed_(opened.feed ? opened.feed(*this)
                        : std::make_unique<SingleFeed>(*this, std::move(opened.store))) {}

bool WatchGroup::accepts(config::StoreOptions options) const {
  options.name_space = options_.name_space;
  options.scope = options_.scope;
  return watchers_ > 0 && clusters_.size() < feed_->capacity() && options == options_;
}

void WatchGroup::add(const config::StoreOptions& options, std::shared_ptr<Watcher> watcher) {
  const auto path = feed_->path_of(options.name_space, options.scope);
  clusters_[path].watchers.emplace(std::move(watcher), clock_.now());
  ++watchers_;
  unsure(path);
}

void WatchGroup::remove(const config::StoreOptions& options,
                        const std::shared_ptr<Watcher>& watcher) {
  const auto path = feed_->path_of(options.name_space, options.scope);
  const auto found = clusters_.find(path);
  if (found == clusters_.end()) return;

  watchers_ -= found->second.watchers.erase(watcher);
  drop_if_unused(path);
  wake_.notify();
}

void WatchGroup::drop_if_unused(const std::string& path) {
  const auto& cluster = clusters_.at(path);
  if (cluster.reading || !cluster.watchers.empty()) return;
  clusters_.erase(path);
  feed_->forget(path);
}

void WatchGroup::spawn(boost::asio::awaitable<void> work) {
  if (!ending_) calls_->start(without_throwing(std::move(work)));
}

boost::asio::awaitable<void> WatchGroup::run() {
  spawn(refresh());
  for (bool woken = true; woken && watchers_ > 0;) {
    start_reads();
    woken = co_await wake_.wait();
  }

  // A coroutine misses a cancellation that comes between two of its waits, so repeat it.
  ending_ = true;
  for (Duration pause = std::chrono::milliseconds(1); !calls_->idle(); pause *= 2) {
    calls_->cancel_all();
    co_await sleep_until(clock_, clock_.now() + pause);
  }
}

void WatchGroup::want(const std::string& path, Need need) {
  const auto found = clusters_.find(path);
  if (found == clusters_.end() || found->second.need >= need) return;

  found->second.need = need;
  if (found->second.reading) return;  // read() queues the path at its end
  (need == Need::urgent ? urgent_ : later_).push_back(path);
  wake_.notify();
}

void WatchGroup::start_reads() {
  // One read is enough to log in, and to wait for a store that is unavailable.
  const auto most = answered_ == TimePoint{} ? 1 : parallel_reads;
  while (reads_ < most && !(urgent_.empty() && later_.empty())) {
    auto& queue = urgent_.empty() ? later_ : urgent_;
    const auto found = clusters_.find(queue.front());
    queue.pop_front();
    if (found == clusters_.end()) continue;

    auto& cluster = found->second;
    if (cluster.reading || cluster.need == Need::none) continue;
    cluster.need = Need::none;
    cluster.reading = true;
    ++reads_;
    spawn(read(found->first));
  }
}

boost::asio::awaitable<void> WatchGroup::read(std::string path) {
  const auto began = clock_.now();
  // While the watches show a state, the store's silence must end a read in time.
  const auto ttl = shortest_ttl();
  auto deadline = began + Client::to_read;
  if (answered_ != TimePoint{})
    deadline = std::min(deadline, std::max(answered_ + ttl * 3 / 4, began + ttl / 4));
  const auto snapshot = co_await feed_->read(path, deadline);
  auto& cluster = clusters_.at(path);

  if (snapshot.has_value()) {
    answered_ = clock_.now();
    const bool recovered = cluster.failed;
    tell(cluster, parse_cluster(*snapshot, began));
    // The other failures have probably had the same cause.
    if (recovered)
      for (const auto& [other, each] : clusters_)
        if (each.failed && !each.reading) unsure(other);
  } else if (dcs::is_outage(snapshot.error()) && answered_ < clock_.now() - ttl / 2) {
    // No other read has succeeded lately, so each of the other clusters would fail as slowly.
    answered_ = {};
    for (auto& [other, each] : clusters_) tell(each, snapshot.error());
  } else {
    tell(cluster, snapshot.error());
  }

  --reads_;
  cluster.reading = false;
  want(path, std::exchange(cluster.need, Need::none));
  drop_if_unused(path);
}

void WatchGroup::tell(Followed& cluster, const Result<ClusterView>& view) {
  cluster.failed = view.has_error();
  if (view.has_value()) cluster.ttl = view->config ? view->config->timing.ttl : Timing().ttl;
  cluster.due = clock_.now() + (cluster.failed ? Duration() : watch_reads_after);

  // A watch must not begin with a state that was read before its start.
  for (const auto& [watcher, added] : cluster.watchers)
    if (cluster.failed || view->read_started >= added) watcher->see(view, where_);
}

Duration WatchGroup::shortest_ttl() const {
  Duration out = 2 * Client::to_read;  // a longer one changes nothing
  for (const auto& one : clusters_) out = std::min(out, one.second.ttl);
  return out;
}

// A store that has fallen silent reports no change either. One read tells for the whole group.
void WatchGroup::probe_store() {
  if (answered_ == TimePoint{} || clock_.now() < answered_ + shortest_ttl() / 5) return;

  const auto rank = [](const auto& one) { return std::pair(one.second.failed, one.second.due); };
  const auto stalest = std::ranges::min_element(clusters_, {}, rank);
  if (stalest != clusters_.end() && !stalest->second.reading) changed(stalest->first);
}

boost::asio::awaitable<void> WatchGroup::refresh() {
  while (!ending_) {
    co_await sleep_until(clock_, clock_.now() + std::chrono::seconds(1));

    probe_store();

    // Failed reads have their own quota, because a large group always has routine reads that are overdue.
    const auto now = clock_.now();
    for (const bool failed : {true, false}) {
      std::vector<std::pair<TimePoint, const std::string*>> due;
      for (const auto& [path, cluster] : clusters_)
        if (cluster.failed == failed && cluster.due <= now) due.emplace_back(cluster.due, &path);
      std::ranges::sort(due);

      due.resize(std::min(due.size(), refreshes_a_second));
      for (const auto& [time, path] : due) changed(*path);
    }
  }
}

}  // namespace spilo::front
