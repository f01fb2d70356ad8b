// Opens the store that the section `etcd3` or `etcd` configures.
#include <utility>
#include <variant>

#include "../open_store/src/opening.hpp"
#include "etcd/src/etcd_store.hpp"
#include "spilo/open_store.hpp"
#include "src/etcd_feed.hpp"

namespace spilo::etcd {

Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  const auto& section = std::get<config::EtcdSection>(request.options.section);
  auto servers = parse_servers("etcd3", section.endpoints);
  if (!servers) return servers.error();
  if (servers->empty() && section.srv.empty())
    return Error(errc::invalid_argument,
                 "etcd3: `hosts` must list the servers, for example 10.0.0.1:2379");
  OpenedStore out;
  out.description = "etcd3 " + origins(*servers);
  if (!section.srv.empty()) out.description += (servers->empty() ? "srv:" : ",srv:") + section.srv;
  Options options;
  options.endpoints = std::move(*servers);
  options.base = base_path(request.options.name_space, request.options.scope);
  options.srv = section.srv;
  options.srv_suffix = section.srv_suffix;
  options.use_proxies = section.use_proxies;
  options.refuse_v2_cluster = section.may_mean_v2;
  options.username = section.username;
  options.password = section.password;
  options.tls = tls_of(section.tls);
  options.seed = request.seed;
  options.logger = request.log;
  out.feed = [options](dcs::FeedReader& reader) { return make_feed(reader, options); };

  auto store = std::make_unique<EtcdStore>(std::move(executor), clock, std::move(options));
  out.use_credentials = [used = store.get()](const config::StoreOptions& changed) {
    const auto& next = std::get<config::EtcdSection>(changed.section);
    return used->use_credentials(next.username, next.password, tls_of(next.tls));
  };
  out.clusters = std::bind_front(&EtcdStore::clusters, store.get());
  out.store = std::move(store);
  return out;
}

extern "C" const auto spilo_store_etcd = &open_store;

}  // namespace spilo::etcd
