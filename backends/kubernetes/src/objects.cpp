// Reads the objects of a cluster, and changes them with conditional writes.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "../../open_store/src/cluster_names.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"
#include "store_impl.hpp"

namespace spilo::kubernetes {
namespace {

// An answer has only the metadata of an object, but these name the fields that each client has set.
bool has_data(const json::Value& object) {
  const auto& managers = json::items_of(object.find_path("metadata.managedFields"));
  return std::ranges::any_of(managers, [](const json::Value& manager) {
    return manager.find_path("fieldsV1.f:data") != nullptr ||
           manager.find_path("fieldsV1.f:binaryData") != nullptr;
  });
}

// libspilo and Patroni write only annotations, so a ConfigMap with data is an application's. With
// our labels, it would be deleted together with the cluster.
Result<void> check_adoptable(const json::Value& object) {
  if (!has_data(object)) return {};
  return Error(errc::invalid_argument,
               fmt::format("kubernetes: the ConfigMap {} has the data of another application; "
                           "give that ConfigMap or the cluster another name",
                           object_in(object).name));
}

}  // namespace

std::string KubernetesStore::Impl::path_of(std::string_view resource) const {
  return fmt::format("namespaces/{}/{}", net::escaped(options.name_space), resource);
}

std::string KubernetesStore::Impl::objects_path() const {
  return path_of(options.use_endpoints ? "endpoints" : "configmaps");
}

void KubernetesStore::Impl::warn_rarely(const std::string& topic, const std::string& text) {
  const auto [last, is_first] = warned_at.try_emplace(topic, clock.now());
  if (!is_first && clock.now() < last->second + 1h) return;
  last->second = clock.now();
  options.logger.write(LogLevel::warning, text);
}

// A write that would let the annotations grow beyond their room is refused.
Result<void> KubernetesStore::Impl::check_room(const Objects& base, const State& draft) const {
  const auto size = size_of(lock_annotations(base, draft, clock.wall_now()));
  const auto room = record::exceeded_room(size_of(base.at[lock_place].annotations), size);
  if (!room) return {};
  return Error(errc::invalid_argument,
               fmt::format("kubernetes: the keys of the cluster would take {} bytes, and the limit "
                           "is {}, because an object has room for 256 KiB of annotations; shorten "
                           "the cluster's configuration, or set max_timelines_history",
                           size,
                           *room));
}

void KubernetesStore::Impl::warn_of_loss() {
  options.logger.warning("kubernetes: the object {}, which holds the lock, was deleted",
                         known->at[lock_place].name);
}

// One list shows all four objects as of one moment.
Async<Known> KubernetesStore::Impl::list(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto asked = clock.now();
  const auto known_before = known;
  for (;;) {
    const auto answer = co_await api.get(objects_path() + selector, deadline);
    if (!answer) {
      if (!answer.error().is(errc::cancelled)) expiry.unanswered();
      co_return answer.error();
    }
    auto objects = std::make_shared<Objects>();
    objects->position = number_in(object_in(*answer).version);
    std::vector<Object> found;
    for (const auto& item : json::items_of(answer->find("items"))) found.push_back(object_in(item));
    // An object that lacks our labels can still hold the lock. The next write adds them.
    const auto lock_name = name_of(lock_place, options.scope.str(), options.use_endpoints);
    if (!std::ranges::contains(found, lock_name, &Object::name)) {
      const auto by_name = co_await api.get(objects_path() + "/" + lock_name, deadline);
      if (!by_name && !by_name.error().is(errc::not_found)) co_return by_name.error();
      if (by_name) found.push_back(object_in(*by_name));
      // The object was created after the list, so the list may lack its copies, too.
      if (by_name && std::ranges::includes(found.back().labels, labels)) continue;
      // An object that has already served as the lock remains the lock.
      if (by_name && !found.back().annotations.contains("renewTime"))
        if (const auto usable = check_adoptable(*by_name); !usable) co_return usable.error();
    }
    for (const auto place : {lock_place, config_place, failover_place, sync_place}) {
      const auto object = std::ranges::find(
          found, name_of(place, options.scope.str(), options.use_endpoints), &Object::name);
      if (object == found.end()) continue;
      if (const auto set = objects->set(place, *object); !set) co_return set.error();
    }
    for (const auto& object : found)
      if (const auto& group = value_of(object.labels, "citus-group"); !group.empty())
        objects->citus_group = group;
    // The versions go back if Kubernetes' etcd is restored.
    accept(objects, asked, known == known_before);
    co_return Known(std::move(objects));
  }
}

// libspilo and Patroni both show the keys that mark a cluster on the object `<scope>-config`.
Async<std::set<std::string>> KubernetesStore::clusters(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto& options = impl_->options;
  auto labels = options.scope_label;
  for (const auto& [name, value] : options.labels)
    if (name != options.scope_label) labels += fmt::format(",{}={}", name, value);
  // A page must fit into one answer, even if each object has 256 KiB of annotations.
  const auto first_page = impl_->objects_path() + "?limit=24&labelSelector=" + net::escaped(labels);

  std::set<std::string> names;
  for (auto page = first_page;;) {
    const auto answer = co_await impl_->api.get(page, deadline);
    if (!answer) co_return answer.error();
    const auto* items = answer->find("items");
    if (items == nullptr || !items->is_array()) co_return names;

    for (const auto& item : *items->as_array()) {
      const auto object = object_in(item);
      const auto scope = value_of(object.labels, options.scope_label);
      if (object.name == name_of(config_place, scope, options.use_endpoints) &&
          std::ranges::any_of(object.annotations, marks_a_cluster, &Annotations::value_type::first))
        names.insert(scope);
    }

    const auto* next = answer->find_path("metadata.continue");
    if (next == nullptr || next->scalar_text().empty()) co_return names;
    page = first_page + "&continue=" + net::escaped(next->scalar_text());
  }
}

Async<Known> KubernetesStore::Impl::write(
    Known base, Place place, Annotations annotations, json::Value body, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto& object = base->at[place];
  const auto name = name_of(place, options.scope.str(), options.use_endpoints);
  auto metadata = json::Value::object().set("labels", difference({}, labels));
  const auto only_labels = json::Value::object().set("metadata", metadata);
  metadata.set("annotations", difference(object.annotations, annotations));
  std::string method = "PATCH";
  auto path = objects_path() + "/" + name;
  if (object.exists()) {
    metadata.set("resourceVersion", object.version);
  } else {
    metadata.set("name", name);
    method = "POST";
    path = objects_path();
  }
  body.set("metadata", std::move(metadata));
  const auto asked = clock.now();
  const auto answer = co_await api.call(method, path, std::move(body), deadline);
  if (answer) {
    auto objects = std::make_shared<Objects>(*base);
    if (const auto set = objects->set(place, object_in(*answer)); !set) co_return set.error();
    accept(objects, asked, false);
    co_return Known(std::move(objects));
  }
  const auto error = answer.error();
  if (error.is(errc::not_found))  // the object was deleted, or the namespace does not exist
    co_return Error(object.exists() ? errc::conflict : errc::unavailable, error.detail());
  if (error.is(errc::conflict) && !object.exists() && place != lock_place) {
    // The object may exist without our labels. With them, the next list shows it.
    const auto existing = co_await api.get(path + "/" + name, deadline);
    if (!existing) co_return existing.error();
    if (const auto usable = check_adoptable(*existing); !usable) co_return usable.error();

    const auto labelled = co_await api.call("PATCH", path + "/" + name, only_labels, deadline);
    if (!labelled) co_return labelled.error();
  }
  if (!error.is(errc::conflict) && !error.is(errc::cancelled)) expiry.unanswered();
  co_return error;
}

// With Endpoints, the lock object is also the address of the primary's Service. The write that
// frees or takes the lock removes the old address. The new one follows when PostgreSQL is promoted.
json::Value KubernetesStore::Impl::addresses_for(const State& draft) const {
  auto body = json::Value::object();
  const auto* lock = draft.find(keys::leader);
  const bool is_ours = lock != nullptr && !session.name.empty() && lock->owner == session.name;
  if (!options.use_endpoints || (lock != nullptr && !is_ours)) return body;
  const auto* member = draft.find(keys::members + options.pod);
  const auto role = member != nullptr ? codec::parse_member({}, member->value).role : "";
  if (!is_ours || options.pod_ip.empty() || (role != "primary" && role != "standby_leader"))
    return body.set("subsets", nullptr);
  auto pod = json::Value::object();
  pod.set("kind", "Pod").set("namespace", options.name_space).set("name", options.pod);
  auto address = json::Value::object().set("ip", options.pod_ip).set("targetRef", std::move(pod));
  auto ports = json::Value::array();
  for (const auto& one : options.ports) {
    auto port = json::Value::object().set("port", one.port).set("protocol", one.protocol);
    if (!one.name.empty()) port.set("name", one.name);
    ports.push(std::move(port));
  }
  auto subset = json::Value::object();
  subset.set("addresses", json::Value::array().push(std::move(address))).set("ports", ports);
  return body.set("subsets", json::Value::array().push(std::move(subset)));
}

Async<Known> KubernetesStore::Impl::store(Known base,
                                          State draft,
                                          record::Purpose,
                                          TimePoint deadline) {
  // A new object is created empty, because its resourceVersion starts the count of revisions.
  if (!base->exists())
    return write(base, lock_place, Annotations(), json::Value::object(), deadline);
  return write(base,
               lock_place,
               lock_annotations(*base, draft, clock.wall_now()),
               addresses_for(draft),
               deadline);
}

Async<void> KubernetesStore::discard(TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const auto objects = co_await impl_->list(deadline);
  if (!objects) co_return objects.error();

  for (const auto& object : (*objects)->at) {
    if (!object.exists()) continue;
    const auto path = impl_->objects_path() + "/" + object.name;
    const auto deleted = co_await impl_->api.call("DELETE", path, json::Value(), deadline);
    if (!deleted) co_return deleted.error();
  }
  co_return Result<void>();
}

Async<Known> KubernetesStore::Impl::write_copies(Known base, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  for (const auto place : {sync_place, config_place, failover_place}) {
    auto annotations = copy_annotations(*base, place);
    if (!annotations) continue;
    auto written =
        co_await write(base, place, std::move(*annotations), json::Value::object(), deadline);
    if (!written) co_return written.error();
    base = std::move(*written);
  }
  co_return base;
}

Async<void> KubernetesStore::Impl::update_copies(Known base, TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  const bool must_succeed = is_mixed() && copy_annotations(*base, sync_place).has_value();
  // No node of libspilo depends on the copies, so they must not delay an operation for long.
  if (!must_succeed) deadline = std::min(deadline, clock.now() + 2s);
  auto done = co_await write_copies(base, deadline);
  for (int tries = 0; tries < 3 && !done && done.error().is(errc::conflict); ++tries) {
    done = co_await settle(deadline);
    if (done) done = co_await write_copies(*done, deadline);
  }
  if (done) co_return Result<void>();
  if (must_succeed) co_return done.error().in("writing `sync` for Patroni's nodes");
  if (done.error().is(errc::denied) || done.error().is(errc::invalid_argument))
    warn_rarely("copies", "Patroni's tools show old values: " + done.error().detail());
  co_return Result<void>();
}

}  // namespace spilo::kubernetes
