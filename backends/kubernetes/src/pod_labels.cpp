// Keeps the role label and Patroni's annotation `status` of a node's Pod up to date.
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "model/keys.hpp"
#include "runtime/signal.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

constexpr Duration pod_request_limit = 5s;
constexpr std::string_view bootstrap_states[] = {"initializing new cluster",
                                                 "running custom bootstrap script",
                                                 "starting after custom bootstrap",
                                                 "creating replica"};

class PodLabels final : public ServiceRegistry {
 public:
  explicit PodLabels(std::shared_ptr<KubernetesStore::Impl> store)
      : store_(std::move(store)), options_(store_->options), wake_(store_->executor) {
    store_->on_news = [this] { wake_.notify(); };
  }
  ~PodLabels() override { store_->on_news = nullptr; }

  void show(ServedNode node) override {
    if (node_ == node) return;
    node_ = std::move(node);
    wake_.notify();
  }
  asio::awaitable<void> run() override;
  Async<void> withdraw(TimePoint deadline) override;

 private:
  const State::Key* stored(const std::string& key) const {
    return store_->known ? store_->known->state.find(key) : nullptr;
  }
  bool has_leaders_label(const Object& pod) const {
    const auto label = pod.labels.find(options_.role_label);
    return label != pod.labels.end() && (label->second == options_.leader_label_value ||
                                         label->second == options_.standby_leader_label_value);
  }
  Object without_role(Object pod) const {
    pod.labels.erase(options_.role_label);
    pod.labels.erase(options_.tmp_role_label);
    return pod;
  }
  Object as_it_should_be(const Object& pod) const;
  Async<void> patch(Object before, Object after, TimePoint deadline);
  Async<void> update(TimePoint deadline);

  std::shared_ptr<KubernetesStore::Impl> store_;
  const Options& options_;
  Signal wake_;
  std::optional<ServedNode> node_;
  bool withdrawn_ = false;
  bool must_list_ = true;
  dcs::Version cleared_for_;  // the lock under which the other Pods have lost the leader's label
};

Object PodLabels::as_it_should_be(const Object& pod) const {
  auto out = without_role(pod);
  for (const auto& one : options_.bootstrap_labels) out.labels.erase(one.first);
  if (withdrawn_) {
    out.annotations.erase(status_annotation);
    return out;
  }
  const auto set_role = [&](const std::string& value, const char* usual) {
    out.labels[options_.role_label] = value;
    if (!options_.tmp_role_label.empty()) out.labels[options_.tmp_role_label] = usual;
  };
  const auto* lock = stored(keys::leader);
  const bool is_primary = node_->role == "primary";
  if (is_primary || node_->role == "standby_leader") {
    // A primary keeps its label while the store is away, and while it takes a deleted lock back.
    const bool keeps = has_leaders_label(pod) && (lock == nullptr || lock->value == options_.pod);
    if (keeps || (store_->holds_lock() && lock->version == cleared_for_))
      set_role(is_primary ? options_.leader_label_value : options_.standby_leader_label_value,
               "primary");
  } else if (node_->role == "replica" && node_->state == "running") {
    set_role(options_.follower_label_value, "replica");
  }
  if (std::ranges::contains(bootstrap_states, node_->state))
    out.labels.insert(options_.bootstrap_labels.begin(), options_.bootstrap_labels.end());
  if (const auto* member = stored(keys::members + options_.pod))
    if (auto status = json::parse(member->value))
      out.annotations[status_annotation] = json::dump(status->set(own_status_mark, true));
  return out;
}

// The condition keeps a delayed request from undoing a later change.
Async<void> PodLabels::patch(Object before, Object after, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  if (before.labels == after.labels && before.annotations == after.annotations)
    co_return Result<void>();
  auto metadata = json::Value::object().set("resourceVersion", before.version);
  metadata.set("labels", difference(before.labels, after.labels));
  metadata.set("annotations", difference(before.annotations, after.annotations));
  const auto body = json::Value::object().set("metadata", std::move(metadata));
  const auto path = store_->path_of("pods/" + before.name);
  const auto answer = co_await store_->api.call("PATCH", path, body, deadline);
  if (!answer) co_return answer.error();
  for (auto& pod : store_->pods)
    if (pod.name == before.name) pod = object_in(*answer);
  co_return Result<void>();
}

Async<void> PodLabels::update(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  dcs::Version lock;
  if (store_->holds_lock() && !withdrawn_) lock = stored(keys::leader)->version;
  if (must_list_ || (lock != dcs::Version{} && lock != cleared_for_)) {
    const auto listed = co_await store_->list_pods(dcs::Freshness::linearizable, deadline);
    if (!listed) co_return listed.error();
  }
  must_list_ = true;  // until all requests have succeeded
  const auto pods = store_->pods;
  // A leader that has died or is cut off can't remove its label.
  for (const auto& pod : pods) {
    if (pod.name == options_.pod || !has_leaders_label(pod) || lock == dcs::Version{}) continue;
    if (!store_->holds_lock()) co_return Error(errc::conflict, "kubernetes: the lock is lost");
    const auto removed = co_await patch(pod, without_role(pod), deadline);
    if (!removed) co_return removed.error();
  }
  cleared_for_ = lock;
  const auto own = std::ranges::find(pods, options_.pod, &Object::name);
  if (own == pods.end()) {
    must_list_ = false;  // the store's reads list the Pods again
    store_->warn_rarely(
        "own pod",
        fmt::format("kubernetes: the namespace {} has no Pod {} with the labels {}, "
                    "so no Service finds this node by its role; `name` must be the "
                    "name of the Pod",
                    options_.name_space,
                    options_.pod,
                    json::dump(difference({}, store_->labels))));
    co_return Result<void>();
  }
  const auto patched = co_await patch(*own, as_it_should_be(*own), deadline);
  must_list_ = patched.has_error();
  co_return patched;
}

asio::awaitable<void> PodLabels::run() {
  co_await asio::this_coro::throw_if_cancelled(false);
  net::Backoff pauses(store_->random);
  for (;;) {
    Result<void> done;
    if (node_) done = co_await update(store_->clock.now() + pod_request_limit);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) co_return;
    bool goes_on = false;
    if (done) {
      pauses.reset();
      goes_on = co_await wake_.wait();
    } else {
      const bool lasts = done.error().is(errc::denied) || done.error().is(errc::invalid_argument);
      if (lasts)
        store_->warn_rarely("labels",
                            "Services can't follow this node's role: " + done.error().detail());
      const auto pause = lasts ? Duration(5s) : pauses.next();
      goes_on = co_await sleep_until(store_->clock, store_->clock.now() + pause);
    }
    if (!goes_on) co_return;
  }
}

Async<void> PodLabels::withdraw(TimePoint deadline) {
  withdrawn_ = true;
  auto done = co_await update(deadline);
  if (!done && done.error().is(errc::conflict)) done = co_await update(deadline);
  if (!done && !done.error().is(errc::not_found)) co_return done.error();
  co_return Result<void>();
}

}  // namespace

std::unique_ptr<ServiceRegistry> KubernetesStore::label_pod() {
  return std::make_unique<PodLabels>(impl_);
}

}  // namespace spilo::kubernetes
