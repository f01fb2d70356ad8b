// The section `consul` of a configuration.
#include <fmt/format.h>

#include <algorithm>

#include "config/store_settings.hpp"
#include "core/comma_list.hpp"
#include "model/spelling.hpp"

namespace spilo::config::consul {
namespace {

constexpr std::string_view sections[] = {"consul"};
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
  ConsulSection out;
  out.tls = read_tls(section);
  const auto scheme = lower_case(section.text("scheme", "http"));
  const int port =
      static_cast<int>(std::clamp<std::int64_t>(section.integer("port", 8500), 0, 65536));
  if (scheme != "http" && scheme != "https")
    report.error(section.path_of("scheme"),
                 fmt::format("must be http or https, but is \"{}\"", scheme));
  // The addresses of Consul's servers come from one of the keys `url`, `hosts` and `host`: the
  // first in this order that is set. Without any of these keys, the node connects to the Consul
  // agent on its own machine.
  out.servers = {fmt::format("{}://127.0.0.1:{}", scheme, port)};
  for (const char* key : {"url", "hosts", "host"}) {
    if (section.find(key) == nullptr) continue;
    out.servers.clear();
    for (const auto& text : section.texts(key)) {
      if (auto url = endpoint_url(text, scheme, port, nullptr, nullptr))
        out.servers.push_back(std::move(*url));
      else
        report.error(section.path_of(key),
                     "must be a host such as 127.0.0.1:8500 or a URL such as "
                     "http://127.0.0.1:8500; the value given is neither");
    }
    break;
  }
  if (!out.servers.empty() && !encrypted(out.servers))
    warn_of_plain_text(section, "scheme: https", report);
  out.token = section.text("token");
  out.dc = section.text("dc");
  out.consistency = lower_case(section.text("consistency", "default"));
  if (out.consistency != "default" && out.consistency != "consistent" && out.consistency != "stale")
    report.error(
        "consul.consistency",
        fmt::format("must be default, consistent or stale, but is \"{}\"", out.consistency));
  out.checks = section.texts("checks");
  out.register_service = section.flag("register_service", false);
  out.service_tags = section.texts("service_tags");
  out.service_check_interval = section.text("service_check_interval", "5s");
  out.service_check_tls_server_name = section.text("service_check_tls_server_name");
  options.section = std::move(out);
  check_name("scope", options.scope.str(), report);
  check_name("namespace", options.name_space, report);
  check_name("name", Section(document, "").text("name"), report);
}

void from_url(const std::string& place, StoreOptions& out) {
  ConsulSection section;
  section.servers = split_list(place);
  for (auto& server : section.servers) server.insert(0, "http://");
  out.section = std::move(section);
}

Result<void> set_login(const std::string& user, const std::string& password, StoreOptions& out) {
  if (!user.empty())
    return Error(errc::invalid_argument, "Consul has no users; give a token as the password");
  std::get<ConsulSection>(out.section).token = password;
  return {};
}

void validate(const StoreOptions& options, Reporter& report) {
  check_tls_files("consul", std::get<ConsulSection>(options.section).tls, report);
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{hosts: [127.0.0.1:8500]}",
          .in_patroni = true,
          .has_struct = true,
          .read = read,
          .from_url = from_url,
          .port = 8500,
          .validate = validate,
          .set_login = set_login};
}

}  // namespace spilo::config::consul
