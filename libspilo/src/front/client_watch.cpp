// The watches of spilo::Client: they bring the changes of a subscription to a callback or a queue.
#include <sys/eventfd.h>

#include <algorithm>
#include <deque>
#include <mutex>
#include <system_error>

#include "callbacks.hpp"
#include "client_impl.hpp"
#include "failure.hpp"
#include "os/file_descriptor.hpp"
#include "subscription.hpp"

namespace spilo {

struct Client::Changes::Impl {
  struct Waiting {
    const void* watch;
    Change change;
  };

  void put(const void* watch, Change change) {
    const std::lock_guard lock(mutex);
    if (queue.empty()) ::eventfd_write(ready.get(), 1);

    const auto earlier = std::ranges::find(queue, watch, &Waiting::watch);
    if (earlier != queue.end())
      earlier->change = std::move(change);
    else
      queue.push_back({watch, std::move(change)});
  }

  // Takes the change of this watch. Null: of any watch.
  std::optional<Change> take(const void* watch) {
    const std::lock_guard lock(mutex);
    const auto found =
        watch == nullptr ? queue.begin() : std::ranges::find(queue, watch, &Waiting::watch);
    if (found == queue.end()) return {};

    auto out = std::move(found->change);
    queue.erase(found);
    if (eventfd_t count = 0; queue.empty()) ::eventfd_read(ready.get(), &count);
    return out;
  }

  std::mutex mutex;
  std::deque<Waiting> queue;
  const FileDescriptor ready{::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)};
};

Expected<Client::Changes> Client::Changes::open() {
  auto impl = std::make_shared<Impl>();
  if (!impl->ready) return front::no_resources(std::system_error(errno, std::generic_category()));
  return Changes(std::move(impl));
}

int Client::Changes::descriptor() const noexcept {
  return impl_->ready.get();
}

std::optional<Client::Change> Client::Changes::next() const {
  return impl_->take(nullptr);
}

struct Client::Watch::Impl {
  using OnChange = std::function<void(const Expected<State>&)>;

  ~Impl() {
    if (callbacks) callbacks->mute();
    subscription.end();
    if (callbacks) callbacks->close();
    if (changes) changes->take(this);
  }

  front::Subscription subscription;
  // Of watch(). A running call owns `on_change`, too.
  std::optional<front::Callbacks> callbacks;
  std::shared_ptr<const OnChange> on_change;
  // Of watch_into().
  std::shared_ptr<Changes::Impl> changes;
};

Client::Watch::Watch() noexcept = default;
Client::Watch::Watch(Watch&&) noexcept = default;
Client::Watch& Client::Watch::operator=(Watch&&) noexcept = default;
Client::Watch::~Watch() = default;

Expected<Client::Watch> Client::watch(std::function<void(const Expected<State>&)> on_change) const
    try {
  if (!on_change) return Failure{Code::invalid_argument, "a watch needs a callback"};

  Watch out;
  auto& watch = *(out.impl_ = std::make_unique<Watch::Impl>());
  watch.on_change = std::make_shared<const Watch::Impl::OnChange>(std::move(on_change));
  watch.callbacks.emplace(front::shared_callback_pool()).adopt_signal_mask();

  const auto begun = watch.subscription.begin(impl_->settings.store, [&watch](const auto& state) {
    watch.callbacks->post([callback = watch.on_change, state] { (*callback)(state); });
  });
  if (!begun) return begun.error();
  return out;
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

Expected<Client::Watch> Client::watch_into(const Changes& changes, std::uint64_t tag) const try {
  Watch out;
  auto& watch = *(out.impl_ = std::make_unique<Watch::Impl>());
  watch.changes = changes.impl_;

  const auto begun = watch.subscription.begin(
      impl_->settings.store,
      [&watch, tag](const auto& state) { watch.changes->put(&watch, {tag, state}); });
  if (!begun) return begun.error();
  return out;
} catch (const std::runtime_error& error) {
  return front::no_resources(error);
}

}  // namespace spilo
