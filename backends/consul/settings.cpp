// The section `consul` of a configuration.
#include <fmt/format.h>

#include <algorithm>

#include "config/store_settings.hpp"
#include "model/spelling.hpp"

namespace spilo::config::consul {
namespace {

constexpr std::string_view sections[] = {"consul"};
constexpr std::string_view reloadable[] = {"token",
                                           "cacert",
                                           "cert",
                                           "key",
                                           "key_password",
                                           "verify",
                                           "register_service",
                                           "service_tags",
                                           "service_check_interval",
                                           "service_check_tls_server_name"};
constexpr Key keys[] = {
    {"hosts",
     Kind::texts,
     "`127.0.0.1:8500`",
     "agents or servers of one data centre: `host:port` or URLs. `hosts` is a list"},
    {"host"},
    {"url"},
    {"port", Kind::integer, "8500", "port of addresses without a port"},
    // Patroni has no environment variable for `scheme`, so this program has none either.
    {.name = "scheme",
     .initial = "`http`",
     .about = "`http` or `https`, for addresses without a scheme",
     .variable = false},
    {"token", Kind::text, "", "token for Consul's ACLs"},
    {"dc", Kind::text, "", "data centre; default: that of the servers"},
    {"consistency",
     Kind::text,
     "`default`",
     "for reads that may return older data: `default`, `consistent` or `stale`"},
    {"checks", Kind::texts, "", "health checks whose failure ends the session; best left empty"},
    {"register_service",
     Kind::boolean,
     "`false`",
     "the node is a service in Consul, named as the cluster and with its role as a tag"},
    {"service_tags", Kind::texts, "", "more tags of this service"},
    {"service_check_interval", Kind::any, "5s", "how often Consul checks the service"},
    {"service_check_tls_server_name",
     Kind::text,
     "",
     "name in the node's certificate, for this check"},
    {"cacert", Kind::text, "", "CA certificate for the servers' certificates"},
    {"cert", Kind::text, "", "certificate that is shown to the servers"},
    {"key"},
    {"key_password"},
    {"verify", Kind::boolean, "`true`", "the servers' certificates are checked"}};

// Scope, namespace and name become parts of Consul's keys. Warns if they contain characters that
// Consul 1.21.5 and later refuse in keys.
void check_name(const char* key, const std::string& text, Reporter& report) {
  const auto allowed = [](char letter) {
    return (letter >= 'a' && letter <= 'z') || (letter >= 'A' && letter <= 'Z') ||
           (letter >= '0' && letter <= '9') || std::string_view("-_./").find(letter) < 4;
  };
  if (!std::ranges::all_of(text, allowed))
    report.warning(
        key,
        fmt::format("is \"{}\", and Consul 1.21.5 and later refuse such a key: use letters "
                    "from a to z, digits, '-', '_' and '.', or set "
                    "disable_kv_key_validation on Consul's servers",
                    text));
}

void read(const json::Value& document,
          const Section& section,
          StoreOptions& options,
          Reporter& report) {
  const auto scheme = lower_case(section.text("scheme", "http"));
  const int port =
      static_cast<int>(std::clamp<std::int64_t>(section.integer("port", 8500), 0, 65536));
  if (scheme != "http" && scheme != "https")
    report.error(section.path_of("scheme"),
                 fmt::format("must be http or https, but is \"{}\"", scheme));
  // The addresses of Consul's servers come from one of the keys `url`, `hosts` and `host`: the
  // first in this order that is set. Without any of these keys, the node connects to the Consul
  // agent on its own machine.
  std::vector<std::string> servers = {fmt::format("{}://127.0.0.1:{}", scheme, port)};
  for (const char* key : {"url", "hosts", "host"}) {
    if (section.find(key) == nullptr) continue;
    servers.clear();
    for (const auto& text : section.texts(key)) {
      if (auto url = endpoint_url(text, scheme, port, nullptr, nullptr))
        servers.push_back(std::move(*url));
      else
        report.error(section.path_of(key),
                     "must be a host such as 127.0.0.1:8500 or a URL such as "
                     "http://127.0.0.1:8500; the value given is neither");
    }
    break;
  }
  if (!servers.empty() && !encrypted(servers)) warn_of_plain_text(section, "scheme: https", report);
  const auto consistency = lower_case(section.text("consistency", "default"));
  if (consistency != "default" && consistency != "consistent" && consistency != "stale")
    report.error("consul.consistency",
                 fmt::format("must be default, consistent or stale, but is \"{}\"", consistency));
  check_name("scope", options.scope.str(), report);
  check_name("namespace", options.name_space, report);
  check_name("name", Section(document, "").text("name"), report);

  auto out = json::Value::object();
  out.set("hosts", json_list(servers)).set("consistency", consistency);
  for (const char* key : {"token", "dc", "service_check_tls_server_name"})
    out.set(key, section.text(key));
  for (const char* key : {"checks", "service_tags"}) out.set(key, json_list(section.texts(key)));
  out.set("register_service", section.flag("register_service", false));
  out.set("service_check_interval", section.text("service_check_interval", "5s"));
  write_tls(read_tls(section), out);
  options.own_settings = std::move(out);
}

Result<void> set_login(const std::string& user, const std::string& password, StoreOptions& out) {
  if (!user.empty())
    return Error(errc::invalid_argument, "Consul has no users; give a token as the password");
  out.own_settings.set("token", password);
  return {};
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{hosts: [127.0.0.1:8500]}",
          .in_patroni = true,
          .read = read,
          .port = 8500,
          .validate = check_tls_files,
          .set_login = set_login,
          .set_tls = use_https,
          .reloadable = reloadable,
          .reload_replaces_registry = true,
          .expires_leases = true};
}

}  // namespace spilo::config::consul
