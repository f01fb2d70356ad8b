// The command `check`.
#include "rollout/release.hpp"
#include "rollout/volumes.hpp"

namespace rollout {
namespace {

// An earlier Job may still wait for a broken Pod. A completed one would keep `kubectl apply` from
// running its plan again.
void remove_earlier_jobs(Release& release) {
  const auto found = release.api.call(
      "GET", jobs, fmt::format("?labelSelector={}%3D{}", control_key, release.plan.name));
  for (const auto& job : list_at(found, "items"))
    if (annotation_of(job, id_key) != release.plan.id)
      release.api.remove(
          jobs, text_at(job, "metadata.name"), text_at(job, "metadata.uid"), "Background");
}

// The Pods run on without their StatefulSet, and the new one adopts them. If this program is killed
// in between, the release's manifest creates the StatefulSet.
void recreate(Release& release, const json::Value& present, const json::Value& wanted) {
  auto& api = release.api;
  const auto& name = release.plan.name;
  const auto uid = text_at(present, "metadata.uid");

  release.say(fmt::format("recreating the StatefulSet {} with new sizes; its Pods run on", name));
  api.remove(stateful_sets, name, uid, "Orphan");
  while (text_at(api.get(stateful_sets, name), "metadata.uid") == uid)
    release.wait_because("the old StatefulSet still has its Pods");
  if (api.call("POST", stateful_sets, "", wanted, {conflict}).is_null()) return;

  // Server-side apply refuses to change fields that belong to another program, such as this one.
  const char* owners = "metadata.managedFields";
  api.call("PATCH", stateful_sets, "/" + name, nested(owners, value_at(present, owners)));
}

// Kubernetes has added this field to StatefulSets of older charts, and refuses it beside OnDelete.
// Server-side apply can't remove a field that no manifest had.
void allow_on_delete(Release& release, const json::Value& stateful_set) {
  const char* field = "spec.updateStrategy.rollingUpdate";
  if (!value_at(stateful_set, field).is_null())
    release.api.call("PATCH", stateful_sets, "/" + release.plan.name, nested(field, nullptr));
}

}  // namespace

void check(Release& release) {
  auto& api = release.api;
  const auto& plan = release.plan;

  const auto present = api.get(stateful_sets, plan.name);
  const auto configuration = release.configuration();
  with_settings(configuration.value_or(json::Value::object()), plan);
  // A cluster that has not been created has no commits to lose.
  if (configuration) require_leader_stays(present, release.cluster().leader, plan);

  const auto resized = present.is_null() ? std::nullopt : with_sizes(present, plan);
  release.expand_claims(Release::Run::dry);
  // The API server reports the existing name only after validation and admission.
  if (resized) api.call("POST", stateful_sets, "?dryRun=All", *resized, {conflict});
  release.say("the new values can be applied");

  remove_earlier_jobs(release);
  if (resized) recreate(release, present, *resized);
  allow_on_delete(release, present);
}

}  // namespace rollout
