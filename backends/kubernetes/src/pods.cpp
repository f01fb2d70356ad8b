// Reads the Pods of a cluster, and finds the members that run Patroni.
#include <algorithm>
#include <utility>

#include "spilo/model/keys.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

// While all members run libspilo, the Pods are read only this often.
constexpr Duration pods_period = 1min;

bool runs_patroni(const Object& pod) {
  const auto status = json::parse(value_of(pod.annotations, status_annotation));
  return status && status->find("conn_url") != nullptr && !status->get_bool(own_status_mark);
}

}  // namespace

bool KubernetesStore::Impl::is_mixed() const {
  if (!known) return false;
  // A node that has changed to libspilo replaces the annotation only after its first member key.
  return patroni_leads(known->state) || std::ranges::any_of(pods, [&](const Object& pod) {
           return pod.name != options.pod && runs_patroni(pod) &&
                  known->state.find(keys::members + pod.name) == nullptr;
         });
}

Async<void> KubernetesStore::Impl::list_pods(dcs::Freshness freshness, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  auto path = path_of("pods") + selector;
  if (freshness == dcs::Freshness::local_replica) path += "&resourceVersion=0";
  const auto answer = co_await api.get(path, deadline);
  if (!answer) co_return answer.error();
  pods.clear();
  if (const auto* items = answer->find("items"); items != nullptr && items->is_array())
    for (const auto& item : *items->as_array()) pods.push_back(object_in(item));
  list_pods_at = clock.now() + pods_period;
  co_return Result<void>();
}

Async<void> KubernetesStore::Impl::add_patronis_members(std::vector<dcs::Entry>& entries,
                                                        TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const bool needed = is_mixed() || list_pods_at == TimePoint::min();
  if (needed || clock.now() >= list_pods_at) {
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
    const auto key = keys::members + pod.name;
    if (pod.name == options.pod || !runs_patroni(pod) ||
        std::ranges::count(entries, key, &dcs::Entry::key) > 0)
      continue;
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
