// The section `kubernetes`, its URL and kubeconfigs. No case here connects to a server.
#include <boost/asio/io_context.hpp>
#include <fstream>

#include "kubernetes/src/access.hpp"
#include "spilo/config/load.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/process.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

constexpr const char* two_contexts =
    "current-context: a\n"
    "contexts:\n"
    "- {name: a, context: {cluster: one, user: u, namespace: shop}}\n"
    "- {name: b, context: {cluster: two}}\n"
    "- {name: c, context: {cluster: two, user: old}}\n"
    "clusters:\n"
    "- {name: one, cluster: {server: 'https://127.0.0.1:1', certificate-authority: ca.crt}}\n"
    "- {name: two, cluster: {server: 'https://127.0.0.1:2/k8s/c1'}}\n"
    "users:\n"
    "- {name: u, user: {tokenFile: token}}\n"
    "- {name: old, user: {auth-provider: {name: gcp}}}\n";

std::string refusal_of(const kubernetes::AccessSources& sources) {
  const auto access = kubernetes::find_access(sources);
  return access ? "" : access.error().detail();
}

config::LoadedCtl load_section(const std::string& text) {
  return config::load_ctl({}, {{"PATRONI_CONFIGURATION", text}});
}

}  // namespace

TEST_CASE("kubernetes: a kubeconfig is chosen and merged as kubectl does") {
  const TempDir dir;
  std::filesystem::create_directory(dir / ".kube");
  std::ofstream(dir / ".kube/config") << two_contexts;
  std::ofstream(dir / "first") << "current-context: b\n";
  kubernetes::AccessSources sources;
  sources.home = dir.path();
  sources.service_account = dir / "account";
  const auto usual = kubernetes::find_access(sources).value();
  CHECK(usual.server.port() == 1);
  CHECK(usual.name_space == "shop");
  CHECK(usual.tls.ca_file == dir / ".kube/ca.crt");
  CHECK(usual.token_file == dir / ".kube/token");

  sources.pod_host = "::1";
  CHECK(refusal_of(sources).find("automountServiceAccountToken") != std::string::npos);
  sources.kubeconfig = dir / "missing" + ":" + dir / "first" + ":" + dir / ".kube/config";
  CHECK(kubernetes::find_access(sources).value().server.target() == "/k8s/c1");
  sources.context = "c";
  CHECK(refusal_of(sources).find("auth-provider is not supported") != std::string::npos);
  sources.context = "d";
  CHECK(refusal_of(sources).find("has no context named \"d\"") != std::string::npos);
  sources.kubeconfig = dir / "missing";
  CHECK(refusal_of(sources).find("set KUBECONFIG") != std::string::npos);
}

TEST_CASE("kubernetes: Patroni's variables set the section") {
  const auto loaded = config::load_ctl({},
                                       {{"PATRONI_SCOPE", "demo"},
                                        {"PATRONI_KUBERNETES_NAMESPACE", "shop"},
                                        {"PATRONI_KUBERNETES_LABELS", "{application: spilo}"},
                                        {"PATRONI_KUBERNETES_USE_ENDPOINTS", "true"},
                                        {"PATRONI_KUBERNETES_BYPASS_API_SERVICE", "true"},
                                        {"PATRONI_KUBERNETES_PORTS", "[{name: pg, port: 5432}]"}});
  REQUIRE(loaded.problems.empty());
  const auto& settings = loaded.config->store.own_settings;
  CHECK(settings.get_string("namespace") == "shop");
  CHECK(settings.find("labels")->get_string("application") == "spilo");
  CHECK(settings.get_bool("use_endpoints"));
}

