// The section `etcd3` or `etcd` of a configuration.
#include <fmt/format.h>

#include <algorithm>

#include "config/store_settings.hpp"
#include "core/comma_list.hpp"
#include "model/spelling.hpp"

namespace spilo::config::etcd {
namespace {

constexpr std::string_view sections[] = {"etcd3", "etcd"};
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
    {"verify", Kind::boolean, "`true`", "the servers' certificates are checked"}};

void read(const json::Value&, const Section& section, StoreOptions& options, Reporter& report) {
  EtcdSection out;
  out.may_mean_v2 = section.path() == "etcd";
  out.tls = read_tls(section);
  out.username = section.text("username");
  out.password = section.text("password");
  out.use_proxies = section.flag("use_proxies", false);
  out.srv = section.text("srv");
  out.srv_suffix = section.text("srv_suffix");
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
      auto endpoint = endpoint_url(text, protocol, port, &out.username, &out.password);
      if (endpoint)
        out.endpoints.push_back(std::move(*endpoint));
      else
        report.error(section.path_of(key),
                     "must be a host such as 10.0.0.1:2379 or a URL such as http://10.0.0.1:2379; "
                     "the value given is neither");
    }
    // Several keys can name the members of etcd, and the most specific one is used, as in Patroni.
    // `proxy` comes before all others.
    if (!out.endpoints.empty()) {
      out.use_proxies = out.use_proxies || std::string_view(key) == "proxy";
      break;
    }
  }
  if (!out.username.empty() && out.password.empty())
    report.error(section.path_of("password"),
                 "is not set, but username is; etcd asks for both (password or password_file)");
  if (!given && out.srv.empty())
    report.error(section.path(),
                 "names no server; set hosts, for example [10.0.0.1:2379, 10.0.0.2:2379]");
  // If only `srv` is set, the DNS records decide whether the members use TLS. So do not warn of
  // unencrypted connections here.
  if (!out.endpoints.empty() && !encrypted(out.endpoints))
    warn_of_plain_text(section, "protocol: https", report);
  options.section = std::move(out);
}

void from_url(const std::string& place, StoreOptions& out) {
  EtcdSection section;
  for (const auto& host : split_list(place)) section.endpoints.push_back("http://" + host);
  out.section = std::move(section);
}

Result<void> set_login(const std::string& user, const std::string& password, StoreOptions& out) {
  if (user.empty() && !password.empty())
    return Error(errc::invalid_argument, "a password for etcd needs a user");
  auto& section = std::get<EtcdSection>(out.section);
  section.username = user;
  section.password = password;
  return {};
}

void validate(const StoreOptions& options, Reporter& report) {
  check_tls_files("etcd3", std::get<EtcdSection>(options.section).tls, report);
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{hosts: [127.0.0.1:2379]}",
          .in_patroni = true,
          .has_struct = true,
          .read = read,
          .from_url = from_url,
          .port = 2379,
          .validate = validate,
          .set_login = set_login};
}

}  // namespace spilo::config::etcd
