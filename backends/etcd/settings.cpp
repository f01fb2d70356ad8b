// The section `etcd3` or `etcd` of a configuration.
#include <fmt/format.h>

#include <algorithm>

#include "config/store_settings.hpp"
#include "model/spelling.hpp"

namespace spilo::config::etcd {
namespace {

constexpr std::string_view sections[] = {"etcd3", "etcd"};
constexpr std::string_view reloadable[] = {
    "username", "password", "cacert", "cert", "key", "key_password", "verify", "verify_hostname"};
constexpr Key keys[] = {
    {"hosts", Kind::texts, "", "the servers: `host:port` or URLs. `hosts` is a list"},
    {"host"},
    {"url"},
    {"port", Kind::integer, "2379", "port of addresses without a port"},
    {"protocol", Kind::text, "`http`", "`http` or `https`, for addresses without a scheme"},
    {"srv",
     Kind::text,
     "",
     "the domain whose DNS records name the servers, and the suffix in the names of these records"},
    {"srv_suffix"},
    {"use_proxies",
     Kind::boolean,
     "`false`",
     "only the servers named here are used. Otherwise they are asked for all members of etcd"},
    {"proxy", Kind::text, "", "the same as `url` with `use_proxies`"},
    {"username", Kind::text, "", "account in etcd"},
    {"password"},
    {"cacert", Kind::text, "", "CA certificate for the servers' certificates"},
    {"cert", Kind::text, "", "certificate that is shown to the servers"},
    {"key"},
    {"key_password"},
    {"verify", Kind::boolean, "`true`", "the servers' certificates are checked"},
    {"verify_hostname",
     Kind::boolean,
     "`true`",
     "`false` accepts each certificate of the CA, whatever host it names"}};

void read(const json::Value&, const Section& section, StoreOptions& options, Reporter& report) {
  auto username = section.text("username");
  auto password = section.text("password");
  bool use_proxies = section.flag("use_proxies", false);
  std::vector<std::string> endpoints;  // URLs without credentials
  const auto protocol = lower_case(section.text("protocol", "http"));
  if (protocol != "http" && protocol != "https")
    report.error(section.path_of("protocol"),
                 fmt::format("must be http or https, but is \"{}\"", protocol));
  const int port =
      static_cast<int>(std::clamp<std::int64_t>(section.integer("port", 2379), 0, 65536));
  bool given = false;
  for (const char* key : {"proxy", "url", "hosts", "host"}) {
    given = given || section.find(key) != nullptr;
    for (const auto& text : section.texts(key)) {
      auto endpoint = endpoint_url(text, protocol, port, &username, &password);
      if (endpoint)
        endpoints.push_back(std::move(*endpoint));
      else
        report.error(section.path_of(key),
                     "must be a host such as 10.0.0.1:2379 or a URL such as http://10.0.0.1:2379; "
                     "the value given is neither");
    }
    // Several keys can name the members of etcd, and the most specific one is used, as in Patroni.
    // `proxy` comes before all others.
    if (!endpoints.empty()) {
      use_proxies = use_proxies || std::string_view(key) == "proxy";
      break;
    }
  }
  if (!username.empty() && password.empty())
    report.error(section.path_of("password"),
                 "is not set, but username is; etcd asks for both (password or password_file)");
  if (!given && section.text("srv").empty())
    report.error(section.path(),
                 "names no server; set hosts, for example [10.0.0.1:2379, 10.0.0.2:2379]");
  // If only `srv` is set, the DNS records decide whether the members use TLS. So do not warn of
  // unencrypted connections here.
  if (!endpoints.empty() && !encrypted(endpoints))
    warn_of_plain_text(section, "protocol: https", report);

  auto out = json::Value::object();
  out.set("hosts", json_list(endpoints)).set("use_proxies", use_proxies);
  out.set("srv", section.text("srv")).set("srv_suffix", section.text("srv_suffix"));
  out.set("username", username).set("password", password);
  write_tls(read_tls(section), out);
  out.set("verify_hostname", section.flag("verify_hostname", true));
  options.own_settings = std::move(out);
}

Result<void> set_login(const std::string& user, const std::string& password, StoreOptions& out) {
  if (user.empty() && !password.empty())
    return Error(errc::invalid_argument, "a password for etcd needs a user");
  out.own_settings.set("username", user).set("password", password);
  return {};
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{hosts: [127.0.0.1:2379]}",
          .in_patroni = true,
          .read = read,
          .port = 2379,
          .validate = check_tls_files,
          .set_login = set_login,
          .set_tls = use_https,
          .reloadable = reloadable,
          .expires_leases = true};
}

}  // namespace spilo::config::etcd
