// spilo::Client::watch(): follows the store on a thread of its own.
#include <atomic>
#include <stdexcept>

#include "callbacks.hpp"
#include "client_impl.hpp"
#include "spilo/open_store.hpp"
#include "worker.hpp"

namespace spilo {
namespace {

// A store that has fallen silent reports no change either, so the watch reads it this often.
constexpr Duration watch_reads_after = std::chrono::seconds(10);
constexpr Duration watch_retries_after = std::chrono::seconds(1);

Failure failure_of_read(const Error& error) {
  return front::failure_of(control::Stop(control::Exit::error, error.text(), error));
}

bool is_news(const Expected<Client::State>& before, const Expected<Client::State>& now) {
  if (bool(before) != bool(now)) return true;
  // The errors during one outage can differ.
  if (!now)
    return (before.error().code == Code::not_found) != (now.error().code == Code::not_found);
  const auto without_lag = [](Client::State state) {
    for (auto& member : state.members) member.lag = 0;
    return state;
  };
  return without_lag(*before) != without_lag(*now);
}

}  // namespace

struct Client::Watch::Impl {
  using OnChange = std::function<void(const Expected<State>&)>;

  ~Impl() {
    callbacks.mute();
    ending = true;
    worker.close();
    callbacks.close();
  }

  Async<void> open(StoreRequest request) {
    auto store = open_store(worker.executor(), worker.clock(), request);
    if (store.has_error()) co_return store.error();
    opened = std::move(*store);
    co_return Result<void>();
  }

  void report(const Result<ClusterView>& view) {
    auto now = view.has_value() ? front::state_of(*view, cluster, opened.description)
                                : failure_of_read(view.error().in(opened.description));
    if (reported && !is_news(*reported, now)) return;
    reported = now;
    callbacks.post([callback = on_change, state = std::move(now)] { (*callback)(state); });
  }

  boost::asio::awaitable<void> follow() {
    ClusterStore store(*opened.store, worker.clock());
    while (!ending) {
      const auto view = co_await store.load(dcs::Freshness::linearizable, worker.deadline(to_read));
      report(view);
      bool broken = view.has_error();
      if (!broken && !ending) {
        const auto changed = co_await opened.store->changed_since(
            view->index, worker.clock().now() + watch_reads_after);
        broken = changed.has_error() && !changed.error().is(errc::timed_out);
      }
      if (broken && !ending)
        co_await sleep_until(worker.clock(), worker.clock().now() + watch_retries_after);
    }
  }

  front::Worker worker;  // first, because the store uses its executor
  front::Callbacks callbacks;
  OpenedStore opened;
  Scope cluster;
  std::shared_ptr<const OnChange> on_change;  // a running call owns it, too
  std::optional<Expected<State>> reported;
  std::atomic<bool> ending = false;
};

Client::Watch::Watch() noexcept = default;
Client::Watch::Watch(Watch&&) noexcept = default;
Client::Watch& Client::Watch::operator=(Watch&&) noexcept = default;
Client::Watch::~Watch() = default;

Expected<Client::Watch> Client::watch(std::function<void(const Expected<State>&)> on_change) const {
  if (!on_change) return Failure{Code::invalid_argument, "a watch needs a callback"};
  Watch out;
  try {
    out.impl_ = std::make_unique<Watch::Impl>();
  } catch (const std::runtime_error& error) {
    return front::no_resources(error);
  }
  auto& watch = *out.impl_;
  StoreRequest request;
  request.options = impl_->settings.store;
  request.must_exist = true;
  // The worker's thread runs already, and only that thread may use the store.
  const auto opened = watch.worker.call<void>(
      to_read, [&watch, request](TimePoint) { return watch.open(request); });
  if (!opened) return opened.error();
  watch.cluster = request.options.scope;
  watch.on_change = std::make_shared<const Watch::Impl::OnChange>(std::move(on_change));
  watch.callbacks.adopt_signal_mask();
  watch.worker.start([&watch] { return watch.follow(); });
  return out;
}

}  // namespace spilo
