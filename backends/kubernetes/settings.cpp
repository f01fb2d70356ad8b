// The section `kubernetes` of a configuration.
#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <sstream>

#include "config/store_settings.hpp"
#include "core/comma_list.hpp"
#include "core/percent_encoding.hpp"
#include "names.hpp"

namespace spilo::config::kubernetes {
namespace {

using namespace spilo::kubernetes;

constexpr std::string_view sections[] = {"kubernetes"};
constexpr std::string_view reloadable[] = {"kubeconfig", "context", "cacert"};
constexpr Key keys[] = {
    {"namespace", Kind::name, "`default`", "namespace of the Pods"},
    {"labels", Kind::object, "", "labels of the cluster's Pods and objects"},
    {"scope_label", Kind::text, "`cluster-name`", "label with the cluster's name"},
    {"role_label", Kind::text, "`role`", "label with a Pod's role"},
    {"leader_label_value", Kind::name, "`primary`", "its value for the leader"},
    {"standby_leader_label_value", Kind::name},
    {"follower_label_value", Kind::name, "`replica`", "its value for a running replica"},
    {"tmp_role_label", Kind::text, "", "second role label, with the default values"},
    {"bootstrap_labels", Kind::object, "", "labels of a Pod while its data are created"},
    {"use_endpoints", Kind::boolean, "`false`", "Endpoints instead of ConfigMaps"},
    {"pod_ip", Kind::text, "", "address in the leader's Endpoints"},
    {"ports", Kind::list, "only 5432", "their ports: `name`, `port`, `protocol`"},
    {"kubeconfig", Kind::text, "", "default: `KUBECONFIG`, the Pod's account, `~/.kube/config`"},
    {"context", Kind::text, "", "default: the current one"},
    {"cacert", Kind::text, "", "CA certificate for the server's certificate"},
    {"bypass_api_service", Kind::boolean, "", "no effect", Use::ignored},
    {"retriable_http_codes", Kind::any, "", "", Use::ignored}};

void check_labels(const Section& section, Reporter& report) {
  const auto check = [&](const char* key, const std::string& text, bool is_name) {
    if (is_name ? is_label_name(text) : is_label_value(text)) return;
    report.error(section.path_of(key),
                 fmt::format("\"{}\" is no {} of a label: use at most 63 letters, digits, '-', '_' "
                             "and '.'",
                             text,
                             is_name ? "name" : "value"));
  };
  for (const char* key : {"labels", "bootstrap_labels"})
    for (const auto& [name, value] : section.pairs(key)) {
      check(key, name, true);
      check(key, value, false);
    }
  for (const char* key : {"scope_label", "role_label", "tmp_role_label"})
    if (!section.text(key).empty()) check(key, section.text(key), true);
  for (const char* key : {"leader_label_value", "standby_leader_label_value"}) {
    check(key, section.text(key), false);
    if (section.text(key, "primary") == section.text("follower_label_value", "replica"))
      report.error(section.path_of(key),
                   "must differ from follower_label_value, or a Service can't find the leader");
  }
  check("follower_label_value", section.text("follower_label_value"), false);
}

// Kubernetes refuses Endpoints with a loopback or link-local address.
bool is_pod_address(const std::string& text) {
  in_addr four{};
  in6_addr six{};
  if (::inet_pton(AF_INET, text.c_str(), &four) == 1)
    return four.s_addr != 0 && !text.starts_with("127.") && !text.starts_with("169.254.");
  return ::inet_pton(AF_INET6, text.c_str(), &six) == 1 && !IN6_IS_ADDR_UNSPECIFIED(&six) &&
         !IN6_IS_ADDR_LOOPBACK(&six) && !IN6_IS_ADDR_LINKLOCAL(&six);
}

// The address and the ports are part of each renewal. A mistake in them would cost the lock.
void check_endpoints(const Section& section, Reporter& report) {
  if (const auto ip = section.text("pod_ip"); !ip.empty() && !is_pod_address(ip))
    report.error(section.path_of("pod_ip"),
                 fmt::format("must be the IP address of the Pod, but is \"{}\"", ip));
  const auto* ports = section.find("ports");
  if (ports == nullptr || !ports->is_array()) return;
  std::set<std::string> names;
  for (const auto& one : *ports->as_array()) {
    const Section port(one, "");
    const auto name = port.text("name");
    const auto number = port.integer("port", 5432);
    const auto protocol = port.text("protocol", "TCP");
    const bool named = is_dns_label(name) || (name.empty() && ports->as_array()->size() == 1);
    if (!one.is_object() || !named || !names.insert(name).second || number < 1 || number > 65535 ||
        (protocol != "TCP" && protocol != "UDP" && protocol != "SCTP"))
      report.error(section.path_of("ports"),
                   fmt::format("must list ports such as {{name: postgresql, port: 5432}}, each "
                               "with a name of its own, but has {}",
                               json::dump(one)));
  }
}

void read(const json::Value& document,
          const Section& section,
          StoreOptions& options,
          Reporter& report) {
  // With the defaults filled in, two sections that mean the same are equal.
  auto out = json::Value::object();
  for (const Key& key : keys) {
    const auto* given = section.find(key.name);
    const auto usual = default_value(key.initial);
    if (given != nullptr || !usual.empty())
      out.set(std::string(key.name), given != nullptr ? *given : usual);
  }
  out.set("use_endpoints", section.flag("use_endpoints", false));
  auto name_space = section.text("namespace", "default");
  // In Patroni, `namespace` at the top replaces that of the section. A path is for other stores.
  if (const auto top = Section(document, "").text("namespace"); is_dns_label(top)) {
    if (section.find("namespace") != nullptr && top != name_space)
      report.warning(section.path_of("namespace"),
                     fmt::format("has no effect beside `namespace: {}`; remove one of them", top));
    name_space = top;
  }
  if (!is_dns_label(name_space))
    report.error(section.path_of("namespace"),
                 fmt::format("must be the name of a namespace, but is \"{}\"", name_space));
  options.own_settings = out.set("namespace", name_space);
  if (!options.scope.empty() && !is_scope(options.scope.str()))
    report.error("scope", fmt::format("is \"{}\", but {}", options.scope.str(), scope_rule));
  check_labels(section, report);
  if (section.flag("use_endpoints", false)) check_endpoints(section, report);
}

// `place` is NAMESPACE?KEY=VALUE&…, with the keys of the section. Labels are written as a=b,c=d.
// open_store() reports unknown keys.
void from_url(const std::string& place, StoreOptions& out) {
  const auto query = std::min(place.find('?'), place.size());
  auto& settings = out.own_settings.set("namespace", trimmed_slashes(place.substr(0, query)));
  std::istringstream pairs(place.substr(std::min(query + 1, place.size())));
  for (std::string pair; std::getline(pairs, pair, '&');) {
    const auto equals = std::min(pair.find('='), pair.size());
    const auto key = pair.substr(0, equals);
    const auto value = percent_decoded(pair.substr(std::min(equals + 1, pair.size())));
    if (!std::ranges::contains(keys, key, &Key::name)) {
      settings.set("unknown_in_url", key);
    } else if (key == "labels") {
      auto labels = json::Value::object();
      for (const auto& label : split_list(value))
        labels.set(label.substr(0, label.find('=')), label.substr(label.find('=') + 1));
      settings.set(key, std::move(labels));
    } else {
      settings.set(key, value);
    }
  }
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{labels: {application: spilo}}",
          .in_patroni = true,
          .read = read,
          .from_url = from_url,
          .validate = check_tls_files,
          .reloadable = reloadable,
          // Manifests of Pods set the variables even if the cluster uses another store. A node that
          // followed them would leave its cluster, and could become a second primary.
          .variables_yield = true};
}

}  // namespace spilo::config::kubernetes
