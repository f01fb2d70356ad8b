// The section `zookeeper` of a configuration.
#include <fmt/format.h>

#include <algorithm>

#include "config/address.hpp"
#include "config/store_settings.hpp"

namespace spilo::config::zookeeper {
namespace {

constexpr std::string_view sections[] = {"zookeeper"};
constexpr std::string_view reloadable[] = {"auth_data", "set_acls"};
constexpr Key keys[] = {
    {"hosts",
     Kind::texts,
     "required",
     "the servers as `host:port`. All keys are below a path that follows them, as in "
     "`10.0.0.1:2181/path`"},
    {"set_acls",
     Kind::object,
     "",
     "permissions for the znodes: `{'digest:user:hash': [ALL]}`. Without them every client may do "
     "everything"},
    {"auth_data", Kind::object, "", "credentials of this node: `{digest: 'user:password'}`"},
    {"use_ssl",
     Kind::boolean,
     "`false`",
     "`true` is refused, because the client library has no TLS. The other keys belong to it"},
    {"cacert"},
    {"cert"},
    {"key"},
    {"key_password"},
    {"verify", Kind::boolean}};

void read(const json::Value&, const Section& section, StoreOptions& options, Reporter& report) {
  const bool use_ssl = section.flag("use_ssl", false);
  if (use_ssl)
    report.error("zookeeper.use_ssl",
                 "can't be used: the ZooKeeper client here speaks no TLS; put a tunnel such as "
                 "stunnel before the servers and set use_ssl: false");
  else
    warn_of_plain_text(section, "up a TLS tunnel such as stunnel", report);

  std::vector<std::string> hosts;
  std::string root;  // the path below which all keys are, without slashes at its ends
  for (const auto& whole : section.texts("hosts")) {
    // In the connection string of ZooKeeper's clients, a path after a host applies to all hosts.
    const auto slash = std::min(whole.find('/'), whole.size());
    const auto text = whole.substr(0, slash);
    const auto chroot = trimmed_slashes(std::string_view(whole).substr(slash));
    if (!chroot.empty() && !root.empty() && chroot != root)
      report.error(
          "zookeeper.hosts",
          fmt::format(
              "must name one path for all hosts, but names \"/{}\" and \"/{}\"", root, chroot));
    if (!chroot.empty()) root = chroot;
    if (const auto address = parse_address(text, 2181); address && !address->host.empty())
      hosts.push_back(to_text(*address));
    else
      report.error("zookeeper.hosts",
                   fmt::format("must be hosts such as 10.0.0.1:2181, but one is \"{}\"", whole));
  }
  if (section.texts("hosts").empty())
    report.error("zookeeper.hosts", "is not set; for example [10.0.0.1:2181, 10.0.0.2:2181]");

  auto out = json::Value::object();
  out.set("hosts", json_list(hosts)).set("chroot", root).set("use_ssl", use_ssl);
  out.set("set_acls", section.object("set_acls")).set("auth_data", section.object("auth_data"));
  write_tls(read_tls(section), out);
  options.own_settings = std::move(out);
}

Result<void> set_login(const std::string& user, const std::string& password, StoreOptions& out) {
  out.own_settings.set("auth_data", json::Value::object().set("digest", user + ":" + password));
  return {};
}

// open_store() refuses this, and names an alternative.
void set_tls(const TlsFiles&, StoreOptions& out) {
  out.own_settings.set("use_ssl", true);
}

}  // namespace

StoreSettings settings() {
  return {.sections = sections,
          .keys = keys,
          .example = "{hosts: [127.0.0.1:2181]}",
          .in_patroni = true,
          .read = read,
          .port = 2181,
          .validate = check_tls_files,
          .set_login = set_login,
          .set_tls = set_tls,
          .reloadable = reloadable,
          .expires_leases = true};
}

}  // namespace spilo::config::zookeeper
