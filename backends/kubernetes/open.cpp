// Opens the store that the section `kubernetes` configures.
#include <fmt/format.h>

#include <utility>

#include "../../libspilo/src/config/readers.hpp"
#include "names.hpp"
#include "spilo/kubernetes/kubernetes_store.hpp"
#include "spilo/open_store.hpp"

namespace spilo::kubernetes {
namespace {

void read_labels(const config::Section& section, Options& out) {
  for (auto& label : section.pairs("labels")) out.labels.insert(std::move(label));
  for (auto& label : section.pairs("bootstrap_labels"))
    out.bootstrap_labels.insert(std::move(label));
  for (const auto& [key, value] :
       {std::pair("scope_label", &out.scope_label),
        std::pair("role_label", &out.role_label),
        std::pair("leader_label_value", &out.leader_label_value),
        std::pair("follower_label_value", &out.follower_label_value),
        std::pair("standby_leader_label_value", &out.standby_leader_label_value),
        std::pair("tmp_role_label", &out.tmp_role_label)})
    if (auto text = section.text(key); !text.empty()) *value = std::move(text);
}

void read_endpoints(const config::Section& section, Options& out) {
  out.use_endpoints = section.flag("use_endpoints", false);
  out.pod_ip = section.text("pod_ip");
  const auto* ports = section.find("ports");
  if (ports == nullptr || !ports->is_array() || ports->as_array()->empty()) return;
  out.ports.clear();
  for (const auto& one : *ports->as_array()) {
    const config::Section port(one, "");
    out.ports.push_back({port.text("name"),
                         static_cast<int>(port.integer("port", 5432)),
                         port.text("protocol", "TCP")});
  }
}

}  // namespace

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const auto refuse = [](const std::string& why) {
    return Error(errc::invalid_argument, "kubernetes: " + why);
  };
  const config::Section section(request.options.own_settings, "");
  if (section.find("unknown_in_url") != nullptr)
    return refuse(fmt::format("the URL has \"{}\", which is no key of the section `kubernetes`",
                              section.text("unknown_in_url")));
  if (!is_scope(request.options.scope.str())) return refuse(scope_rule);
  Options options;
  options.scope = request.options.scope;
  options.pod = request.client;
  options.seed = request.seed;
  options.logger = request.log;
  options.passive_reads = request.must_exist;
  read_labels(section, options);
  read_endpoints(section, options);
  if (options.use_endpoints && !options.pod.empty() && options.pod_ip.empty())
    return refuse("use_endpoints needs pod_ip; set PATRONI_KUBERNETES_POD_IP from status.podIP");

  auto sources = AccessSources::of_this_process();
  sources.kubeconfig = section.text("kubeconfig", sources.kubeconfig);
  sources.context = section.text("context");
  auto access = find_access(sources);
  if (!access) return access.error().in("kubernetes");
  options.access = std::move(*access);
  if (auto ca_file = section.text("cacert"); !ca_file.empty()) {
    options.access.tls.ca_file = std::move(ca_file);
    options.access.ca_data.clear();
  }
  // Only a URL can leave the namespace out. It then means the same as for kubectl.
  for (const auto& name : {options.access.name_space, section.text("namespace")})
    if (!name.empty()) options.name_space = name;
  if (!is_dns_label(options.name_space))
    return refuse(fmt::format("\"{}\" is no name of a namespace", options.name_space));

  OpenedStore out;
  out.description = fmt::format(
      "kubernetes {}, namespace {}", options.access.server.origin(), options.name_space);
  auto store = std::make_unique<KubernetesStore>(std::move(executor), clock, std::move(options));
  if (!request.client.empty()) out.registry = store->label_pod();
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_kubernetes = &open_store;

}  // namespace spilo::kubernetes