TEST_CASE("kubernetes: its variables do not take a node away from another store") {
  const TempDir dir;
  const auto problems = [&](const std::string& store, config::Environment variables) {
    std::ofstream(dir / "node.yml") << "scope: demo\n" << store;
    variables["PATRONI_KUBERNETES_PORTS"] = "[";
    const auto loaded = config::load({dir / "node.yml"}, variables, {"mine"});
    std::string out;
    for (const auto& problem : loaded.problems)
      if (problem.path == "PATRONI_KUBERNETES_PORTS") out += problem.message;
    return out;
  };
  const std::string because = "has no effect, because the store is ";
  CHECK(problems("sqlite: {path: /tmp/store.db}", {}) == because + "sqlite");
  CHECK(problems("mine: {}", {}) == because + "mine");
  CHECK(problems("", {{"PATRONI_ZOOKEEPER_HOSTS", "z1"}}) == because + "zookeeper");
  CHECK(problems("zookeeper: {hosts: [z1]}\nkubernetes: {}", {}).starts_with("must be a list"));

  const auto loaded = config::load_ctl(
      {}, {{"PATRONI_ZOOKEEPER_HOSTS", "z1"}, {"PATRONI_KUBERNETES_NAMESPACE", "shop"}});
  REQUIRE(loaded.config.has_value());
  CHECK(loaded.config->store.own_section == "zookeeper");
}

TEST_CASE("kubernetes: `namespace` at the top replaces that of the section, unless it is a path") {
  const auto name_space = [](const std::string& top) {
    const auto loaded = load_section("{namespace: " + top + ", kubernetes: {namespace: shop}}");
    return loaded.config->store.own_settings.get_string("namespace");
  };
  CHECK(name_space("other") == "other");
  CHECK(name_space("/service/") == "shop");
}

TEST_CASE("kubernetes: settings that the API server would refuse are errors") {
  const std::pair<const char*, const char*> rows[] = {
      {"{scope: My_Cluster, kubernetes: {}}", "scope"},
      {"kubernetes: {namespace: a/b}", "kubernetes.namespace"},
      {"kubernetes: {labels: {a: 'b,c=d'}}", "kubernetes.labels"},
      {"kubernetes: {role_label: 'my role'}", "kubernetes.role_label"},
      {"kubernetes: {leader_label_value: replica}", "kubernetes.leader_label_value"},
      {"kubernetes: {use_endpoints: true, pod_ip: 127.0.0.1}", "kubernetes.pod_ip"},
      {"kubernetes: {use_endpoints: true, ports: [5432]}", "kubernetes.ports"},
      {"kubernetes: {use_endpoints: true, ports: [{name: a}, {name: a}]}", "kubernetes.ports"}};
  for (const auto& row : rows) {
    CAPTURE(row.first);
    const auto loaded = load_section(row.first);
    CHECK(!loaded.config);
    REQUIRE(loaded.problems.size() == 1);
    CHECK(loaded.problems.front().path == row.second);
  }
}

TEST_CASE("kubernetes: a URL names the namespace and keys of the section") {
  const TempDir dir;
  std::ofstream(dir / "config") << two_contexts;
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  const auto opened = [&](const std::string& name_space, const std::string& more) {
    StoreRequest request;
    request.options = config::parse_store_url("kubernetes://" + name_space +
                                              "?kubeconfig=" + dir / "config" + more)
                          .value();
    request.options.scope = Scope("demo");
    const auto store = open_store(io.get_executor(), clock, request);
    return store ? store->description : store.error().detail();
  };
  CHECK(opened("", "") == "kubernetes https://127.0.0.1:1, namespace shop");
  CHECK(opened("db", "&context=b") == "kubernetes https://127.0.0.1:2, namespace db");
  CHECK(opened("db", "&contxt=b").find("\"contxt\"") != std::string::npos);
  CHECK(opened("a b", "").find("no name of a namespace") != std::string::npos);
  CHECK(json::dump(config::parse_store_url("kubernetes://?labels=a=b,c=d")->own_settings) ==
        R"({"namespace":"","labels":{"a":"b","c":"d"}})");
}

TEST_CASE("kubernetes: a section without `kubeconfig` uses the variable KUBECONFIG") {
  const TempDir dir;
  std::ofstream(dir / "config") << two_contexts;
  ::setenv("KUBECONFIG", (dir / "config").c_str(), 1);
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  StoreRequest request;
  request.options = load_section("{scope: demo, kubernetes: {use_endpoints: true}}").config->store;
  CHECK(open_store(io.get_executor(), clock, request).value().description ==
        "kubernetes https://127.0.0.1:1, namespace default");
  request.client = "n1";
  CHECK(open_store(io.get_executor(), clock, request).error().detail().find("needs pod_ip") !=
        std::string::npos);
}
