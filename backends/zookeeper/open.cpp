// Opens the store that the section `zookeeper` configures.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>
#include <vector>

#include "config/address.hpp"
#include "config/readers.hpp"
#include "ports/store_doctor.hpp"
#include "spilo/open_store.hpp"
#include "src/zk_feed.hpp"
#include "zookeeper/src/zookeeper_store.hpp"

namespace spilo::zookeeper {
namespace {

// Reads set_acls: the permissions of each principal. Adds everything that is wrong to `problems`.
// As in Patroni, the scheme is x509 unless the principal names another scheme.
std::vector<Acl> read_acls(const json::Value& section, std::vector<std::string>& problems) {
  struct Known {
    std::string_view name;
    Acl::Permission permission;
  };
  constexpr std::array<Known, 6> known = {{{"READ", Acl::read},
                                           {"WRITE", Acl::write},
                                           {"CREATE", Acl::create},
                                           {"DELETE", Acl::erase},
                                           {"ADMIN", Acl::admin},
                                           {"ALL", Acl::all}}};
  std::vector<Acl> out;
  if (section.as_object() == nullptr) return out;
  for (const auto& [principal, names] : *section.as_object()) {
    const auto colon = principal.find(':');
    Acl acl;
    acl.scheme = colon == std::string::npos ? "x509" : principal.substr(0, colon);
    acl.id = colon == std::string::npos ? principal : principal.substr(colon + 1);
    acl.permissions = 0;
    const json::Array one{names};
    for (const auto& name : names.as_array() != nullptr ? *names.as_array() : one) {
      const auto text = name.scalar_text();
      const auto found = std::ranges::find(known, text, &Known::name);
      if (found != known.end())
        acl.permissions |= found->permission;
      else
        problems.push_back(
            fmt::format("zookeeper: set_acls: {}: must list READ, WRITE, CREATE, DELETE, ADMIN or "
                        "ALL, but one is \"{}\"",
                        principal,
                        text));
    }
    out.push_back(std::move(acl));
  }
  return out;
}

// Adds a problem if set_acls would lock this node out. A znode gets its ACL from the node that
// creates it, and this ACL applies to all nodes. So a wrong ACL from the first node would lock out
// the whole cluster. This client has no certificate, so entries with x509 and similar schemes never
// apply to it.
void check_own_acls(const Options& options, std::vector<std::string>& problems) {
  if (options.acls.empty()) return;
  int own = 0;
  for (const auto& acl : options.acls) {
    const bool shown = std::ranges::contains(options.auths, acl.scheme, &Auth::scheme);
    const bool any_of_ours = acl.scheme == "auth" && !options.auths.empty();
    if (acl.scheme == "world" || acl.scheme == "ip" || shown || any_of_ours) own |= acl.permissions;
  }
  constexpr int needed = Acl::read | Acl::write | Acl::create | Acl::erase;
  if ((own & needed) == needed) return;
  problems.push_back(
      "zookeeper: set_acls would lock this node out of its own znodes: no principal that it can be "
      "has READ, WRITE, CREATE and DELETE (or ALL). It can be one of a scheme in auth_data, such "
      "as "
      "digest, or of the schemes world and ip; not one of x509, which needs TLS");
}

Result<Options> read_zookeeper_options(const config::Section& section) {
  if (section.flag("use_ssl", false))
    return Error(errc::unsupported,
                 "zookeeper: `use_ssl` is on, but this build's client library speaks no TLS. Put a "
                 "TLS tunnel such as stunnel before the servers and set `use_ssl: false`, or use "
                 "digest credentials (auth_data, set_acls) on a network of your own");
  std::vector<std::string> problems;
  Options options;
  for (const auto& text : section.texts("hosts")) {
    if (const auto address = config::parse_address(text, 0); address && !address->host.empty())
      options.servers.push_back({address->host, static_cast<std::uint16_t>(address->port)});
    else
      problems.push_back(fmt::format(
          "zookeeper: `hosts` must list hosts such as 10.0.0.1:2181, but one is \"{}\"", text));
  }
  if (section.texts("hosts").empty())
    problems.push_back("zookeeper: `hosts` must list the servers, for example 10.0.0.1:2181");
  options.acls = read_acls(section.object("set_acls"), problems);
  for (const auto& [scheme, credential] : section.pairs("auth_data"))
    options.auths.push_back(Auth{scheme, credential});
  if (problems.empty()) check_own_acls(options, problems);
  if (!problems.empty())
    return Error(errc::invalid_argument, fmt::format("{}", fmt::join(problems, "; ")));
  return options;
}

// ZooKeeper tells its members only through commands that are off by default.
void check_for_doctor(doctor::Findings& out,
                      const json::Value& settings,
                      const std::vector<doctor::StoreServer>&,
                      const DynamicConfig*) {
  const config::Section section(settings, "");
  if (section.texts("hosts").size() < 3)
    out.add(doctor::check::store_members,
            "zookeeper.hosts lists fewer than three servers.",
            "Run three servers or more, and list each of them instead of a load balancer.");
  if (const auto acls = section.object("set_acls"); acls.is_null() || acls.as_object()->empty())
    add_open_store(out,
                   "Set zookeeper.set_acls and auth_data, and the ACLs of the existing znodes.");
}

constexpr doctor::StoreDoctor store_doctor{.check = check_for_doctor, .hosts_are_voters = true};

}  // namespace

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const config::Section section(request.options.own_settings, "");
  const auto chroot = section.text("chroot");
  auto read = read_zookeeper_options(section);
  if (!read) return read.error();

  auto& options = *read;
  options.base = base_path(chroot, request.options.name_space, request.options.scope);
  options.logger = request.log;
  OpenedStore out;
  out.description = fmt::format("zookeeper {}{}{}",
                                fmt::join(section.texts("hosts"), ","),
                                chroot.empty() ? "" : "/",
                                chroot);
  out.feed = [options, chroot](dcs::FeedReader& reader) {
    return make_feed(reader, options, chroot);
  };

  auto store = std::make_unique<ZookeeperStore>(std::move(executor), clock, std::move(options));
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) -> Result<void> {
    const auto next = read_zookeeper_options(config::Section(changed.own_settings, ""));
    if (!next) return next.error();
    used->use_credentials(next->auths, next->acls);
    return {};
  };
  out.clusters = std::bind_front(&ZookeeperStore::clusters, store.get());
  out.discard = std::bind_front(&ZookeeperStore::discard, store.get());
  out.doctor = &store_doctor;
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_zookeeper = &open_store;

}  // namespace spilo::zookeeper
