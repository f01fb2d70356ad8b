#include "subscription.hpp"

#include <list>
#include <mutex>

#include "client_impl.hpp"
#include "config/store_settings.hpp"
#include "process_local.hpp"
#include "watch_group.hpp"
#include "worker.hpp"

namespace spilo::front {
namespace {

Failure failure_of_read(const Error& error) {
  return failure_of(control::Stop(control::Exit::error, error.text(), error));
}

bool is_news(const Expected<Client::State>& before, const Expected<Client::State>& now) {
  if (bool(before) != bool(now)) return true;
  // The errors during one outage can differ.
  if (!now)
    return (before.error().code == Code::not_found) != (now.error().code == Code::not_found);
  return *before != *now;
}

}  // namespace

std::shared_ptr<CallbackPool> shared_callback_pool() {
  struct Slot {
    std::mutex mutex;
    std::weak_ptr<CallbackPool> pool;
  };
  auto& slot = process_local<Slot>();
  const std::lock_guard lock(slot.mutex);
  return share(slot.pool);
}

// Passes on only what is new to this watch.
struct Subscription::Filter final : Watcher {
  Filter(config::StoreOptions options, Deliver function)
      : store(std::move(options)), deliver(std::move(function)) {}

  void see(const Result<ClusterView>& view, const std::string& where) override {
    auto now = view.has_value() ? state_of(*view, store.scope, where)
                                : failure_of_read(view.error().in("reading the cluster").in(where));
    auto without_lag = now;
    if (without_lag)
      for (auto& member : without_lag->members) member.lag = 0;
    if (reported && !is_news(*reported, without_lag)) return;
    reported = std::move(without_lag);

    const std::lock_guard lock(mutex);
    if (deliver) deliver(now);
  }

  const config::StoreOptions store;
  std::optional<Expected<Client::State>> reported;  // without lags; only for the hub's thread
  std::mutex mutex;                                 // protects `deliver`
  Deliver deliver;
};

// A thread with its groups.
struct Subscription::Hub {
  static std::shared_ptr<Hub> of(const config::StoreOptions& store) {
    struct Slots {
      std::mutex mutex;
      std::weak_ptr<Hub> servers;
      std::weak_ptr<Hub> files;  // a disk that hangs blocks the thread
    };
    const auto* kind = config::store_of(store);
    const bool in_file = kind != nullptr && kind->is_file;

    auto& slots = process_local<Slots>();
    const std::lock_guard lock(slots.mutex);
    return share(in_file ? slots.files : slots.servers);
  }

  ~Hub() { worker.close(); }

  Async<void> open(std::shared_ptr<Filter> filter) {
    StoreRequest request;
    request.options = filter->store;
    request.must_exist = true;
    auto store = open_store(worker.executor(), worker.clock(), request);
    if (store.has_error()) co_return store.error().because(reason_of_store(store.error()));

    opened.emplace(filter, std::move(*store));
    co_return Result<void>();
  }

  void add(const std::shared_ptr<Filter>& filter) {
    auto store = std::move(opened.extract(filter).mapped());
    auto group =
        std::ranges::find_if(groups, [&](const auto& one) { return one.accepts(filter->store); });
    if (group == groups.end()) {
      group =
          groups.emplace(group, worker.executor(), worker.clock(), filter->store, std::move(store));
      worker.start([this, group] { return run(group); });
    }
    group->add(filter->store, filter);
  }

  void remove(const std::shared_ptr<Filter>& filter) {
    opened.erase(filter);
    for (auto& group : groups) group.remove(filter->store, filter);
  }

  boost::asio::awaitable<void> run(std::list<WatchGroup>::iterator group) {
    co_await group->run();
    groups.erase(group);
  }

  Worker worker;  // first, because the groups use its executor
  std::list<WatchGroup> groups;
  std::map<std::shared_ptr<Filter>, OpenedStore> opened;  // between open() and add()
};

Expected<void> Subscription::begin(const config::StoreOptions& store, Deliver deliver) {
  if (store.scope.str() == Client::any_cluster)
    return Failure{Code::invalid_argument, "a watch needs one cluster; name it with for_cluster()"};

  filter_ = std::make_shared<Filter>(store, std::move(deliver));
  hub_ = Hub::of(store);

  // These are two steps, so that a call that has timed out delivers nothing.
  auto opened = hub_->worker.call<void>(
      Client::to_read,
      [hub = hub_.get(), filter = filter_](TimePoint) { return hub->open(filter); });
  if (opened) hub_->worker.post([hub = hub_.get(), filter = filter_] { hub->add(filter); });
  return opened;
}

void Subscription::end() {
  if (!hub_) return;
  {
    const std::lock_guard lock(filter_->mutex);
    filter_->deliver = nullptr;
  }

  hub_->worker.post([hub = hub_.get(), filter = std::move(filter_)] { hub->remove(filter); });
  hub_.reset();
}

}  // namespace spilo::front
