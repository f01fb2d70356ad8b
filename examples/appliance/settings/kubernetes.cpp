#include <string>
#include <utility>

#include "appliance/settings/steps.hpp"
#include "appliance/settings/variables.hpp"
#include "config/yaml.hpp"
#include "model/spelling.hpp"

namespace appliance {

using namespace common;
using namespace spilo;

namespace {

constexpr const char* kubernetes_switch = "DCS_ENABLE_KUBERNETES_API";

// Sets the key of the section `kubernetes` that has the name of the variable.
void set_kubernetes_key(Draft& draft, const std::string& variable) {
  const auto key = "kubernetes." + lower_case(variable.substr(variable.find('_') + 1));
  const auto text = draft.value(variable);
  if (text.empty()) return;
  if (find_variable(variable)->type != Type::yaml)
    return draft.set(key, text, draft.source(variable));
  const auto parsed = config::parse_yaml(text);
  if (!parsed || !parsed->value.is_object())
    return draft.error(variable,
                       "must hold names and values, such as {\"application\": \"spilo\"}");
  draft.set(key, parsed->value, draft.source(variable));
}

}  // namespace

// NAMESPACE is a part of the path of the backups. So clusters of the same name in two namespaces of
// Kubernetes can share a bucket.
config::Environment with_pod_namespace(config::Environment environment) {
  Lookup lookup(environment);
  const auto* wanted = lookup.find(kubernetes_switch);
  if (wanted == nullptr || flag_of(*wanted) != true || lookup.find("NAMESPACE") != nullptr)
    return environment;
  const auto* own = lookup.find("POD_NAMESPACE");
  environment["NAMESPACE"] = own != nullptr ? *own : std::string("default");
  return environment;
}

void set_kubernetes(Draft& draft) {
  if (!draft.flag(kubernetes_switch)) return;
  draft.store_switches["kubernetes"] = kubernetes_switch;
  if (draft.given("KUBERNETES_SERVICE_HOST") == nullptr)
    draft.error(kubernetes_switch,
                "works only in a Pod, but KUBERNETES_SERVICE_HOST is not set; name another store, "
                "such as ETCD3_HOSTS");
  draft.set("kubernetes.namespace", draft.value("NAMESPACE"), draft.source("POD_NAMESPACE"));
  for (const char* variable : {"KUBERNETES_LABELS",
                               "KUBERNETES_SCOPE_LABEL",
                               "KUBERNETES_ROLE_LABEL",
                               "KUBERNETES_LEADER_LABEL_VALUE",
                               "KUBERNETES_STANDBY_LEADER_LABEL_VALUE",
                               "KUBERNETES_BOOTSTRAP_LABELS"})
    set_kubernetes_key(draft, variable);
  // The Zalando operator always sets HUMAN_ROLE. It can't read a configuration that has `quorum`.
  if (draft.given("HUMAN_ROLE") != nullptr)
    draft.set("bootstrap.dcs.synchronous_mode", true, by_default);
  // The Spilo image takes any value for true. With another meaning, a cluster that changes its image
  // would have two locks.
  constexpr const char* configmaps = "KUBERNETES_USE_CONFIGMAPS";
  const bool endpoints = draft.given(configmaps) == nullptr;
  if (flag_of(draft.value(configmaps)) == false)
    draft.warning(configmaps, "chooses ConfigMaps with any value; remove it to use Endpoints");
  draft.set("kubernetes.use_endpoints", endpoints, draft.source(configmaps));
  if (!endpoints) return;
  if (const auto* address = draft.given("POD_IP"))
    draft.set("kubernetes.pod_ip", *address, "POD_IP");
  // The Service finds its port by this name.
  auto port = json::Value::object();
  port.set("name", "postgresql").set("port", number_of(draft.value("PGPORT")).value_or(0));
  draft.set("kubernetes.ports", json::Array{std::move(port)}, draft.source("PGPORT"));
}

}  // namespace appliance
