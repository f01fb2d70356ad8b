// Reads the Pods of a cluster, and finds the members that run Patroni.
#include <algorithm>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

// The Pods have no watch. They are read rarely while all of them run libspilo.
constexpr Duration pods_period = 1min;
constexpr Duration mixed_pods_period = 10s;

bool runs_libspilo(const Object& pod, const State& state) {
  const auto* key = state.find(keys::members + pod.name);
  return key != nullptr && !codec::parse_member({}, key->value).left;
}

bool runs_patroni(const Object& pod) {
  const auto status = json::parse(value_of(pod.annotations, status_annotation));
  return status && status->find("conn_url") != nullptr && !status->get_bool(own_status_mark);
}

}  // namespace

// A node that has changed to libspilo replaces the annotation only after its first member key.
bool KubernetesStore::Impl::is_patronis(const Object& pod) const {
  return pod.name != options.pod && runs_patroni(pod) && !runs_libspilo(pod, known->state);
}

bool KubernetesStore::Impl::is_mixed() const {
  return patroni_leads(known->state) ||
         std::ranges::any_of(pods, [&](const Object& pod) { return is_patronis(pod); });
}

bool KubernetesStore::Impl::may_be_mixed() const {
  return patroni_leads(known->state) || std::ranges::any_of(pods, [&](const Object& pod) {
           return pod.name != options.pod && !runs_libspilo(pod, known->state);
         });
}

TimePoint KubernetesStore::Impl::pods_outdated_at() const {
  return known && may_be_mixed() ? pods_asked_at + mixed_pods_period : TimePoint::max();
}

Async<void> KubernetesStore::Impl::list_pods(dcs::Freshness freshness, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto path = path_of("pods") + selector;
  if (freshness == dcs::Freshness::local_replica) path += "&resourceVersion=0";
  const auto answer = co_await api.get(path, deadline);
  if (!answer) co_return answer.error();
  pods.clear();
  for (const auto& item : json::items_of(answer->find("items"))) pods.push_back(object_in(item));
  list_pods_at = clock.now() + pods_period;
  co_return Result<void>();
}

Async<void> KubernetesStore::Impl::add_patronis_members(std::vector<dcs::Entry>& entries,
                                                        TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const bool needed = is_mixed() || list_pods_at == TimePoint::min();
  if (needed || may_be_mixed() || clock.now() >= list_pods_at) {
    pods_asked_at = clock.now();
    const auto listed = co_await list_pods(dcs::Freshness::local_replica, deadline);
    if (listed && on_news) on_news();
    if (!listed && listed.error().is(errc::denied)) {
      list_pods_at = clock.now() + pods_period;
      warn_rarely("pods", "Members that run Patroni are not seen: " + listed.error().detail());
    } else if (!listed && needed) {
      co_return listed.error();
    }
  }
  for (const auto& pod : pods) {
    if (!is_patronis(pod)) continue;
    const auto key = keys::members + pod.name;
    std::erase_if(entries, [&](const dcs::Entry& entry) { return entry.key == key; });
    entries.emplace_back(key,
                         value_of(pod.annotations, status_annotation),
                         dcs::Version{1, number_in(pod.version)},
                         SessionId(std::string(patroni_session) + pod.name));
  }
  if (is_mixed())
    warn_rarely("mixed",
                "kubernetes: a member runs Patroni. Until the last one is replaced, the cluster is "
                "only as safe as Patroni: that member judges the lock by its wall clock, takes a "
                "deleted lock at once, and reads `sync` apart from the lock. In quorum mode, "
                "replace all Pods in one go");
  co_return Result<void>();
}

}  // namespace spilo::kubernetes
