// Opens the store that the section `kubernetes` configures.
#include <fmt/format.h>

#include <utility>

#include "config/readers.hpp"
#include "kubernetes/src/kubernetes_store.hpp"
#include "names.hpp"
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

Result<Access> access_of(const config::Section& section) {
  auto sources = AccessSources::of_this_process();
  sources.kubeconfig = section.text("kubeconfig", sources.kubeconfig);
  sources.context = section.text("context");
  auto access = find_access(sources);
  if (!access) return access.error().in("kubernetes");

  if (auto ca_file = section.text("cacert"); !ca_file.empty()) {
    access->tls.ca_file = std::move(ca_file);
    access->ca_data.clear();
  }
  return access;
}

std::string credentials_text(const Access& access) {
  auto parts = access.plugin.command;
  for (const auto& [name, value] : access.plugin.environment) parts.push_back(name + "=" + value);
  parts.insert(parts.end(),
               {access.token,
                access.token_file,
                access.ca_data,
                access.cert_data,
                access.key_data,
                access.tls.ca_file,
                access.tls.cert_file,
                access.tls.key_file});
  return fmt::format("{}", fmt::join(parts, "\n"));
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

  auto access = access_of(section);
  if (!access) return access.error();
  options.access = std::move(*access);
  // Only a URL can leave the namespace out. It then means the same as for kubectl.
  for (const auto& name : {options.access.name_space, section.text("namespace")})
    if (!name.empty()) options.name_space = name;
  if (!is_dns_label(options.name_space))
    return refuse(fmt::format("\"{}\" is no name of a namespace", options.name_space));

  OpenedStore out;
  out.description = fmt::format(
      "kubernetes {}, namespace {}", options.access.server.origin(), options.name_space);
  out.outside_credentials = credentials_text(options.access);
  const bool has_plugin = !options.access.plugin.command.empty();
  auto store = std::make_unique<KubernetesStore>(std::move(executor), clock, std::move(options));
  if (has_plugin) out.log_in = std::bind_front(&KubernetesStore::log_in, store.get());
  if (!request.client.empty()) out.registry = store->label_pod();
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) -> Result<void> {
    auto next = access_of(config::Section(changed.own_settings, ""));
    if (!next) return next.error();
    used->use_credentials(std::move(*next));
    return {};
  };
  out.clusters = std::bind_front(&KubernetesStore::clusters, store.get());
  out.discard = std::bind_front(&KubernetesStore::discard, store.get());
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_kubernetes = &open_store;

}  // namespace spilo::kubernetes
