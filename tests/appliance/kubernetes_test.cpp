// The variables that make the Kubernetes API the store. tests/pods/operator_test.sh runs them in Pods.
#include <doctest/doctest.h>

#include <string>
#include <utility>

#include "appliance/settings/configure.hpp"
#include "support/text.hpp"

using spilo::config::Environment;
using spilo::test::joined;

namespace {

appliance::Configuration in_pod(Environment variables) {
  appliance::Facts facts;
  facts.host_name = "demo-0";
  facts.engines = {{17, "/usr/lib/postgresql/17/bin"}};
  variables.merge(Environment{{"SCOPE", "demo"},
                              {"DCS_ENABLE_KUBERNETES_API", "true"},
                              {"KUBERNETES_SERVICE_HOST", "10.0.0.1"},
                              {"KUBERNETES_SERVICE_PORT", "443"},
                              {"POD_IP", "10.1.0.7"},
                              {"PGPASSWORD_SUPERUSER", "one"},
                              {"PGPASSWORD_STANDBY", "two"}});
  return appliance::configure(variables, facts);
}

}  // namespace

TEST_CASE("appliance: the variables of Kubernetes, and their keys") {
  const struct {
    Environment given;
    std::string key;
    std::string value;
  } rows[] = {
      {{}, "namespace", R"("default")"},
      {{}, "labels", R"({"application":"spilo"})"},
      {{}, "scope_label", R"("version")"},
      {{}, "role_label", R"("spilo-role")"},
      {{}, "leader_label_value", R"("master")"},
      {{}, "standby_leader_label_value", R"("master")"},
      {{}, "use_endpoints", "true"},
      {{}, "pod_ip", R"("10.1.0.7")"},
      {{{"PGPORT", "6000"}}, "ports", R"([{"name":"postgresql","port":6000}])"},
      {{{"POD_NAMESPACE", "shop"}}, "namespace", R"("shop")"},
      {{{"KUBERNETES_USE_CONFIGMAPS", "true"}}, "use_endpoints", "false"},
      {{{"KUBERNETES_USE_CONFIGMAPS", "enabled"}}, "use_endpoints", "false"},
      {{{"KUBERNETES_USE_CONFIGMAPS", ""}}, "use_endpoints", "true"},
      {{{"KUBERNETES_LABELS", R"({"a.b/c": "d"})"}}, "labels", R"({"a.b/c":"d"})"},
      {{{"KUBERNETES_BOOTSTRAP_LABELS", R"({"a": "true"})"}},
       "bootstrap_labels",
       R"({"a":"true"})"},
      {{{"KUBERNETES_SCOPE_LABEL", "cluster-name"}}, "scope_label", R"("cluster-name")"},
      {{{"KUBERNETES_ROLE_LABEL", "role"}}, "role_label", R"("role")"},
      {{{"KUBERNETES_LEADER_LABEL_VALUE", "primary"}}, "leader_label_value", R"("primary")"},
      {{{"KUBERNETES_STANDBY_LEADER_LABEL_VALUE", "s"}}, "standby_leader_label_value", R"("s")"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.key);
    const auto made = in_pod(row.given);
    CHECK(joined(made.errors) + joined(made.warnings) == "");
    const auto* found = made.document.find_path("kubernetes." + row.key);
    REQUIRE(found != nullptr);
    CHECK(spilo::json::dump(*found) == row.value);
  }
}

TEST_CASE("appliance: KUBERNETES_USE_CONFIGMAPS=false chooses ConfigMaps, with a warning") {
  const auto made = in_pod({{"KUBERNETES_USE_CONFIGMAPS", "false"}});
  CHECK(joined(made.errors) == "");
  CHECK(joined(made.warnings).starts_with("KUBERNETES_USE_CONFIGMAPS: chooses ConfigMaps"));
  CHECK(spilo::json::dump(*made.document.find_path("kubernetes.use_endpoints")) == "false");
}

TEST_CASE("appliance: under the Zalando operator, synchronous_mode is a boolean") {
  const char* key = "bootstrap.dcs.synchronous_mode";
  const auto made = in_pod({{"HUMAN_ROLE", "zalandos"}, {"PGPORT", "5432"}});
  REQUIRE(made.document.find_path(key) != nullptr);
  CHECK(spilo::json::dump(*made.document.find_path(key)) == "true");
  CHECK(in_pod({}).document.find_path(key) == nullptr);
}

TEST_CASE("appliance: clusters of one name in two namespaces have their own backups") {
  const auto address = [](const char* name_space) {
    return in_pod({{"BACKUP_DIRECTORY", "/b"}, {"POD_NAMESPACE", name_space}}).backups.own.address;
  };
  CHECK(address("shop") == "/b/shop-demo");
  CHECK(address("test") == "/b/test-demo");
}

TEST_CASE("appliance: a mistake in the variables of Kubernetes is named") {
  const std::pair<Environment, std::string> rows[] = {
      {{{"KUBERNETES_SERVICE_HOST", ""}}, "DCS_ENABLE_KUBERNETES_API: works only in a Pod"},
      {{{"KUBERNETES_LABELS", "application=spilo"}}, "KUBERNETES_LABELS: must hold names"},
      {{{"ETCD_HOST", "etcd:2379"}}, "ETCD_HOST: names one store, and DCS_ENABLE_KUBERNETES_API"},
  };
  for (const auto& row : rows) {
    const auto errors = joined(in_pod(row.first).errors);
    CHECK_MESSAGE(errors.starts_with(row.second), errors);
  }
}

TEST_CASE("appliance: the default of NAMESPACE does not replace the namespace of Kubernetes") {
  const auto made = in_pod({{"DCS_ENABLE_KUBERNETES_API", ""},
                            {"SPILO_CONFIGURATION", "kubernetes: {namespace: shop}"}});
  CHECK(joined(made.errors) + joined(made.warnings) == "");
}

TEST_CASE("appliance: with another store, the variables of Kubernetes have no effect") {
  for (const std::string name : {"KUBERNETES_ROLE_LABEL", "KUBERNETES_USE_CONFIGMAPS"}) {
    const auto made =
        in_pod({{"DCS_ENABLE_KUBERNETES_API", ""}, {"ETCD_HOST", "etcd:2379"}, {name, "some"}});
    CHECK(joined(made.errors) == "");
    CHECK(joined(made.warnings).starts_with(name + ": has no effect"));
  }
}
