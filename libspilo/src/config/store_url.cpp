// Reads the URL of a store: [SCHEME://][USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]…][/NAMESPACE].
#include <fmt/format.h>

#include <algorithm>

#include "added_store.hpp"
#include "address.hpp"
#include "core/comma_list.hpp"
#include "core/percent_encoding.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

// Without a scheme, a port decides: 2379 is the usual port of etcd, for example. If no port is a
// usual one, the first store with servers is used.
const StoreSettings* store_by_port(const std::vector<std::string>& hosts) {
  const auto stores = store_settings();
  for (const auto& host : hosts) {
    const auto address = parse_address(host, 0);
    if (!address) continue;
    const auto found = std::ranges::find(stores, address->port, &StoreSettings::port);
    if (found != stores.end() && found->added == nullptr) return &*found;
  }
  return usual_store();
}

std::vector<std::string> url_schemes() {
  std::vector<std::string> out;
  for (const auto& store : store_settings())
    if (store.port != 0 || store.from_url != nullptr || store.added != nullptr)
      out.insert(out.end(), store.sections.begin(), store.sections.end());
  return out;
}

Result<void> read_url_login(std::string_view login, const StoreSettings& store, StoreOptions& out) {
  if (store.set_login == nullptr) return Error(errc::invalid_argument, "this store takes no login");
  const auto user = login.substr(0, login.find(':'));
  if (login.contains('@') || user.contains(','))
    return Error(errc::invalid_argument,
                 "give the login once, before the first host, and write an @ in it as %40");
  const auto password = login.substr(std::min(user.size() + 1, login.size()));
  return store.set_login(percent_decoded(user), percent_decoded(password), out);
}

Error url_is_plain_text() {
  return Error(errc::invalid_argument,
               "a URL can't ask for TLS or other options; set them in a configuration file, and "
               "give that file instead");
}

Result<void> load_plugin_of_scheme(std::string_view scheme) {
  if (scheme == "https") return url_is_plain_text();
  const Error unknown(errc::invalid_argument, "the scheme must be " + one_of(url_schemes()));
  if (!check_store_name(scheme)) return unknown;
  auto loaded = load_plugin(std::string(scheme));
  if (loaded || !loaded.error().is(errc::not_found)) return loaded;
  return loaded.error().in(unknown.detail() + ", or the name of a plug-in");
}

// An added store reads its URL itself.
Result<void> read_added_url(const AddedStore& store, std::string_view rest, StoreOptions& out) {
  out.own_section = store.name;
  out.own_settings = json::Value::object().set("url", fmt::format("{}://{}", store.name, rest));
  if (store.check) return store.check(out.own_settings);
  return {};
}

// `rest`: the URL after its scheme. No error quotes it, because it can contain a password.
Result<void> read_url(std::string_view scheme, std::string_view rest, StoreOptions& out) {
  const auto authority = rest.substr(0, rest.find('/'));
  const auto at = authority.rfind('@');
  const auto list = at == authority.npos ? authority : authority.substr(at + 1);
  auto hosts = split_list(list.empty() ? "localhost" : list);

  if (!scheme.empty() && store_named(scheme) == nullptr)
    if (auto loaded = load_plugin_of_scheme(scheme); !loaded) return loaded;
  const auto* store = scheme.empty() ? store_by_port(hosts) : store_named(scheme);
  if (store != nullptr && store->added != nullptr) return read_added_url(*store->added, rest, out);
  if (store == nullptr || (store->port == 0 && store->from_url == nullptr))
    return Error(errc::invalid_argument, "the scheme must be " + one_of(url_schemes()));
  out.own_section = store->sections.front();
  if (store->port == 0) {
    if (rest.empty() && store->is_file)
      return Error(errc::invalid_argument,
                   fmt::format("names no file; for example {}:///var/lib/spilo/store.db", scheme));
    store->from_url(std::string(rest), out);
    return {};
  }

  // An option such as ?tls=true must not pass as a part of a host or of the namespace.
  if (rest.find('?', authority.size() - list.size()) != rest.npos) return url_is_plain_text();

  const Error no_hosts(errc::invalid_argument,
                       fmt::format("is no host with a port, nor a list such as "
                                   "{0}://10.0.0.1:{1},[fd00::2]:{1}",
                                   store->sections.front(),
                                   store->port));
  if (hosts.empty()) return no_hosts;
  for (auto& host : hosts) {
    auto address = parse_address(host, store->port);
    if (!address) return no_hosts;
    if (address->host.empty()) address->host = "localhost";
    host = to_text(*address);
  }
  if (auto name_space = trimmed_slashes(rest.substr(authority.size())); !name_space.empty())
    out.name_space = std::move(name_space);

  const auto section = json::Value::object().set("hosts", json_list(hosts));
  out.own_settings = section;
  Reporter report;
  if (store->read != nullptr) store->read(json::Value(), Section(section, ""), out, report);
  if (report.failed()) return no_hosts;
  if (at == authority.npos) return {};
  return read_url_login(authority.substr(0, at), *store, out);
}

}  // namespace

Result<StoreOptions> parse_store_url(std::string_view url) {
  const auto colon = url.find("://");
  const auto scheme = url.substr(0, colon == url.npos ? 0 : colon);
  const auto rest = url.substr(colon == url.npos ? 0 : colon + 3);
  StoreOptions out;
  const auto read = read_url(scheme, rest, out);
  if (read) return out;

  std::string shown(url);
  if (const auto at = rest.rfind('@'); at != rest.npos)
    shown.replace(url.size() - rest.size(), at, "***");
  if (shown.contains('?')) shown.replace(shown.find('?'), shown.npos, "?***");
  return Error(errc::invalid_argument,
               fmt::format("the store's address {}: {}", shown, read.error().detail()));
}

}  // namespace spilo::config
